"""The scenarios `deployed` and `zero-copy`: the CPU time of a cluster with default settings."""

import statistics
from argparse import Namespace
from collections import Counter
from functools import partial

from . import loads
from .deployment import Deployment, Load, hosts, with_both_nodes
from .network import can_make_namespaces
from .placement import in_namespaces
from .processes import Failure
from .production import Figures
from .report import Report
from .systems import Bench, System

# A worker of nginx may still hold this many lines in its buffer.
BUFFERED_LINES = 400
FIXED_RATES = (4_000, 500)
# The user of each agent whose TLS is passed through.
PASSING = {"piko-zero-copy": "ada", "without-zero-copy": "bob"}


class Deployed(Deployment):
    name = "deployed"
    ranked = "cpu_us"
    log_formats = ["combined"]

    def __init__(self, options: Namespace) -> None:
        super().__init__(Namespace(**{**vars(options), "seconds": options.short_seconds}))
        self.title += f", {options.short_rounds} rounds of {options.short_seconds} s"
        if options.namespaces:
            self.title += ", a network namespace for each hop"
        self.requests: Counter[System] = Counter()
        self.lines: Counter[System] = Counter()
        self.rates: dict[tuple[str, int], list[float]] = {}

    def small(self, bench: Bench, system: System) -> Figures:
        figures = self.browse(bench, system)
        # A system that skips its lines would look cheaper than it is.
        self.requests[system] += int(figures["requests"])
        self.lines[system] += system.roles["server"].log_path.read_bytes().count(b"\n")
        if self.lines[system] < 0.9 * self.requests[system] - BUFFERED_LINES * self.options.workers:
            raise Failure(f"{system.name} logged {self.lines[system]} lines for {self.requests[system]} requests")
        return figures

    def at_fixed_rate(self, rate: int, bench: Bench, system: System) -> Figures:
        figures = self.browse(bench, system, rate=rate)
        self.rates.setdefault((system.name, rate), []).append(figures["rate"])
        return figures

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        if not self.options.namespaces:
            self.run_loads(bench, report)
            return
        if not can_make_namespaces():
            raise Failure("--namespaces may not create network namespaces here. Run it as root.")
        with in_namespaces() as self.placement, bench.service_at(self.placement.agents):
            self.run_loads(bench, report)

    def run_loads(self, bench: Bench, report: Report) -> None:
        large = partial(self.browse, kind="large", connections=16)
        # Large responses come last, because they keep an endpoint's requests from sharing the session for a while.
        variants: dict[str, Load] = {
            "4 KiB": self.small,
            "HTTP/2 visitors": partial(self.browse, kind="http2"),
            "page loads": partial(self.browse, kind="pages", connections=8),
            "page loads, service takes 0 to 10 ms": partial(self.browse, kind="slow", connections=8),
            **{f"{rate:,} requests a second": partial(self.at_fixed_rate, rate) for rate in FIXED_RATES},
            "a new TLS connection": partial(self.browse, kind="connect", connections=16),
            "100 new TLS connections a second": partial(self.browse, kind="connect", connections=16, rate=100),
            "4 KiB, one endpoint": partial(self.browse, endpoints=1),
            "1 MiB": large,
        }
        self.compare(bench, self.options.short_rounds, report, variants)
        self.compare(bench, self.options.short_rounds, report, {"4 KiB": self.small, "1 MiB": large}, crosses=True)
        for (name, rate), reached in self.rates.items():
            if statistics.median(reached) < 0.95 * rate:
                report.say(f"WARNING: {name} missed {rate:,} a second, so that row is void. Repeat it on a quieter or faster machine.\n")


class ZeroCopy(Deployment):
    name = "zero-copy"

    def passed_through(self, direction: str, bench: Bench, system: System) -> Figures:
        host = hosts(PASSING[system.name])[0]
        result, shares = loads.load(bench, system, direction, self.options.seconds, hello=1, host=host)
        return dict(loads.figures(result, with_both_nodes(shares), bulk=True))

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        nodes, state, port = self.start_cluster(bench)
        systems: list[System] = []
        try:
            for name, user in PASSING.items():
                agent = self.start_agent(bench, user, state, f"https://127.0.0.1:{port}", protocol="tls", zero_copy=user == "ada")
                systems.append(System(name, port, {**nodes, "agent": agent}))
                self.passed_through("down", bench, systems[-1])
            for direction in ("down", "up"):
                self.measure(bench, rounds, report, systems, f"passed-through TLS, {direction}", partial(self.passed_through, direction))
        finally:
            for program in [*(system.roles["agent"] for system in systems), *nodes.values()]:
                program.end()
