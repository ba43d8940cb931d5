"""Prints the switches that no test has caught, and the score."""

from collections import Counter

from .progress import Progress
from .switches import Switch


def verdict(progress: Progress, switch: int) -> tuple[str, str]:
    """The kind of result, and its reason."""
    if progress.catcher(switch):
        return "caught", ""
    if progress.unrecorded():
        return "undecided", "the tests are not all recorded"
    affected, remaining = len(progress.affected(switch)), len(progress.remaining(switch))
    if remaining:
        return "undecided", f"{affected - remaining} of {affected} affected tests passed, and the others have not run"
    if affected:
        return "survived", f"every affected test passed ({affected})"
    return "survived unreached", "no test runs this code with an input for which the switch changes it"


def print_report(progress: Progress, switches: list[Switch]) -> None:
    counts: Counter[str] = Counter()
    print()
    for switch in sorted(switches, key=lambda switch: (switch.path, switch.offsets.start)):
        kind, reason = verdict(progress, switch.number)
        counts[kind] += 1
        if kind != "caught":
            print(f"{switch}\n    {kind}: {reason}")
    unreached = counts["survived unreached"]
    print(f"\nSwitches: {len(switches)}. Caught: {counts['caught']} ({counts['caught'] / len(switches):.0%}). "
          f"Survivors: {counts['survived'] + unreached}, of which no test reaches {unreached}. Undecided: {counts['undecided']}.")
    if progress.unreliable:
        print("These tests do not pass without a switch, and were left out:", *sorted(progress.unreliable), sep="\n    ")
    if counts["undecided"]:
        print("The time ran out. Repeat the command to go on.")
