"""Builds a copy of the project with switches in it, and drops each switch that the compiler refuses."""

import re
import shutil
from collections import defaultdict

from .switches import Switch, with_switches
from .workspace import COPY, OPTIMISED_PROGRAMS, PROGRAMS, ROOT, WORK, Failure, digest, project_files, swift_build

MANIFEST_ADDITION = b"""
// The tidy tests judge the text of the source, which has switches in it here.
package.targets.removeAll { $0.name == "TidyTests" }
for target in package.targets where target.type != .system { target.dependencies.append("PikoCMutations") }
package.targets.append(.target(name: "PikoCMutations", path: "Tests/Mutations/Runtime"))
"""
# The compiler reports these where it needs a statement's effect, which is not where that statement is.
FLOW_ERROR = re.compile("initializ|missing return|fall through|consume|lifetime|never-returning|uninhabited")
# Remembered, so that later builds need not fail again.
REFUSED = WORK / "refused.txt"


def build(switches: list[Switch]) -> tuple[list[Switch], str]:
    """Returns the switches that compiled, and a digest of the programs' source."""
    log = WORK / "build.log"
    REFUSED.touch()
    while True:
        refused = set(REFUSED.read_text().splitlines())
        switches = [switch for switch in switches if switch.lasting_name not in refused]
        files = files_with(switches)
        write_copy(files)
        if swift_build(COPY, PROGRAMS.parent, log, "--build-tests", "-Xswiftc", "-suppress-warnings"):
            return switches, digest(text for path, text in files.items() if path.startswith("Sources/"))
        errors = re.findall(rf"^{re.escape(str(COPY))}/(\S+?):(\d+):\d+: error: (.*)", log.read_text(errors="replace"), re.MULTILINE)
        dropped = {switch for path, line, message in set(errors) for switch in suspects(switches, path, int(line), message)}
        if not dropped:
            raise Failure(f"the copy did not build, and no switch is the cause; see {log}, and check that script/test builds")
        with REFUSED.open("a") as file:
            for switch in sorted(dropped, key=lambda switch: switch.number):
                print(f"does not compile: {switch}")
                print(switch.lasting_name, file=file)


def build_optimised() -> None:
    """Builds the programs of the copy once more, after `build` has dropped the switches that don't compile."""
    log = WORK / "build-optimised.log"
    if not swift_build(COPY, OPTIMISED_PROGRAMS.parent, log, "-Xswiftc", "-suppress-warnings", is_optimised=True):
        raise Failure(f"the optimised copy did not build; see {log}, or leave out --optimised")


def suspects(switches: list[Switch], path: str, line: int, message: str) -> list[Switch]:
    """The switches that most likely caused a compiler error. If the error stays, the next round drops more."""
    nearby = [switch for switch in switches if switch.path == path and line in switch.declaration_lines]
    statements = [switch for switch in nearby if switch.kind == "skipped"]
    if statements and FLOW_ERROR.search(message):
        return statements
    return [switch for switch in nearby if line in switch.lines] or nearby


def files_with(switches: list[Switch]) -> dict[str, bytes]:
    files = {path: (ROOT / path).read_bytes() for path in project_files()}
    files["Package.swift"] += MANIFEST_ADDITION
    by_file = defaultdict(list)
    for switch in switches:
        by_file[switch.path].append(switch)
    for path, its_switches in by_file.items():
        files[path] = with_switches(files[path], its_switches)
    return files


def write_copy(files: dict[str, bytes]) -> None:
    """Leaves unchanged files alone, so that only changed modules are built again."""
    for copy in list(COPY.rglob("*")):
        if copy.is_file() and str(copy.relative_to(COPY)) not in files:
            copy.unlink()
    for path, text in files.items():
        copy = COPY / path
        if not copy.exists() or copy.read_bytes() != text:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(text)
            shutil.copymode(ROOT / path, copy)
