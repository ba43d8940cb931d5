# shellcheck shell=bash disable=SC2154,SC2016
# The part of script/check ansible that makes ordinary mistakes, one at a time, while a private device has steady traffic.
# Beside the machines of playbook.sh, 4 is an empty server, and 8 is an agent with a token.

first_server=(--limit gateway-1.example.com)

# mistake WHAT TEXT FLAG…: with the edited inventory, a run and a dry run fail with the text and change nothing. Then the edit is undone.
mistake() {
    refused "$1" "$2" play "${@:3}"
    refused 'so does --check' "$2" play --check "${@:3}"
    check 'nothing has changed' same_state
    correct
}

keep_inventory() {
    cp "$folder/inventory.yaml" "$folder/.fleet.key" "$work"
    state >"$work/state"
}

correct() {
    cp "$work/inventory.yaml" "$work/.fleet.key" "$folder"
    check 'the corrected run succeeds' play "${first_server[@]}"
    changed_only
}

without_python() {
    local status=0
    mv "${disk[3]}/usr/bin/python3" "${disk[3]}/root"
    "$@" || status=$?
    mv "${disk[3]}/root/python3" "${disk[3]}/usr/bin"
    return "$status"
}

lacks() { ! grep -F -- "$1" <<<"$2"; }

prepare_mistakes() {
    prepare_playbook
    create 4 8
    background wiki nsenter --target "${first_process[8]}" --net "$PIKO_BIN/piko-demo-service" --listen 127.0.0.1:3000
    edit 's/piko_server_flags: \[/&--trusted-proxies=203.0.113.1, /'
    refused 'nothing is founded while a server lacks python3' 'nothing was founded' without_python play
    check 'the run shows its error' grep -q 'nothing was founded.*python3' <<<"$said"
    build_cluster
    start_load 1 2 3
}

inventory_mistakes() {
    keep_inventory
    edit 's/^piko_servers:/&\n  children: {staging: {hosts: {gateway-4.example.com: }, vars: {piko_domain: staging.example.com}}}/'
    mistake 'a second cluster in the inventory' 'one inventory for each cluster' --limit staging
    check 'the staging machine is still empty' test ! -e "${disk[4]}/etc/piko"

    edit 's/piko_domain: piko/piko_domain: pico/'
    mistake 'a mistyped domain' "but the cluster has $domain" "${first_server[@]}"

    edit 's/piko_server_rules:/piko_server_rule:/'
    mistake 'a mistyped variable' "read these variables: piko_server_rule." --limit pump-1.example.com

    edit 's/^piko_servers:/piko_server:/'
    mistake 'a mistyped group' 'no host in the group piko_servers'

    edit 's/^piko_agents:/piko_agent:/'
    mistake 'a mistyped group of agents' 'no host in the group piko_agents'

    edit 's/^    piko_agent_fleet:.*/&\n    piko_server_rules: {valve-*: {require_token: true}}/'
    mistake 'a rule beside the devices' 'piko_server_rules that would have no effect'

    edit "s|^all:|&\\n  hosts: {db: {piko_agent_token: \"{{ lookup('file', 'missing') }}\"}}|"
    check "another host's token is not read" play "${first_server[@]}"
    correct

    edit 's/^      pump-\*: /      - pump-*: /'
    mistake 'a list in place of a map' "argument 'piko_server_rules'" "${first_server[@]}"

    openssl rand -base64 32 >"$folder/.fleet.key"
    mistake 'another fleet key' 'lacks a fleet key that the cluster has' "${first_server[@]}"

    refused 'a server without python3' 'This server does not answer' without_python play --limit gateway-1.example.com,gateway-3.example.com
    check 'it blames no other server' lacks 'restore a backup' "$said"
    correct

    check 'ansible-inventory reads the folder' env -C "$folder" ansible-inventory -i . --list </dev/null
    check 'and does not print the fleet key' lacks "$(cut -c1-20 "$folder/.fleet.key")" "$said"
    git init --quiet "$work/ignoring"
    cp "$folder/.gitignore" "$work/ignoring"
    check 'git ignores both names of the key' test "$(git -C "$work/ignoring" check-ignore fleet.key .fleet.key | wc -l)" = 2
}

