# shellcheck shell=bash disable=SC2154,SC2016
# The parts of script/check ansible that run the playbook with its sample inventory. The servers are machines 1 to 4, and the device is 9.

folder=$work/release/ansible

# prepare_playbook [INVENTORY]: four new machines, and a release folder with the unpacked playbook.
prepare_playbook() {
    local n
    destroy "${!first_process[@]}"
    create 1 2 3 9
    rm -rf "$work/release"
    cp -al "$work/packages" "$work/release"
    tar -czf "$work/release/piko-ansible-0.tar.gz" -C operations ansible
    (cd "$work/release" && tar -xzf piko-ansible-*.tar.gz && cd ansible && (umask 077; openssl rand -base64 32 >.fleet.key))
    # An inventory of an earlier release replaces the sample.
    [ -z "${1:-}" ] || cp "$1" "$folder/inventory.yaml"
    edit "s|\[--acme.accept-terms\]|[$(IFS=,; echo "${flags[*]}")]|"
    for n in 1 2 3 4; do printf 'Host gateway-%s.example.com\nHostName 10.77.0.%s\n' "$n" "$n"; done >"$work/ssh_config"
    printf '%s\n' 'Host pump-1.example.com' 'HostName 10.77.0.9' 'Host wiki-1.example.com' 'HostName 10.77.0.8' \
        'Host *' "IdentityFile $work/id" 'StrictHostKeyChecking no' \
        'UserKnownHostsFile /dev/null' 'LogLevel error' >>"$work/ssh_config"
    publish "$domain" 1 2 3
    background service nsenter --target "${first_process[9]}" --net "$PIKO_BIN/piko-demo-service" --listen 127.0.0.1:3000
    watch_as_stranger device_host 1 2 3 4
}

edit() { sed -i "$1" "$folder/inventory.yaml"; }

# add_setting LINE: one more shared setting.
add_setting() { edit "s|^      fleet:|      $1\n&|"; }

# The guide's command. All its output is also kept in ansible.log.
play() {
    local status=0 socket
    "${outside[@]}" env -C "$folder" ANSIBLE_SSH_ARGS="-F $work/ssh_config -o ControlMaster=auto -o ControlPersist=60s" \
        ANSIBLE_SSH_CONTROL_PATH_DIR="$work/ssh" ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 \
        ansible-playbook -i inventory.yaml "${playbook:-piko.yaml}" "$@" </dev/null 2>&1 | tee -a "$work/ansible.log" || status=$?
    for socket in "$work"/ssh/*; do ssh -F /dev/null -S "$socket" -O exit machine 2>/dev/null || true; done
    return "$status"
}

# changed_only HOST…: the last run reported changes for these hosts and no others.
changed_only() {
    local hosts
    hosts=$(sed -n 's/^\([a-z0-9-]*\)\.example\.com *: ok=.* changed=[1-9].*/\1/p' <<<"$said" | xargs)
    [[ $said == *'PLAY RECAP'* && $hosts == "$*" ]] || { echo "$said"; fail "it changed '$hosts' instead of '$*'"; }
    ok "it reports changes for: ${*:-nobody}"
}

device_host() { on 9 journalctl --unit piko-agent --output cat | grep -o 'pump-[a-z0-9]\{20\}' | sed -n "1s/\$/.$domain/p" | grep .; }

# device_is_private N…: a token reaches the device at each node, and nothing else does.
device_is_private() {
    local n
    device=$(device_host)
    token=$(on "$1" piko token create --key-file /var/lib/piko/clients.key)
    for n; do
        eventually "a token reaches the device at node $n" answers 200 "$n" "$device" -H "x-piko-authorization: Bearer $token"
        check 'a stranger does not' answers 401 "$n" "$device"
    done
}

# processes N…: what a restart would change.
processes() {
    local n
    for n; do on "$n" systemctl show --property InvocationID piko-server piko-agent; done
}

