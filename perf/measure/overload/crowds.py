"""Runs perf/crowd.c, and turns its totals into rates."""

import json
import math
import resource
import time
from typing import Literal, NamedTuple

from ..deployment import DOMAIN
from ..processes import Failure, Program
from .gateways import PROXY_PORT, Gateway

Kind = Literal["pool", "connect", "retry"]
PATIENCE_SECONDS = 5
# With 100 streams, a connection has room for all requests that wait.
RATE_PER_HTTP2_CONNECTION = 18
SATURATING_CONNECTIONS = 48


class Rates(NamedTuple):
    """Each is per second."""

    sent: float
    answered: float
    refused: float
    broken: float
    late: float
    dials: float
    answer_seconds: float

    @property
    def failed(self) -> float:
        return self.refused + self.broken + self.late

    @property
    def mean_delay(self) -> float:
        return self.answer_seconds / self.answered if self.answered else math.inf


def read_totals(program: Program) -> list[dict[str, float]]:
    totals = [json.loads(line) for line in program.output_path.read_text().split("\n")[:-1]]
    if not program.is_running() or len(totals) < 2:
        raise Failure(f"the load has stopped: {program.tail()}")
    return totals


class Crowd:
    """Without a rate, it sends as many requests as are answered."""

    def __init__(
        self, gateway: Gateway, endpoint: str, kind: Kind, rate: float = 0, pool_max: float = math.inf, first_pool: float = 0
    ) -> None:
        self.rate = rate
        if rate == 0:
            connections = float(SATURATING_CONNECTIONS)
        elif kind == "retry":
            connections = rate / RATE_PER_HTTP2_CONNECTION
        else:
            connections = min(pool_max, rate * (PATIENCE_SECONDS + 1))
        count = math.ceil(connections / (resource.getrlimit(resource.RLIMIT_NOFILE)[0] - 100))
        command: list[object] = [gateway.bench.tools / "crowd", kind, math.ceil(connections / count), rate / count]
        command += [gateway.scheme, gateway.nodes[0].address, PROXY_PORT, f"{endpoint}.{DOMAIN}", math.ceil(first_pool / count)]
        self.programs = [gateway.bench.start(f"crowd-{endpoint}", command) for _ in range(count)]

    def wait_until_open(self) -> None:
        while any(program.is_running() and not program.output_path.read_text() for program in self.programs):
            time.sleep(0.1)

    def dials(self) -> int:
        return sum(int(read_totals(program)[-1]["dials"]) for program in self.programs)

    def rates(self, seconds: float) -> Rates:
        """For the last so many seconds."""
        sums = dict.fromkeys(Rates._fields, 0.0)
        for program in self.programs:
            totals = read_totals(program)
            last = totals.pop()
            first = min(totals, key=lambda total: abs(last["seconds"] - seconds - total["seconds"]))
            for name in sums:
                sums[name] += (last[name] - first[name]) / (last["seconds"] - first["seconds"])
        return Rates(**sums)

    def close(self) -> None:
        for program in self.programs:
            program.end()
