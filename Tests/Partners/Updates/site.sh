# shellcheck shell=bash disable=SC2034,SC2154
# The gateway of script/check updates, and what a part does with its device. Machine N is 10.78.0.N, and the gateway is machine 1.

domain=piko.test
state=/var/lib/piko-agent
installed=/usr/lib/piko/piko-agent
architecture=$(dpkg --print-architecture)
version=$(script/release --version)
# later_version N: this version with a minor number that is N higher.
later_version() { awk -F . -v n="$1" '{ print $1 "." $2 + n "." $3 }' <<<"$version"; }

# MARK: The gateway

gateway() { inside "$gateway_process" "$@"; }
at_gateway() { nsenter --target "$gateway_process" --net -- "$@"; }

# make_disk NAME
make_disk() {
    copy_debian "$1" 127.0.0.1
    # A debug build needs Swift's libraries.
    ldd "$PIKO_BIN"/piko{,-supervisor,-worker,-agent} | awk '$3 ~ /libswift|libdispatch|libBlocks/ { print $3 }' | sort -u |
        xargs -r cp -t "$work/$1/usr/lib"
    echo "10.78.0.1 $domain updates.$domain" >>"$work/$1/etc/hosts"
    cat "$site/crt" >>"$work/$1/etc/ssl/certs/ca-certificates.crt"
}

start_gateway() {
    site=$work/site
    # What the gateway calls /updates. It has a folder for each signed text.
    updates=$work/gateway/updates
    mkdir "$site"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$domain" -keyout "$site/key" -out "$site/crt" \
        -addext "subjectAltName=DNS:$domain,DNS:*.$domain" 2>/dev/null
    openssl genpkey -algorithm ed25519 -out "$site/update.key"
    openssl genpkey -algorithm ed25519 -out "$site/other.key"
    make_disk gateway
    mkdir "$updates"
    install -D -m 644 -t "$work/gateway/etc/piko" "$site"/{crt,key}
    boot gateway
    gateway_process=${booted[0]}
    at_gateway sh -ec 'ip link add switch address 02:00:00:00:01:00 type bridge; ip address add 10.78.0.1/24 dev switch; ip link set switch up'
    background service nsenter --target "$gateway_process" --net python3 -B Tests/Partners/Updates/service.py 10.78.0.1 "$site"
    check 'its packages' gateway sh -c 'dpkg --install /packages/piko-server_* /packages/piko-agent_*'
    check 'its server' gateway piko server setup --domain "$domain" --proxy.tls.cert /etc/piko/crt --proxy.tls.key /etc/piko/key \
        --server.workers 2
    check 'a fleet' gateway sh -ec 'cd /root; piko token key >fleet.key; echo "fleet: {key_file: [fleet.key]}" | piko server apply -'
    gateway piko fleet key --prefix pump >"$site/enrol.token"
    gateway sh -c 'piko token create --key-file /var/lib/piko/agents.key >/root/share.token 2>/dev/null'
    check 'a share for the programs' gateway systemd-run --service-type notify \
        piko http updates /updates --connect.url "https://$domain" --connect.token-file /root/share.token
}

# MARK: A device

device() { inside "$device_process" "$@"; }
show() { device systemctl show --value --property "$1" "${2:-piko-agent}"; }
journal() { device journalctl --no-pager --all --output cat --unit piko-agent "$@"; }
grep_main_process() { device journalctl --all --output cat "_PID=$(show MainPID)" | grep -F "$1"; }
cable() { at_gateway ip link set "port$number" "$1"; }

# with_device NUMBER PART: runs a part on a new machine. Call it in a subshell, which then has its own $work and machines.
with_device() {
    number=$1 part=$2 serial=0 skipped=0 boots=0 booted=() groups=()
    mkdir "$work/$part"
    cp -al "$work/packages" "$work/$part"
    work=$work/$part
    trap end_part EXIT
    trap 'exit 1' INT TERM
    {
        make_disk disk
        disk=$work/disk
        power_on
        cable up
        cp "${installed_package:-$(echo "$work"/packages/piko-agent_*)}" "$disk/root/installed.deb"
        check 'the package' device dpkg --install /root/installed.deb
        configure
        check 'the agent starts' device systemctl enable --now piko-agent
        name=$(journal | grep -om 1 'pump-[a-z0-9]*' | head -n 1)
        eventually 'the device is reachable' reachable
    } >"$work/start.log"
    "part_$part"
    eventually 'in the end, the device is reachable' reachable
}