# Everything that a run could change.
state() {
    local n
    processes 1 2 3 9
    for n in 1 2 3 9; do on "$n" sh -c 'pgrep "^piko-(worker|agent)"; find /etc/piko /var/lib/dpkg/status -type f -printf "%p %T@\n"'; done
    on 1 sh -c 'piko users show ada; piko tenants show acme; piko tenants tokens acme 2>&1; piko rules list; cat /var/lib/piko/shared.yaml'
    cat "$folder"/invites/*
}

changed_events() { on 1 piko events --limit 1000 --output csv | grep ,changed, | sort; }

same_state() { diff "$work/state" <(state); }

# No log of Ansible or of a machine has a secret.
keeps_secrets() {
    local n
    {
        cat "$folder/.fleet.key" "${disk[9]}/etc/piko/enrol.token" "${disk[1]}/etc/piko/agent.token"
        sed 's/.*--token \([^~ ]*\).*/\1/' "$folder"/invites/*
    } >"$work/secrets"
    for n in 1 2 3 9; do on "$n" journalctl --output cat --all; done | cat - "$work/ansible.log" >"$work/logged"
    ! grep -F -f "$work/secrets" "$work/logged" && ! grep -E '\bnode-[A-Za-z0-9_-]{20,}' "$work/logged"
}

build_cluster() {
    check 'one run builds the cluster' play "$@"
    check 'it has three nodes' lists 3 'active active active'
    device_is_private 1 2 3
}

build() {
    local events
    prepare_playbook
    check '--check on empty machines' play --check
    changed_only gateway-1 gateway-2 gateway-3 pump-1
    check 'they are still empty' test ! -e "${disk[1]}/etc/piko" -a ! -e "${disk[9]}/etc/piko" -a ! -e "$folder/invites"
    build_cluster -vvv --diff
    check 'it has the tenant' on 2 piko tenants show acme
    check 'ada may reach it' grep -qF 'acme/*' <(on 2 piko users show ada)
    check "only its owner can read ada's invite" test "$(stat -c %a "$folder/invites/ada.txt")" = 600
    check 'she logs in with it' on 3 sh -c "$(cat "$folder/invites/ada.txt")"

    state >"$work/state"
    events=$(changed_events)
    check 'a second run' play
    changed_only
    check 'it has written no event of a change' diff <(echo "$events") <(changed_events)
    check 'nothing has restarted, and there is no new credential' same_state

    cp "$folder/inventory.yaml" "$work/inventory.yaml"
    edit 's/^    piko_server_users:/&\n    unused:/'
    check '--check with an empty list of users' play --check
    changed_only
    edit 's/piko_server_flags: \[/&--proxy.timeout=77s, /'
    check '--check with another flag' play --check
    changed_only gateway-1 gateway-2 gateway-3
    check 'it restarts nothing' same_state
    cp "$work/inventory.yaml" "$folder/inventory.yaml"

    # A customer's agent shares a machine with a node.
    on 1 piko tenants token acme >"$folder/acme.token" 2>/dev/null
    state >"$work/state"
    edit "s|^      fleet:|      login: {host: login.$domain, keys: ['$(openssl rand -hex 32)'], \
        providers: [{id: work, issuer: 'https://10.77.0.100:1', client_id: piko}]}\n&|"
    edit "s/^      ada: .*/&\n      bob: {note: \"Bob's \$HOME\", max_endpoints: 3, email: Bob@example.com, reach: ['*\/web', ada-db]}/; s/, without_tenant: true//"
    edit 's/^      pump-\*: .*/&\n      ada-shop: {allow_domain: [example.com], allow_group: [Domain Admins, staff], public_path: [\/healthz]}/'
    edit 's|^      pump-\*: .*|&\n      acme/shop: {token_or_user: true, timeout: 10m, max_body_bytes: 1000}|'
    edit 's/^      pump-\*: .*/&\n      ada-wiki: {allow_ip: [203.0.113.0\/24, 198.51.100.7]}/; s/acme: {/&limits: {max_tunnels: 20}, /'
    edit "s|^    pump-1.example.com:|&\n    gateway-1.example.com: {piko_agent_fleet: null, piko_agent_settings: {connect: {tenant_id: acme}},\
        piko_agent_listeners: [{endpoint_id: web, addr: 3000}], piko_agent_token: \"{{ lookup('file', 'acme.token') }}\"}|"
    refused 'no agent starts in a run that sets no rules' 'Add one server' play --limit pump-1.example.com
    check '--check with new settings, a rule, a user and an agent' play --check --limit gateway-1.example.com
    changed_only gateway-1
    check 'it names all five changes of the cluster' test "$(grep -A1 '^TASK.*Run piko' <<<"$said" | grep -c ^changed)" = 5
    check 'and makes none' same_state
    check 'a run makes them' play --limit gateway-1.example.com -vvv --diff
    check 'it sets rules before it replaces settings' grep -q 'rules set' <(grep '^TASK.*Run piko' <<<"$said" | grep -vm 1 'as a trial')
    check 'a rule has got its new provider' grep -q ada-shop <(on 2 piko rules list)
    check 'it has both groups' grep -qF '["DomainAdmins","staff"]' <(on 2 piko rules list --json | tr -d ' \n')
    check 'a rule for staff has got the provider too' grep -q acme/shop <(on 2 piko rules list)
    check 'bob has his email' grep -qF bob@example.com <(on 2 piko users show bob)
    check 'and his reach' grep -qF '*/web' <(on 2 piko users show bob)
    check 'bob has his note' grep -qF "Bob's \$HOME" <(on 2 piko users show bob)
    check "the customer's agent is online" grep -q acme <(on 2 piko tenants list --state online)
    check 'no log has a secret' keeps_secrets
    edit '/piko_agent_fleet: null/d'
    on 1 systemctl disable --quiet --now piko-agent
    check_stranger
}

