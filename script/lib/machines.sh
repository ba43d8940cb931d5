# shellcheck shell=bash
# For checks that boot Debian machines with systemd. Source it after check.sh. Everything lives in $work, and ends with the check.

export LC_ALL=C.UTF-8 DPKG_DEB_COMPRESSOR_TYPE=none

ok() { printf 'ok    %s\n' "$*"; }
fail() { printf 'FAIL  %s\n' "$*"; exit 1; }
# check WHAT COMMAND…: the command must succeed. Its output is left in $said.
check() { if said=$("${@:2}" 2>&1); then ok "$1"; else printf '%s\n' "$said"; fail "$1"; fi; }
# refused WHAT TEXT COMMAND…: the command must fail and print the text.
refused() { if ! said=$("${@:3}" 2>&1) && [[ $said == *"$2"* ]]; then ok "$1"; else printf '%s\n' "$said"; fail "$1"; fi; }
# within SECONDS WHAT COMMAND…: the command must succeed in that time.
within() {
    local deadline=$((SECONDS + $1))
    until said=$("${@:3}" 2>&1); do
        [ "$SECONDS" -lt "$deadline" ] || { printf '%s\n' "$said"; fail "$2: not within $1 s"; }
        sleep 0.2
    done
    ok "$2"
}
eventually() { within 60 "$@"; }

[ "$(id -u)" = 0 ] || fail 'this check needs root'
install_packages mmdebstrap debian-archive-keyring systemd-container iproute2 pebble curl

work=$(mktemp -d)
booted=() groups=()
plain=(/usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive)
# inside PID COMMAND…: runs a command on a machine in $booted.
inside() { nsenter --target "$1" --mount --uts --ipc --net --pid --cgroup -- "${plain[@]}" "${@:2}"; }
finish() {
    local status=$?
    trap - EXIT
    if [ "$status" != 0 ]; then
        for pid in "${booted[@]}"; do inside "$pid" journalctl --no-pager -n 15 -o cat -u piko-server -u ssh | cut -c1-300 || true; done
        tail -n 3 "$work"/*.log | cut -c1-300 || true
    fi
    # The number of a child that has ended may belong to another process by now.
    for pid in $(jobs -pr); do kill "$pid" 2>/dev/null || true; done
    wait
    for group in "${groups[@]}"; do find "$group" -depth -type d -exec rmdir {} + || true; done
    rm -rf --one-file-system "$work"
    exit "$status"
}
trap finish EXIT
trap 'exit 1' INT TERM
# background NAME COMMAND…: runs a program until the end, with its output in NAME.log.
background() {
    "${@:2}" >"$work/$1.log" 2>&1 </dev/null &
}

# prepare_debian [FOLDER [PACKAGE,…]]: builds our packages, and bootstraps Debian with the named ones unless the folder has it.
prepare_debian() {
    need_programs release
    check 'the packages are built' script/build-packages --binaries "$PIKO_BIN" --output "$work/packages"
    rm "$work"/packages/*-dbgsym_*
    base=${1:-$work/base}
    expiry=true
    eval "$(apt-config shell expiry Acquire::Check-Valid-Until/b)"
    [ -d "$base/etc" ] || check 'a clean Debian' mmdebstrap --variant=apt --aptopt="Acquire::Check-Valid-Until \"$expiry\"" \
        --include="systemd-sysv,dbus,procps,adduser,ca-certificates,openssh-server${2:+,$2}" bookworm "$base" "$(debian_mirror)"
}

# copy_debian NAME DNS_SERVER: a machine's disk at $work/NAME.
copy_debian() {
    cp -a "$base" "$work/$1"
    cp -r "$work/packages" "$work/$1/packages"
    echo '127.0.0.1 localhost' >"$work/$1/etc/hosts"
    echo "nameserver $2" >"$work/$1/etc/resolv.conf"
}

# boot NAME: starts the machine without a network, and appends its first process to $booted.
boot() {
    # Machines that shared a cgroup would stop each other's services.
    local own=() root
    if root=$(findmnt -nf -t cgroup2 -o TARGET); then own+=("$root$(sed -n 's/^0:://p' /proc/self/cgroup)/piko-$$-$1"); fi
    if root=$(findmnt -nf -t cgroup -O name=systemd -o TARGET); then own+=("$root$(sed -n 's/.*name=systemd://p' /proc/self/cgroup)/piko-$$-$1"); fi
    mkdir "${own[@]}"
    groups+=("${own[@]}")
    # shellcheck disable=SC2016
    background "$1" sh -c 'for group in $0; do echo $$ >"$group/cgroup.procs"; done; exec "$@"' "${own[*]}" \
        systemd-nspawn --quiet --register=no --keep-unit --settings=no \
        --machine="piko-$$-$1" --link-journal=no --resolv-conf=off --private-network --directory="$work/$1" --boot
    eventually "$1 boots" pgrep --parent "$!" --exact systemd
    booted+=("$said")
    eventually 'its sshd runs' inside "$said" systemctl is-active ssh
}

# start_pebble ADDRESS ENTER…: a CA at the address of a DNS server. ca.crt verifies the CA itself, and root.crt what it issues.
start_pebble() {
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -addext "subjectAltName=IP:$1" -keyout "$work/ca.key" -out "$work/ca.crt" 2>/dev/null
    echo '{"pebble": {"listenAddress": "'"$1"':14000", "managementListenAddress": "'"$1"':15000", "httpPort": 80, "tlsPort": 443,
        "certificate": "'"$work"'/ca.crt", "privateKey": "'"$work"'/ca.key"}}' >"$work/pebble.json"
    background pebble "${@:2}" env PEBBLE_VA_NOSLEEP=1 pebble -config "$work/pebble.json" -dnsserver "$1:53"
    eventually 'the CA is up' "${@:2}" curl -fsS --noproxy '*' --cacert "$work/ca.crt" -o "$work/root.crt" "https://$1:15000/roots/0"
}
