#!/usr/bin/env bash
# Prepares the new namespaces of the cluster's node, and runs a command in them. As process 1 it also reaps the containers' shims.
set -euo pipefail
[ $$ = 1 ] || { echo 'node.sh: changes mounts and the network, so it only runs in new namespaces; use script/check kubernetes' >&2; exit 2; }

hostname node
for folder in /run /var/lib /var/log; do mount -n -t tmpfs tmpfs "$folder"; done
mount -t sysfs sysfs /sys
mount -t tmpfs tmpfs /sys/fs/cgroup
for controller in cpu cpuacct cpuset memory devices freezer blkio pids systemd; do
    # Controllers that share a hierarchy can only be mounted together.
    options=$(cut -d: -f2 /proc/self/cgroup | grep -E "(^|,|=)$controller(,|$)")
    mkdir "/sys/fs/cgroup/$controller"
    mount -t cgroup -o "${options/name=/none,name=}" cgroup "/sys/fs/cgroup/$controller"
done
# The kubelet would set these for the whole machine, so it gets files of its own.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_maxkeys=1000000 \
    kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    [ ! -e "/proc/sys/${setting%=*}" ] || mount --bind "$file" "/proc/sys/${setting%=*}"
done
echo 'nameserver 10.244.0.1' >/run/resolv.conf
mount --bind /run/resolv.conf /etc/resolv.conf
mount --make-rshared /

ip link set lo up
ip link add cni0 type bridge
ip link set cni0 address 02:00:00:00:00:01 up
ip address add 10.244.0.1/24 dev cni0
ip route add 10.96.0.0/15 dev cni0

"$@" &
wait $!
