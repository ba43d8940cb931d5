"""The scenario `python`: a Python share's CPU time for a request, beside the previous release's client and the agent."""

import sys
from argparse import Namespace
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from . import machine
from .deployment import Deployment, agent_flags
from .production import Figures
from .report import Report
from .systems import Bench, System


def python_client(clone: Path) -> list[object]:
    return ["env", f"PYTHONPATH={clone.resolve() / 'clients/python'}", sys.executable, "-B", "-m", "piko"]


class PythonShare(Deployment):
    name = "python"
    columns = ["rate", "server_us", "agent_us", "p50", "p99"]
    compared = ["agent_us"]

    def __init__(self, options: Namespace) -> None:
        super().__init__(Namespace(**{**vars(options), "seconds": options.short_seconds}))
        self.title = f"--domain, responses of 4 KiB, default logs, {options.short_rounds} rounds of {options.short_seconds} s"

    def visit(self, connections: int, bench: Bench, system: System) -> Figures:
        return self.browse(bench, system, connections=connections, user=system.name.replace("-", ""), endpoints=1)

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        previous = bench.folder / "previous"
        machine.unpack_previous_release(previous, "clients/python")
        commands = {"piko-py": python_client(machine.ROOT), "previous-py": python_client(previous)}
        commands["agent"] = [bench.binaries / "piko"]
        with ExitStack() as started:
            server, state, port = self.start_first_node(bench)
            started.callback(server.end)
            systems = []
            for name, command in commands.items():
                user = name.replace("-", "")
                flags = agent_flags(bench, user, state, port)
                share = bench.start(name, [*command, "http", f"{user}-0", bench.service_port, *flags])
                started.callback(share.end)
                share.wait_for("[Cc]onnected")
                systems.append(System(name, port, {"server": server, "agent": share}, "https"))
            for variant, connections in ("one visitor", 1), ("16 visitors", 16):
                self.measure(bench, self.options.short_rounds, report, systems, variant, partial(self.visit, connections))
