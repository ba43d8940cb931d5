"""A switch is one small bug that can be turned on while the programs run. This file finds switches and writes them into source text."""

from collections.abc import Iterable
from dataclasses import dataclass

from .workspace import ROOT, WORK, Failure, digest, output_of, project_files, swift_build

# For each kind: the text before and after the code, and its effect. Runtime/include/mutations.h declares the functions.
KINDS = {
    "skipped": ("if !mutation_is_on({number}) {{ ", " }}", "skipped"),
    "unmet": ("", ", !mutation_is_on({number})", "always false"),
    "true": ("mutation_true({number}, ", ")", "always true"),
    "false": ("mutation_false({number}, ", ")", "always false"),
}


@dataclass(frozen=True)
class Switch:
    number: int
    path: str
    kind: str
    offsets: range
    lines: range
    declaration_lines: range
    code: str

    @property
    def lasting_name(self) -> str:
        """Stays the same when other lines change."""
        return f"{self.path} {self.kind} {self.code}"

    def __str__(self) -> str:
        code = self.code if len(self.code) <= 100 else self.code[:99] + "…"
        return f"{self.path}:{self.lines.start}: {KINDS[self.kind][2]}: {code}"


def source_files() -> list[str]:
    return project_files("Sources/*.swift", ":!Sources/TestKit")


def find_switches(paths: list[str]) -> list[Switch]:
    """All possible switches of these files, numbered from zero."""
    sources = {path: (ROOT / path).read_bytes() for path in paths}
    switches = []
    for number, row in enumerate(parse(sources).splitlines()):
        path, kind, *offsets = row.split("\t")
        start, end, declaration_start, declaration_end = map(int, offsets)
        text = sources[path]
        code = " ".join(text[start:end].decode().split())
        declaration_lines = lines_of(text, declaration_start, declaration_end)
        switches.append(Switch(number, path, kind, range(start, end), lines_of(text, start, end), declaration_lines, code))
    return switches


def parse(sources: dict[str, bytes]) -> str:
    """The output of the parser, which is kept until the source or the parser changes."""
    parser = [(ROOT / path).read_bytes() for path in project_files("Tests/Mutations/Parser")]
    saved = WORK / f"sites-{digest([*parser, *map(str.encode, sources), *sources.values()])}.tsv"
    if not saved.exists():
        log = WORK / "parser.log"
        if not swift_build(ROOT / "Tests/Mutations/Parser", WORK / "parser", log):
            raise Failure(f"the parser did not build; see {log}. Its first build fetches swift-syntax from GitHub.")
        saved.write_text(output_of(WORK / "parser/debug/find-sites", *sources))
    return saved.read_text()


def lines_of(text: bytes, start: int, end: int) -> range:
    first = text.count(b"\n", 0, start) + 1
    return range(first, first + text.count(b"\n", start, end) + 1)


def with_switches(text: bytes, switches: Iterable[Switch]) -> bytes:
    """Adds no line, so the compiler's errors and the tests' backtraces name the original lines."""
    outermost_first = sorted(switches, key=lambda switch: (-len(switch.offsets), list(KINDS).index(switch.kind)))
    before: dict[int, str] = {}
    after: dict[int, str] = {}
    for switch in outermost_first:
        opening, closing, _ = (part.format(number=switch.number) for part in KINDS[switch.kind])
        before[switch.offsets.start] = before.get(switch.offsets.start, "") + opening
        after[switch.offsets.stop] = closing + after.get(switch.offsets.stop, "")
    # Inlinable functions may only call what is imported publicly.
    pieces = [b"public import PikoCMutations; "]
    position = 0
    for offset in sorted({*before, *after}):
        pieces += [text[position:offset], (after.get(offset, "") + before.get(offset, "")).encode()]
        position = offset
    return b"".join([*pieces, text[position:]])
