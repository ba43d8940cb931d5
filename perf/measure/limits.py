"""What counts as a regression against the earlier build, and when enough rounds have been measured to tell."""

import math
import random
import statistics

# CPU time and memory. Rates and latencies vary too much between rounds.
FIGURES = ("cpu_us", "cpu_s_gb", "cpu_tunnel_us", "rss_bytes", "private_mb", "server_mb", "agent_mb")
FACTOR_MAX = 1.1
ROUNDS_MAX = 25
# The level of each one-sided sign test, not of a whole run. The test is exact, since the normal approximation fails for a few rounds.
SIGNIFICANCE = 0.05
# Fewer rounds say nothing about their error.
ROUNDS_MIN = 3
RESAMPLES = 400


def earlier_name(system: str) -> str:
    return system.replace("piko", "earlier", 1)


def factors(values: dict[str, list[dict[str, float]]]) -> dict[tuple[str, str], list[float]]:
    """By system and figure: this build over the earlier one in each round. `values`: each system's figures, by round."""
    found: dict[tuple[str, str], list[float]] = {}
    for system in [name for name in values if name.startswith("piko")]:
        for ours, theirs in zip(values[system], values.get(earlier_name(system), []), strict=False):
            for figure in [name for name in FIGURES if theirs.get(name)]:
                found.setdefault((system, figure), []).append(ours[figure] / theirs[figure])
    return found


def standard_error(by_round: list[float]) -> float | None:
    """The standard error of their median. It is bootstrapped, because a few disturbed rounds are far from the others."""
    if len(by_round) < ROUNDS_MIN:
        return None
    draw = random.Random(0).choices
    return statistics.stdev(statistics.median(draw(by_round, k=len(by_round))) for _ in range(RESAMPLES))


def is_close(by_round: list[float]) -> bool:
    """Whether chance could decide on which side of the limit the median of these factors falls."""
    rounds, above = len(by_round), sum(factor > FACTOR_MAX for factor in by_round)
    chance = sum(math.comb(rounds, count) for count in range(min(above, rounds - above) + 1)) / (1 << rounds)
    return rounds < ROUNDS_MAX and chance > SIGNIFICANCE
