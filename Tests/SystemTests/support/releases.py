"""Builds the programs of earlier releases.

As a program, it builds the given commits or all releases, and prints their folders. Then no test spends its time limit on a build.
"""

import fcntl
import os
import subprocess
import sys
from pathlib import Path

import pytest

from programs import BIN, ROOT

# A build that can be upgraded, and whose formats this one must still take over. A new one is added with each version.
EARLIER = ["1215afe8f9bfbd86050cc6d6479b12387685bae7", "21491d6e01c735d135744802f19a265aefe32035"]
# Both of those report 0.1.0. This one has the formats of the second.
VERSION_0_2_0 = "82c78f47060cc8859f3156ed6781d629ecb0382e"
VERSION_0_3_0 = "b27b4958c1c8773036ba343eb53aa96a164664b0"
VERSION_0_4_0 = "942bf17a2baa9102205fa5f86a1360dc12645599"
VERSION_0_5_0 = "2736020c2f0a971be240852fde1b12702f17bf5f"
VERSION_0_6_0 = "6ff2ddb422ad1d4177a2ffd875e61e2bfaf292b9"
VERSION_0_7_0 = "95120c977ce560ef2593bacdd016bd7e4cae240b"
VERSION_0_8_0 = "a25e9129798d16ce95934ad0f29811a0f5906a76"
VERSION_0_9_0 = "fe01b03c834be59e8546d4ea7ccc0950bf96bb76"
VERSION_0_10_0 = "1c12ba1b7e29531d7852499cbedeb06bddc3634e"
PREVIOUS = "608c2cf74014c56f91f613d554b42d1504402eb4"  # 0.11.0
SINCE_0_5_0 = [VERSION_0_5_0, VERSION_0_6_0, VERSION_0_7_0, VERSION_0_8_0, VERSION_0_9_0, VERSION_0_10_0, PREVIOUS]
RELEASES = [*EARLIER, VERSION_0_2_0, VERSION_0_3_0, VERSION_0_4_0, *SINCE_0_5_0]


@pytest.fixture(scope="session", params=[*EARLIER, VERSION_0_2_0])
def earlier(request):
    return built(request.param)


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


def is_release(programs, commit):
    """Whether `built(commit)` gives that folder. It builds nothing."""
    return commit in programs.parts


def upgrade_path(earlier):
    """The builds that a node of that release runs in turn. Only the previous release has a way back."""
    return [BIN, earlier, BIN] if is_release(earlier, PREVIOUS) else [BIN]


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
        for release in sys.argv[1:] or RELEASES:
            print(built(release))
    except pytest.skip.Exception as reason:
        sys.exit(reason.msg)
