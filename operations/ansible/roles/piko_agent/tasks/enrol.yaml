- name: Find a live member
  ansible.builtin.include_role:
    name: piko_server
    tasks_from: "{{ piko_agent_step }}"
  vars:
    piko_server_asker: "{{ inventory_hostname }}"
  loop: [survey.yaml, live.yaml]
  loop_control: {loop_var: piko_agent_step}

- name: Make the token at that member
  ansible.builtin.command:
    argv: "{{ ['piko', 'fleet', 'key', '--prefix', piko_agent_fleet, '--jti', id] + (['--tenant-id', tenant] if tenant else []) }}"
  vars:
    words: "{{ inventory_hostname | lower | regex_replace('[^a-z0-9]+', '-') | trim('-') }}"
    id: "{{ words if words | length <= 24 else words[:15] | trim('-') ~ '-' ~ (inventory_hostname | hash('sha1'))[:8] }}"
    tenant: "{{ piko_agent_config.connect.tenant_id | default('') }}"
  delegate_to: "{{ piko_server_live }}"
  no_log: true
  register: piko_agent_made
  changed_when: false
  failed_when: false

# no_log hides the error too.
- name: Say why there is no token
  ansible.builtin.fail:
    msg: "{{ piko_agent_made.stderr or piko_agent_made.msg }}"
  when: piko_agent_made.rc != 0