settings_mistakes() {
    local new
    keep_inventory
    new=$(openssl rand -hex 32)
    refused 'a forgotten dash' 'add the missing dash' on 1 piko server apply - <<<"fleet:
      key:
        - $(cat "$folder/.fleet.key")
          $new"

    add_setting 'trusted_proxies: [203.0.113.2]'
    refused "a setting that a node's flag overrides" trusted_proxies play "${first_server[@]}"
    check 'the run names the nodes' grep -q '"nodes"' <<<"$said"
    edit 's/203.0.113.2/203.0.113.1/'

    add_setting 'endpoints: [{match: shop, access: {allow: [203.0.113.7]}}]'
    edit "s|\(key: \[.*\)\]|\1, $new]|"
    edit 's/^piko_servers:/piko_servers_eu: {hosts: {gateway-2.example.com: }, vars: {piko_servers_eu_owner: {name: ada}}}\n&/'
    check 'the corrected run adds a guard, a fleet key, and a group with a similar name' play "${first_server[@]}"
    edit 's/allow: \[203.0.113.7/&, 203.0.113.8/'
    check 'one more allowed address stops no run' play "${first_server[@]}"
    check 'but the run shows it' grep -q '"unguarded"' <<<"$said"
    check 'no log has the new key' lacks "$new" "$(cat "$work/ansible.log")"
    check 'the rotation ends by hand' on 1 piko server apply - <<<"fleet: {key: ['$(cat "$folder/.fleet.key")']}"
    correct
}

# wiki [LISTENER_KEYS [VARIABLE…]]: the variables of machine 8.
wiki() {
    mkdir -p "$folder/host_vars"
    printf '%s\n' "piko_agent_listeners: [{endpoint_id: ${endpoint:-wiki}, addr: ${port:-3000}, ${1:-}}]" \
        "piko_agent_token: $wiki_token" "${@:2}" >"$folder/host_vars/wiki-1.example.com.yaml"
}

# The agent's role in a playbook of the user's own.
# shellcheck disable=SC2120
play_wiki() { playbook=wiki.yaml play "$@"; }

wiki_token_for() { on 1 piko token create --key-file /var/lib/piko/agents.key "$@" 2>/dev/null; }
wiki_files() { on 8 sh -c 'md5sum /etc/piko/*'; }
wiki_process() { on 8 systemctl show --property InvocationID --value piko-agent; }

# wiki_wants PASSWORD: that password is in force, and no stranger gets in.
wiki_wants() {
    eventually 'the password is in force' answers 200 1 "wiki.$domain" --user "ada:$1"
    check 'a stranger is refused' answers 401 1 "wiki.$domain"
}

prepare_wiki() {
    edit 's/^all:/&\n  hosts: {wiki-1.example.com: }/'
    printf '%s\n' '- hosts: wiki-1.example.com' '  gather_facts: false' '  vars: {ansible_pipelining: true}' '  roles: [piko_agent]' \
        >"$folder/wiki.yaml"
    wiki_token=$(wiki_token_for)
    wiki
    check "another playbook uses the agent's role" play_wiki
    eventually 'its service is public' answers 200 1 "wiki.$domain"
}

