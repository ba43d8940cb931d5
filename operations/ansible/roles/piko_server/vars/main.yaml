piko_server_asker: "{{ ansible_play_hosts[0] }}"

# What follows from the answers to tasks/survey.yaml.
piko_server_answers: "{{ piko_server_results | selectattr('stat', 'defined') | list }}"
piko_server_silent: "{{ groups.piko_servers | reject('in', piko_server_answers | map(attribute='item') | list) | list }}"
piko_server_errors: >-
  {% for result in piko_server_results if result.stat is not defined -%}
  {{ result.item }}: {{ result.module_stdout | default('') | trim }} {{ result.module_stderr | default('') | trim }} {{ result.msg | default('') }}
  {% endfor %}
piko_server_states: "{{ piko_server_answers | selectattr('stat.exists') | list }}"
piko_server_members: "{{ piko_server_states | map(attribute='item') | list }}"
piko_server_clusters: "{{ piko_server_states | groupby('stat.checksum') | map('last') | map('map', attribute='item') | map('list') | list }}"
piko_server_is_member: "{{ inventory_hostname in piko_server_members }}"

# Members come first, so that they run when a new machine needs one.
piko_server_in_play: "{{ groups.piko_servers | select('in', ansible_play_hosts) | list }}"
piko_server_order: >-
  {{ piko_server_in_play | select('in', piko_server_members) | list + piko_server_in_play | reject('in', piko_server_members) | list }}
piko_server_founders: "{{ [] if piko_server_members else piko_server_order[:1] }}"

piko_server_can_preview: "{{ piko_server_is_member and not piko_agent_newer.stdout and piko_server_service is not changed }}"
piko_server_setup_command: "{{ ['piko', 'server', 'setup', '--json', '--domain', piko_domain] + (piko_server_flags or []) }}"

piko_server_settings_without_fleet: "{{ piko_server_settings | dict2items | rejectattr('key', 'eq', 'fleet') | items2dict }}"

# piko rules set keeps this flag's former value unless it gets one.
piko_server_rule_defaults: {without_tenant: false}
piko_server_rule_items: "{{ piko_server_rules | dict2items }}"
piko_server_login_rules: >-
  {{ (piko_server_rule_items | selectattr('value.allow_email', 'defined') | list
      + piko_server_rule_items | selectattr('value.allow_domain', 'defined') | list
      + piko_server_rule_items | selectattr('value.allow_group', 'defined') | list
      + piko_server_rule_items | selectattr('value.jwt_issuer', 'defined') | list
      + piko_server_rule_items | selectattr('value.token_or_user', 'defined') | list) | map(attribute='key') | unique | list }}

# An include of tasks/put.yaml may override it.
piko_server_is_trial: false