repair() {
    local before n
    if [ "$previous" = build ]; then watch_as_stranger device_host 1 2 3 4; else prepare_playbook; build_cluster; fi
    before=$(processes 2 3 9; cat "$folder/invites/ada.txt")

    create 1
    cable down 2 3
    refused 'a wiped first node founds nothing while the others are down' 'nothing was founded' play
    cable up 2 3
    check 'it has no state' test ! -e "${disk[1]}/var/lib/piko"

    create 4
    edit 's/^    gateway-3.example.com:/&\n    gateway-4.example.com:/'
    check 'the same command rebuilds it, and adds a fourth' play
    changed_only gateway-1 gateway-2 gateway-4
    eventually 'the former first node is off the list' lists 1 'active active active active'
    device_is_private 1 2 3 4
    check 'the others kept running, and ada her invite' test "$before" = "$(processes 2 3 9; cat "$folder/invites/ada.txt")"

    on 1 sh -c 'systemctl stop piko-server && rm -r /var/lib/piko'
    cable down 4
    for n in 2 3; do on "$n" systemctl stop piko-server; done
    refused '--limit founds nothing while the members are stopped' 'No member is ready' play --limit gateway-1.example.com
    check 'the node has no keys' test ! -e "${disk[1]}/var/lib/piko/agents.key"
    refused 'a whole run names the machine that is down' 'This server does not answer' play
    cable up 4
    eventually 'and has repaired the others' lists 1 'active active active active'
    device_is_private 1 2 3 4

    on 4 sh -c 'systemctl stop piko-server && rm -r /var/lib/piko && systemctl start piko-server'
    refused 'a node that has founded its own cluster stops the run' 'different keys' play

    # The device's credential outlives the cluster, because the inventory has the fleet key.
    destroy 2 3 4
    create 1
    edit '/gateway-[234]/d'
    publish "$domain" 1
    cp "$folder/inventory.yaml" "$work/inventory.yaml"
    edit 's/require_token: true/allow_ip: nonsense/'
    refused 'after the loss of all nodes, a bad rule stops the run' nonsense play
    refused 'before the fleet is let in' fleet on 1 piko fleet key
    cp "$work/inventory.yaml" "$folder/inventory.yaml"
    on 9 systemctl restart --no-block piko-agent
    check 'a good rule' play
    device_is_private 1
    check_stranger
}

