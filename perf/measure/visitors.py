"""Runs perf/browsers.c for several rounds. It rests while the meters are read, so even a short round is exact."""

import json
import subprocess
from collections.abc import Callable, Sequence

from . import loads
from .processes import Failure
from .production import Figures
from .systems import System


class Visitors:
    def __init__(self, command: Sequence[object], system: System) -> None:
        self.system = system
        self.process = loads.start(command, stdin=subprocess.PIPE)
        self.rounds = 0

    def round(self, read: Callable[[System], Figures]) -> tuple[Figures, Figures]:
        """The load's result, and how much each reading grew."""
        if self.rounds > 0:
            self.go_on()
        self.rounds += 1
        self.line()
        before = read(self.system)
        self.go_on()
        self.line()
        after = read(self.system)
        return json.loads(self.line()), {role: after[role] - before[role] for role in after}

    def go_on(self) -> None:
        print(file=self.process.stdin, flush=True)

    def line(self) -> str:
        if line := self.process.stdout.readline():
            return str(line)
        reason = self.process.stderr.read().strip() or "the load ended early"
        logs = "\n".join(program.tail() for program in self.system.roles.values())
        raise Failure(f"{self.system.name}: {reason}\n{logs}")

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()
        self.system.check_members()
