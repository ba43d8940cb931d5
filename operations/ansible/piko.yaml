# Builds, repairs, grows and upgrades a Piko cluster. The manual is docs/guides/automation.md.
#
#   ansible-playbook -i inventory.yaml piko.yaml

# The servers come first, so that a rule is in force before the device that it protects connects.
- name: Servers
  hosts: piko_servers
  become: true
  gather_facts: false
  roles: [piko_server]
  vars:
    # Without it, a task's secrets pass through a temporary file.
    ansible_pipelining: true

- name: Agents
  hosts: piko_agents
  become: true
  gather_facts: false
  pre_tasks:
    - name: Start no agent before its guards are in force
      ansible.builtin.assert:
        that: >-
          ansible_check_mode or servers | length == 0
          or servers | map('extract', hostvars) | selectattr('piko_server_has_configured', 'defined') | list | length > 0
        fail_msg: This run has not set the inventory's rules, so an agent's endpoints could be public. Add one server to --limit.
        quiet: true
      vars:
        servers: "{{ groups.piko_servers | default([]) }}"
  roles: [piko_agent]
  vars:
    ansible_pipelining: true
