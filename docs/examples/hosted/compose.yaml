# A public server, and an agent that shares one application. docs/containers.md has the steps.
name: piko

x-piko: &piko
  image: ${PIKO_IMAGE:?set it in .env}
  restart: unless-stopped
  # Longer than Piko's grace period, so that running requests finish.
  stop_grace_period: 75s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m}

services:
  server:
    <<: *piko
    command: server --domain ${PIKO_DOMAIN:?set it in .env} --acme.accept-terms
    ports: ["80:80", "443:443"]
    volumes: ["server:/var/lib/piko"]
    # Lets the image's user listen on these ports. Docker sets this by default, but podman does not.
    sysctls: {net.ipv4.ip_unprivileged_port_start: 0}
    # Containers often cannot reach their own machine's public address.
    networks:
      default:
        aliases: ["${PIKO_DOMAIN}", "forward.${PIKO_DOMAIN}"]

  agent:
    <<: *piko
    command: http home-app app:80
    # The server must start before this file can be made.
    env_file: [{path: agent.env, required: false}]
    # Keeps generated names and secret links.
    volumes: ["agent:/var/lib/piko"]

  # Replace this with your application.
  app:
    image: docker.io/library/nginx:stable-alpine
    restart: unless-stopped

volumes:
  server:
  agent:
