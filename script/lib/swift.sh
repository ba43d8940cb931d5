# shellcheck shell=bash
# Sourced by the scripts that build.

has_native_build() { [[ $(swift build --help 2>/dev/null) =~ --build-system.*[[:space:]]native[[:space:],] ]]; }

# swift_run build|test ARGUMENT…: chooses the native build system where Swift offers it. Swift 6.4 has another default.
swift_run() {
    if has_native_build; then swift "$@" --build-system native; else swift "$@"; fi
}

# swift_build ARGUMENT…: `swift build`. Where jemalloc is installed, the compiler uses it and needs a sixth less time.
swift_build() {
    local allocator=/usr/lib/$HOSTTYPE-linux-gnu/libjemalloc.so.2
    if [ -e "$allocator" ]; then LD_PRELOAD=$allocator MALLOC_CONF=thp:always swift_run build "$@"; else swift_run build "$@"; fi
}

# test_build ARGUMENT…: a debug build for one run of tests. Whole modules compile faster, but not incrementally.
test_build() {
    # These flags break other build systems.
    has_native_build || { swift_build "$@"; return; }
    swift_build "$@" -Xswiftc -index-ignore-system-modules \
        -Xswiftc -whole-module-optimization -Xswiftc -num-threads -Xswiftc 2 -Xswiftc -no-emit-module-separately-wmo
}

# release_build [FOLDER,… [ARGUMENT…]]: the optimised programs, and those of the given folders of Tests. Debug information takes an eighth of the time,
# and backtraces name functions without it. PIKO_BUILD_FLAGS='' includes it, as script/release does.
release_build() {
    local flags
    read -ra flags <<<"${PIKO_BUILD_FLAGS--debug-info-format none}"
    PIKO_TESTS=${1:-} swift_build -c release "${flags[@]}" "${@:2}"
}

# The folder of `quick_build`. It is apart from .build/debug and .build/release, so nothing takes these programs by accident.
quick_folder=.build/unoptimised

# quick_build ARGUMENT…: the build that script/demo and script/test share. With PIKO_TESTS='', it makes only the programs.
quick_build() { test_build --scratch-path "$quick_folder" -debug-info-format none "$@"; }

# with_progress BUILD…: shows one of the build's steps every 30 s, and all its other lines. Needs pipefail.
with_progress() {
    local line shown=$SECONDS
    "$@" 2>&1 | while IFS= read -r line; do
        # The compiler says this for each module of a test build.
        [[ $line != *"ignoring '-enable-batch-mode'"* && $line != *'Incremental compilation has been disabled'* ]] || continue
        if [[ ! $line =~ ^\[[0-9]+/[0-9]+\] ]]; then
            printf '%s\n' "$line"
        elif ((SECONDS - shown >= 30)); then
            printf '%s\n' "$line"
            shown=$SECONDS
        fi
    done
}
