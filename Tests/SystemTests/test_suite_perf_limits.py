"""What `perf/run --check` compares, and when it has enough rounds."""

import random
import runpy
import statistics
from itertools import product
from pathlib import Path

import pytest

LIMITS = runpy.run_path(str(Path(__file__).parents[2] / "perf/measure/limits.py"))


@pytest.mark.parametrize(("most", "others", "is_close"), [(3, 0, True), (5, 0, False), (6, 1, True), (7, 1, False), (13, 12, False), (600, 600, False)])
def test_passing_and_failing_need_the_same_evidence(most, others, is_close):
    for factors in ([1.0] * most + [1.2] * others, [1.2] * most + [1.0] * others):
        assert LIMITS["is_close"](factors) == is_close


@pytest.mark.parametrize("rounds", range(1, 11))
def test_at_most_a_tenth_of_the_outcomes_of_one_length_settle_a_limit(rounds):
    outcomes = list(product([1.0, 1.2], repeat=rounds))
    settled = [ours for ours in outcomes if not LIMITS["is_close"](ours)]
    assert len(settled) <= len(outcomes) / 10


def test_only_costs_that_both_builds_have_are_compared():
    ours, theirs = [{"cpu_us": 3, "rate": 1}], [{"cpu_us": 2, "rate": 2}]
    values = {"piko-mux": ours, "earlier-mux": theirs, "piko-new": ours, "haproxy": theirs}
    assert LIMITS["factors"](values) == {("piko-mux", "cpu_us"): [1.5]}


@pytest.mark.parametrize("figure", ["server_mb", "agent_mb"])
def test_memory_under_load_is_compared(figure):
    assert LIMITS["factors"]({"piko": [{figure: 40}], "earlier": [{figure: 20}]}) == {("piko", figure): [2]}


def test_the_standard_error_tells_how_much_the_medians_of_runs_differ():
    chance = random.Random(1)
    # One round in ten is disturbed.
    runs = [[chance.gauss(1, 0.1) * chance.choice([1] * 9 + [3]) for _ in range(40)] for _ in range(500)]
    told = statistics.mean(map(LIMITS["standard_error"], runs[:30]))
    assert told == pytest.approx(statistics.stdev(map(statistics.median, runs)), rel=0.25)


def test_two_rounds_have_no_standard_error():
    assert LIMITS["standard_error"]([1.0, 1.0]) is None
