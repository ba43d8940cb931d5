# shellcheck shell=bash disable=SC2016,SC2034,SC2154
# The network of the checks ansible and cluster, and machines that come and go.
# Machine N is 10.77.0.N. Everything else is at the switch, 10.77.0.100.

domain=piko.example.com
flags=(--acme.accept-terms --acme.directory https://10.77.0.100:14000/dir)
declare -A first_process=() disk=()
made=0

start_site() {
    step 'packages and a network'
    prepare_debian "$base" curl,cron,python3
    mkdir -m 755 "$work/runtime"
    add_runtime "$PIKO_BIN"
    background switch unshare --net sleep infinity
    switch=$!
    eventually 'the network is up' grep -qx sleep "/proc/$switch/comm"
    outside=(nsenter --target "$switch" --net --)
    "${outside[@]}" sh -ec 'ip link add switch address 02:00:00:00:01:00 type bridge
        ip address add 10.77.0.100/24 dev switch; ip link set switch up; ip link set lo up'
    background dns "${outside[@]}" pebble-challtestsrv -dns01 10.77.0.100:53 -management 127.0.0.1:8055 -http01 '' -https01 '' -tlsalpn01 '' \
        -defaultIPv4 10.77.0.1 -defaultIPv6 ''
    start_pebble 10.77.0.100 "${outside[@]}"
    curl=("${outside[@]}" curl -sS --noproxy '*' --max-time 30 --cacert "$work/root.crt")
    ssh-keygen -q -t ed25519 -N '' -f "$work/id"
}

# add_runtime FOLDER: a debug build needs Swift's libraries on each machine.
add_runtime() { ldd "$1"/piko{,-supervisor,-worker,-agent} | awk '$3 ~ /\/swift\// { print $3 }' | sort -u | xargs -r cp -t "$work/runtime"; }

earlier_version=$(sed -n 's/.*previousVersion = "\(.*\)"/\1/p' Sources/Base/BuildInfo.swift)

# build_earlier_packages PYTHON: packages of the previous release, in $work/earlier/packages. Its programs are in $earlier_programs.
build_earlier_packages() {
    local python=(env PYTHONPATH=Tests/SystemTests "$1" -B) commit
    commit=$("${python[@]}" -c 'from support import releases; print(releases.PREVIOUS)')
    earlier_programs=$("${python[@]}" -m support.releases "$commit")
    add_runtime "$earlier_programs"
    mkdir "$work/earlier"
    git archive "$commit" | tar -x -C "$work/earlier"
    check "the packages of $earlier_version are built" \
        "$work/earlier/script/build-packages" --output "$work/earlier/packages" --binaries "$earlier_programs" --version "$earlier_version-1"
}

# is_upgraded N: whether the node runs the program of this build's package.
is_upgraded() {
    on "$1" dpkg-query --show piko-server | grep -qvF "$earlier_version-1" &&
        on "$1" sh -c '[ "/proc/$(systemctl show --property MainPID --value piko-server)/exe" -ef /usr/lib/piko/piko-supervisor ]'
}

# publish NAME N…: the name's addresses in DNS.
publish() {
    local addresses
    addresses=$(printf '"10.77.0.%s",' "${@:2}")
    "${curl[@]}" --fail -d "{\"host\": \"$1\"}" http://127.0.0.1:8055/clear-a
    "${curl[@]}" --fail -d "{\"host\": \"$1\", \"addresses\": [${addresses%,}]}" http://127.0.0.1:8055/add-a
}

# point_dns_at N: the address of all other names.
point_dns_at() { "${curl[@]}" --fail -d "{\"ip\": \"10.77.0.$1\"}" http://127.0.0.1:8055/set-default-ipv4; }

on() { inside "${first_process[$1]}" "${@:2}"; }

# create N…: new machines without Piko, in place of those that have these addresses.
create() {
    local n name
    destroy "$@"
    for n; do
        name=m$n-$((++made))
        disk[$n]=$work/$name
        copy_debian "$name" 10.77.0.100
        cp -al "$work/runtime/." "${disk[$n]}/usr/lib"
        echo "$name" >"${disk[$n]}/etc/hostname"
        cat "$work"/*.crt >>"${disk[$n]}/etc/ssl/certs/ca-certificates.crt"
        install -D "$work/id.pub" "${disk[$n]}/root/.ssh/authorized_keys"
        boot "$name"
        first_process[$n]=${booted[-1]}
        "${outside[@]}" sh -ec "ip link add $name type veth peer name cable address 02:00:00:00:00:$n netns ${booted[-1]}
            ip link set $name master switch up"
        nsenter --target "${booted[-1]}" --net sh -ec "ip address add 10.77.0.$n/24 dev cable; ip link set cable up"
    done
}

# destroy N…: cuts their power, and deletes their disks.
destroy() {
    local n
    for n; do
        [ -n "${first_process[$n]:-}" ] || continue
        "${outside[@]}" ip link delete "${disk[$n]##*/}"
        kill -KILL "${first_process[$n]}"
        eventually "machine $n is gone" test ! -e "/proc/${first_process[$n]}"
        rm -rf --one-file-system "${disk[$n]}"
        unset "first_process[$n]"
    done
    booted=("${first_process[@]}")
}

# cable up|down N…
cable() {
    local n
    for n in "${@:2}"; do "${outside[@]}" ip link set "${disk[$n]##*/}" "$1"; done
}

# lists N STATES: whether the node's members have these states, in alphabetical order.
lists() {
    local states
    states=$(on "$1" piko nodes list --output csv | tail -n +2 | cut -d, -f3 | sort | xargs)
    echo "$states"
    [ "$states" = "$2" ]
}

# answers STATUS N HOST [CURL_FLAG…]
answers() { "${curl[@]}" -o /dev/null -w '%{http_code}\n' --connect-to "::10.77.0.$2:" "${@:4}" "https://$3/" | grep -x "$1"; }

# watch_as_stranger HOST_COMMAND N…: asks these machines for the host each second, without a token and whatever their certificate.
watch_as_stranger() {
    rm -f "$work/seen-enough"
    background stranger visit_as_stranger "$@"
    stranger=$!
}

visit_as_stranger() {
    local host n
    until host=$("$1"); do sleep 1; done
    until [ -e "$work/seen-enough" ]; do
        for n in "${@:2}"; do
            "${outside[@]}" curl -sk --noproxy '*' --connect-timeout 0.5 --max-time 2 -o /dev/null -w '%{http_code}\n' \
                --connect-to "::10.77.0.$n:" "https://$host/" || true
        done
        sleep 1
    done
}

check_stranger() {
    eventually 'the stranger was asked for a token' grep -qx 401 "$work/stranger.log"
    touch "$work/seen-enough"
    wait "$stranger"
    ! grep -qx 200 "$work/stranger.log" || fail 'the stranger reached the private service'
    ok "the stranger never got in, and was refused $(grep -cx 401 "$work/stranger.log") times"
}
