- name: Check the variables
  ansible.builtin.assert:
    that: "[piko_agent_token, piko_agent_enrolment_token, piko_agent_fleet] | select | list | length == 1"
    fail_msg: Set exactly one of piko_agent_token, piko_agent_enrolment_token and piko_agent_fleet.
    quiet: true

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

    - name: Store the token
      ansible.builtin.copy:
        content: "{{ token }}\n"
        dest: "{{ piko_agent_token_file }}"
        owner: root
        group: piko-agent
        mode: "0640"
      vars:
        token: "{{ piko_agent_token or piko_agent_enrolment_token or piko_agent_made.stdout | default('') }}"
      when: token != ''
      no_log: true
      notify: Reload the agent

    - name: Write the configuration
      ansible.builtin.copy:
        content: "# Written by Ansible.\n{{ piko_agent_config | to_json | from_json | to_nice_yaml(indent=2) }}"
        dest: /etc/piko/agent.yaml
        owner: root
        group: piko-agent
        mode: "0640"
        validate: piko-agent agent check --config.path %s
      # Listeners may have passwords.
      diff: false
      notify: Reload the agent

    - name: Start the service
      ansible.builtin.systemd:
        name: piko-agent
        state: started
        enabled: true
      register: piko_agent_service

- name: Reload the agent now
  ansible.builtin.meta: flush_handlers

# apt succeeds even if the old agent keeps running.
- name: Wait until the installed version has connected all listeners
  ansible.builtin.shell: |
    show() { systemctl show --property "$1" --value piko-agent; }
    status=$(show StatusText)
    expr "$status" : '\([0-9]*\) of \1 listeners connected' >/dev/null || { echo "$status; see journalctl -u piko-agent"; exit 1; }
    [ "/proc/$(show MainPID)/exe" -ef /usr/lib/piko/piko-agent ] || { echo 'The old version runs; see journalctl -u piko-agent'; exit 1; }
  register: piko_agent_status
  changed_when: false
  until: piko_agent_status.rc == 0
  retries: 45
  delay: 2
