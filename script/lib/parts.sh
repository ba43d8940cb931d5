# shellcheck shell=bash
# Runs the parts of script/test, and counts their results. A part is a function, and its failure ends no other part.
#
# A part may append rows to $PIKO_RESULTS, with tabs between the outcome (passed, failed or skipped), the test and the reason.
# A row without a test stands for the whole part. The outcome "prepared" is the success of a part that tests nothing.

logs=$(mktemp -d)
end_parts() {
    local job
    for job in $(jobs -pr); do kill -- "-$job" 2>/dev/null || true; done
    rm -rf "$logs"
}
trap end_parts EXIT
# After Ctrl-C, the part in front may still print its failures.
trap 'exit 130' INT

record() { printf '%s\t%s\t%s\n' "$1" "${2:-}" "${3:-}" >>"$PIKO_RESULTS"; }

# skip REASON: ends the part.
skip() {
    record skipped '' "$1"
    echo "skipped: $1"
    exit 0
}

# preparation COMMAND…: a build or set-up step, which counts as no passed test.
preparation() {
    "$@"
    record prepared
}

# await PART: skips the calling part unless that build succeeds.
await() {
    until [ -e "$logs/$1.ended" ]; do sleep 1; done
    grep -q '^prepared' "$logs/$1.results" || skip "needs the ${1//_/ }"
}

has_failed() { grep -q '^failed' "$@"; }

counts() {
    awk -F '\t' '{ count[$1]++ } END { printf "%d passed, %d failed, %d skipped\n", count["passed"], count["failed"], count["skipped"] }' "$@"
}

# Never call it in a condition, where bash would ignore the part's errors.
execute() {
    local status
    export PIKO_RESULTS=$logs/$1.results
    : >"$PIKO_RESULTS"
    set +e
    (
        set -e
        [[ ,${PIKO_SKIP:-}, != *,$1,* ]] || skip 'named in PIKO_SKIP'
        "$1"
    ) </dev/null 2>&1
    status=$?
    set -e
    if [ "$status" != 0 ] && ! has_failed "$PIKO_RESULTS"; then record failed '' "status $status"; fi
    [ -s "$PIKO_RESULTS" ] || record passed
    touch "$logs/$1.ended"
}

report() {
    if grep -q '^prepared' "$logs/$1.results"; then
        step "${1//_/ } ended"
    else
        step "${1//_/ } ended: $(counts "$logs/$1.results")"
    fi
}

# run PART: shows its output as it comes.
run() {
    step "${1//_/ }"
    execute "$1" | tee --ignore-interrupts "$logs/$1.log"
    report "$1"
}

# begin PART: runs it in the background. It reports when it ends.
begin() {
    started+=("$1")
    set -m
    {
        execute "$1" >"$logs/$1.log"
        report "$1"
        if has_failed "$logs/$1.results"; then cat "$logs/$1.log"; else tail -n 1 "$logs/$1.log"; fi
    } &
    set +m
}
started=()

# rows OUTCOME: the part, the test and the reason of each.
rows() {
    (cd "$logs" && awk -F '\t' -v OFS='\t' -v outcome="$1" '$1 == outcome { $1 = FILENAME; sub(/\.results$/, "", $1); print }' [a-z]*.results)
}

# summarize [NOTE]: waits for all parts, and prints what was skipped, what failed, and the closing line.
summarize() {
    local part
    wait
    for part in "${started[@]}"; do
        [ -e "$logs/$part.ended" ] || PIKO_RESULTS=$logs/$part.results record failed '' 'it was killed'
    done
    step summary
    [ $# = 0 ] || echo "$1"
    rows skipped | awk -F '\t' '{ print "skipped in " $1 ": " $3 }' | sort | uniq -c
    for part in $(rows failed | awk -F '\t' '$2 == "" { print $1 }'); do
        echo "The last lines of $part:"
        tail -n 20 "$logs/$part.log" | sed 's/^/    /'
    done
    rows failed | awk -F '\t' '{ print "FAILED in " $1 ": " ($2 == "" ? "" : $2 " ") $3 }'
    counts "$logs"/*.results
}
