# meta/argument_specs.yml describes these variables.
piko_server_flags: null
piko_server_address: null
piko_server_settings: {}
piko_server_rules: {}
piko_server_tenants: {}
piko_server_users: {}
piko_server_invites: "{{ inventory_dir }}/invites"
