argument_specs:
  main:
    short_description: Installs and runs a Piko agent
    description:
      - The role owns /etc/piko/agent.yaml.
      - Set exactly one of piko_agent_token, piko_agent_enrolment_token and piko_agent_fleet.
    options:
      piko_domain:
        description: The cluster's domain.
        type: str
        required: true
      piko_release:
        description: The release folder on the controller.
        type: path
        required: true
      piko_agent_listeners:
        description: The key listeners of the agent's file.
        type: list
        elements: dict
      piko_agent_settings:
        description: "More keys of that file, such as {connect: {tenant_id: acme}}."
        type: dict
      piko_agent_token:
        description: A user's or a tenant's token. The role tries it at the server before storing it.
        type: str
      piko_agent_enrolment_token:
        description: An enrolment token from piko fleet key. The role cannot try it first.
        type: str
      piko_agent_fleet:
        description:
          - A fleet's prefix. If the device has no enrolment token, a member of piko_servers makes one.
          - Its ID, for piko fleet stop-enrolment, is the device's inventory name, as in pump-1-example-com.
          - Beyond 24 characters, it is the first 15, a hyphen, and the first 8 digits of the name's SHA-1.
        type: str
      piko_agent_update_keys:
        description:
          - The public keys that may sign updates for piko fleet update, as PEM text. They replace /etc/piko/update-keys.pem.
          - An empty text permits no updates. Without this variable, the role leaves the file alone.
          - An agent that has run since 0.11.0 restarts once, because it cannot take updates before that.
        type: str