refused_files() {
    local files process
    files=$(wiki_files) process=$(wiki_process)
    on 8 sh -c 'umask 077; piko-agent agent password ada >/root/visitors.txt 2>/dev/null'
    wiki 'basic_auth_file: /root/visitors.txt'
    refused 'a password file that the agent cannot read' visitors.txt play_wiki
    check 'the former file is back, and the agent has kept running' test "$files $process" = "$(wiki_files) $(wiki_process)"

    on 8 systemctl stop piko-agent
    refused 'the same at a stopped agent' visitors.txt play_wiki
    check 'it stays stopped' test "$(on 8 systemctl show --property MainPID --value piko-agent)" = 0
    check 'and can start again' on 8 systemctl start piko-agent

    password="correct horse $(printf 'battery staple %.0s' {1..8})end"
    wiki "basic_auth: 'ada:$password'"
    check '--check with a long password' play_wiki --check
    changed_only wiki-1
    check 'it writes nothing' test "$files" = "$(wiki_files)"
    check 'the corrected run succeeds' play_wiki
    check 'it does not fold the password' grep -qF "$password" "${disk[8]}/etc/piko/agent.yaml"
    wiki_wants "$password"
}

reload_by_hand() {
    cp -p "${disk[9]}/etc/piko/agent.yaml" "$work/agent.yaml"
    echo 'mistyped: true' >>"${disk[9]}/etc/piko/agent.yaml"
    refused 'systemctl reload fails if the agent refuses its file' piko-agent on 9 systemctl reload piko-agent
    mkdir "${disk[9]}/etc/systemd/system/piko-agent.service.d"
    printf '%s\n' '[Service]' 'ExecReload=' 'ExecReload=/bin/kill -HUP $MAINPID' >"${disk[9]}/etc/systemd/system/piko-agent.service.d/hup.conf"
    on 9 systemctl daemon-reload
    check 'a drop-in may send a plain SIGHUP' on 9 systemctl reload piko-agent
    check 'a run repairs the file' play --limit gateway-1.example.com,pump-1.example.com
    check 'as it was' cmp "${disk[9]}/etc/piko/agent.yaml" "$work/agent.yaml"
    check 'root gets the verdict of the sandboxed agent' on 9 sh -c 'piko-agent agent reload "$(pgrep -x piko-agent)" | grep "has reloaded"'

    printf '%s\n' "connect: {url: 'https://$domain', token: $wiki_token}" 'listeners: [{endpoint_id: home, addr: 3000}]' >"${disk[8]}/root/home.yaml"
    check 'a share' on 8 piko-agent service install --name home agent start --config.path /root/home.yaml
    check 'reloads' on 8 systemctl reload piko-share-home
    echo 'mistyped: true' >>"${disk[8]}/root/home.yaml"
    refused 'unless it refuses its file' piko-share-home on 8 systemctl reload piko-share-home
    check 'the share is removed' on 8 piko-agent service remove home
}

interrupted_runs() {
    local tasks=0
    while true; do
        wiki
        check 'a run removes the password' play_wiki
        wiki "basic_auth: 'ada:number-$((++tasks))'"
        said=$(PIKO_INTERRUPT_AFTER=$tasks ANSIBLE_CALLBACK_PLUGINS=$PWD/Tests/Partners/Automation play_wiki) && break
        check "a run that adds it is interrupted after change $tasks" grep -qx interrupted <<<"$said"
        check 'the next run succeeds' play_wiki
        wiki_wants "number-$tasks"
    done
    check 'the role has several changing tasks' test "$tasks" -gt 2

    sed -i "s/number-$tasks/by-hand/" "${disk[8]}/etc/piko/agent.yaml"
    wiki "basic_auth: 'ada:by-hand'"
    check 'a run loads a file that is already in place' play_wiki
    changed_only
    wiki_wants by-hand
}

# block add|delete [SELECTOR…]: machine 8 cannot reach the servers.
block() {
    local n
    for n in 1 2 3; do nsenter --target "${first_process[8]}" --net ip rule "$1" to "10.77.0.$n" "${@:2}" prohibit; done
}

offline_device() {
    local revert='piko_agent_settings: {connect: {timeout: 8s}, reload: {revert_after: 8s}}'
    wiki "basic_auth: 'ada:by-hand'" "$revert"
    check 'a run turns on reload.revert_after' play_wiki
    block add
    wiki "basic_auth: 'ada:offline'" "$revert"
    refused 'an agent that goes back to its former configuration' 'the last good one' play_wiki
    check 'the offline device keeps its new password' grep -q ada:offline "${disk[8]}/etc/piko/agent.yaml"
    check 'a reload needs no server' on 8 systemctl reload piko-agent
    block delete
    wiki "basic_auth: 'ada:offline'"
    check 'the repeated run succeeds' play_wiki
    wiki_wants offline
}

