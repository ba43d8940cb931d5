# shellcheck shell=bash
# Sourced by the scripts that build.

# swift_build ARGUMENT…: `swift build`. Where jemalloc is installed, the compiler uses it and needs a sixth less time.
swift_build() {
    local allocator=/usr/lib/$HOSTTYPE-linux-gnu/libjemalloc.so.2
    if [ -e "$allocator" ]; then LD_PRELOAD=$allocator MALLOC_CONF=thp:always swift build "$@"; else swift build "$@"; fi
}

# test_build ARGUMENT…: a debug build for one run of tests. Whole modules compile faster, but not incrementally.
test_build() {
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
