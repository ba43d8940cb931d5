#!/bin/sh
# User data for every machine of an autoscaling group (docs/guides/automation.md). Replace piko.example.com and nodes.internal.
# "fetch NAME" prints an object of your private bucket, and "store NAME" replaces it with its standard input.
set -eu
umask 077

# A failed download must fail the boot. Otherwise this machine would start without the cluster's rules.
fetch piko.backup >/root/piko.backup
set -- --cluster.join nodes.internal --cluster.ready-timeout 1m --cluster.abort-if-join-fails --admin.bind-addr :8002 --shutdown-delay 10s
# For the PROXY protocol, name the balancer's addresses here. Keep the last flag only if its health checks have the header too, as on AWS.
# set -- "$@" --trusted-proxies 10.0.0.0/24 --proxy.proxy-protocol --admin.proxy-protocol
if [ -s /root/piko.backup ]; then
    piko server restore /root/piko.backup "$@"
else
    fetch cluster.key >/etc/piko/cluster.key
    fetch records.key >/var/lib/piko/records.key
    chown piko: /etc/piko/cluster.key /var/lib/piko/records.key
    piko server setup --domain piko.example.com --acme.accept-terms --cluster.gossip.secret-key-files /etc/piko/cluster.key "$@"
fi

cat >/usr/local/sbin/piko-remove-gone <<'SCRIPT'
#!/bin/sh
# Removes the members whose machines are gone. One that DNS still lists may only be cut off, unless a new node has its address.
set -eu
running=$(getent ahosts nodes.internal)
members=$(piko nodes list --output csv)
echo "$members" | grep -E ',(stopped|unreachable),' | while IFS=, read -r id _ _ address _; do
    ip=$(echo "${address%:*}" | tr -d '[]')
    if ! echo "$running" | grep -q "^$ip " || echo "$members" | grep -qF ",active,$address,"; then piko nodes remove "$id"; fi
done
SCRIPT
chmod 700 /usr/local/sbin/piko-remove-gone

# The backup starts from the stored file, so that a node with an older state refuses to replace it.
# Without a mail server, cron would discard their errors.
cat >/etc/cron.d/piko <<'CRON'
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
*/5 * * * * root systemd-cat -t piko-remove-gone piko-remove-gone
*/5 * * * * root systemd-cat -t piko-backup sh -c 'umask 077; cd /root && fetch piko.backup >piko.backup && piko server backup piko.backup && store piko.backup <piko.backup'
CRON
