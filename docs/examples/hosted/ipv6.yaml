# Adds IPv6 to compose.yaml. Save it beside that file as compose.override.yaml. docs/containers.md says what Docker needs.
services:
  server:
    ports: ["[::]:80:80", "[::]:443:443"]

networks:
  default:
    # Under the old name, Compose would keep an existing network without IPv6.
    name: piko_ipv6
    enable_ipv6: true
