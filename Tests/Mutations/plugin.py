"""A plugin for pytest. It reports each test's outcome and the switches that would affect it, for runner.py."""

import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from . import switchboard

BOARD = Path(os.environ["PIKO_SWITCHBOARD"])
REPORT = Path(os.environ["PIKO_SWITCH_REPORT"])
# What happens while a shared node starts affects every test that uses that node.
shared_fixtures: dict[str, int] = {}
outcomes: set[str] = set()
taken_early = 0


def write(**row: object) -> None:
    with REPORT.open("a") as file:
        print(json.dumps(row), file=file)


def pytest_collection_finish(session: pytest.Session) -> None:
    """These rows stand for the tests that never finish."""
    for item in session.items:
        write(name=item.nodeid, passed=False, seconds=0, affecting="0")


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> Iterator[None]:
    global taken_early
    yield
    if fixturedef.scope != "function":
        affecting = switchboard.take_affecting(BOARD)
        shared_fixtures[fixturedef.argname] = shared_fixtures.get(fixturedef.argname, 0) | affecting
        taken_early |= affecting


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    outcomes.add(report.outcome)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item: pytest.Function) -> Iterator[None]:
    global taken_early
    taken_early = 0
    outcomes.clear()
    start = time.monotonic()
    yield
    affecting = taken_early | switchboard.take_affecting(BOARD)
    for name in item.fixturenames:
        affecting |= shared_fixtures.get(name, 0)
    write(name=item.nodeid, passed="failed" not in outcomes, seconds=time.monotonic() - start, affecting=f"{affecting:x}")
