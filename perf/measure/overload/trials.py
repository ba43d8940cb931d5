"""One trial: a fresh gateway, a neighbour's steady requests, one load, and the recovery from it."""

import math
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass

from ..processes import Failure
from . import busy_day, slow
from .crowds import PATIENCE_SECONDS, Crowd, Kind, Rates
from .gateways import Haproxy, Piko
from .watch import Watch

CAPACITY_SECONDS = 3
RECOVERY_SECONDS_MAX = 30
STEADY_SECONDS = 2
# The neighbour starts with a connection for each request of this time.
FIRST_POOL_SECONDS = 0.25
NEW_VISITORS_PER_SECOND = 4


@dataclass(frozen=True)
class Spike:
    """Ada and Bob together bring a multiple of the capacity."""

    kind: Kind
    times: float
    neighbour_kind: Kind = "pool"
    neighbour_times: float = 0.4
    seconds: float = 18
    pool_max: float = math.inf
    # So many customers share Ada's part.
    owners: int = 1


@dataclass(frozen=True)
class Transfers:
    kind: type[slow.Visitor]
    count: int
    seconds: float = 22
    must_finish: bool = False
    has_cpu_limit: bool = False
    owners: int = 1


@dataclass(frozen=True)
class BusyDay:
    """Only Piko has a budget to fill. The load lasts as long as its visits."""

    budget_share: float
    seconds: float = 0
    owners: int = 1


Load = Spike | Transfers | BusyDay
LOADS: dict[str, Load] = {
    "busy-day": BusyDay(0.4),
    **{f"spike-{times}": Spike("pool", times) for times in (1, 2, 3, 4)},
    "bounded-pools": Spike("pool", 3, pool_max=1024),
    # The neighbour stays within an equal share.
    "many-owners": Spike("pool", 3, neighbour_times=0.04, owners=12),
    "handshakes": Spike("connect", 3.1, neighbour_kind="connect", neighbour_times=0.1),
    "retries": Spike("retry", 3),
    # This outlasts the 30 seconds that a request may wait for a stream.
    "browsers-70": Transfers(slow.Browser, 70, seconds=36, must_finish=True),
    "browsers-700": Transfers(slow.Browser, 700),
    "scripts-70": Transfers(slow.BrowserWithScripts, 70, seconds=36, must_finish=True),
    "scripts-700": Transfers(slow.BrowserWithScripts, 700),
    "two-owners-70": Transfers(slow.BrowserWithScripts, 70, seconds=36, must_finish=True, owners=2),
    "two-owners-700": Transfers(slow.BrowserWithScripts, 700, owners=2),
    "stalled-uploads": Transfers(slow.StalledUpload, 700),
    "slow-uploads": Transfers(slow.SlowUpload, 700),
    "stalled-streams": Transfers(slow.StalledStream, 700),
    "one-transfer": Transfers(slow.Visitor, 1, seconds=18, has_cpu_limit=True),
}


def time_when(holds: Callable[[], bool], deadline: float, steady_seconds: float = 0) -> float:
    """When a condition began to hold for that long. Infinite if it did not by the deadline."""
    since = math.inf
    while True:
        since = min(since, time.monotonic()) if holds() else math.inf
        if time.monotonic() >= since + steady_seconds:
            return since
        if since == math.inf and time.monotonic() > deadline:
            return since
        time.sleep(0.25)


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def duration(seconds: float) -> str:
    return f"{seconds:.1f} s" if seconds < math.inf else "FAILED"


def answered_share(crowd: Crowd, seconds: float) -> str:
    rates = crowd.rates(seconds)
    if not rates.answered:
        return "0%"
    return f"{min(1, rates.answered / crowd.rate):.0%} in {rates.mean_delay:.2f} s"


