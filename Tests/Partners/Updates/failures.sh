# shellcheck shell=bash disable=SC2154
# The parts of script/check updates. Each begins with an enrolled device on which the installed program serves.

restart_lets_a_request_finish() {
    local before
    before=$(show MainPID "$1")
    check "an upgrade of $1" device piko-agent agent upgrade "$before"
    check 'names the main process' grep -w "$(show MainPID "$1")" <<<"$said"
    eventually 'the old process ends' device test ! -e "/proc/$before"
    begin slow
    check 'a restart' device systemctl restart "$1"
    wait "$request"
    check 'lets it finish' grep -x 200 "$work/request.log"
}

part_stop() {
    local device_name=$name
    restart_lets_a_request_finish piko-agent
    check 'a stop' device systemctl stop piko-agent
    check 'leaves no failed unit' test "$(show ActiveState)" = inactive
    device systemctl start piko-agent

    name=share
    gateway cat /root/share.token >"$disk/root/token"
    local share=(piko-agent service install http share 10.78.0.1:3000 --connect.url "https://$domain" --connect.token-file /root/token)
    check 'an installed share' device "${share[@]}"
    restart_lets_a_request_finish piko-share-share
    check 'its unit loses ExecStop, as those of early releases' sed -i /^ExecStop=/d "$disk/etc/systemd/system/piko-share-share.service"
    device systemctl daemon-reload
    restart_lets_a_request_finish piko-share-share
    check 'it still counts as the same share' device "${share[@]}"
    name=$device_name
}

part_programs() {
    local kind
    printf '#!/bin/sh\nkill -SEGV $$\n' >"$work/crashes"
    printf '#!/bin/sh\nexec sleep 1000\n' >"$work/hangs"
    head -c 1000000 "$static_agent" >"$work/cut-short"
    # ELF's number for the VAX, which no emulator will be registered for.
    cp "$static_agent" "$work/other-architecture"
    printf '\113\0' | dd of="$work/other-architecture" bs=1 seek=18 conv=notrunc status=none
    # As if it did not know a key of the device's file.
    install "$static_agent" "$disk/usr/local/bin/next-agent"
    echo 'unknown_key: true' | cat "$disk/etc/piko/agent.yaml" - >"$disk/etc/piko/next.yaml"
    printf '#!/bin/sh\nexec /usr/local/bin/next-agent agent start --config.path /etc/piko/next.yaml\n' >"$work/refuses-the-file"
    start_traffic
    for kind in crashes hangs cut-short other-architecture refuses-the-file; do
        publish "$kind" "$work/$kind"
        changes_nothing "an update fails: $kind" 'did not start' "$kind"
    done
    check 'the last one for its reason' grep -F unknown_key <(journal)
    check 'nothing is kept' device test ! -e "$state/update/kept"
    keep good
    check_traffic
}

part_mute() {
    fake_clock
    publish mute Tests/Partners/Updates/mute-agent
    background order update mute
    local order=$!
    eventually 'the program takes over' runs /usr/bin/perl
    eventually 'the device is lost' eval '! reachable'
    skip 610
    eventually 'ten minutes later, it gets SIGUSR2' eval 'journal | grep "has not passed its trial"'
    skip 610
    eventually 'and then the installed program returns' serves "$installed"
    if wait "$order"; then fail 'the order has succeeded'; fi
    ok 'the order fails'
}

# on_trial NAME: returns during the trial of a new update. $order is the command's process.
on_trial() {
    publish "$1"
    background order update "$1" 20s
    order=$!
    eventually "the update '$1' is on trial" listed_as 'on trial'
    eventually 'its program runs' runs "$(stored "$digest")"
    # The list says so from the handover on. A program that the order never reaches would wait ten minutes for it.
    eventually 'and has the order' grep_main_process 'the update is on trial'
}

order_fails() {
    if wait "$order"; then fail 'the order has succeeded'; fi
    ok "the order fails: $(grep -F "$name" "$work/order.log" | tail -n 1)"
    eventually 'the installed program serves' serves "$installed"
    check 'nothing is kept' device test ! -e "$state/update/kept"
}

