# An agent that shares one application through a server on another machine. docs/containers.md has the steps.
#
# A restart refuses visitors while it waits for open streams, for up to --grace-period. Raise that if long uploads or downloads must
# finish, and keep stop_grace_period above it.
name: piko

services:
  agent:
    image: ${PIKO_IMAGE:?set it in .env}
    command: http home-lab app:80 --grace-period 5s
    env_file: [agent.env]
    # Keeps generated names and secret links.
    volumes: ["agent:/var/lib/piko"]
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

  # Replace this with your application.
  app:
    image: docker.io/library/nginx:stable-alpine
    restart: unless-stopped

volumes:
  agent:
