"""An idle server must not look as if it waited for a disk."""

import platform
import re
import statistics
from pathlib import Path

import pytest

import abilities
from peer.http1 import wait_until
from programs import SLOW

KERNEL = tuple(int(number) for number in re.findall(r"\d+", platform.release())[:2])


def processes_in_iowait():
    return int(re.search(r"procs_blocked (\d+)", Path("/proc/stat").read_text())[1])


@abilities.IO_URING.needed
@pytest.mark.skipif(KERNEL < (6, 15), reason="this kernel counts every wait in a ring as iowait")
def test_idle_workers_do_not_count_as_iowait(new_node):
    """Only the whole machine has this figure. The workers must outnumber the other programs that begin to wait meanwhile."""
    workers = 12
    before = processes_in_iowait()
    new_node(backend="io_uring", workers=workers)
    samples = []

    def stays_low():
        samples.append(processes_in_iowait())
        return len(samples) >= 30 and statistics.median(samples[-15:]) < before + workers

    wait_until(stays_low, 60 * SLOW, lambda: f"{before} processes were in iowait before, and now {samples[-15:]}")
