# A list whose last entry is commented out is null, and null would remove the list.
- name: Refuse an empty allow list
  ansible.builtin.assert:
    that: "'allow\": null' not in piko_server_settings | to_json"
    fail_msg: >-
      An allow list in piko_server_settings is empty, which would admit everyone. Add an address. To remove the list, delete its
      key here, and set it to null with piko server apply.
    quiet: true

- name: Try the fleet's settings
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: server apply --yes
    piko_server_file: {fleet: "{{ piko_server_settings.fleet }}"}
    piko_server_is_trial: true
  when: "'fleet' in piko_server_settings"

- name: Refuse to remove a fleet key
  ansible.builtin.assert:
    that: "'without the removed key' not in piko_server_put.stderr"
    fail_msg: >-
      The inventory lacks a fleet key that the cluster has, so this run could lock out devices. Get the cluster's key file from whoever
      has it. To end a rotation, remove the old key with piko server apply (docs/edge.md).
    quiet: true
  when: "'fleet' in piko_server_settings"

# Rules come first, so that a guard can move from the settings to a rule without a gap. A rule may still lack its provider or issuer.
# The loops name only keys, because Ansible logs each item.
- name: Set the rules
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: rules set {{ item | quote }}
    piko_server_options: "{{ piko_server_rule_defaults | combine(piko_server_rules[item]) }}"
    piko_server_may_fail: "{{ item in piko_server_login_rules }}"
  loop: "{{ piko_server_rules | list }}"

- name: Apply the shared settings
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: server apply --yes
    piko_server_file: "{{ piko_server_settings_without_fleet }}"
  when: piko_server_settings_without_fleet | length > 0

- name: Set the rules with a login again
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: rules set {{ item | quote }}
    piko_server_options: "{{ piko_server_rule_defaults | combine(piko_server_rules[item]) }}"
  loop: "{{ piko_server_login_rules }}"
  when: not ansible_check_mode

# After the rules, because the fleet's key lets the devices of a lost cluster in again.
- name: Apply the fleet's settings
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: server apply --yes
    piko_server_file: {fleet: "{{ piko_server_settings.fleet }}"}
  when: "'fleet' in piko_server_settings"

- name: Apply the tenants
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: server apply --yes
    piko_server_file:
      tenants: "{{ dict(piko_server_tenants | list | zip(piko_server_tenants.values() | map('default', {}, true))) }}"
  when: (piko_server_tenants or {}) | length > 0

- name: Make the folder for invites
  ansible.builtin.file:
    path: "{{ piko_server_invites }}"
    state: directory
    mode: "0700"
  delegate_to: localhost
  become: false
  changed_when: false
  when: (piko_server_users or {}) | length > 0

# After the tenants, because a grant needs its tenant. A preview has not created the new ones.
- name: Put the users
  ansible.builtin.include_tasks: put.yaml
  vars:
    piko_server_command: users put {{ item | quote }}
    piko_server_options: "{{ piko_server_users[item] }}"
    piko_server_reach: "{{ [(piko_server_users[item] or {}).reach | default([])] | flatten }}"
    piko_server_reached: "{{ piko_server_reach | select('search', '/') | map('regex_replace', '/.*', '') | list }}"
    piko_server_may_fail: "{{ ansible_check_mode and piko_server_reached | intersect((piko_server_tenants or {}) | list) | length > 0 }}"
  loop: "{{ (piko_server_users or {}) | list }}"

- name: List the nodes
  ansible.builtin.command: piko nodes list --json
  check_mode: false
  changed_when: false
  register: piko_server_nodes

# A rebuilt machine has a new ID. Its former node would be unreachable for ever, and usage commands would fail.
- name: Remove nodes whose address a rebuilt machine has taken
  ansible.builtin.command: piko nodes remove {{ item.id | quote }}
  vars:
    nodes: "{{ piko_server_nodes.stdout | from_json }}"
    taken: "{{ nodes | selectattr('state', 'eq', 'active') | map(attribute='gossip_addr') | list }}"
  loop: "{{ nodes | selectattr('state', 'in', ['unreachable', 'stopped']) | selectattr('gossip_addr', 'in', taken) | list }}"
  loop_control: {label: "{{ item.id }}"}
  changed_when: true

- name: Note that agents may start
  ansible.builtin.set_fact:
    piko_server_has_configured: true
