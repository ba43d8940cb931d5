#!/bin/sh
# usage: activate.sh [FILE…]
# Replaces each FILE with FILE.new, and has the agent use them. If it refuses them, the former files come back.
# It prints "Started" if it has started or restarted the agent.
set -eu
# A dropped link must not leave a refused file in place.
trap '' HUP PIPE

show() { systemctl show --property "$1" --value piko-agent; }

start() {
    systemctl restart piko-agent && echo Started && return
    journalctl --unit piko-agent --lines 10 --output cat --no-pager
    return 1
}

reload() {
    accepted=true
    systemctl reload piko-agent || accepted=false
    status=$(show StatusText)
    case $accepted:$status in
        false:* | *'the last reload failed'*) echo "$status"; return 1 ;;
        *'a restart is needed'*) start ;;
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
