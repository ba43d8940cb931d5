# shellcheck shell=bash
# For scripts that build or run Arm programs on another machine. Source it in the repository's root, after packages.sh.

arm_cache=$PWD/.build-arm
# Debian 12's headers and libraries for arm64.
arm_root=$arm_cache/root

# arm_apt SUITE apt-get|apt-cache ARGUMENT…: sees Debian's arm64 packages, or those of $arm_port. This machine's apt stays as it is.
arm_apt() {
    local port=${arm_port:-arm64} mirror
    local state=$arm_cache/apt/$1-$port
    local source='deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg]'
    local options=(-qq -o "APT::Architecture=$port" -o "APT::Architectures=$port" -o APT::Sandbox::User=root
        -o "Dir::State::Lists=$state/lists" -o Dir::State::status=/dev/null
        -o "Dir::Cache=$state" -o Dir::Cache::pkgcache=packages.bin
        -o "Dir::Etc::SourceList=$state/sources" -o Dir::Etc::SourceParts=/dev/null)
    mkdir -p "$state/lists/partial"
    if [ -z "$(find "$state" -name updated -mmin -360)" ]; then
        mirror=$(debian_mirror) || return
        echo "$source $mirror $1 main" >"$state/sources"
        # The static agent contains this suite's OpenSSL and glibc.
        [ "$1" != bookworm ] || echo "$source ${mirror%/}-security $1-security main" >>"$state/sources"
        apt-get "${options[@]}" --error-on=any update </dev/null >&2 || return
        touch "$state/updated"
    fi
    "$2" "${options[@]}" "${@:3}" </dev/null
}

# arm_unpack FOLDER PATTERN SUITE PACKAGE…: fills the folder with the packages' matching files, unless it has the current ones.
# Their control files go to FOLDER/control.
arm_unpack() {
    local folder=$1 pattern=$2 suite=$3 wanted file
    wanted=$(arm_apt "$suite" apt-get download --print-uris "${@:4}" | cut -d ' ' -f 2)
    [ "$(cat "$folder/unpacked" 2>/dev/null)" != "$wanted" ] || return 0
    rm -rf "$folder"
    mkdir -p "$folder/control"
    (cd "$folder" && arm_apt "$suite" apt-get download "${@:4}")
    for file in $wanted; do
        dpkg-deb --fsys-tarfile "$folder/$file" | tar -x -C "$folder" --wildcards "$pattern"
        dpkg-deb --control "$folder/$file" "$folder/control/${file%%_*}"
        rm "$folder/$file"
    done
    find "$folder" -lname '/*' | while read -r file; do ln -sfnr "$folder$(readlink "$file")" "$file"; done
    echo "$wanted" >"$folder/unpacked"
}

need_arm_root() {
    install_packages debian-archive-keyring xz-utils
    arm_unpack "$arm_root" '*' bookworm libc6 libc6-dev linux-libc-dev libgcc-s1 libgcc-12-dev libstdc++6 libstdc++-12-dev \
        libssl3 libssl-dev liburing-dev
}

# choose_architecture NAME: returns 1 unless it is this machine's, or arm64. Sets `is_cross`, the prefix `binutils` of its tools, and the
# words `emulator` that run its programs.
# shellcheck disable=SC2034
choose_architecture() {
    is_cross=false binutils='' emulator=()
    [ "$1" != "$(dpkg --print-architecture)" ] || return 0
    [ "$1" = arm64 ] || return 1
    is_cross=true binutils=aarch64-linux-gnu- emulator=(qemu-aarch64-static -cpu cortex-a53 -L "$arm_root")
}

need_cross_tools() {
    install_packages qemu-user-static binutils-aarch64-linux-gnu
    need_arm_root
}
