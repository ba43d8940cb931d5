# shellcheck shell=bash disable=SC2154
# The part `tenants` of script/check cluster: the steps of docs/upgrading.md for two nodes that have tenants in files.
# acme is public, beta is private, and late is suspended. The tenants' agents keep running the previous release.

cure='piko tenants import'
tenant_files=$work/tenant-files

# write_tenant NAME LINE…: its file and keys, at both nodes.
write_tenant() {
    local n role
    mkdir -p "$tenant_files/tenants"
    for role in agents clients; do "$earlier_programs/piko" token key >"$tenant_files/$1-$role.key"; done
    printf '%s\n' "auth: {hmac_secret_key_file: /etc/piko/$1-agents.key}" "domains: [$1.$domain]" "${@:2}" >"$tenant_files/tenants/$1.yaml"
    for n in 1 2; do
        cp -r "$tenant_files/." "${disk[$n]}/etc/piko"
        on "$n" sh -c 'chgrp piko /etc/piko/*.key && chmod 0640 /etc/piko/*.key'
    done
}

token_of() { "$earlier_programs/piko" token create --key-file "$tenant_files/$1.key" --expires 2h; }

start_tenant_agent() {
    background "$1" "${outside[@]}" "${plain[@]}" "$earlier_programs/piko" agent http web 3000 --connect.url "https://10.77.0.$2" \
        --connect.tls.server-name "$domain" --connect.tls.root-cas "$work/root.crt" --grace-period 1s --access-log.disable \
        --connect.tenant-id "$1" --connect.token "$(token_of "$1-agents")"
}

add_folder_key() {
    echo 'upstream.tenants_dir: /etc/piko/tenants' >>"${disk[$1]}/etc/piko/server.yaml"
    check "node $1 reads the tenants' files" on "$1" systemctl reload piko-server
}
remove_folder_key() { sed -i '/^upstream.tenants_dir:/d' "${disk[$1]}/etc/piko/server.yaml"; }

