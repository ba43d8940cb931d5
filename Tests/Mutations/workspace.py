"""Where the check keeps its files, and how it runs its tools."""

import hashlib
import subprocess
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WORK = ROOT / ".build/mutations"
COPY = WORK / "copy"
PROGRAMS = WORK / "build/debug"
OPTIMISED_PROGRAMS = WORK / "optimised/release"


class Failure(Exception):
    """The check cannot go on. The text says why, and what to do."""


def digest(parts: Iterable[bytes]) -> str:
    return hashlib.sha256(b"\0".join(parts)).hexdigest()[:12]


def output_of(*command: str | Path) -> str:
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if result.returncode != 0:
        raise Failure(f"'{command[0]} {command[1]}' ended with status {result.returncode}:\n{result.stderr.strip()}")
    return result.stdout


def project_files(*patterns: str) -> list[str]:
    """The files that git tracks or would track."""
    listed = output_of("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *patterns)
    return sorted({path for path in listed.split("\0") if (ROOT / path).is_file()})


def swift_build(package: Path, scratch: Path, log: Path, *flags: str, is_optimised: bool = False) -> bool:
    """One of the builds of script/test. Returns whether it succeeded."""
    function = "PIKO_BUILD_FLAGS='' release_build LibraryDriver" if is_optimised else "test_build"
    command: list[str | Path] = ["bash", "-c", f'. script/lib/swift.sh; {function} "$@"', "build"]
    command += ["--package-path", package, "--scratch-path", scratch, "-debug-info-format", "none", *flags]
    with log.open("w") as file:
        return subprocess.run(command, cwd=ROOT, stdout=file, stderr=subprocess.STDOUT).returncode == 0
