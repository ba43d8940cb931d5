# shellcheck shell=bash
# Sourced by the scripts that build.

# swift_build ARGUMENT…: `swift build`. Where jemalloc is installed, the compiler uses it and needs a sixth less time.
swift_build() {
    local allocator=/usr/lib/$HOSTTYPE-linux-gnu/libjemalloc.so.2
    if [ -e "$allocator" ]; then LD_PRELOAD=$allocator MALLOC_CONF=thp:always swift build "$@"; else swift build "$@"; fi
}
