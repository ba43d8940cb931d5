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
