"""The scenario `stdio`: what `piko connect --stdio` adds to an ssh login, on a system with the usual CAs."""

import resource
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

from . import peer_tls
from .deployment import DOMAIN, Deployment, agent_flags, printed_words
from .processes import Failure
from .production import Figures
from .report import Report
from .systems import Bench

REQUEST = b"GET /small HTTP/1.1\r\nConnection: close\r\n\r\n"


def children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def connect(command: list[object]) -> Figures:
    began, before = time.monotonic(), children_seconds()
    done = subprocess.run([str(word) for word in command], input=REQUEST, capture_output=True, timeout=30)
    if not done.stdout.startswith(b"HTTP/1.1 200"):
        raise Failure(f"piko connect got no answer: {done.stderr.decode()}")
    return {"connected_ms": 1e3 * (time.monotonic() - began), "cpu_ms": 1e3 * (children_seconds() - before)}


class Stdio(Deployment):
    name = "stdio"
    columns = compared = ["connected_ms", "cpu_ms"]

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        self.title = "from the command's start to its end, with one small exchange"
        with ExitStack() as started:
            server, state, port = self.start_first_node(bench)
            started.callback(server.end)
            agent = self.launch(bench, "agent", "tcp", "ada-ssh", bench.service_port, *agent_flags(bench, "ada", state, port))
            started.callback(agent.end)
            agent.wait_for('"connected"')
            invite = printed_words(bench, "users", "invite", "ada", "--server.control-socket", state.with_suffix(".sock"))
            token = invite[invite.index("--token") + 1].rpartition("~")[2]
            words = ["connect", "ada-ssh", "--stdio", "--connect.url", f"https://forward.{DOMAIN}:{port}", "--connect.token", token]
            variables = peer_tls.system_trusting(peer_tls.make_certificate(bench.folder))
            builds = {"piko": bench.binaries, **({"earlier": Path(bench.earlier)} if bench.earlier else {})}
            values: dict[str, list[Figures]] = {name: [] for name in builds}
            for _ in range(self.options.short_rounds):
                for name, folder in builds.items():
                    values[name].append(connect(["env", *variables, folder / "piko", *words]))
            report.add(self, "the system's CAs", values, {})
