- name: Check the variables
  ansible.builtin.assert:
    that: "[piko_agent_token, piko_agent_enrolment_token, piko_agent_fleet] | select | list | length == 1"
    fail_msg: Set exactly one of piko_agent_token, piko_agent_enrolment_token and piko_agent_fleet.
    quiet: true

- name: Check the update keys
  ansible.builtin.assert:
    that: "'BEGIN PUBLIC KEY' in piko_agent_update_keys and 'PRIVATE KEY' not in piko_agent_update_keys"
    fail_msg: piko_agent_update_keys must be the text of public keys, and of no private one. Use the output of openssl pkey -pubout.
    quiet: true
  when: piko_agent_update_keys is truthy

- name: Install the package
  ansible.builtin.import_tasks: packages.yaml
  vars:
    piko_agent_packages: [piko-agent]

# A dry run has not installed the package, so its group and its service may be missing.
- name: Run the agent
  when: not (ansible_check_mode and piko_agent_newer.stdout)
  block:
    - name: Look for the enrolment token
      ansible.builtin.stat:
        path: "{{ piko_agent_token_file }}"
        get_attributes: false
        get_checksum: false
        get_mime: false
      when: piko_agent_fleet is truthy
      register: piko_agent_stored

    - name: Get an enrolment token
      ansible.builtin.include_tasks: enrol.yaml
      when: piko_agent_fleet is truthy and not piko_agent_stored.stat.exists and not ansible_check_mode

    - name: Check the token
      ansible.builtin.include_tasks: token.yaml
      when: piko_agent_token is truthy

    - name: Compare the files
      ansible.builtin.copy:
        content: "{{ piko_agent_contents[item] }}"
        dest: "{{ item }}"
        owner: root
        group: piko-agent
        mode: "0640"
      loop: "{{ piko_agent_files }}"
      check_mode: true
      no_log: true
      register: piko_agent_compared

    - name: Say that an enrolment token is untried
      ansible.builtin.debug:
        msg: This run cannot try piko_agent_enrolment_token. A device that has already enrolled may not use it until later.
      when: piko_agent_enrolment_token is truthy and piko_agent_token_file in piko_agent_changed_files

    # The agent reads this file at each use, so it needs no reload.
    - name: Install the update keys
      ansible.builtin.copy:
        content: "{{ piko_agent_update_keys ~ '\n' if piko_agent_update_keys else '' }}"
        dest: /etc/piko/update-keys.pem
        owner: root
        group: root
        mode: "0644"
      when: piko_agent_update_keys is not none

    # The agent's own files change only in the next task, so that an interrupted run leaves none that it has not accepted.
    - name: Send the changed files
      ansible.builtin.copy:
        content: "{{ piko_agent_contents[item] }}"
        dest: "{{ item }}.new"
        owner: root
        group: piko-agent
        mode: "0640"
      loop: "{{ piko_agent_changed_files }}"
      when: not ansible_check_mode
      no_log: true

    # It reloads even without a change, because the agent may not have loaded its file. Open streams survive that.
    - name: Put the files in force
      ansible.builtin.script:
        cmd: activate.sh {{ piko_agent_changed_files | join(' ') }}
        executable: /bin/sh
      when: not ansible_check_mode
      register: piko_agent_activation
      changed_when: piko_agent_changed_files | length > 0 or 'Started' in piko_agent_activation.stdout

    - name: Enable the service
      ansible.builtin.systemd:
        name: piko-agent
        state: started
        enabled: true

# With reload.revert_after, the agent may go back to its former configuration.
- name: Wait until the agent has connected all listeners  # noqa: risky-shell-pipe
  ansible.builtin.shell: |
    show() { systemctl show --property "$1" --value piko-agent; }
    status=$(show StatusText)
    case $status in
        *'the last reload failed'* | *'the last good one'*) echo "The agent does not use its file: $status; see journalctl -u piko-agent"; exit 2 ;;
    esac
    expr "$status" : '\([0-9]*\) of \1 listeners connected' >/dev/null || { echo "$status; see journalctl -u piko-agent"; exit 1; }
  register: piko_agent_status
  changed_when: false
  until: piko_agent_status.rc != 1
  retries: 45
  delay: 2
  when: not ansible_check_mode
