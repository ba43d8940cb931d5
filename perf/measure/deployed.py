"""The scenario `deployed`: a server with --domain, a joined node, invited users and default logs, beside as many haproxy hops.

Clients always enter at 127.0.0.1. The agents connect to that node, or to the one at 127.0.0.2. "server" is the sum of both nodes.
"""

import json
import os
import shlex
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path

from . import loads, peer_tls
from .processes import Failure, Program, free_port
from .production import BACKENDS, LOGS, Figures, take_log
from .report import Report
from .systems import Bench, System, find_program

DOMAIN = "piko.localhost"
ENDPOINTS = 8
# These rounds only open the connections between the hops.
WARM_ROUNDS = 2
# The role of each user's agent. Bob only sends the small requests beside Ada's downloads.
AGENTS = {"ada": "agent", "bob": "neighbour"}
# The user of each agent whose TLS is passed through.
PASSING = {"piko-zero-copy": "ada", "without-zero-copy": "bob"}
Load = Callable[[Bench, System], Figures]


def hosts(user: str) -> list[str]:
    return [f"{user}-{index}.{DOMAIN}" for index in range(ENDPOINTS)]


def printed_words(bench: Bench, *words: object) -> list[str]:
    done = subprocess.run([str(word) for word in (bench.binaries / "piko", "server", *words)], capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"piko server {words[0]}: {done.stderr}")
    return shlex.split(next(line for line in done.stdout.splitlines() if "--token" in line))


def with_both_nodes(shares: Figures) -> Figures:
    return {"server": shares["server"] + shares.get("node", 0), "agent": shares["agent"]}


