"""Chooses the switches to try: by file and line, by the changes since the previous release, or by a seeded sample."""

import hashlib
import re
from collections import defaultdict
from dataclasses import dataclass

from .switches import Switch
from .workspace import ROOT, output_of

EVERY_LINE = range(1, 1 << 30)


@dataclass(frozen=True)
class Place:
    """Some lines of a file, or of every file in a folder."""

    path: str
    lines: range = EVERY_LINE

    @staticmethod
    def parse(text: str) -> "Place":
        if match := re.fullmatch(r"(.+):(\d+)(?:-(\d+))?", text):
            return Place(match[1], range(int(match[2]), int(match[3] or match[2]) + 1))
        return Place(text.rstrip("/"))

    def covers(self, path: str) -> bool:
        return path == self.path or path.startswith(self.path + "/")


def within(switches: list[Switch], places: list[Place]) -> list[Switch]:
    """The switches that start in one of the places."""
    lines = {path: [place.lines for place in places if place.covers(path)] for path in {switch.path for switch in switches}}
    return [switch for switch in switches if any(switch.lines.start in some for some in lines[switch.path])]


def changed_places() -> list[Place]:
    """Includes what is not committed."""
    # Importing that file would load the system tests' fixtures.
    [previous] = re.findall(r'PREVIOUS = "(\w+)"', (ROOT / "Tests/SystemTests/support/releases.py").read_text())
    options = ["--unified=0", "--find-renames", "--no-prefix", "--no-color", "--no-ext-diff"]
    new_files = output_of("git", "ls-files", "--others", "--exclude-standard", "Sources").splitlines()
    return added_lines(output_of("git", "diff", *options, previous, "--", "Sources")) + [Place(path) for path in new_files]


def added_lines(diff: str) -> list[Place]:
    places = []
    path = ""
    for line in diff.split("\n"):
        if line.startswith("+++ "):
            path = line.removeprefix("+++ ")
        elif hunk := re.match(r"@@ \S+ \+(\d+)(?:,(\d+))? @@", line):
            first, count = int(hunk[1]), int(hunk[2] or 1)
            places.append(Place(path, range(first, first + count)))
    return places


def shuffled(switches: list[Switch], seed: int) -> list[Switch]:
    """Any beginning of the result is a fair sample. A switch's rank depends on its code, so an edit elsewhere keeps the sample."""
    seen: dict[str, int] = defaultdict(int)

    def rank(switch: Switch) -> bytes:
        seen[switch.lasting_name] += 1
        return hashlib.sha256(f"{seed} {switch.lasting_name} {seen[switch.lasting_name]}".encode()).digest()

    return sorted(switches, key=rank)
