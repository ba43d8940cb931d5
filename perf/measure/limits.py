"""Decides when enough rounds have been measured to judge a limit."""

import math
from typing import Any

Threshold = dict[str, Any]
ROUNDS_MAX = 25
# The level of each one-sided sign test, not of a whole run. The test is exact, since the normal approximation fails for a few rounds.
SIGNIFICANCE = 0.05


def is_close(threshold: Threshold, values: dict[str, list[dict[str, float]]]) -> bool:
    """Whether chance could decide on which side of the limit the median falls. `values`: each system's figures, by round."""
    figure, limit = threshold["figure"], threshold["at_most" if "at_most" in threshold else "at_least"]
    pairs = zip(values.get(threshold["of"], []), values.get(threshold.get("against", ""), []), strict=False)
    above = [ours[figure] > limit * theirs[figure] for ours, theirs in pairs]
    rounds, minority = len(above), min(above.count(True), above.count(False))
    chance = sum(math.comb(rounds, count) for count in range(minority + 1)) / (1 << rounds)
    return 0 < rounds < ROUNDS_MAX and chance > SIGNIFICANCE
