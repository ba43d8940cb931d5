#!/bin/sh
# usage: activate.sh [FILE…]
# Replaces each FILE with FILE.new, and has the agent use them. If it refuses them, the former files come back.
# It prints "Started" if it has started, restarted or upgraded the agent.
set -eu
# A dropped link must not leave a refused file in place.
trap '' HUP PIPE

show() { systemctl show --property "$1" --value piko-agent; }

start() {
    systemctl restart piko-agent && echo Started && return
    journalctl --unit piko-agent --lines 10 --output cat --no-pager
    return 1
}

# Whether the installed program runs, or an update to a higher version. The update's file is the agent's own, so root must not run it.
is_current() {
    program=/proc/$(show MainPID)/exe
    # shellcheck disable=SC3013
    [ ! "$program" -ef /usr/lib/piko/piko-agent ] || return 0
    kept=$(sed -n 's/.*piko-agent-\([0-9.]*\)-linux-.*/\1/p' "$(dirname "$(readlink "$program")")/../kept" 2>/dev/null | head -n 1)
    dpkg --compare-versions "$kept" gt "$(piko-agent --version | sed 's/.* //')"
}

# apt succeeds even if the old program keeps running, for example because the former file was invalid.
upgrade() {
    old=$(show MainPID)
    said=$(piko-agent agent upgrade "$old" 2>&1) && return
    case $said in
        # Agents before 0.12.0 have no control socket.
        *'no control socket'*) kill -USR2 "$old" ;;
        *) echo "$said"; return 1 ;;
    esac
    for _ in $(seq 90); do
        sleep 1
        [ "$(show MainPID)" = "$old" ] || return 0
        case $(show StatusText) in *'upgrade failed'*) break ;; esac
    done
    echo "The old version still runs: $(show StatusText)"
    return 1
}

# Updates need the runtime folder, which a running agent gets only with a restart.
lacks_runtime_folder() {
    [ -s /etc/piko/update-keys.pem ] && systemctl cat piko-agent | grep -q '^RuntimeDirectory=' &&
        ! grep -qz '^RUNTIME_DIRECTORY=' "/proc/$(show MainPID)/environ"
}

reload() {
    if ! is_current; then
        upgrade || return 1
        echo Started
    fi
    said=$(piko-agent agent reload "$(show MainPID)" 2>&1) || { echo "$said"; return 1; }
    case $said in
        *'a restart is needed'*) start ;;
        *) if lacks_runtime_folder; then start; fi ;;
    esac
}

put_back() {
    for file; do
        if [ -e "$file.former" ]; then mv "$file.former" "$file"; else rm "$file"; fi
    done
}

case $(show ActiveState) in
    active | reloading) use=reload recover=reload-or-restart ;;
    # The former file may lack a password, so it must not go online now.
    *) use=start recover=stop ;;
esac

for file; do
    rm -f "$file.former"
    [ ! -e "$file" ] || ln "$file" "$file.former"
    mv "$file.new" "$file"
done

# An interrupted run may have sent others.
rm -f /etc/piko/agent.yaml.new /etc/piko/agent.token.new /etc/piko/enrol.token.new

if ! piko-agent agent check --config.path /etc/piko/agent.yaml >/dev/null || ! "$use"; then
    put_back "$@"
    systemctl "$recover" piko-agent || true
    echo 'The agent refuses its new configuration, so it keeps the former files. Correct the inventory, or what the lines above name.'
    exit 1
fi
for file; do rm -f "$file.former"; done
