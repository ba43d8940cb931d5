"""Records which switches would affect each test, and then tries each switch on those tests."""

import queue
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from .progress import Group, Progress, Test
from .runner import SYSTEM_TESTS, Runner, unit_suites
from .switches import Switch
from .workspace import ROOT, Failure, digest, project_files

Job = TypeVar("Job")
RECORDING_SECONDS_MAX = 3600


def find_groups(prefixes: list[str]) -> list[Group]:
    """The suites and files whose names start with one of the prefixes. A prefix with `::` names a single system test."""
    suites = unit_suites()
    names = suites + sorted(file.name for file in SYSTEM_TESTS.glob("test_*.py"))
    chosen: list[str] = []
    for prefix in prefixes:
        file, separator, _ = prefix.partition("::")
        if prefix == "unit":
            matches = suites
        elif separator and file in names:
            matches = [prefix]
        else:
            matches = [name for name in names if name.startswith(prefix)]
        if not matches:
            raise Failure(f"--tests: no unit suite or file of system tests starts with '{prefix}'; see --help for examples")
        chosen += matches
    return [Group(name, digest_of_tests(name)) for name in chosen]


def digest_of_tests(name: str) -> str:
    file = SYSTEM_TESTS / name.partition("::")[0]
    if file.suffix == ".py":
        return digest([file.read_bytes()])
    return digest((ROOT / path).read_bytes() for path in project_files(f"Tests/{name.partition('.')[0]}"))


def side_by_side(jobs: list[Job], runners: list[Runner], deadline: float, step: Callable[[Job, Runner], bool]) -> None:
    """A job whose step returns True goes to the back of the queue, so one long job cannot use up the time."""
    waiting: queue.SimpleQueue[Job] = queue.SimpleQueue()
    ended: queue.SimpleQueue[Exception | None] = queue.SimpleQueue()
    for job in jobs:
        waiting.put(job)

    def work(runner: Runner) -> None:
        try:
            while time.monotonic() < deadline:
                job = waiting.get_nowait()
                if step(job, runner):
                    waiting.put(job)
        except queue.Empty:
            pass
        except Exception as error:
            ended.put(error)
        ended.put(None)

    for runner in runners:
        threading.Thread(target=work, args=[runner], daemon=True).start()
    for _ in runners:
        if error := ended.get():
            raise error


def record(progress: Progress, group: Group, runner: Runner) -> bool:
    results = runner.run([group.name], None, RECORDING_SECONDS_MAX)
    progress.note_recording(group, results)
    for result in results:
        if not result.passed:
            print(f"does not pass without a switch: {result.name}")
    return False


def try_next_tests(progress: Progress, switch: Switch, runner: Runner) -> bool:
    """Returns whether the switch needs another turn."""
    batch = progress.next_batch(switch.number)
    if not batch:
        return False
    outcomes = run(runner, batch, switch.number)
    progress.note_trial(switch.number, passed=[test for test in batch if outcomes.get(test.name)], failed=[])
    if suspects := [test for test in batch if not outcomes.get(test.name)]:
        # The others did not start. Pytest chooses the order.
        first_failure = next((name for name, passed in outcomes.items() if not passed), None)
        confirm(progress, switch, next((test for test in suspects if test.name == first_failure), suspects[0]), runner)
    return True


def confirm(progress: Progress, switch: Switch, test: Test, runner: Runner) -> None:
    """A test catches a switch only if it passes without the switch, and then fails with it a second time."""
    if not run(runner, [test], None).get(test.name):
        print(f"does not pass without a switch: {test.name}")
        progress.note_unreliable(test)
    elif run(runner, [test], switch.number).get(test.name):
        progress.note_trial(switch.number, passed=[test], failed=[])
    else:
        print(f"caught: {switch}\n    by {test.name}")
        progress.note_trial(switch.number, passed=[], failed=[test])


def run(runner: Runner, tests: list[Test], switch_on: int | None) -> dict[str, bool]:
    """Whether each test has passed, in the order of the run. A test that hangs has failed."""
    seconds_max = 10 + 5 * (max(test.cost for test in tests) + sum(test.seconds for test in tests))
    return {result.name: result.passed for result in runner.run([test.name for test in tests], switch_on, seconds_max)}
