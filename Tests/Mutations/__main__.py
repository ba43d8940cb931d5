"""The command line of script/check mutations, and the order of its steps."""

import argparse
import contextlib
import functools
import os
import sys
import tempfile
import time
from pathlib import Path

from . import choice, trials
from .build import build, build_optimised
from .progress import Progress
from .report import print_report
from .runner import Runner
from .switches import Switch, find_switches, source_files
from .workspace import OPTIMISED_PROGRAMS, PROGRAMS, WORK, Failure


class Parser(argparse.ArgumentParser):
    def format_usage(self) -> str:
        return "script/check mutations --help lists the options.\n"


def positive(text: str) -> int:
    if not text.isdigit() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"'{text}' is not a whole number above zero")
    return int(text)


def parse_options() -> argparse.Namespace:
    """script/checks/mutations describes them."""
    parser = Parser(prog="script/check mutations", add_help=False)
    parser.add_argument("places", nargs="*", type=choice.Place.parse)
    parser.add_argument("--changed", action="store_true")
    parser.add_argument("--sample", type=positive)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--tests", type=lambda text: text.split(","), default=[""])
    parser.add_argument("--minutes", type=positive, default=240)
    parser.add_argument("--jobs", type=positive, default=2 * len(os.sched_getaffinity(0)))
    parser.add_argument("--everywhere", action="store_true")
    parser.add_argument("--optimised", action="store_true")
    parser.add_argument("--list", action="store_true")
    options = parser.parse_intermixed_args()
    files = source_files()
    for place in options.places:
        if not any(map(place.covers, files)):
            parser.error(f"there is no Swift source at '{place.path}'; give a path from the repository's root, such as Sources/Wire")
    options.changed |= not options.places and not options.sample
    options.places = options.places or [choice.Place("Sources")]
    return options


def check(options: argparse.Namespace) -> None:
    deadline = time.monotonic() + 60 * options.minutes
    possible = find_switches([path for path in source_files() if options.everywhere or any(place.covers(path) for place in options.places)])
    chosen = choice.within(possible, options.places)
    if options.changed:
        chosen = choice.within(chosen, choice.changed_places())
    chosen = choice.shuffled(chosen, options.seed)[:options.sample]
    if not chosen:
        print("The chosen lines have no condition or statement that can take a switch.")
        return
    if options.list:
        print(*sorted(chosen, key=lambda switch: (switch.path, switch.offsets.start)), sep="\n")
        return
    wanted = possible if options.everywhere else chosen
    print(f"== Building a copy with {len(wanted)} switches")
    built, source_digest = build(wanted)
    numbers = {switch.number for switch in built}
    chosen = [switch for switch in chosen if switch.number in numbers]
    if not chosen:
        raise Failure("none of the chosen switches compiles; choose other lines")
    if options.optimised:
        build_optimised()
    journal = WORK / f"journal-{source_digest}{'-optimised' if options.optimised else ''}"
    try_switches(options, chosen, len(possible), journal, deadline)


def try_switches(options: argparse.Namespace, switches: list[Switch], switch_count: int, journal: Path, deadline: float) -> None:
    groups = trials.find_groups(options.tests)
    numbers = {switch.number for switch in switches}
    # The journal closes first. After an interrupt, it must not learn of tests that fail because their programs are gone.
    with tempfile.TemporaryDirectory(prefix="piko-mutations-") as folder, contextlib.closing(Progress(journal, groups, numbers)) as progress:
        os.chmod(folder, 0o755)
        programs = OPTIMISED_PROGRAMS if options.optimised else PROGRAMS
        runners = [Runner(Path(folder, str(number)), programs, switch_count) for number in range(options.jobs)]
        print(f"== Recording {len(progress.unrecorded())} of {len(progress.groups)} suites and files in {journal}")
        trials.side_by_side(progress.unrecorded(), runners, deadline, functools.partial(trials.record, progress))
        print(f"== Trying {len(switches)} switches")
        trials.side_by_side(switches, runners, deadline, functools.partial(trials.try_alone, progress))
        print("== Trying the uncaught switches together")
        trials.side_by_side(groups, runners, deadline, functools.partial(trials.try_together, progress, switches))
        print_report(progress, switches)


try:
    check(parse_options())
except Failure as failure:
    sys.exit(f"script/check mutations: {failure}")
except KeyboardInterrupt:
    sys.exit("script/check mutations: interrupted; repeat the command to go on")