# install_package N FOLDER: leaves apt's output in $said.
install_package() { check "node $1: apt install from $2" on "$1" sh -c "apt-get install -y --allow-downgrades $2/piko-server_*"; }
has_said() { if [[ $said == *"$1"* ]]; then ok "it says: $1"; else printf '%s\n' "$said"; fail "it does not say: $1"; fi; }
is_ready() { nsenter --target "${first_process[$1]}" --net curl -fsS --noproxy '*' http://127.0.0.1:8002/ready; }
has_no_problem() { on "$1" piko server status problems --output json | tee /dev/stderr | grep -qxF '[]'; }
has_counted() { on 1 piko tenants usage "$1" --output json | tee /dev/stderr | grep -q "\"requests\":$2[,}]"; }

# visit_steadily N TENANT: POSTs, which nobody may retry. Each connection carries five.
visit_steadily() {
    local token=()
    [ "$2" != beta ] || token=(-H "x-piko-authorization: Bearer $client_token")
    until [ -e "$work/visited-enough" ]; do
        "${curl[@]}" --rate 10/s -d body -o /dev/null -w "$2 at node $1: %{http_code}\n" --connect-to "::10.77.0.$1:" "${token[@]}" \
            "https://web.$2.$domain/[1-5]" || true
    done
}

# start_visits N:TENANT…
start_visits() {
    local one
    rm -f "$work/visited-enough" "$work"/visits-*.log
    visitors=()
    for one; do
        background "visits-$one" visit_steadily "${one%:*}" "${one#*:}"
        visitors+=("$!")
        eventually "visitors come to $one" test -s "$work/visits-$one.log"
    done
}

check_visits() {
    touch "$work/visited-enough"
    wait "${visitors[@]}"
    ! grep -hv ': 200$' "$work"/visits-*.log || fail "requests failed during $1"
    ok "none of $(cat "$work"/visits-*.log | wc -l) requests failed during $1"
}

check_tenants() {
    local n
    for n; do
        eventually "node $n serves acme" answers 200 "$n" "web.acme.$domain"
        eventually 'and beta, with its token' answers 200 "$n" "web.beta.$domain" -H "x-piko-authorization: Bearer $client_token"
        check 'but not without' answers 401 "$n" "web.beta.$domain"
        check 'late is suspended' on "$n" sh -c 'piko tenants list --output csv | grep "^late,.*suspended"'
    done
}

build_cluster_with_files() {
    local n
    create 1 2
    point_dns_at 1
    for n in 1 2; do
        cp -r "$work/earlier/packages" "${disk[$n]}/earlier"
        install_package "$n" /earlier
    done
    check 'the first serves' on 1 piko server setup --domain "$domain" "${flags[@]}"
    check 'the second joins' on 2 sh -c "$(on 1 piko server invite-node 2>/dev/null) ${flags[*]}"
    write_tenant acme 'public: true'
    write_tenant beta 'proxy_auth: {hmac_secret_key_file: /etc/piko/beta-clients.key}'
    write_tenant late 'public: true' 'suspended: true'
    for n in 1 2; do add_folder_key "$n"; done
    client_token=$(token_of beta-clients)
    start_tenant_agent acme 1
    start_tenant_agent beta 2
    check_tenants 1 2
}

import_at_previous_release() {
    local n before=2
    eventually "acme's two visits are counted" has_counted acme "$before"
    start_visits {1,2}:{acme,beta}
    check 'a backup' on 1 piko server backup /root/piko.backup
    for n in 1 2; do
        install_package "$n" /packages
        has_said 'goes on with the old programs'
        has_said "$cure"
    done
    refused 'piko server check names the cure' "$cure" on 1 piko server check
    check "$cure" on 1 piko tenants import --yes --output table
    has_said 'Imported acme, beta, late.'
    has_said 'Remove upstream.tenants_dir'
    for n in 1 2; do
        remove_folder_key "$n"
        check "node $n reloads without the key" on "$n" piko server reload
    done
    for n in 1 2; do
        check "node $n: piko server upgrade" on "$n" piko server upgrade
        check 'it runs the new program' is_upgraded "$n"
        eventually 'it lists no problem' has_no_problem "$n"
    done
    check_visits 'the upgrade'
    eventually "acme's total has all of its visits" has_counted acme $((before + $(cat "$work"/visits-?:acme.log | wc -l)))
    check_tenants 1 2
    check 'the daily backup replaces its file' on 1 piko server backup /root/piko.backup
}

roll_back_with_records() {
    local n
    start_visits {1,2}:{acme,beta}
    for n in 1 2; do
        install_package "$n" /earlier
        has_said 'went over to the new programs'
    done
    check_visits 'the rollback'
    check_tenants 1 2
}

# The previous release can't store a tenant with a short secret. gamma has an ordinary one, and must stay reachable at the other node.
import_at_restarted_node() {
    local n
    rm "$tenant_files"/tenants/* "${disk[1]}"/etc/piko/tenants/* "${disk[2]}"/etc/piko/tenants/*
    write_tenant gamma 'public: true'
    write_tenant short 'public: true'
    for n in 1 2; do
        echo short >"${disk[$n]}/etc/piko/short-agents.key"
        add_folder_key "$n"
    done
    start_tenant_agent gamma 2
    for n in 1 2; do eventually "node $n serves gamma" answers 200 "$n" "web.gamma.$domain"; done

    start_visits 2:{beta,gamma}
    for n in 1 2; do install_package "$n" /packages; done
    refused 'the import names the other way' 'restart one node' on 1 piko tenants import --yes
    check 'node 1 restarts' on 1 systemctl restart piko-server
    refused 'it is unready' 503 is_ready 1
    eventually "$cure" on 1 piko tenants import --yes --output table
    has_said 'Imported gamma, short.'
    remove_folder_key 1
    check 'it reloads without the key' on 1 piko server reload
    eventually 'it is ready' is_ready 1
    check_visits 'the restart of the other node'

    eventually "acme's agent is back" answers 200 1 "web.acme.$domain"
    start_visits 1:acme
    remove_folder_key 2
    check 'node 2 restarts without the key' on 2 systemctl restart piko-server
    eventually 'it is ready' is_ready 2
    check_visits 'the restart of the second node'
    check_tenants 1 2
    for n in 1 2; do
        eventually "node $n serves gamma" answers 200 "$n" "web.gamma.$domain"
        check 'it runs the new program' is_upgraded "$n"
        eventually 'it lists no problem' has_no_problem "$n"
    done
}

tenants() {
    step "two nodes of $earlier_version with tenants in files"
    script/setup
    build_earlier_packages .venv/bin/python
    build_cluster_with_files
    step 'the import at the running release'
    import_at_previous_release
    step 'the rollback'
    roll_back_with_records
    step 'the import at a restarted node'
    import_at_restarted_node
    destroy 1 2
}
