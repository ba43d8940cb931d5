"""What a request runs of a program: its instructions, and the cache lines that hold them."""

import subprocess
from collections import Counter, defaultdict
from pathlib import Path
from typing import NamedTuple

from . import callgrind

LINE_BYTES = 64


class Executed(NamedTuple):
    """For one request. The two tables are by function, and have only Piko's own code."""

    all_instructions: float
    instructions: dict[str, float]
    lines: dict[str, float]


def read(profile: Path, requests: float) -> Executed:
    """A line that runs in a tenth of the requests counts as a tenth."""
    by_address: Counter[int] = Counter()
    functions: dict[int, str] = {}
    total = 0
    for count in callgrind.counts(profile):
        total += count.times
        if count.is_own:
            by_address[count.address] += count.times
            functions[count.address] = count.function
    instructions: dict[str, float] = defaultdict(float)
    lines: dict[str, float] = defaultdict(float)
    seen = set()
    for address, times in by_address.most_common():
        instructions[functions[address]] += times / requests
        if address // LINE_BYTES not in seen:
            seen.add(address // LINE_BYTES)
            lines[functions[address]] += min(1, times / requests)
    return Executed(total / requests, instructions, lines)


def listing(executed: Executed, length: int) -> list[str]:
    """The functions that touch the most lines."""
    symbols = sorted(executed.lines, key=executed.lines.__getitem__, reverse=True)[:length]
    names = subprocess.check_output(["swift", "demangle", "--simplified"], input="\n".join(symbols), text=True).splitlines()
    rows = zip(symbols, names, strict=True)
    return [f"{executed.lines[symbol]:6.0f} {executed.instructions[symbol]:12,.0f}  {name[:120]}" for symbol, name in rows]
