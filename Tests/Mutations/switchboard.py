"""The file through which the check turns switches on, and learns which switches a test would be affected by.

Runtime/mutations.c maps it into every process of the copy. Each switch has two bytes: whether it is on, and whether it has mattered.
"""

from collections.abc import Collection
from pathlib import Path

AS_DIGITS = bytes.maketrans(b"\0\1", b"01")


def create(path: Path, switch_count: int, switches_on: Collection[int]) -> None:
    board = bytearray(2 * switch_count)
    for number in switches_on:
        board[2 * number] = 1
    # A process that outlived the last run keeps the old file.
    path.unlink(missing_ok=True)
    path.write_bytes(board)
    # Tests run programs as other users.
    path.chmod(0o666)


def take_affecting(path: Path) -> int:
    """The switches that would have changed something since the last call. Bit N stands for switch N."""
    with path.open("r+b") as file:
        board = bytearray(file.read())
        marks = board[1::2]
        board[1::2] = bytes(len(marks))
        file.seek(0)
        file.write(board)
    return int(marks.translate(AS_DIGITS)[::-1], 2)
