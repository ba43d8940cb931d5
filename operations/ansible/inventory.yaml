# A sample inventory. roles/*/meta/argument_specs.yml describe all variables.
all:
  vars:
    ansible_user: root
    piko_domain: piko.example.com
    # The release folder on this machine.
    piko_release: "{{ playbook_dir }}/.."

piko_servers:
  hosts:
    gateway-1.example.com:
    gateway-2.example.com:
    gateway-3.example.com:
  vars:
    piko_server_flags: [--acme.accept-terms]
    piko_server_settings:
      fleet:
        key: ["{{ lookup('file', inventory_dir ~ '/.fleet.key') }}"]
    piko_server_rules:
      pump-*: {require_token: true, without_tenant: true}
    piko_server_tenants:
      acme: {domains: [acme.piko.example.com]}
    piko_server_users:
      ada: {reach: [pump-*, acme/*], email: ada@example.com}

piko_agents:
  hosts:
    pump-1.example.com:
  vars:
    piko_agent_fleet: pump
    piko_agent_listeners:
      - {endpoint_id: "{device}", addr: 3000}
