argument_specs:
  main:
    short_description: Builds, repairs, grows and upgrades a Piko cluster
    description: All servers of the cluster must be in the group piko_servers.
    options:
      piko_domain:
        description: The cluster's domain.
        type: str
        required: true
      piko_release:
        description: The release folder on the controller.
        type: path
        required: true
      piko_server_flags:
        description: All of a node's own flags for piko server setup. A change restarts the node. With null, a member keeps its flags.
        type: list
      piko_server_address:
        description:
          - Where the other nodes reach this one, as IP[:PORT]. With null, Piko chooses.
          - It counts only when a node joins, or invites its first peer.
        type: str
      piko_server_settings:
        description: Shared settings, as in a file for piko server apply. Other keys stay as they are.
        type: dict
      piko_server_rules:
        description:
          - "Each pattern with the flags of piko rules set, such as {allow_ip: [203.0.113.0/24]} or {token_or_user: true, timeout: 10m}."
          - A flag that can be repeated, such as except_path, jwt_subject or cors_origin, takes a list.
          - They replace that pattern's rule.
        type: dict
      piko_server_tenants:
        description: Each name with its settings, as under tenants in a file for piko server apply.
        type: dict
      piko_server_users:
        description:
          - "Each name with the flags of piko users put, such as {reach: [ada-db, acme/*], email: ada@example.com}."
          - Other permissions stay as they are.
        type: dict
      piko_server_invites:
        description: The folder on the controller that gets each new user's invite. By default, it is invites beside the inventory.
        type: path