part_trial() {
    on_trial killed
    device kill -KILL "$(show MainPID)"
    order_fails
    on_trial offline
    cable down
    within 120 'offline, the device goes back' runs "$installed"
    cable up
    order_fails
}

# returns_after SIGNAL SECONDS: the kept program gets the signal, and the installed one must take its place in that time.
returns_after() {
    local start=$SECONDS
    device kill "-$1" "$(show MainPID)"
    within "$2" "after SIG$1, the installed program serves" serves "$installed"
    echo "      it took $((SECONDS - start)) s"
}

start_kept_program() {
    start_afresh
    eventually 'after a fresh start, the kept program serves' serves "$kept"
}

part_later() {
    fake_clock
    keep good
    returns_after KILL 30
    eventually 'the list says so' listed_as 'not running'
    skip 610
    eventually 'ten minutes later, the kept program serves again' serves "$kept"
    drop_in
    start_kept_program
    returns_after TERM 30
    start_kept_program
    returns_after STOP 60

    # The installed process drains this stream, and stays the parent of the main process.
    begin endless
    keep_beside_a_stream
    returns_after KILL 120
}

keep_beside_a_stream() {
    publish second
    check 'an update beside it' update second
    check 'its program runs' runs "$(stored "$digest")"
    check 'the stream goes on' kill -0 "$request"
}

part_no_network() {
    fake_clock
    # The stored program must see the skipping clock too, so it cannot be the static one.
    keep dynamic "$disk$installed"
    power_off
    power_on
    within 90 'without a network, the kept program starts' runs "$kept"
    skip 610
    within 90 'ten minutes later, the installed one has its turn' runs "$installed"
    eventually 'and takes it alone' is_alone
    skip 610
    within 90 'and then the kept one again' runs "$kept"
    local start=$SECONDS
    cable up
    eventually 'with the network, the device is back' reachable
    echo "      it took $((SECONDS - start)) s"
}

# mount_state OPTIONS: puts the state folder on an ext4 of 128 MiB in the file state.disk.
mount_state() {
    local loop
    device systemctl stop piko-agent
    /sbin/mke2fs -q -t ext4 -m 0 -d "$disk$state" "$work/state.disk" 128M >/dev/null
    loop=$(/sbin/losetup --find --show "$work/state.disk")
    device sh -ec "mknod /dev/state b $(stat -c '%Hr %Lr' "$loop"); mount -o $1 /dev/state $state" || true
    # The kernel waits with this until the machine has gone.
    /sbin/losetup --detach "$loop"
    check 'the state folder has its own disk' device mountpoint "$state"
    device systemctl start piko-agent
    eventually 'the device is reachable with it' reachable
}

# note_state FOLDER: keeps a copy of a state folder's update/ in cuts/, unless one with the same files is there.
note_state() {
    local key
    key=$(cd "$1/update" && { find . -type f -printf '%p %m %s\n' | sort; cat kept; } | sha256sum | cut -c 1-8)
    [ ! -e "$work/cuts/$key" ] || return 0
    # On a busy machine, the next write may come during the copy.
    cp -a "$1/update" "$work/cuts/$key" 2>/dev/null || rm -r "$work/cuts/$key"
}

# After each call that strace reports, notes the two extremes of a power cut: all writes have reached the disk, or only the synced ones.
note_cuts() {
    local line
    while read -r line; do
        [[ $line == *DELAYED* ]] || continue
        cp --sparse=always "$work/state.disk" "$work/images/$(date +%s%N)"
        note_state "/proc/$device_process/root$state" || true
    done
}

