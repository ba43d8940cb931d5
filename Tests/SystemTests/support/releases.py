"""Builds the programs of the previous release, which is the only one that tests run.

As a program, it builds that release or a given commit, and prints the folder. Then no test spends its time limit on a build.
"""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from programs import ROOT

PREVIOUS = "6b1beebf312c3c89cdcfeedb53a5cb4a446802a4"  # 0.12.0


def built(commit):
    """The folder of the programs of an earlier commit. One process builds them, while the others wait."""
    folder = ROOT / ".build" / "earlier" / commit
    folder.mkdir(parents=True, exist_ok=True)
    finished = folder / "debug-build-finished"
    with open(folder / "build-lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not finished.exists():
            build(commit, folder)
            finished.touch()
    return folder / ".build" / "debug"


def build(commit, folder):
    archive = subprocess.run(["git", "-C", ROOT, "archive", commit], capture_output=True)
    if archive.returncode != 0:
        pytest.skip(f"the history does not reach back to {commit}; run git fetch --unshallow")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    command = ["swift", "build", "--package-path", folder, "-debug-info-format", "none", "--disable-index-store"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


def build_of(program):
    return Path(os.readlink(f"/proc/{program.pid}/exe")).parent


if __name__ == "__main__":
    try:
        print(built(sys.argv[1] if sys.argv[1:] else PREVIOUS))
    except pytest.skip.Exception as reason:
        sys.exit(reason.msg)
