"""Runs tests on the copy, with some switches on or none.

A unit test is a whole suite here, such as `WireTests.RouteTreeTests`, and has a process of its own. A system test has pytest's name.
"""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Collection
from dataclasses import dataclass
from pathlib import Path

from . import switchboard
from .workspace import COPY, PROGRAMS, ROOT, output_of

SYSTEM_TESTS = ROOT / "Tests/SystemTests"
UNIT_PROGRAM = PROGRAMS / "pikoPackageTests.xctest"
UNIT_TESTS = [str(UNIT_PROGRAM), "--testing-library", "swift-testing"]
PYTEST = [sys.executable, "-m", "pytest", "-c", f"{SYSTEM_TESTS}/pytest.ini", "--rootdir", str(SYSTEM_TESTS), "-p", "Mutations.plugin", "-q"]
# A switch can make a loop allocate for ever. The tests also end with the check.
RESTRAINED = ["setpriv", "--pdeathsig", "KILL", "prlimit", f"--data={4 << 30}"]


@dataclass(frozen=True)
class Result:
    name: str
    passed: bool
    seconds: float = 0
    affecting: int = 0


def is_system_test(name: str) -> bool:
    return name.startswith("test_")


def unit_suites() -> list[str]:
    # PIKO_TESTS can leave out all of them.
    if not UNIT_PROGRAM.exists():
        return []
    return sorted(set(re.findall(r"^\w+\.\w+", output_of(*UNIT_TESTS, "--list-tests"), re.MULTILINE)))


class Runner:
    """Runs one thing at a time. It has its own switchboard, and its own programs beside it, where every user can reach them."""

    def __init__(self, folder: Path, programs: Path, switch_count: int) -> None:
        self.switch_count = switch_count
        self.board = folder / "switchboard"
        self.report = folder / "report"
        self.log = folder / "log"
        folder.mkdir()
        for program in programs.iterdir():
            if program.is_file() and os.access(program, os.X_OK) and program != UNIT_PROGRAM:
                shutil.copy(program, folder)
        self.environment = {
            **os.environ, "PIKO_BIN": str(folder), "PIKO_SWITCHBOARD": str(self.board), "PIKO_SWITCH_REPORT": str(self.report),
        }

    def run(self, names: list[str], switches_on: Collection[int], seconds_max: float) -> list[Result]:
        """Takes one unit test or several system tests. With a switch on, it stops at the first failure."""
        switchboard.create(self.board, self.switch_count, switches_on)
        if is_system_test(names[0]):
            return self._run_system_tests(names, bool(switches_on), seconds_max)
        [name] = names
        start = time.monotonic()
        status = self._execute([*UNIT_TESTS, "--no-parallel", "--filter", rf"^{re.escape(name)}[/(]"], COPY, seconds_max)
        return [Result(name, status == 0, time.monotonic() - start, switchboard.take_affecting(self.board))]

    def _run_system_tests(self, names: list[str], stops_early: bool, seconds_max: float) -> list[Result]:
        self.report.write_text("")
        options = ["--exitfirst"] if stops_early else []
        status = self._execute([*PYTEST, *options, *(f"{SYSTEM_TESTS}/{name}" for name in names)], ROOT, seconds_max)
        rows = {row["name"]: row for row in map(json.loads, self.report.read_text().splitlines())}
        # A file may have only long tests, which are left out.
        no_tests_collected = 5
        if not rows and status != no_tests_collected:
            return [Result(names[0], passed=False)]
        return [Result(name, row["passed"], row["seconds"], int(row["affecting"], 16)) for name, row in rows.items()]

    def _execute(self, command: list[str], folder: Path, seconds_max: float) -> int | None:
        """The exit status, or None if the time ran out."""
        with self.log.open("w") as log:
            process = subprocess.Popen([*RESTRAINED, *command], cwd=folder, env=self.environment, stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=True)
        try:
            return process.wait(seconds_max)
        except subprocess.TimeoutExpired:
            return None
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
