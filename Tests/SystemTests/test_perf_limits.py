"""When `perf/run --check` has enough rounds."""

import runpy
from itertools import product
from pathlib import Path

import pytest

LIMITS = runpy.run_path(str(Path(__file__).parents[2] / "perf/measure/limits.py"))
THRESHOLD = {"figure": "cpu", "of": "piko", "against": "peer", "at_most": 0.8}


@pytest.mark.parametrize(("most", "others", "is_close"), [(3, 0, True), (5, 0, False), (6, 1, True), (7, 1, False), (13, 12, False), (600, 600, False)])
def test_passing_and_failing_need_the_same_evidence(most, others, is_close):
    for figures in ([7] * most + [9] * others, [9] * most + [7] * others):
        values = {"piko": [{"cpu": figure} for figure in figures], "peer": [{"cpu": 10}] * len(figures)}
        assert LIMITS["is_close"](THRESHOLD, values) == is_close


@pytest.mark.parametrize("rounds", range(1, 11))
def test_at_most_a_tenth_of_the_outcomes_of_one_length_settle_a_limit(rounds):
    outcomes = list(product([{"cpu": 7}, {"cpu": 9}], repeat=rounds))
    settled = [ours for ours in outcomes if not LIMITS["is_close"](THRESHOLD, {"piko": ours, "peer": [{"cpu": 10}] * rounds})]
    assert len(settled) <= len(outcomes) / 10


def test_a_missing_peer_needs_no_more_rounds():
    assert not LIMITS["is_close"](THRESHOLD, {"piko": [{"cpu": 1}]})