part_power_cuts() {
    local calls='/^(f?(data)?sync|rename.*|f?chmod.*|unlink.*|mkdir.*|rmdir)$' image cut old noting
    mount_state commit=600
    keep old
    old=$kept
    device sync --file-system "$state"
    mkdir "$work"/{cuts,images,copy,mounted}
    device strace -f -e "trace=$calls" -e "inject=$calls:delay_exit=1s" -p "$(show MainPID)" 2>&1 | note_cuts &
    noting=$!
    eventually 'strace delays each write' device grep -E '^TracerPid:\s+[1-9]' "/proc/$(show MainPID)/status"
    keep new
    eventually 'the former program is deleted' device test ! -e "${old%/*}"
    device kill "$(device pgrep --exact strace)"
    wait "$noting" || true
    for image in "$work"/images/*; do
        rm -rf "$work/copy/update"
        unshare --mount sh -ec "mount -o loop $image $work/mounted; cp -a $work/mounted/update $work/copy"
        rm "$image"
        note_state "$work/copy"
    done
    # The download's own writes are too many to delay.
    cut=$(find "$work/cuts" -name part -size +1M -print -quit)
    cp -a "${cut%/*/part}" "$work/cuts/halfway"
    truncate --size 1000001 "$work"/cuts/halfway/*/part

    for cut in "$work"/cuts/*; do
        echo "      a cut leaves: $(find "$cut" -type f -printf '%P (%m, %s bytes) ' | sed -E 's/([0-9a-f]{4})[0-9a-f]{60}/\1/g')"
        device systemctl stop piko-agent
        device rm -r "$state/update"
        cp -a "$cut" "/proc/$device_process/root$state/update"
        device systemctl start piko-agent
        eventually 'the old or the new program serves' serves "$old" "$kept"
        check 'a repeat succeeds' update new
        eventually 'the new program serves' serves "$kept"
    done
}

# stays_with_installed REASON: after a fresh start, the installed program serves, and says why.
stays_with_installed() {
    start_afresh
    eventually 'the agent says why the kept program does not run' eval \
        "device journalctl -a -o cat _SYSTEMD_INVOCATION_ID=$(show InvocationID) | grep 'does not run.*$1'"
    eventually 'the installed program serves' serves "$installed"
    eventually 'the list says so' listed_as 'not running'
}

part_damage() {
    keep good
    mv "$disk/etc/piko/update-keys.pem" "$work"
    stays_with_installed update-keys.pem
    mv "$work/update-keys.pem" "$disk/etc/piko"
    start_kept_program
    device systemctl stop piko-agent
    printf damage | dd of="$disk$kept" bs=1 seek=500000 conv=notrunc status=none
    stays_with_installed damaged
    check 'the same update repairs it' update good
    eventually 'its program serves' serves "$kept"
}

part_forgeries() {
    start_traffic
    publish wrong-key
    sign wrong-key other
    changes_nothing 'a wrong key' signature wrong-key
    publish edited
    sed -i '1s/ [0-9]* / 999 /' "$updates/$part-edited/update"
    changes_nothing 'an edited text' signature edited
    publish wrong-digest
    echo more | tee -a "$updates/$part-wrong-digest"/piko-agent-* >/dev/null
    changes_nothing 'a wrong digest' digest wrong-digest
    check 'the file is deleted' test -z "$(find "$disk$state" -size +1M)"
    publish vax
    sed -i "s/-$architecture\$/-vax/" "$updates/$part-vax/update"
    mv "$updates/$part-vax"/piko-agent-* "$updates/$part-vax/piko-agent-$(later_version 1)-linux-vax"
    sign vax
    changes_nothing 'no such architecture' "$architecture" vax
    publish earlier
    keep good
    changes_nothing 'a replay' serial earlier
    check 'a revert' revert
    eventually 'the installed program serves' serves "$installed"
    eventually 'and deletes the stored one' test ! -e "$disk$kept"
    changes_nothing 'a replay after the revert' serial earlier
    check_traffic
}

part_disks() {
    local option
    publish good
    drop_in RuntimeDirectory=
    start_afresh
    eventually 'an agent without a runtime folder, as after an upgrade from an early release' reachable
    changes_nothing 'refuses, and asks for a restart' restart good
    drop_in

    mount_state defaults
    start_traffic
    device sh -c "fallocate --length \$((\$(df -B1 --output=avail $state | tail -n 1) - 3000000)) $state/filler"
    changes_nothing 'a full disk' 'too full' good
    device rm "$state/filler"
    for option in noexec:noexec ro:Read-only; do
        # The unit has its own copy of the mount.
        device nsenter --target "$(show MainPID)" --mount mount -o "remount,bind,${option%:*}" "$state"
        changes_nothing "a disk with ${option%:*}" "${option#*:}" good
        device nsenter --target "$(show MainPID)" --mount mount -o remount,bind,rw,exec "$state"
    done
    check 'nothing was downloaded' test -z "$(device find "$state" -size +100k)"
    check 'with a sound disk, the update succeeds' update good
    check_traffic
}

# repack VERSION: the package as /packages/VERSION.deb, with that version in its program too.
repack() {
    dpkg-deb --raw-extract "$work"/packages/piko-agent_* "$work/repacked"
    sed -i "s/^Version: .*/Version: $1-1/" "$work/repacked/DEBIAN/control"
    LC_ALL=C sed -i "s/${version//./\\.}/$1/g" "$work/repacked$installed"
    dpkg-deb --build "$work/repacked" "$disk/packages/$1.deb" >/dev/null
    rm -r "$work/repacked"
}

