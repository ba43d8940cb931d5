# The role needs piko_domain and piko_release, and all servers of the cluster in the group piko_servers.

# All of a node's own flags for piko server setup. A change restarts the node. With null, a member keeps the flags that it has.
piko_server_flags: null

# Where the other nodes reach this one, as IP[:PORT]. It counts only when a node joins, or invites its first peer. With null, Piko chooses.
piko_server_address: null

# Shared settings, as in a file for piko server apply. Other keys stay as they are.
piko_server_settings: {}

# Each pattern with the flags of piko rules set, such as {allow_ip: [203.0.113.0/24]}. They replace that pattern's rule.
piko_server_rules: {}

# Each name with the contents of a file for piko tenants put. They replace that tenant's settings.
piko_server_tenants: {}

# Each name with the flags of piko users put, such as {reach: [ada-db], max_endpoints: 20}. Other permissions stay as they are.
piko_server_users: {}

# The folder on the controller that gets each new user's invite.
piko_server_invites: "{{ inventory_dir }}/invites"
