"""Draws histories from a seed, plays them, and shortens those that fail.

A history takes seconds, so each must differ from the others. Hypothesis repeats a few steps and values, and finds less in that time.
"""

import contextlib
from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from owners.judge import Violation

Step = tuple[str, dict[str, Any]]
Report = Callable[[Violation, list[str]], None]


def step(**pools: Sequence[Any]) -> Callable[[Any], Any]:
    """Marks a method as a step. Each argument is drawn from its pool."""

    def mark(method: Any) -> Any:
        method.pools = pools
        return method

    return mark


def draw(machine: Any, seed: int, length: int) -> list[Step]:
    random = Random(seed)
    names = [name for name in dir(machine) if hasattr(getattr(machine, name), "pools")]
    chosen = [*machine.opening, *((name, {}) for name in random.choices(names + machine.favourites, k=length))]
    return [(name, {key: random.choice(pool) for key, pool in (getattr(machine, name).pools | pools).items()}) for name, pools in chosen]


def fail(violation: Violation, history: list[str]) -> None:
    raise AssertionError(str(violation))


def play(machine: Any, steps: list[Step], report: Report = fail) -> None:
    with contextlib.closing(machine(report)) as world:
        try:
            for name, arguments in steps:
                getattr(world, name)(**arguments)
                world.check()
        except Exception:
            print("The history:", *world.site.history, sep="\n    ")
            raise


def shorten(machine: Any, steps: list[Step]) -> list[Step]:
    """Leaves out each step without which the history still has its first kind of violation."""

    def kinds(tried: list[Step]) -> list[str]:
        found: list[str] = []
        play(machine, tried, lambda violation, _: found.append(violation.kind))
        return found

    for kind in kinds(steps)[:1]:
        for index in reversed(range(len(steps))):
            shorter = steps[:index] + steps[index + 1 :]
            if kind in kinds(shorter):
                steps = shorter
    return steps
