"""The file through which the check turns a switch on, and learns which switches a test would be affected by.

Runtime/mutations.c maps it into every process of the copy.
"""

import struct
from pathlib import Path

HEADER = struct.Struct("i")
AS_DIGITS = bytes.maketrans(b"\0\1", b"01")


def create(path: Path, switch_count: int, switch_on: int | None) -> None:
    # A process that outlived the last run keeps the old file.
    path.unlink(missing_ok=True)
    path.write_bytes(HEADER.pack(-1 if switch_on is None else switch_on) + bytes(switch_count))
    # Tests run programs as other users.
    path.chmod(0o666)


def take_affecting(path: Path) -> int:
    """The switches that would have changed something since the last call. Bit N stands for switch N."""
    with path.open("r+b") as file:
        marks = file.read()[HEADER.size:]
        file.seek(HEADER.size)
        file.write(bytes(len(marks)))
    return int(marks.translate(AS_DIGITS)[::-1], 2)
