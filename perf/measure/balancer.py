"""The scenario `balancer`: all requests arrive on four HTTP/2 connections without SNI, so only four workers have clients."""

import re
from argparse import Namespace
from functools import partial

from . import loads
from .deployment import Deployment, hosts
from .processes import Failure
from .production import Figures
from .report import Report
from .systems import Bench, System, find_program

# The size of a response, and more flags for h2load.
VARIANTS = {"4 KiB, 400 a second": (4_096, ["--rps=100"]), "4 KiB": (4_096, []), "1 MiB": (1 << 20, [])}


class Balancer(Deployment):
    name = "balancer"
    compared = ["cpu_us"]

    def __init__(self, options: Namespace) -> None:
        super().__init__(options)
        self.title = f"--domain, {options.workers} workers, four HTTP/2 connections"

    def start(self, bench: Bench) -> System:
        server, state, port = self.start_first_node(bench)
        agent = self.start_agent(bench, "ada", state, f"https://127.0.0.1:{port}")
        return System("piko-default", port, {"server": server, "agent": agent}, "https")

    def visit(self, host: str, variant: str, bench: Bench, system: System) -> Figures:
        size, flags = VARIANTS[variant]
        command = [find_program("h2load"), "-c4", "-m8", f"-D{max(1, round(self.options.seconds))}", *flags, "-H", f":authority: {host}"]
        before = loads.Sample(system)
        output, _ = loads.start([*command, f"https://127.0.0.1:{system.port}/bytes/{size}"]).communicate(timeout=120)
        after = loads.Sample(system)
        counts = re.search(r"([1-9]\d*) succeeded, 0 failed", output)
        if not counts:
            raise Failure(f"{system.name}: h2load says: {output[-800:]}")
        return dict(loads.figures({"seconds": after.time - before.time, "exchanges": int(counts[1])}, after.shares_since(before)))

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        systems = bench.both_builds(partial(self.start, bench))
        try:
            # Each variant has its own endpoint, so it begins without data connections.
            for host, variant in zip(hosts("ada"), VARIANTS, strict=False):
                self.measure(bench, rounds, report, systems, variant, partial(self.visit, host, variant))
        finally:
            for system in systems:
                system.end()
