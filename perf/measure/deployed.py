"""The scenarios `deployed` and `zero-copy`: the CPU time of a cluster with default settings."""

from argparse import Namespace
from functools import partial

from . import loads
from .deployment import Deployment, Load, hosts, with_both_nodes
from .production import Figures, take_log
from .report import Report
from .systems import Bench, System

# A worker of nginx may still hold this many lines in its buffer.
BUFFERED_LINES = 400
# The user of each agent whose TLS is passed through.
PASSING = {"piko-zero-copy": "ada", "without-zero-copy": "bob"}


class Deployed(Deployment):
    name = "deployed"
    ranked = "cpu_us"
    log_formats = ["combined"]

    def __init__(self, options: Namespace) -> None:
        super().__init__(Namespace(**{**vars(options), "seconds": options.short_seconds}))
        self.title += f", {options.short_rounds} rounds of {options.short_seconds} s"

    def small(self, bench: Bench, system: System) -> Figures:
        figures = self.browse(bench, system)
        take_log(system.roles["server"], int(figures["requests"]) - BUFFERED_LINES * self.options.workers)
        return figures

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        large = partial(self.browse, kind="large", connections=16)
        # Large responses come last, because they keep an endpoint's requests from sharing the session for a while.
        variants: dict[str, Load] = {
            "4 KiB": self.small,
            "HTTP/2 visitors": partial(self.browse, kind="http2"),
            "page loads": partial(self.browse, kind="pages", connections=8),
            "4,000 requests a second": partial(self.browse, rate=4000),
            "a new TLS connection": partial(self.browse, kind="connect", connections=16),
            "1 MiB": large,
        }
        self.compare(bench, self.options.short_rounds, report, variants)
        self.compare(bench, self.options.short_rounds, report, {"4 KiB": self.small, "1 MiB": large}, crosses=True)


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
