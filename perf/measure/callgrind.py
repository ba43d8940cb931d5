"""Counts the instructions of running programs. Debian's Valgrind lacks pidfds, so micromamba installs a newer one."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from .processes import Failure

VALGRIND = Path(__file__).resolve().parents[2] / ".build/valgrind"
# Valgrind counts each byte of a `rep movsb` as an instruction.
TUNABLES = "glibc.cpu.x86_rep_movsb_threshold=0x10000000:glibc.cpu.x86_rep_stosb_threshold=0x10000000"

# Valgrind and vgdb name their pipes after these variables, and the supervisor hides them from its workers.
SAME_ENVIRONMENT = ["env", *(f"--unset={name}" for name in ("USER", "LOGNAME", "HOST", "HOSTNAME", "TMPDIR"))]
# The form of profile that `counts` reads.
BY_ADDRESS = ["--dump-instr=yes", "--dump-line=no", "--compress-pos=no", "--compress-strings=no"]


class Count(NamedTuple):
    """How often one instruction has run."""

    is_own: bool  # in the program with Swift's runtime, and not in libc or OpenSSL
    function: str
    address: int
    times: int


def install() -> None:
    if (VALGRIND / "bin/valgrind").exists():
        return
    if not shutil.which("micromamba"):
        raise Failure("needs micromamba to install Valgrind from conda-forge (https://mamba.readthedocs.io)")
    subprocess.run(["micromamba", "create", "-qy", "-p", VALGRIND, "-c", "conda-forge", "valgrind>=3.22"], check=True)


def prefix(folder: Path) -> list[str]:
    """The words before a command. Its profiles go into the folder."""
    options = ["-q", "--tool=callgrind", f"--callgrind-out-file={folder}/counts.%p"]
    return [*SAME_ENVIRONMENT, f"GLIBC_TUNABLES={TUNABLES}", f"{VALGRIND}/bin/valgrind", *options]


def command(pid: int, *words: str) -> None:
    subprocess.run([*SAME_ENVIRONMENT, VALGRIND / "bin/vgdb", f"--pid={pid}", *words], check=True, capture_output=True)


def profiles(folder: Path, pid: int) -> list[Path]:
    """One for each call of `instructions`, the oldest first. Each covers the time since the one before."""
    return sorted(folder.glob(f"counts.{pid}.*"), key=lambda path: int(path.suffix[1:]))


def instructions(folder: Path, pid: int) -> int:
    """How many that process has run so far."""
    command(pid, "dump")
    return sum(int(re.findall(r"\nsummary: (\d+)", path.read_text())[0]) for path in profiles(folder, pid))


def counts(profile: Path) -> Iterator[Count]:
    is_own, function, previous = False, "", ""
    for line in profile.read_text().splitlines():
        if line.startswith("ob="):
            is_own = Path(line).name.startswith("piko-")
        elif line.startswith("fn="):
            function = line.removeprefix("fn=").partition("'")[0]
        # The line after a call has the callee's total.
        elif line.startswith("0x") and not previous.startswith("calls="):
            address, times = line.split()
            yield Count(is_own, function, int(address, 16), int(times))
        previous = line
