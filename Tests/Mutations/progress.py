"""What is known about the tests and the switches of one build, and which tests come next.

Each fact is a line of a journal, so a later run goes on where this one stopped.
"""

import json
import threading
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .runner import Result, is_system_test

# Starting pytest and a node costs about this much, so system tests run in batches.
START_SECONDS = 2
BATCH_SECONDS = 20
# Most switches fail one of their first tests. After this much testing, a switch is tried together with the others that are left.
ALONE_SECONDS = 15


@dataclass(frozen=True)
class Group:
    """Tests that are recorded together: a suite of unit tests, or a file of system tests. After an edit, it is another group."""

    name: str
    digest: str

    @property
    def key(self) -> str:
        return f"{self.digest} {self.name}"


@dataclass(frozen=True)
class Test:
    name: str
    key: str
    group: Group
    seconds: float
    affecting: int

    @property
    def cost(self) -> float:
        return self.seconds + (START_SECONDS if is_system_test(self.name) else 0)


class Progress:
    def __init__(self, journal: Path, groups: list[Group], switches: set[int]) -> None:
        self.switches = switches
        self.groups = {group.key: group for group in groups}
        self.recorded: set[str] = set()
        self.tests: dict[str, Test] = {}
        # The tests that failed without a switch. They catch nothing.
        self.unreliable: set[str] = set()
        self.passed: dict[int, set[str]] = defaultdict(set)
        self.failed: dict[int, set[str]] = defaultdict(set)
        self.lock = threading.Lock()
        self.journal = journal.open("a+")
        self.journal.seek(0)
        complete = 0
        # A run that was killed may have left half a line.
        while (line := self.journal.readline()).endswith("\n"):
            self._apply(json.loads(line))
            complete += len(line)
        self.journal.truncate(complete)

    def close(self) -> None:
        with self.lock:
            self.journal.close()

    def note_recording(self, group: Group, results: list[Result]) -> None:
        rows = [[result.name, result.passed, result.seconds, f"{result.affecting:x}"] for result in results]
        self._note(group=group.key, results=rows)

    def note_trial(self, switches: list[int], passed: list[Test], failed: list[Test]) -> None:
        self._note(switches=switches, passed=[test.key for test in passed], failed=[test.key for test in failed])

    def note_unreliable(self, test: Test) -> None:
        self._note(unreliable=test.key)

    def unrecorded(self) -> list[Group]:
        return [group for key, group in self.groups.items() if key not in self.recorded]

    def catcher(self, switch: int) -> Test | None:
        with self.lock:
            return next((self.tests[key] for key in sorted(self.failed[switch]) if key in self.tests), None)

    def affected(self, switch: int) -> list[Test]:
        bit = 1 << switch
        with self.lock:
            return [test for test in self.tests.values() if test.affecting & bit]

    def remaining(self, switch: int) -> list[Test]:
        """The tests that could still catch the switch, cheapest first."""
        if self.catcher(switch):
            return []
        return sorted((test for test in self.affected(switch) if test.key not in self.passed[switch]), key=lambda test: test.cost)

    def could_catch(self, test: Test, switch: int) -> bool:
        is_untried = test.key in self.tests and test.key not in self.passed[switch]
        return is_untried and bool(test.affecting >> switch & 1) and not self.catcher(switch)

    def tests_of(self, group: Group) -> list[Test]:
        with self.lock:
            return [test for test in self.tests.values() if test.group == group]

    def next_batch(self, switch: int) -> list[Test]:
        """The next tests for this switch alone."""
        if sum(test.seconds for test in self.affected(switch) if test.key in self.passed[switch]) >= ALONE_SECONDS:
            return []
        remaining = self.remaining(switch)
        if not remaining or not is_system_test(remaining[0].name):
            return remaining[:1]
        batch = remaining[:1]
        for test in remaining[1:]:
            if is_system_test(test.name) and sum(chosen.seconds for chosen in batch) + test.seconds <= BATCH_SECONDS:
                batch.append(test)
        return batch

    def _note(self, **fact: object) -> None:
        with self.lock:
            print(json.dumps(fact), file=self.journal, flush=True)
            self._apply(fact)

    def _apply(self, fact: dict[str, Any]) -> None:
        if "switches" in fact:
            # A switch that this run leaves out may have hidden the others.
            if not self.switches.issuperset(fact["switches"]):
                return
            for switch in fact["switches"]:
                self.passed[switch].update(fact["passed"])
                self.failed[switch].update(fact["failed"])
        elif "unreliable" in fact:
            if test := self.tests.pop(fact["unreliable"], None):
                self.unreliable.add(test.name)
        elif group := self.groups.get(fact["group"]):
            self.recorded.add(group.key)
            for name, passed, seconds, affecting in fact["results"]:
                key = f"{group.digest} {name}"
                if passed:
                    self.tests[key] = Test(name, key, group, seconds, int(affecting, 16))
                else:
                    self.unreliable.add(name)
