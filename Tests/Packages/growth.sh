# shellcheck shell=bash disable=SC2154
# The part `growth` of script/check cluster. The CA, the user and the visitors are at the switch.

get() { "${curl[@]}" --fail --connect-to "::10.77.0.$1:" "https://$2/"; }
has_nodes() { [ "$(on "$1" piko server status cluster nodes --output table | grep -c active)" = "$2" ]; }
# share NODE INVITE ENDPOINT FLAG…
share() {
    local token=${2##*--token }
    background "$3" "${outside[@]}" "${plain[@]}" "$PIKO_BIN/piko" agent http "$3" 3000 --connect.url "https://10.77.0.$1" --grace-period 1s \
        --connect.tls.server-name "$domain" --connect.tls.root-cas "$work/root.crt" --connect.token "${token%%~*}" "${@:4}"
}
# grow OLD NEW: the two commands.
grow() {
    check "node $1: piko server invite-node" on "$1" piko server invite-node
    line=${said##*$'\n'}
    check "node $2: ${line% *} …" on "$2" timeout 60 sh -c "$line"
}
knows_its_ports() {
    on 1 piko server diagnose --config.path /etc/piko/server.yaml >"$work/diagnosis" || true
    grep 'proxy.ports.*the server listens' "$work/diagnosis"
}
load() {
    until [ -e "$work/enough" ]; do
        "${curl[@]}" --fail --fail-early --rate 50/s --connect-to ::10.77.0.1: "https://ada.$domain/[1-20]" || return
    done
}

growth() {
    local node host ada loader
    step 'one machine serves'
    create 1 2 3 4
    for node in 1 2 3 4; do check "node $node has its packages" on "$node" sh -c 'dpkg --install /packages/piko-[sa]*'; done
    point_dns_at 1
    check 'piko server --domain' on 1 timeout 60 piko server --domain "$domain" "${flags[@]}"
    check 'diagnose recognises its ports' knows_its_ports
    check 'piko users invite ada' on 1 piko users invite ada --host shop.example.org
    ada=$said
    share 1 "$ada" ada --host shop.example.org
    for host in "ada.$domain" shop.example.org; do eventually "$host answers" get 1 "$host"; done
    background load load
    loader=$!

    step 'two commands for each new node'
    grow 1 2
    refused 'the token works once' 'has been used' on 3 sh -c "$line"
    check 'and that changes nothing' cmp packaging/debian/server.yaml "${disk[3]}/etc/piko/server.yaml"
    check 'a node may repeat its join' on 2 sh -c "$line"
    check 'which changes nothing' grep -q 'already a member' <<<"$said"
    refused 'but not with other flags' "already has a node's state" on 2 sh -c "$line --proxy.timeout 5m"
    grow 2 3
    share 3 "$ada" ada-private
    cat >"${disk[2]}/root/shared.yaml" <<END
endpoints: [{match: ada-private, login: {provider: work, email_domains: [example.com]}}]
login: {host: login.$domain, key_files: [/root/login.key], providers: [{id: work, issuer: "https://10.77.0.100:1", client_id: piko}]}
END
    on 2 sh -c 'piko token key >/root/login.key'
    for node in 1 2 3; do eventually "node $node sees three nodes" has_nodes "$node" 3; done
    point_dns_at 3
    check 'piko server apply' on 2 piko server apply /root/shared.yaml
    for node in 1 2 3; do
        for host in "ada.$domain" shop.example.org; do eventually "node $node serves $host" get "$node" "$host"; done
        eventually 'it asks for the login' answers 401 "$node" "ada-private.$domain"
        check 'it runs as piko' on "$node" pgrep --uid piko --exact piko-supervisor
        check 'piko server check' on "$node" piko server check --config.path /etc/piko/server.yaml
    done
    touch "$work/enough"
    wait "$loader" || fail 'a request was lost'
    ok "none of $(grep -c Hello "$work/load.log") requests was lost"
    check 'the agent kept its tunnel' test "$(grep -c '"msg":"connected"' "$work/ada.log")" = 1

    step 'the first machine dies'
    destroy 1
    check 'node 2 restarts' on 2 systemctl restart piko-server
    for node in 2 3; do eventually "node $node sees two nodes" has_nodes "$node" 2; done
    check 'node 3 upgrades' on 3 piko server upgrade
    grow 3 4
    for node in 2 3 4; do eventually "node $node sees three nodes" has_nodes "$node" 3; done
    check 'piko users invite bob' on 4 piko users invite bob
    share 2 "$said" bob
    for node in 2 3 4; do eventually "node $node serves bob, with a new certificate" get "$node" "bob.$domain"; done
    eventually 'node 4 asks for the login' answers 401 4 "ada-private.$domain"
    check 'piko users revoke bob' on 3 piko users revoke bob
    eventually 'his tunnel closes' answers 502 2 "bob.$domain"

    step 'new keys lock node 2 out'
    check 'piko server new-keys' on 3 piko server new-keys --yes
    check 'node 4 gives up its state' on 4 sh -c 'systemctl stop piko-server && mv /var/lib/piko /var/lib/piko.old'
    eventually 'node 3 is alone' has_nodes 3 1
    grow 3 4
    eventually 'node 4 sees two nodes' has_nodes 4 2
    eventually 'node 2 sees only itself' has_nodes 2 1
    destroy 2 3 4
}
