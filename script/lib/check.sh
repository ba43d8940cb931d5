# shellcheck shell=bash
# What the checks share. Sourcing it changes to the repository's root, and answers --help with the script's opening comment.

check_script=$(realpath "$0")
usage() { sed -n '2,/^set /s/^# \?//p' "$check_script"; }
if [[ ${1:-} == --help || ${1:-} == -h ]]; then usage; exit 0; fi
[ -z "${PIKO_BIN:-}" ] || PIKO_BIN=$(realpath "$PIKO_BIN")
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit

. script/lib/packages.sh
. script/lib/swift.sh

refuse() { printf '%s: %s\n' "$0" "$*" >&2; exit 1; }
step() { printf '\n== %s (%s s)\n' "$*" "$SECONDS"; }

# need_programs debug|release: exports PIKO_BIN. Builds the programs unless it is already set.
need_programs() {
    if [ -z "${PIKO_BIN:-}" ]; then
        script/setup build
        if [ "$1" = release ]; then release_build LibraryDriver; else swift_build; fi
        PIKO_BIN=$(swift_build -c "$1" --show-bin-path)
    fi
    [ -x "$PIKO_BIN/piko" ] || refuse "there is no piko in $PIKO_BIN; set PIKO_BIN to a build folder, or unset it to build"
    export PIKO_BIN
}

# python_environment FOLDER PACKAGE…: a virtual environment with the system tests' packages and the given ones.
python_environment() {
    local folder=$1 wanted
    wanted=$(cat Tests/SystemTests/requirements.txt; printf '%s\n' "${@:2}")
    [ "$(cat "$folder/installed" 2>/dev/null)" != "$wanted" ] || return 0
    python3 -m venv --clear "$folder"
    "$folder/bin/python" -m pip install --quiet --disable-pip-version-check -r Tests/SystemTests/requirements.txt "${@:2}" </dev/null
    echo "$wanted" >"$folder/installed"
}

# Python's arguments that run tests below Tests/Partners with the system tests' fixtures.
# shellcheck disable=SC2034
partner_tests=(-m pytest -c Tests/SystemTests/pytest.ini --rootdir Tests/Partners --confcutdir Tests/Partners -q)
