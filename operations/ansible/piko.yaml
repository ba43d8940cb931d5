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
  roles: [piko_agent]
  vars:
    ansible_pipelining: true
