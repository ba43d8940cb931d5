# A public server, and an agent that shares one application. docs/containers.md has the steps.
#
# A restart refuses visitors while it waits for open streams, for up to --grace-period. Raise that if long uploads or downloads must
# finish, and keep stop_grace_period above it.
name: piko

x-piko: &piko
  image: ${PIKO_IMAGE:?set it in .env}
  # With unless-stopped, a container that was reloaded by docker kill stays down after a reboot.
  restart: always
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
    command: server --domain ${PIKO_DOMAIN:?set it in .env} --acme.accept-terms --grace-period 5s
    # Without 0.0.0.0, Docker relays IPv6 visitors from a private address. ipv6.yaml adds IPv6 with their true addresses.
    ports: ["0.0.0.0:80:80", "0.0.0.0:443:443"]
    volumes: ["server:/var/lib/piko"]
    # Lets the image's user listen on these ports. Docker sets this by default, but podman does not.
    sysctls: {net.ipv4.ip_unprivileged_port_start: 0}
    # Containers often cannot reach their own machine's public address.
    networks:
      default:
        aliases: ["${PIKO_DOMAIN}", "forward.${PIKO_DOMAIN}"]

  agent:
    <<: *piko
    command: http home-app app:80 --grace-period 5s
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
