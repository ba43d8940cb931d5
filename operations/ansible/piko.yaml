# Builds, repairs, grows and upgrades a Piko cluster. The manual is docs/guides/automation.md.
#
#   ansible-playbook -i inventory.yaml piko.yaml

# Ansible ignores a mistyped variable or group, and a device would then start without its rule.
- name: Inventory
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  vars:
    cluster_maps: [piko_server_rules, piko_server_settings, piko_server_tenants, piko_server_users]
    known_maps: "{{ cluster_maps + ['piko_agent_settings'] }}"
    # Reading one of these may run a lookup, which works only for its own host.
    other_known: [piko_agent_token, piko_agent_enrolment_token, piko_agent_fleet, piko_agent_listeners, piko_agent_update_keys,
                  piko_server_address, piko_server_flags, piko_server_invites]
    servers: "{{ groups.piko_servers | default([]) }}"
  tasks:
    # Only a task's result has the key "changed". An earlier play may have registered one.
    - name: Refuse unknown variables
      ansible.builtin.assert:
        that: unknown | trim == ''
        fail_msg: >-
          The roles don't read these variables: {{ unknown.split() | unique | join(', ') }}.
          If one is mistyped, rename it to one of {{ known_maps | join(', ') }}. If it is your own, give it another prefix.
        quiet: true
      vars:
        unknown: >-
          {% for variables in groups.all | map('extract', hostvars) %}
          {% for name in variables | select('match', 'piko_(server|agent)_') | reject('in', known_maps + other_known) %}
          {{ name if variables[name] is mapping and 'changed' not in variables[name] else '' }}
          {% endfor %}
          {% endfor %}
      run_once: true  # noqa: run-once[task]

    # One server applies these for the whole cluster. The servers' role refuses several clusters, and says so.
    - name: Refuse rules and settings that would have no effect
      ansible.builtin.assert:
        that: ignored | length == 0
        fail_msg: >-
          {{ ignored | first | default('') }} has a value of {{ item }} that would have no effect, because
          {{ 'it differs from that of ' ~ servers[0] if servers else 'there is no host in the group piko_servers' }}.
          Check the group's name, and set the variable once, for that group.
        quiet: true
      vars:
        applied: "{{ hostvars[servers[0]][item] | default({}) if servers else {} }}"
        ignored: >-
          {{ groups.all | map('extract', hostvars) | selectattr(item, 'defined') | selectattr(item) | rejectattr(item, 'eq', applied)
             | map(attribute='inventory_hostname') | list }}
      loop: "{{ cluster_maps }}"
      when: servers | map('extract', hostvars) | map(attribute='piko_domain', default='') | map('lower') | unique | length <= 1
      run_once: true  # noqa: run-once[task]

    - name: Refuse listeners without agents
      ansible.builtin.assert:
        that: groups.piko_agents | default([]) | length > 0 or 'piko_agent_listeners' not in names
        fail_msg: The inventory has piko_agent_listeners, but no host in the group piko_agents. Check the group's name.
        quiet: true
      vars:
        names: "{{ groups.all | map('extract', hostvars) | map('list') | flatten }}"
      run_once: true  # noqa: run-once[task]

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