class Trial:
    def __init__(self, gateway: Piko | Haproxy, load: Load, options: Namespace, cleanup: ExitStack) -> None:
        self.gateway = gateway
        self.load = load
        self.options = options
        self.cleanup = cleanup
        self.seconds = options.seconds or load.seconds
        # Until the first visitors give up, queues only fill.
        self.measured_seconds = self.seconds - PATIENCE_SECONDS
        self.uploads = cleanup.enter_context(closing(slow.UploadService()))
        self.figures: dict[str, str] = {}

    def run(self) -> dict[str, str]:
        if isinstance(self.load, Spike):
            self.run_spike(self.load)
        elif isinstance(self.load, BusyDay):
            self.run_busy_day(self.load)
        else:
            self.run_transfers(self.load)
        self.recover()
        self.note_damage()
        return self.figures

    def serves_both(self) -> bool:
        return self.gateway.serves("ada") and self.gateway.serves("bob")

    def start_gateway(self) -> None:
        self.gateway.heavy_owners += [f"owner{number}" for number in range(1, self.load.owners)]
        self.gateway.start(self.uploads.port)
        if time_when(self.serves_both, time.monotonic() + 30) == math.inf:
            raise Failure("the gateway does not answer without load; --keep saves its logs")

    def start_watching(self) -> None:
        self.watches = [self.cleanup.enter_context(closing(Watch(node))) for node in self.gateway.nodes]
        self.began = time.monotonic()

    def measure_capacity(self, kind: Kind) -> float:
        with closing(Crowd(self.gateway, "bob", kind)) as crowd:
            # The connections between the hops open at full speed.
            time.sleep(1.5)
            self.gateway.limit_cpu(self.options.cpu)
            time.sleep(0.5 + CAPACITY_SECONDS)
            capacity = crowd.rates(CAPACITY_SECONDS).answered
        self.gateway.limit_cpu(None)
        if capacity < 10:
            raise Failure(f"a capacity of {capacity:.0f} a second is too small to measure; raise --cpu")
        return capacity

    def run_spike(self, load: Spike) -> None:
        self.start_gateway()
        capacity = self.measure_capacity(load.kind)
        self.start_neighbour(load, capacity * (self.options.neighbour or load.neighbour_times))
        self.start_watching()
        rate = capacity * load.times - self.neighbour.rate
        with ExitStack() as running:
            crowds = [Crowd(self.gateway, owner, load.kind, rate / load.owners, load.pool_max) for owner in self.gateway.heavy_owners]
            newcomers = Crowd(self.gateway, "bob", "connect", NEW_VISITORS_PER_SECOND)
            for crowd in (*crowds, newcomers):
                running.callback(crowd.close)
            time.sleep(PATIENCE_SECONDS)
            self.connect_new_agent()
            sleep_until(self.began + self.seconds)
            total = Rates(*map(sum, zip(*(crowd.rates(self.measured_seconds) for crowd in (*crowds, self.neighbour)), strict=True)))
            self.figures["neighbour"] = answered_share(self.neighbour, self.measured_seconds)
            self.figures["neighbour's new visitors"] = answered_share(newcomers, self.measured_seconds)
        # A full pool sends nothing.
        is_too_low = load.pool_max == math.inf and total.sent < 0.9 * rate + self.neighbour.rate
        self.figures["capacity"] = f"{capacity:.0f}/s"
        self.figures["offered"] = f"{total.sent / capacity:.1f} times" + (" (TOO LOW)" if is_too_low else "")
        self.figures["answers in time"] = f"{total.answered:.0f}/s, {total.answered / capacity:.0%}"
        self.figures["refused, broken, late"] = f"{total.refused:.0f}, {total.broken:.0f}, {total.late:.0f}/s"
        self.figures["dials"] = f"{total.dials:.0f}/s"

    def start_neighbour(self, load: Spike, rate: float) -> None:
        pool = rate * FIRST_POOL_SECONDS if load.neighbour_kind == "pool" else 0
        self.neighbour = Crowd(self.gateway, "bob", load.neighbour_kind, rate, load.pool_max, first_pool=pool)
        self.neighbour.wait_until_open()
        time.sleep(1)
        # Opening the neighbour's pool must not be the overload.
        time_when(self.is_normal, time.monotonic() + 10)
        if pool:
            self.figures["neighbour's first pool"] = f"{self.neighbour.dials()} connections"
        # The quota begins with the spike. Its pauses would grow the pool beforehand, by a different amount for each system.
        self.gateway.limit_cpu(self.options.cpu)

    def connect_new_agent(self) -> None:
        if isinstance(self.gateway, Piko):
            agent = self.gateway.start_agent("eve")
            connected = time_when(lambda: '"connected"' in agent.log_path.read_text(), self.began + self.seconds)
            self.figures["new agent"] = duration(connected - agent.started_at)

    def start_with_memory_limit(self) -> None:
        for node in self.gateway.nodes:
            node.group.limit_memory(self.options.memory << 20)
        self.start_gateway()
        self.neighbour = Crowd(self.gateway, "bob", "connect", 8)
        self.start_watching()

    def run_transfers(self, load: Transfers) -> None:
        self.start_with_memory_limit()
        if load.has_cpu_limit:
            self.gateway.limit_cpu(self.options.cpu)
        with closing(slow.SlowCrowd(self.gateway, load.kind, load.count)) as crowd:
            crowd.arrive()
            sleep_until(self.began + self.seconds)
            self.figures["neighbour"] = answered_share(self.neighbour, self.measured_seconds)
            if load.must_finish:
                crowd.finish(timeout=120)
            self.figures["transfers"] = crowd.summary()
        self.uploads.resume.set()

    def run_busy_day(self, load: BusyDay) -> None:
        self.gateway.service_port = self.cleanup.enter_context(closing(busy_day.Service())).server_port
        self.start_with_memory_limit()
        idle = busy_day.time_visits(self.gateway)
        with closing(slow.SlowCrowd(self.gateway, busy_day.SlowDownload, 0)) as crowd:
            busy_day.fill(self.gateway, crowd, load.budget_share)
            for name, seconds in busy_day.time_visits(self.gateway).items():
                verdict = "" if seconds <= 2 * idle[name] + 1 else " (TOO SLOW)"
                self.figures[name] = f"{duration(seconds)}, idle {duration(idle[name])}{verdict}"
            self.figures["budget in use"] = f"{busy_day.used_share(self.gateway):.0%}"
            self.figures["transfers"] = crowd.summary()

    def is_normal(self) -> bool:
        rates = self.neighbour.rates(1)
        keeps_up = rates.answered >= 0.7 * self.neighbour.rate and rates.mean_delay < 0.5
        return keeps_up and not rates.failed and self.serves_both()

    def recover(self) -> None:
        ended = time.monotonic()
        deadline = ended + RECOVERY_SECONDS_MAX
        self.figures["recovery"] = duration(time_when(self.is_normal, deadline, STEADY_SECONDS) - ended)
        if isinstance(self.gateway, Piko):
            self.note_problems(ended)
        sleep_until(ended + self.options.rest)

    def note_problems(self, ended: float) -> None:
        appeared = min(watch.first_seen.get("overloaded", math.inf) for watch in self.watches)
        self.figures["overloaded"] = "never" if appeared == math.inf else f"after {duration(appeared - self.began)}"
        if appeared < math.inf:
            cleared = time_when(lambda: all("overloaded" not in watch.problems for watch in self.watches), ended + 90)
            self.figures["overloaded cleared"] = duration(cleared - ended)
        others = {problem for watch in self.watches for problem in watch.first_seen} - {"overloaded"}
        self.figures["other problems"] = ", ".join(sorted(others)) or "none"

    def note_damage(self) -> None:
        memory = {
            "peak": [max(watch.memory, key=sum) for watch in self.watches],
            "afterwards": [watch.memory[-1] for watch in self.watches],
        }
        for name, nodes in memory.items():
            self.figures[f"heap + sockets, {name}"] = ", ".join(f"{heap >> 20} + {sockets >> 20}" for heap, sockets in nodes) + " MiB"
        self.figures["slowest /ready"] = duration(max(watch.slowest_ready for watch in self.watches))
        ended_agents = sum(not agent.is_running() for agent in self.gateway.agents)
        self.figures["killed processes"] = str(ended_agents + sum(watch.killed_processes() for watch in self.watches))
        if isinstance(self.gateway, Piko):
            self.figures["dropped tunnels"] = str(self.gateway.dropped_tunnels())
            self.figures["tunnels with late pings"] = str(len(self.gateway.logged("no answer from the server; reconnecting")))
