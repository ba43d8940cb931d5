"""Decides when enough rounds have been measured to judge a limit."""

import math
from typing import Any

Threshold = dict[str, Any]
ROUNDS_MAX = 25
# For the sign test: about 5 % of chance results lean this far to one side.
DEVIATIONS = 1.7


def is_close(threshold: Threshold, values: dict[str, list[dict[str, float]]]) -> bool:
    """Whether chance could decide on which side of the limit the median falls. `values`: each system's figures, by round."""
    figure, limit = threshold["figure"], threshold["at_most" if "at_most" in threshold else "at_least"]
    pairs = zip(values.get(threshold["of"], []), values.get(threshold.get("against", ""), []), strict=False)
    signs = [1 if ours[figure] > limit * theirs[figure] else -1 for ours, theirs in pairs]
    return len(signs) < ROUNDS_MAX and abs(sum(signs)) < DEVIATIONS * math.sqrt(len(signs))