end_part() {
    local status=$?
    set +e
    if [ "$status" != 0 ] && [ ${#booted[@]} -gt 0 ]; then journal --lines 40 | cut -c 1-300; fi
    # A command that still waits for this device would keep the gateway from shutting down.
    [ -z "${name:-}" ] || gateway pkill --full -- "--device $name"
    [ ${#booted[@]} = 0 ] || kill -KILL "$device_process"
    booted=()
    (exit "$status")
    finish
}

# The cable is down at first.
power_on() {
    local machine=device$number-$((++boots))
    mv "$disk" "$work/$machine"
    disk=$work/$machine
    boot "$machine"
    device_process=${booted[-1]}
    at_gateway sh -ec "ip link add port$number type veth peer name cable address 02:00:00:00:00:$number netns $device_process
        ip link set port$number master switch"
    nsenter --target "$device_process" --net sh -ec "ip address add 10.78.0.$number/24 dev cable; ip link set cable up"
}

power_off() {
    at_gateway ip link delete "port$number"
    kill -KILL "$device_process"
    booted=()
    eventually 'the power is off' test ! -e "/proc/$device_process"
}

configure() {
    install -m 644 "$site/enrol.token" "$disk/etc/piko"
    openssl pkey -in "$site/update.key" -pubout >"$disk/etc/piko/update-keys.pem"
    cat >"$disk/etc/piko/agent.yaml" <<END
connect: {url: "https://$domain"}
enrol: {token_file: /etc/piko/enrol.token}
state_dir: $state
listeners: [{endpoint_id: "{device}", addr: "10.78.0.1:3000", access_log: {disable: true}}]
END
}

# drop_in LINE…: replaces the unit's additional settings. They apply from its next start on.
drop_in() {
    printf '%s\n' '[Service]' "$@" | install -D -m 644 /dev/stdin "$disk/etc/systemd/system/piko-agent.service.d/check.conf"
    device systemctl daemon-reload
}

# As after a boot. Unlike a restart, this removes the runtime folder.
start_afresh() {
    device systemctl stop piko-agent
    device systemctl start piko-agent
}

# MARK: Time

# Lets `skip` move the agent's clocks. A static program ignores this, and keeps the real time. So does io_uring.
fake_clock() {
    echo +0 >"$disk/etc/piko/clock"
    echo 'io_backend: epoll' >>"$disk/etc/piko/agent.yaml"
    drop_in "Environment=LD_PRELOAD=$(device sh -c 'echo /usr/lib/*/faketime/libfaketimeMT.so.1')" \
        'Environment=FAKETIME_TIMESTAMP_FILE=/etc/piko/clock FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=0'
    start_afresh
    eventually 'the agent has a clock that can skip' reachable
}

# skip SECONDS
skip() {
    local pid
    skipped=$((skipped + $1))
    echo "+$skipped" >"$disk/etc/piko/clock.new"
    mv "$disk/etc/piko/clock.new" "$disk/etc/piko/clock"
    # A sleeping process would not notice. A request wakes it, and its file has not changed.
    for pid in $(device pgrep --uid piko-agent); do
        device timeout 5 piko-agent agent reload "$pid" >/dev/null 2>&1 || true
    done
}

# MARK: Visitors

# visit PATH CURL-ARGUMENT…: prints the status. It sends a POST, because the gateway would retry a GET.
visit() {
    nsenter --target "$gateway_process" --net curl --silent --noproxy '*' --cacert "$site/crt" --connect-to ::10.78.0.1: --data '' \
        --output /dev/null --write-out '%{http_code}\n' "${@:2}" "https://$name.$domain$1"
}

reachable() { [ "$(visit / --max-time 5)" = 200 ]; }

start_traffic() {
    rm -f "$work/enough"
    background traffic send_traffic
    traffic=$!
}

send_traffic() { until [ -e "$work/enough" ]; do visit '/[1-10]' --rate 5/s --max-time 30 || true; done; }

check_traffic() {
    touch "$work/enough"
    wait "$traffic"
    check "none of $(wc -l <"$work/traffic.log") requests was lost" diff <(echo 200) <(sort -u "$work/traffic.log")
}

# begin slow|endless: starts such a request, and returns once the service has it. Its status goes to request.log.
begin() {
    rm -f "$site/$part"
    background request visit "/$1/$part"
    request=$!
    eventually 'a request is running' test -e "$site/$part"
}

# MARK: Updates

# publish NAME [PROGRAM]: serves a program as the next version, and signs its text with a new serial. $digest names the program.
# Without a file, it is the static agent, with the name appended so that each one has its own digest.
publish() {
    local folder=$updates/$part-$1 file
    file=piko-agent-$(later_version 1)-linux-$architecture
    mkdir "$folder"
    if [ $# = 2 ]; then cat "$2"; else cat "$static_agent" - <<<"$1"; fi >"$folder/$file"
    digest=$(sha256sum <"$folder/$file" | cut -d ' ' -f 1)
    printf '%s\n' "piko-agent-update $((++serial)) https://updates.$domain/$part-$1/" "$digest  $file" >"$folder/update"
    sign "$1"
}

# sign NAME [KEY]
sign() { openssl pkeyutl -sign -rawin -inkey "$site/${2:-update}.key" -in "$updates/$part-$1/update" -out "$updates/$part-$1/update.sig"; }

# update NAME [TRIAL]
update() { gateway piko fleet update "/updates/$part-$1/update" --device "$name" --trial "${2:-2s}"; }
revert() { gateway piko fleet update --revert --device "$name"; }

stored() { echo "$state/update/$1/piko-agent"; }
program() { device readlink "/proc/$(show MainPID)/exe"; }
# runs FILE…: the main process runs one of them.
runs() { printf '%s\n' "$@" | grep -xF "$(program || echo nothing)" || { program; return 1; }; }
is_alone() { [ "$(device pgrep --count --uid piko-agent)" = 1 ]; }
serves() { runs "$@" && is_alone && reachable; }
listed_as() { gateway piko fleet list --device "$name" | grep -F "$1"; }

# keep NAME [PROGRAM]: an update that succeeds. $kept is its program on the device.
keep() {
    publish "$@"
    kept=$(stored "$digest")
    check "the update '$1' succeeds" update "$1"
    eventually 'its program serves' serves "$kept"
}

# changes_nothing WHAT REASON NAME: the update fails with that reason, and the same process serves on.
changes_nothing() {
    local before
    before=$(show MainPID)
    refused "$1" "$2" update "$3"
    check 'the same process serves' test "$(show MainPID)" = "$before"
}
