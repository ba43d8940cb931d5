# shellcheck shell=bash disable=SC2154
# The part of script/check ansible that boots machines with docs/examples/user-data.sh.

# The script names no CA, so this network's DNS gives the default CA's name to the switch. There, a copy of Pebble's directory leads to Pebble.
stand_in_for_default_ca() {
    local name=acme-v02.api.letsencrypt.org
    publish "$name" 100
    mkdir "$work/directory"
    "${curl[@]}" --fail --cacert "$work/ca.crt" -o "$work/directory/directory" https://10.77.0.100:14000/dir
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=directory -addext "subjectAltName=DNS:$name" \
        -keyout "$work/directory.key" -out "$work/directory.crt" 2>/dev/null
    background directory "${outside[@]}" env -C "$work/directory" \
        openssl s_server -quiet -WWW -accept 10.77.0.100:443 -cert "$work/directory.crt" -key "$work/directory.key"
}

# launch N…: the group starts these machines together. Each sees the bucket's objects as hard links.
# With script_edit, the script has the flags for a balancer that sends the PROXY header.
launch() {
    local n boots=()
    create "$@"
    publish nodes.internal "${!first_process[@]}"
    publish "$domain" "${!first_process[@]}"
    "${curl[@]}" --fail -d "{\"ip\": \"10.77.0.$1\"}" http://127.0.0.1:8055/set-default-ipv4
    for n; do
        check "machine $n has the image's package" on "$n" sh -c 'dpkg --install /packages/piko-server_*'
        cp -al "$work/bucket" "${disk[$n]}/bucket"
        # shellcheck disable=SC2016
        {
            install /dev/stdin "${disk[$n]}/usr/local/bin/fetch" <<<$'#!/bin/sh\nflock "/bucket/$1" cat "/bucket/$1"'
            install /dev/stdin "${disk[$n]}/usr/local/bin/store" <<<$'#!/bin/sh\nflock "/bucket/$1" dd status=none "of=/bucket/$1"'
        }
        sed "${script_edit:-}" docs/examples/user-data.sh | install /dev/stdin "${disk[$n]}/root/user-data"
    done
    for n; do
        background "user-data-$n" on "$n" env PATH=/usr/local/bin:/usr/sbin:/usr/bin /root/user-data
        boots+=("$!")
    done
    for n in "${boots[@]}"; do wait "$n" || fail 'the user data has failed'; done
    for n; do eventually "machine $n is ready" "${curl[@]}" --fail ${script_edit:+--haproxy-protocol} "http://10.77.0.$n:8002/ready"; done
}

# run_cron N…: runs their jobs now, as cron would.
run_cron() {
    local n
    for n; do check "cron's jobs at machine $n" on "$n" sh -ec "$(sed 's/^.* root \(.*\)/(\1)/' "${disk[$n]}/etc/cron.d/piko")"; done
}

# share NAME: runs the agent of a user's invite.
share() {
    local token=${invites[$1]##*--token }
    exec "${outside[@]}" "${plain[@]}" "$PIKO_BIN/piko-agent" agent http "$1" 3000 --connect.url "https://10.77.0.$2" --grace-period 1s \
        --connect.tls.server-name "$domain" --connect.tls.root-cas "$work/root.crt" --connect.token "${token%%~*}"
}

# has_kept_state N…: ada's and bob's invites work, ada's rule holds, and eve stays revoked.
has_kept_state() {
    local name n agents=()
    for name in "${!invites[@]}"; do background "$name" share "$name" "$1"; agents+=("$!"); done
    for n; do
        eventually "node $n serves bob" answers 200 "$n" "bob.$domain"
        eventually "and guards ada's service" answers 401 "$n" "ada.$domain"
    done
    eventually "ada's invite works" grep -q '"msg":"connected"' "$work/ada.log"
    eventually "eve's does not" grep -q 'revoked' "$work/eve.log"
    kill "${agents[@]}" 2>/dev/null || true
}

user_data() {
    local name n
    local -A invites
    destroy "${!first_process[@]}"
    stand_in_for_default_ca
    background service "${outside[@]}" "$PIKO_BIN/piko-demo-service" --listen 127.0.0.1:3000
    mkdir "$work/bucket"
    store() { cat >"$work/bucket/$1"; }
    for name in cluster.key records.key; do PATH=$PIKO_BIN piko token key | store "$name"; done
    store piko.backup </dev/null

    launch 11 12 13
    eventually 'three machines that boot together are one cluster' lists 11 'active active active'
    for name in ada bob eve; do invites[$name]=$(on 11 piko users invite "$name" 2>/dev/null); done
    check 'a rule' on 12 piko rules add ada --require-token
    sed 's,^\*/5,*,' "${disk[13]}/etc/cron.d/piko" >"${disk[13]}/etc/cron.d/every-minute"
    for _ in {1..130}; do [ -s "$work/bucket/piko.backup" ] || sleep 1; done
    check 'cron stores a backup' test -s "$work/bucket/piko.backup"
    rm "${disk[13]}/etc/cron.d/every-minute"
    check 'a revocation that the backup lacks' on 13 piko users revoke eve
    has_kept_state 11 12 13

    cable down 13
    eventually 'a node is cut off' lists 11 'active active unreachable'
    run_cron 11
    check 'it stays a member, because DNS lists it' lists 11 'active active unreachable'
    cable up 13
    eventually 'it returns' lists 11 'active active active'

    # The second gets the address of the machine that it replaces.
    for n in 11:21 12:12 13:23; do
        [ "$n" != 11:21 ] || on 11 systemctl stop piko-server
        destroy "${n%:*}"
        launch "${n#*:}"
        eventually 'the cluster has noticed the loss' has_three_active "${n#*:}"
        run_cron "${n#*:}"
        eventually 'the old member is removed' lists "${n#*:}" 'active active active'
    done
    has_kept_state 21 12 23

    destroy 21 12 23
    launch 31 32 33
    eventually 'three new machines replace all at once' has_three_active 31
    run_cron 31
    eventually 'the old members are removed' lists 32 'active active active'
    has_kept_state 31 32 33
    failing_backups 31

    destroy 31 32 33
    script_edit='s|^# \(set -- .*\) 10.0.0.0/24|\1 10.77.0.100|' launch 41
    eventually 'it takes the PROXY header from the balancer' answers 401 41 "ada.$domain" --haproxy-protocol
}

logged() { on "$1" journalctl --identifier piko-backup --output cat | grep -F "$2"; }

failing_backups() {
    local job
    job=$(sed -n 's/^.* root \(.*piko-backup.*\)/\1/p' "${disk[$1]}/etc/cron.d/piko")
    install /dev/stdin "${disk[$1]}/usr/local/bin/store" <<<$'#!/bin/sh\necho upload refused >&2; exit 1'
    refused 'the bucket refuses a backup' '' on "$1" env PATH=/usr/local/bin:/usr/bin sh -c "$job"
    eventually 'the journal says so' logged "$1" 'upload refused'
    install /dev/stdin "${disk[$1]}/usr/local/bin/fetch" <<<$'#!/bin/sh\necho text'
    refused 'the backup itself fails' '' on "$1" env PATH=/usr/local/bin:/usr/bin sh -c "$job"
    eventually 'the journal says so too' logged "$1" 'is not a backup'
}

has_three_active() { [ "$(on "$1" piko nodes list --state active --output csv | grep -c ,active,)" = 3 ]; }
