"""Applies each fault to its own cluster of three distant nodes, and prints how long visitors at the healthy nodes failed. Needs root."""

import argparse
import shutil
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from measure.network import build_wire

import namespaces
from regions.faults import FAULTS
from regions.trial import try_fault

HEADINGS = ["Fault", "Repaired at", "User (2 tunnels) failed for", "Tenant failed for", "Device failed for", "All clear after"]
# Starting a cluster takes much more CPU time than running it.
SECONDS_BETWEEN_STARTS = 4


def read_options():
    parser = argparse.ArgumentParser(prog="regions", description=__doc__)
    parser.add_argument("faults", nargs="*", default=list(FAULTS), help=f"any of {', '.join(FAULTS)} (default: all)")
    parser.add_argument("--jobs", type=int, default=len(FAULTS), help="how many run side by side (default: all)")
    parser.add_argument("--recorder", type=int, choices=[1, 2, 3], default=2, help="the node that records events (default: 2, which fails)")
    parser.add_argument("--verbose", action="store_true", help="print events and problems also for faults that pass")
    options = parser.parse_args()
    if unknown := [name for name in options.faults if name not in FAULTS]:
        parser.error(f"no fault {unknown[0]}; choose from {', '.join(FAULTS)}")
    return options


def print_table(rows):
    widths = [max(len(row[column]) for row in rows if column < len(row)) for column in range(len(HEADINGS))]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=False)).rstrip())


def main():
    options = read_options()
    if reason := namespaces.missing():
        sys.exit(reason)
    folder = Path(tempfile.mkdtemp(prefix="piko-regions-"))
    wire = build_wire(folder)
    jobs = {}
    with ProcessPoolExecutor(options.jobs) as pool:
        for name in dict.fromkeys(options.faults):
            jobs[name] = pool.submit(try_fault, name, folder / name, wire, options.recorder)
            time.sleep(SECONDS_BETWEEN_STARTS)
    results = {name: job.result() for name, job in jobs.items()}
    for name, result in results.items():
        if result.misses or options.verbose:
            print(f"== {name}", *result.history, *(f"FAILED: {miss}" for miss in result.misses), "", sep="\n")
    print_table([HEADINGS, *([name, *result.cells] for name, result in results.items())])
    if failed := [name for name, result in results.items() if result.misses]:
        sys.exit(f"failed: {', '.join(failed)}; the logs are in {folder}")
    shutil.rmtree(folder)


if __name__ == "__main__":
    main()
