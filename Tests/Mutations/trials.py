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
    results = runner.run([group.name], [], RECORDING_SECONDS_MAX)
    progress.note_recording(group, results)
    for result in results:
        if not result.passed:
            print(f"does not pass without a switch: {result.name}")
    return False


def try_alone(progress: Progress, switch: Switch, runner: Runner) -> bool:
    """Returns whether the switch needs another turn."""
    batch = progress.next_batch(switch.number)
    if batch and (suspect := try_batch(progress, [switch], batch, runner)):
        confirm(progress, switch, suspect, runner)
    return bool(batch)


def try_together(progress: Progress, switches: list[Switch], group: Group, runner: Runner) -> bool:
    """Runs a group's tests with the uncaught switches on, so that the survivors share one run. Returns whether it needs another turn."""
    tests = progress.tests_of(group)
    waiting = [switch for switch in switches if any(progress.could_catch(test, switch.number) for test in tests)]
    # Switches in one function often hide each other, so they take turns.
    chosen = list({(switch.path, switch.declaration_lines): switch for switch in waiting}.values())
    tests = [test for test in tests if open_to(progress, test, chosen)]
    if not tests:
        return False
    if suspect := try_batch(progress, chosen, tests, runner):
        bisect(progress, chosen, suspect, runner)
    return True


def open_to(progress: Progress, test: Test, switches: list[Switch]) -> list[Switch]:
    return [switch for switch in switches if progress.could_catch(test, switch.number)]


def try_batch(progress: Progress, switches: list[Switch], batch: list[Test], runner: Runner) -> Test | None:
    """Returns the test that failed, if any."""
    outcomes = run(runner, batch, switches)
    progress.note_trial([switch.number for switch in switches], passed=[test for test in batch if outcomes.get(test.name)], failed=[])
    suspects = [test for test in batch if not outcomes.get(test.name)]
    # The others did not start. Pytest chooses the order.
    first_failure = next((name for name, passed in outcomes.items() if not passed), None)
    return next((test for test in suspects if test.name == first_failure), next(iter(suspects), None))


def bisect(progress: Progress, switches: list[Switch], test: Test, runner: Runner) -> None:
    """Finds the switches that make the test fail, after it has failed with all of them on."""
    switches = open_to(progress, test, switches)
    if len(switches) == 1:
        confirm(progress, switches[0], test, runner)
        return
    middle = len(switches) // 2
    for half in (switches[:middle], switches[middle:]):
        if (half := open_to(progress, test, half)) and try_batch(progress, half, [test], runner):
            bisect(progress, half, test, runner)


def confirm(progress: Progress, switch: Switch, test: Test, runner: Runner) -> None:
    """A test catches a switch only if it passes without the switch, and then fails with it a second time."""
    if not run(runner, [test], []).get(test.name):
        print(f"does not pass without a switch: {test.name}")
        progress.note_unreliable(test)
    elif try_batch(progress, [switch], [test], runner):
        print(f"caught: {switch}\n    by {test.name}")
        progress.note_trial([switch.number], passed=[], failed=[test])


def run(runner: Runner, tests: list[Test], switches_on: list[Switch]) -> dict[str, bool]:
    """Whether each test has passed, in the order of the run. A test that hangs has failed."""
    seconds_max = 10 + 5 * (max(test.cost for test in tests) + sum(test.seconds for test in tests))
    results = runner.run([test.name for test in tests], [switch.number for switch in switches_on], seconds_max)
    return {result.name: result.passed for result in results}
