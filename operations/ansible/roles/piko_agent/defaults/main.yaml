# The role needs piko_domain and piko_release. It owns /etc/piko/agent.yaml.

# The key listeners of the agent's file.
piko_agent_listeners: []

# More keys of that file, such as {connect: {tenant_id: acme}}.
piko_agent_settings: {}

# Set one of the next three.

# A user's or a tenant's token.
piko_agent_token: null

# An enrolment token from piko fleet key.
piko_agent_enrolment_token: null

# A fleet's prefix. If the device has no enrolment token, a member of piko_servers makes one.
# Its ID, for piko fleet stop-enrolment, is the device's inventory name, as in pump-1-example-com. Beyond 24 characters, it is
# the first 15, a hyphen, and the first 8 digits of the name's SHA-1.
piko_agent_fleet: null
