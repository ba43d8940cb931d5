# shellcheck shell=bash
# Packs the Python client into one file. Sourced in the repository's root, not run.

# pack_pyz FILE: needs only python3. The same source and SOURCE_DATE_EPOCH give the same bytes.
pack_pyz() (
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    install -D -m 0644 -t "$folder/piko" clients/python/LICENSE clients/python/piko/*.py
    printf 'from piko._command import main\n\nmain()\n' >"$folder/__main__.py"
    # A ZIP file has no dates before 1980.
    earliest=315532800
    seconds=${SOURCE_DATE_EPOCH:-0}
    find "$folder" -exec touch -d "@$((seconds > earliest ? seconds : earliest))" {} +
    TZ=UTC python3 -m zipfile --create "$1" "$folder/__main__.py" "$folder/piko"
)
