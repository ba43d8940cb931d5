piko_agent_enrols: "{{ not piko_agent_token }}"
piko_agent_token_file: /etc/piko/{{ 'enrol' if piko_agent_enrols else 'agent' }}.token

piko_agent_base:
  connect: {url: "https://{{ piko_domain }}"}
  listeners: "{{ piko_agent_listeners }}"
piko_agent_as_device:
  enrol: {token_file: "{{ piko_agent_token_file }}"}
  state_dir: /var/lib/piko-agent
piko_agent_with_token:
  connect: {token_file: "{{ piko_agent_token_file }}"}
piko_agent_config: >-
  {{ piko_agent_base | combine(piko_agent_as_device if piko_agent_enrols else piko_agent_with_token, piko_agent_settings, recursive=true) }}

# A device keeps the enrolment token that a member once made.
piko_agent_new_token: "{{ piko_agent_token or piko_agent_enrolment_token or piko_agent_made.stdout | default('') }}"
piko_agent_files: "{{ ([piko_agent_token_file] if piko_agent_new_token else []) + ['/etc/piko/agent.yaml'] }}"
piko_agent_contents:
  /etc/piko/agent.token: "{{ piko_agent_new_token }}\n"
  /etc/piko/enrol.token: "{{ piko_agent_new_token }}\n"
  /etc/piko/agent.yaml: "# Written by Ansible.\n{{ piko_agent_config | to_json | from_json | to_nice_yaml(indent=2, width=1000000) }}"
piko_agent_changed_files: "{{ piko_agent_compared.results | select('changed') | map(attribute='item') | list }}"
