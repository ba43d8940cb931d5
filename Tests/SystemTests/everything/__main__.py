"""The command line. Exits with 0 if all checks held, or with --sabotage if exactly that check failed."""

import argparse
import random
import shutil
import sys
import tempfile
from pathlib import Path

import everything

from .run import Run
from .sabotage import SABOTAGES


def main():
    parser = argparse.ArgumentParser("everything", description=everything.__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--minutes", type=float, default=3, help="how long rounds go on; the start and the end add to it (default: 3)")
    parser.add_argument("--sabotage", choices=SABOTAGES, help="break what this check guards")
    options = parser.parse_args()
    print(f"seed {options.seed}", flush=True)
    folder = Path(tempfile.mkdtemp(prefix="piko-everything-"))
    run = Run(folder, options.seed)
    sabotage = SABOTAGES.get(options.sabotage)
    findings = run.play(sabotage.scenario if sabotage else lambda run: run.rounds(options.minutes))
    print(findings.report())
    if not (sabotage.is_caught(findings) if sabotage else not findings):
        print(f"FAILED with seed {options.seed}; the logs are in {folder}")
        return 1
    shutil.rmtree(folder)
    for name, count in sorted((run.counts + run.traffic.counts).items()):
        print(f"{count:8,} {name}")
    print(f"passed with seed {options.seed}")
    return 0


sys.exit(main())