token_mistakes() {
    local guard="basic_auth: 'ada:offline'" files process
    files=$(wiki_files)
    wiki_token=${wiki_token%.*}.$(openssl rand -hex 32 | cut -c1-42)A wiki "$guard"
    refused 'a token that the server rejects' 'status 401' play_wiki
    refused 'so does --check' 'status 401' play_wiki --check
    wiki_token=$(wiki_token_for --endpoint shop) wiki "$guard"
    refused 'a token for another endpoint' 'token endpoints' play_wiki
    check 'neither is stored' test "$files" = "$(wiki_files)"

    wiki_token=$(wiki_token_for --endpoint wiki)
    port=3001 wiki "$guard"
    # As with a proxy that only the agent's unit knows.
    block add uidrange 0-0
    check 'a good token, although root reaches no server and the service is down' play_wiki
    block delete uidrange 0-0
    wiki "$guard"
    check 'the corrected run succeeds' play_wiki
    wiki_wants offline

    process=$(wiki_process)
    wiki_token=null endpoint='"{device}"' wiki '' "piko_agent_enrolment_token: $(on 1 piko fleet key --prefix pump 2>/dev/null)"
    check 'another kind of token' play_wiki
    check 'the run says that it is untried' grep -q 'cannot try piko_agent_enrolment_token' <<<"$said"
    check 'the agent has restarted' test "$process" != "$(wiki_process)"
    check 'and has enrolled' grep -q 'pump-[a-z0-9]\{20\}' <(on 8 journalctl --unit piko-agent --output cat)
}

stopped_members() {
    local n
    keep_inventory
    for n in 1 2 3; do on "$n" systemctl stop piko-server; done
    edit 's/piko_domain: piko/piko_domain: pico/'
    refused 'stopped members also know their domain' "but the cluster has $domain" play
    cp "$work/inventory.yaml" "$folder"
    for n in 1 2 3; do on "$n" systemctl start --no-block piko-server; done
    eventually 'they return' lists 1 'active active active'
}

set_up_by_hand() { on 1 piko server setup --trusted-proxies=203.0.113.1 "${flags[@]}" "$@"; }

broken_file() {
    echo '[]' >"${disk[1]}/etc/piko/revoked.yaml"
    check 'a node gets a flag by hand' set_up_by_hand --domain "$domain" --server.revoked-tokens-file /etc/piko/revoked.yaml
    echo nonsense >"${disk[1]}/etc/piko/revoked.yaml"
    refused 'it breaks the configuration' revoked.yaml on 1 piko server check
    check 'a run repairs that, although the node names no domain' play "${first_server[@]}"
    check 'the configuration is valid again' on 1 piko server check
}

new_domain() {
    local new=new.example.com
    publish "$new" 1 2 3
    check 'one node gets a new domain by hand' set_up_by_hand --domain "$new" --upstream.host "$domain"
    edit "s/piko_domain: .*/piko_domain: $new/; s/\(piko_server_flags: .*\)\]/\1, --upstream.host, $domain]/"
    add_setting "server: {domain: $new}\\n      upstream: {host: $domain}"
    check 'a run gives it to the others' play --limit piko_servers
    check 'they have it now' grep -q "domain: $new" <(on 3 piko server check)
}

mistakes() {
    prepare_mistakes
    inventory_mistakes
    settings_mistakes
    prepare_wiki
    refused_files
    reload_by_hand
    interrupted_runs
    offline_device
    token_mistakes
    check_load
    check_stranger
    # These restart nodes, so they follow the steady traffic.
    stopped_members
    broken_file
    new_domain
}
