# shellcheck shell=bash
# Sets `added` to the files that were created after the first release. Only those are linted and formatted.

released=1215afe
git cat-file -e "$released^{commit}" 2>/dev/null || {
    echo "$0: commit $released is not in this clone; fetch the whole history with: git fetch --unshallow" >&2
    exit 1
}

# What is not committed counts, too. A file that was only moved is not new.
# shellcheck disable=SC2034
mapfile -t added < <(
    {
        git diff --name-status --find-renames=40% --diff-filter=A "$released" -- | cut -f 2
        git ls-files --others --exclude-standard
    } | sort -u
)