# apt_installs VERSION
apt_installs() {
    check "apt installs $1" device apt-get install --yes --allow-downgrades "/packages/$1.deb"
    check 'and hands over' grep -F 'no request was lost' <<<"$said"
    check 'the program has that version' grep -F "$1" <(device piko-agent --version)
}

part_apt() {
    local older=$version newer
    newer=$(later_version 2)
    repack "$older"
    repack "$newer"
    fake_clock
    keep good
    start_traffic
    apt_installs "$older"
    eventually 'the installed program has its turn' serves "$installed"
    # The skip breaks the tunnel, which ten real minutes would not.
    check_traffic
    skip 610
    eventually 'the kept program is newer, and serves ten minutes later' serves "$kept"
    start_traffic
    apt_installs "$newer"
    eventually 'now the installed one is newer, and serves' serves "$installed"
    check 'systemd has restarted nothing' test "$(show NRestarts)" = 0
    check_traffic
    start_afresh
    eventually 'it also serves after a fresh start' serves "$installed"
}

part_rotation() {
    keep good
    check 'a repeat' update good
    check 'changes nothing' grep -F '1 unchanged' <<<"$said"
    openssl pkey -in "$site/other.key" -pubout >>"$disk/etc/piko/update-keys.pem"
    sign good other
    # No download is needed.
    rm "$updates/$part-good"/piko-agent-*
    touch "$updates/$part-good/piko-agent-$(later_version 1)-linux-$architecture"
    check 'the same text under a new key' update good
    check 'gets a trial' grep -F '1 updated' <<<"$said"
    openssl pkey -in "$site/other.key" -pubout >"$disk/etc/piko/update-keys.pem"
    power_off
    power_on
    cable up
    eventually 'without the old key, the kept program serves after a boot' serves "$kept"
}

is_replaced() {
    if wait "$order"; then fail 'the earlier command has succeeded'; fi
    check 'the earlier command is told why' grep -F 'replaced by a later order' "$work/order.log"
}

part_two_commands() {
    local first
    on_trial good
    first=$(show MainPID)
    check 'a second command for the same update' update good
    is_replaced
    check 'the program has started once' test "$(show MainPID)" = "$first"
    eventually 'and is kept' listed_as kept
    on_trial second
    check 'a revert during a trial' revert
    is_replaced
    eventually 'the installed program serves' serves "$installed"
    check 'no program is stored' test -z "$(find "$disk$state" -type f -name piko-agent)"
}

# The program that downloads must follow redirects, so an update with a direct URL comes first.
part_redirect() {
    keep direct
    publish moved
    sed -i "1s|https://updates.$domain|http://10.78.0.1:3000|" "$updates/$part-moved/update"
    sign moved
    check 'an update through a redirect' update moved
    eventually 'its program serves' serves "$(stored "$digest")"
}