# As the guides for a cluster and a fleet did it.
build_earlier_cluster() {
    local n
    for n in 1 2 3 9; do cp "$work"/earlier/packages/piko-{server,agent}_* "${disk[$n]}/root"; done
    for n in 1 2 3; do check "node $n has $earlier_version" on "$n" sh -c 'dpkg --install /root/*.deb'; done
    check 'the first serves' on 1 piko server setup --domain "$domain" "${flags[@]}"
    for n in 2 3; do check "node $n joins" on "$n" sh -c "$(on 1 piko server invite-node 2>/dev/null) ${flags[*]}"; done
    check 'it has a rule' on 1 piko rules add 'pump-*' --require-token --without-tenant
    cp "$folder/.fleet.key" "${disk[1]}/root/fleet.key"
    check 'and a fleet' on 1 piko server apply - <<<'fleet: {key_file: [/root/fleet.key]}'
    edit 's/^      fleet:/&\n        key_file: null/'
    check "the device has $earlier_version" on 9 sh -c 'dpkg --install /root/piko-agent_*.deb'
    on 1 piko fleet key --prefix pump | on 9 install -g piko-agent -m 0640 /dev/stdin /etc/piko/enrol.token
    printf '%s\n' "connect: {url: 'https://$domain'}" 'enrol: {token_file: /etc/piko/enrol.token}' 'state_dir: /var/lib/piko-agent' \
        'listeners: [{endpoint_id: "{device}", addr: 3000}]' >"${disk[9]}/etc/piko/agent.yaml"
    check 'its agent starts' on 9 systemctl enable --now piko-agent
    eventually 'it enrols' device_host
    device_is_private 1 2 3
}

load() {
    until [ -e "$work/loaded-enough" ]; do
        "${curl[@]}" --fail --fail-early --rate 10/s --connect-to "::10.77.0.$1:" -H "x-piko-authorization: Bearer $token" \
            "https://$device/[1-50]" || return
    done
}

# start_load N…: steady requests for the device at these nodes.
start_load() {
    local n
    rm -f "$work/loaded-enough"
    loaders=()
    for n; do background "load$n" load "$n"; loaders+=("$!"); done
}

check_load() {
    local pid
    touch "$work/loaded-enough"
    for pid in "${loaders[@]}"; do wait "$pid" || fail 'a request was lost'; done
    ok "none of $(cat "$work"/load?.log | grep -c Hello) requests was lost"
}

versions() { on 1 piko nodes list --output csv | tail -n +2 | cut -d, -f2,6 | sort | sed 's/.*,//; s/+.*//' | xargs; }
has_versions() { versions | grep -Fx "$*"; }

upgrade() {
    local n before version
    version=$(script/release --version)
    build_earlier_packages "$tools/bin/python"
    prepare_playbook "$work/earlier/operations/ansible/inventory.yaml"
    build_earlier_cluster
    before=$(processes 1 2 3 9)
    start_load 1 2 3

    cp -p "${disk[2]}/etc/piko/server.yaml" "$work/server.yaml"
    echo 'mistyped: true' >>"${disk[2]}/etc/piko/server.yaml"
    refused 'the run stops at a node that refuses the upgrade, and says why' mistyped play
    eventually 'only the first node has the new version' has_versions "$version" "$earlier_version" "$earlier_version"
    check 'it runs the new program' is_upgraded 1
    check 'the later machines are untouched' \
        test "$(for n in 3 9; do on "$n" dpkg-query --show piko-agent; done | grep -cF "$earlier_version-1")" = 2

    cp -p "$work/server.yaml" "${disk[2]}/etc/piko/server.yaml"
    add_setting 'proxy: {timeout: 77s}'
    check 'the same command finishes the upgrade' play
    check 'and applies a new setting' grep -q 'timeout: 1m17s' <(on 3 piko server check)
    eventually 'all nodes have the new version' has_versions "$version" "$version" "$version"
    for n in 2 3; do check "node $n runs the new program" is_upgraded "$n"; done
    check 'so has the device' grep -F "$version" <(on 9 piko-agent --version)
    check 'no service has restarted' test "$before" = "$(processes 1 2 3 9)"
    check_load

    check 'an older release folder' play --extra-vars "piko_release=$work/earlier/packages"
    changed_only
    check_stranger
}
