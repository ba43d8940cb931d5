# shellcheck shell=bash
# Runs the commands of script/demo. Sourcing it enters a temporary home folder, which goes away at the exit with all started programs.

PATH=$PIKO_BIN:$PATH
# The path of a Unix socket must be short, so TMPDIR does not count.
demo_home=$(mktemp -d /tmp/piko-demo.XXXXXX)
cd "$demo_home" || exit
# These would lead to the user's own login, state or proxy.
unset "${!PIKO_@}" "${!XDG_@}" STATE_DIRECTORY NOTIFY_SOCKET CURL_HOME {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
export HOME=$demo_home XDG_RUNTIME_DIR=$demo_home

declare -A children

# stop NAME SIGNAL
stop() {
    { kill "-$2" "${children[$1]}" && wait "${children[$1]}"; } 2>/dev/null || true
    unset "children[$1]"
}

finish() {
    local status=$? name
    trap '' INT TERM HUP
    if [[ $status != 0 && $status != 130 ]]; then
        echo "The demo failed. These are the programs' last lines:" >&2
        tail -n 20 ./*.log >&2 || true
    fi
    # The server waits for its connections, so it stops last.
    for name in live canary standby stream agent service server; do
        [ -z "${children[$name]:-}" ] || stop "$name" TERM
    done
    rm -rf "$demo_home"
}
trap finish EXIT
trap 'exit 130' INT TERM HUP

heading() { printf '\n# %s\n' "$*"; }
prompt() { printf '$ %s\n' "$*"; }

# start NAME COMMAND…: shows the command, and runs it in the background with its output in NAME.log.
start() {
    prompt "${@:2}" '&'
    : >"$1.log"
    "${@:2}" >>"$1.log" 2>&1 </dev/null &
    children[$1]=$!
}

# An operator's command. Without the flag, it would turn to the machine's own server if the demo's had ended.
operate() { piko "$@" --server.control-socket "$demo_home/piko/server.sock"; }

# expect TEXT: shows its input, which must contain that text.
expect() {
    local answer
    answer=$(cat)
    printf '%s\n' "$answer"
    [[ $answer == *"$1"* ]] || refuse "the answer lacks '$1'"
}

# await SUBJECT COMMAND…: repeats the command until it succeeds.
await() {
    local deadline=$((SECONDS + 90)) name
    until "${@:2}"; do
        for name in "${!children[@]}"; do
            kill -0 "${children[$name]}" 2>/dev/null || refuse "the $name has ended"
        done
        ((SECONDS < deadline)) || refuse "waited 90 s for $1"
        sleep 0.2
    done
}

# await_line NAME PATTERN: prints the match in the first such line of that program.
await_line() { await "'$2' from the $1" grep -m 1 -o "$2" "$1.log"; }

# A server with a domain needs a fixed port, so a short-lived listener gets one from the kernel.
free_port() {
    local address
    read -r address < <(exec piko-demo-service)
    kill "$!"
    wait "$!" || true
    echo "${address##*:}"
}
