- name: Install the packages
  ansible.builtin.include_role:
    name: piko_agent
    tasks_from: packages.yaml
  vars:
    piko_agent_packages: [piko-server, piko-agent]

# Not on other machines: with an old configuration file and no state, the service would found a cluster.
- name: Start the service
  ansible.builtin.systemd:
    name: piko-server
    state: started
    enabled: true
  when: piko_server_is_member
  register: piko_server_service

- name: Say what a run would do
  ansible.builtin.debug:
    msg: This machine would {{ 'found' if inventory_hostname in piko_server_founders else 'join' }} the cluster.
  changed_when: true
  when: ansible_check_mode and not piko_server_is_member

# The dry run needs a running node that has the release. Otherwise the tasks above report a change.
- name: Ask whether the flags would restart the node
  ansible.builtin.command:
    argv: "{{ piko_server_setup_command + ['--dry-run'] }}"
  check_mode: false
  when: ansible_check_mode and piko_server_flags is not none and piko_server_can_preview
  register: piko_server_preview
  changed_when: piko_server_preview.rc == 0 and (piko_server_preview.stdout | from_json).changed

- name: Run the node
  when: not ansible_check_mode
  block:
    # apt succeeds even if the server has refused the new program. The command tries again, and says why it fails.
    - name: Run the installed version
      ansible.builtin.shell: |
        is_current() { [ "/proc/$(systemctl show --property MainPID --value piko-server)/exe" -ef /usr/lib/piko/piko-supervisor ]; }
        is_current || { piko server upgrade && is_current; }
      when: piko_server_is_member
      register: piko_server_upgrade
      changed_when: piko_server_upgrade.stdout != ''

    - name: Join a member
      ansible.builtin.include_tasks: join.yaml
      when: inventory_hostname not in piko_server_members + piko_server_founders

    - name: Set up the node
      ansible.builtin.command:
        argv: "{{ piko_server_setup_command }}"
      when: piko_server_flags is not none or inventory_hostname in piko_server_founders
      register: piko_server_setup
      changed_when: piko_server_setup.rc == 0 and (piko_server_setup.stdout | from_json).changed

    - name: Say what users still lack
      ansible.builtin.debug:
        msg: "{{ (piko_server_setup.stdout | from_json).missing }}"
      when: piko_server_setup is not skipped and (piko_server_setup.stdout | from_json).missing | length > 0

    - name: Wait until the node is ready
      ansible.builtin.command: piko server info --json
      register: piko_server_info
      changed_when: false
      until: piko_server_info.rc == 0 and (piko_server_info.stdout | from_json).ready
      retries: 45
      delay: 2
