"""A node whose supervisor runs under callgrind, and the count of that supervisor's work."""

import re
import subprocess
import time
import urllib.request
from argparse import Namespace
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from . import callgrind
from .deployment import START_SECONDS, Deployment
from .processes import Failure, Program
from .systems import Bench

# The supervisor polls its workers every 2 s and every 5 s. A count lasts whole periods of both, so that they can be subtracted.
PERIOD_SECONDS = 10
# These accept connections, pass them on, and handle the workers' messages. Housekeeping would hide the cost of a small load.
HANDLERS = (r"13AcceptingPort\w+C8accepted\w+F", "20ConnectionDispatcherC3runyyF", r"10WorkerLinkC7message\w+ztF")
IN_HANDLERS = rf"\ncfn=\$s(?:14PikoSupervisor|15PikoFeatureSeam)(?:{'|'.join(HANDLERS)})\ncalls=.*\n\S+ (\d+)"
IN_TOTAL = r"\nsummary: (\d+)"


class Work(NamedTuple):
    messages: float
    instructions: float


class CountedNode(Deployment):
    def __init__(self, bench: Bench, workers: int) -> None:
        super().__init__(Namespace(workers=workers))
        self.bench = bench
        self.server, self.state, self.port = self.start_first_node(bench, "--proxy.access-log.disable")
        self.admin = self.server.wait_for(r'"admin_addr":"([^" ]+)').group(1)
        self.idle = Work(0, 0)
        self.last_profile = ""

    def launch(self, bench: Bench, command: str, *words: object) -> Program:
        # An upgrade executes the next supervisor, which must be counted too. Valgrind has no io_uring.
        flags = ["--compress-strings=no", "--trace-children=yes", "--trace-children-skip=*/piko,*/piko-worker"]
        counted = [*callgrind.prefix(bench.folder), *flags, bench.binaries / "piko-supervisor"]
        program: Program = bench.start("piko-server", [*counted, *words, "--io-backend", "epoll"])
        return program

    def wait_for(self, condition: Callable[[], bool], what: str) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not condition():
            if not self.server.is_running() or time.monotonic() > deadline:
                raise Failure(f"gave up waiting for {what}:\n{self.server.tail()}")
            time.sleep(0.5)

    def metric(self, name: str) -> list[float]:
        with urllib.request.urlopen(f"http://{self.admin}/metrics", timeout=START_SECONDS) as response:
            text = response.read().decode()
        return [float(value) for value in re.findall(rf"(?m)^{name}(?:{{.*}})? (\S+)$", text)]

    def upgrade(self) -> None:
        """Returns when the old workers have ended."""
        piko = self.bench.binaries / "piko"
        words: list[str | Path] = [piko, "server", "upgrade", "--binary", piko, "--server.control-socket", self.state.with_suffix(".sock")]
        done = subprocess.run(words, capture_output=True, text=True)
        if done.returncode != 0:
            raise Failure(f"piko server upgrade: {done.stderr}\n{self.server.tail()}")
        self.server.wait_for("the last worker of an old generation has ended", timeout=START_SECONDS)

    def take_work(self, instructions: str = IN_HANDLERS) -> Work:
        """The work since the last call, or since an upgrade."""
        callgrind.command(self.server.pid, "dump")
        [path] = callgrind.profiles(self.bench.folder, self.server.pid)
        self.last_profile = path.read_text()
        path.unlink()
        sends = re.findall(r"\ncfn=cio_message_send\ncalls=(\d+)", self.last_profile)
        costs = re.findall(instructions, self.last_profile)
        return Work(sum(map(int, sends)), sum(map(int, costs)))

    def measure_idle(self) -> None:
        # The first poll does work that is done only once.
        time.sleep(PERIOD_SECONDS / 2)
        self.take_work()
        began = time.monotonic()
        time.sleep(PERIOD_SECONDS)
        total = self.take_work()
        seconds = time.monotonic() - began
        self.idle = Work(total.messages / seconds, total.instructions / seconds)

    def count(self, load: Callable[[], object]) -> Work:
        """The load's work, without that of an idle node."""
        self.take_work()
        began = time.monotonic()
        load()
        time.sleep(-(time.monotonic() - began) % PERIOD_SECONDS)
        total = self.take_work()
        seconds = time.monotonic() - began
        if not all(re.search(handler, self.last_profile) for handler in HANDLERS):
            raise Failure("the profile lacks a function of HANDLERS; use a build with symbols, or update that list")
        return Work(total.messages - self.idle.messages * seconds, total.instructions - self.idle.instructions * seconds)
