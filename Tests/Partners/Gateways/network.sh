#!/usr/bin/env bash
# Builds the network of docs/gateways.md, and runs a command on the gateway's machine. Visitors there come from 203.0.113.1.
set -euo pipefail
[ $$ = 1 ] || { echo 'network.sh: changes mounts and the network, so it only runs in new namespaces; use script/check gateways' >&2; exit 2; }

for folder in /run /dev/shm /etc/ssl/private /etc/nginx/conf.d /etc/nginx/sites-enabled /var/log/nginx /var/lib/nginx; do
    mount -n -t tmpfs tmpfs "$folder"
done
mkdir /run/haproxy
cp docs/examples/gateways/nginx.conf /etc/nginx/sites-enabled/zz-piko
# Debian's main file, with the settings that the example's comment names.
{
    sed '/^events {/,/^}/d' /etc/nginx/nginx.conf
    sed -n 's/^#   //p' docs/examples/gateways/nginx.conf
} >/run/nginx.conf
ulimit -n 16384
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=gateway -keyout /run/gateway.key -out /run/gateway.crt \
    -addext 'subjectAltName=DNS:piko.example.com,DNS:*.piko.example.com,DNS:www.example.com' 2>/dev/null
cat /run/gateway.crt /run/gateway.key >/etc/ssl/private/piko.pem
{
    echo 127.0.0.1 localhost
    echo 203.0.113.1 {,forward.,ada.,ada-web.,ada-grpc.,ada-upload.,ada-headers.,ada-events.,ada-cookies.,ada-metadata.,nobody.}piko.example.com
    echo 203.0.113.1 www.example.com
} >/run/hosts
mount --bind /run/hosts /etc/hosts

ip link set lo up
ip address add 203.0.113.1/32 dev lo
ip link add private address 02:00:00:00:00:01 up type bridge
ip address add 10.0.0.100/24 dev private
for number in 1 2; do
    ip netns add "node$number"
    ip link add "node$number" master private up type veth peer name eth0 netns "node$number"
    ip -n "node$number" address add "10.0.0.$number/24" dev eth0
    ip -n "node$number" link set eth0 up
    ip -n "node$number" link set lo up
done

unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
PIKO_GATEWAY_CA=/run/gateway.crt "$@" &
wait $!