class Deployed:
    name = "deployed"
    columns = ["rate", "server_us", "agent_us", "cpu_us", "p50", "p99", "gb_s", "server_s_gb", "agent_s_gb", "cpu_s_gb"]
    compared = ["cpu_us", "p99", "cpu_s_gb"]

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.title = f"--domain, two nodes of {options.workers} workers, default logs"

    def start_node(self, bench: Bench, folder: Path, *words: object) -> Program:
        flags = ["--server.state-dir", folder, "--server.control-socket", folder.with_suffix(".sock"), "--grace-period", "1s"]
        flags += ["--server.workers", self.options.workers, "--admin.bind-addr", f"127.0.0.1:{free_port()}"]
        node: Program = bench.start("piko-server", [bench.binaries / "piko", "server", *words, *flags])
        node.wait_for('"server ready"')
        return node

    def start_agent(self, bench: Bench, user: str, state: Path, url: str, **keys: object) -> Program:
        words = printed_words(bench, "invite", user, "--server.state-dir", state)
        tls = {"root_cas": str(peer_tls.make_certificate(bench.folder)), "server_name": DOMAIN}
        config = {
            "connect": {"url": url, "token": words[words.index("--token") + 1].partition("~")[0], "tls": tls},
            "listeners": [{"endpoint_id": host.partition(".")[0], "addr": f"127.0.0.1:{bench.service_port}", **keys} for host in hosts(user)],
        }
        path = bench.folder / f"agent-{bench.started}.yaml"
        path.write_text(json.dumps(config, indent=1))
        agent: Program = bench.start("piko-agent", [bench.binaries / "piko", "agent", "start", "--config.path", path, "--grace-period", "1s"])
        agent.wait_for(rf'(?s)("connected".*?){{{ENDPOINTS}}}')
        return agent

    def start_cluster(self, bench: Bench) -> tuple[dict[str, Program], Path, int]:
        """The two nodes, the first one's state folder, and their port."""
        certificate, port = peer_tls.make_certificate(bench.folder), free_port()
        state = bench.folder / f"state-{bench.started}"
        # The default gossip port may be taken. Once this key is gone again, invite-node chooses the address.
        config = state.with_suffix(".yaml")
        config.write_text(json.dumps({"cluster.gossip.bind_addr": "127.0.0.1:0"}))
        flags = ["--domain", DOMAIN, "--proxy.bind-addr", f"127.0.0.1:{port}", "--proxy.tls.cert", certificate, "--proxy.tls.key", certificate]
        roles = {"server": self.start_node(bench, state, "--config.path", config, *flags)}
        config.write_text("{}")
        control = ["--server.control-socket", state.with_suffix(".sock")]
        join = printed_words(bench, "invite-node", "--address", f"127.0.0.1:{free_port()}", *control)[2:]
        roles["node"] = self.start_node(bench, bench.folder / f"state-{bench.started}", *join, "--address", "127.0.0.2")
        time.sleep(2)
        return roles, state, port

    def start_piko(self, bench: Bench, crosses: bool) -> System:
        roles, state, port = self.start_cluster(bench)
        for user, role in AGENTS.items():
            roles[role] = self.start_agent(bench, user, state, f"https://127.0.0.{2 if crosses else 1}:{port}")
        # Gossip brings the routes.
        time.sleep(1)
        return System("piko-default", port, roles, "https")

    def start_haproxy(self, bench: Bench, crosses: bool) -> System:
        certificate = peer_tls.make_certificate(bench.folder)
        roles: dict[str, Program] = {}

        def hop(role: str, targets: dict[str, int], threads: int, tls: str) -> int:
            backends = "".join(BACKENDS["haproxy"].format(host=host, port=targets[user], tls=tls) for user in targets for host in hosts(user))
            values = {"accept_tls": peer_tls.accepting("haproxy", certificate), "backends": backends, "log": LOGS["haproxy"][True]}
            roles[role], port = bench.peer_hop("haproxy-production", role, 0, threads, **values)
            return int(port)

        targets = {user: hop(role, {user: bench.service_port}, 1, "") for user, role in AGENTS.items()}
        for role in ("node", "server") if crosses else ("server",):
            targets = dict.fromkeys(AGENTS, hop(role, targets, self.options.workers, peer_tls.connecting("haproxy", certificate)))
        return System("haproxy", targets["ada"], roles, "https")

    def browse(self, bench: Bench, system: System, user: str, connections: int, rate: int) -> tuple[Figures, Figures]:
        command = [bench.tools / "browsers", system.port, "http1", connections, ENDPOINTS, self.options.seconds, rate, f"{user}-", DOMAIN]
        result, shares = loads.sampled(command, system)
        return result, with_both_nodes(shares)

    def small(self, bench: Bench, system: System) -> Figures:
        result, shares = self.browse(bench, system, "ada", connections=64, rate=0)
        take_log(system.roles["server"], int(result["total"]))
        return dict(loads.figures(result, shares))

    def large(self, bench: Bench, system: System) -> Figures:
        result, shares = loads.wrk(bench, system, f"/bytes/{1 << 20}", 16, self.options.seconds, 1 << 20, hosts("ada")[0])
        return dict(loads.figures(result, with_both_nodes(shares)))

    def beside_downloads(self, bench: Bench, system: System) -> Figures:
        command = [*loads.ONE_CIPHER, find_program("wrk"), "-t1", "-c32", "-d600s", "--timeout", "60s", "-H", f"Host: {hosts('ada')[0]}"]
        downloads = bench.start("wrk", [*command, f"https://127.0.0.1:{system.port}/bytes/{16 << 20}"])
        try:
            time.sleep(0.5)
            result, _ = self.browse(bench, system, "bob", connections=8, rate=200)
            if not downloads.is_running():
                raise Failure(f"{system.name}: the downloads ended early: {downloads.tail()}")
        finally:
            downloads.end()
        return {"p50": result["p50"], "p99": result["p99"]}

    def passed_through(self, direction: str, bench: Bench, system: System) -> Figures:
        host = hosts(PASSING[system.name])[0]
        result, shares = loads.load(bench, system, direction, self.options.seconds, hello=1, host=host)
        return dict(loads.figures(result, with_both_nodes(shares), bulk=True))

    def measure(self, bench: Bench, rounds: int, report: Report, systems: list[System], variant: str, load: Load) -> None:
        def once(system: System) -> Figures:
            figures = load(bench, system)
            for program in system.roles.values():
                os.truncate(program.log_path, 0)
            return figures

        values: dict[str, list[Figures]] = {system.name: [] for system in systems}
        while len(values[systems[0].name]) < rounds or report.needs_more_rounds(values):
            for system in systems:
                values[system.name].append(once(system))
        report.add(self, variant, values, {})

    def compare_zero_copy(self, bench: Bench, rounds: int, report: Report) -> None:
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

    def compare(self, bench: Bench, rounds: int, report: Report, crosses: bool) -> None:
        way = "through another node" if crosses else "at the agent's node"
        variants: dict[str, Load] = {"4 KiB": self.small, "1 MiB": self.large, "beside 32 downloads": self.beside_downloads}
        systems: list[System] = []
        try:
            systems += bench.both_builds(partial(self.start_piko, bench, crosses))
            systems.append(self.start_haproxy(bench, crosses))
            for system in systems * WARM_ROUNDS:
                self.small(bench, system)
            for name, load in variants.items():
                self.measure(bench, rounds, report, systems, f"{name}, {way}", load)
        finally:
            for system in reversed(systems):
                system.end()

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        for crosses in (True, False):
            self.compare(bench, rounds, report, crosses)
        self.compare_zero_copy(bench, rounds, report)
