"""A server with --domain, a joined node, invited users and default logs, and as many hops of each peer. Scenarios build on this.

Clients always enter at the first node. The agents connect to that node, or to the other. "server" is the sum of both nodes.
"""

import json
import os
import random
import shlex
import ssl
import subprocess
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import closing
from functools import partial
from http.client import HTTPSConnection
from pathlib import Path

from . import loads, peer_tls
from .placement import ON_LOOPBACK, Place
from .processes import Failure, Program, free_port
from .production import BACKENDS, LOGS, Figures
from .report import Report
from .systems import Bench, System
from .visitors import Visitors

DOMAIN = "piko.localhost"
ENDPOINTS = 8
# Programs start slowly under Valgrind.
START_SECONDS = 90
# These requests only open the connections between the hops.
WARM_REQUESTS = 15_000
# New connections land at other workers, so no lucky placement decides a figure.
ROUNDS_ON_ONE_CONNECTION = 8
# The role of each user's agent. Bob only sends the small requests beside Ada's downloads.
AGENTS = {"ada": "agent", "bob": "neighbour"}
PEER_LOGS = {"haproxy": LOGS["haproxy"][True], "nginx": "/dev/stderr combined buffer=64k flush=1s"}
Load = Callable[[Bench, System], Figures]


def hosts(user: str) -> list[str]:
    return [f"{user}-{index}.{DOMAIN}" for index in range(ENDPOINTS)]


def printed_words(bench: Bench, *words: object) -> list[str]:
    done = subprocess.run([str(word) for word in (bench.binaries / "piko", *words)], capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"piko {words[0]} {words[1]}: {done.stderr}")
    return shlex.split(next(line for line in done.stdout.splitlines() if "--token" in line))


def invite(bench: Bench, user: str, state: Path, *flags: object) -> str:
    """The new user's token."""
    words = printed_words(bench, "users", "invite", user, *flags, "--server.control-socket", state.with_suffix(".sock"))
    return words[words.index("--token") + 1].partition("~")[0]


def agent_flags(bench: Bench, user: str, state: Path, port: int, *invite_flags: object) -> list[object]:
    """Invites the user, and returns the flags with which either client reaches the node on loopback."""
    flags: list[object] = ["--connect.url", f"https://{DOMAIN}:{port}", "--connect.token", invite(bench, user, state, *invite_flags)]
    return [*flags, "--connect.tls.root-cas", peer_tls.make_certificate(bench.folder)]


def wait_for_route(bench: Bench, address: str, port: int, host: str) -> None:
    """Gossip brings the route to the first node."""
    context = ssl.create_default_context(cafile=peer_tls.make_certificate(bench.folder))
    context.check_hostname = False
    deadline = time.monotonic() + 20
    while time.monotonic() < deadline:
        with closing(HTTPSConnection(address, port, timeout=20, context=context)) as connection:
            connection.request("GET", "/bytes/4096", headers={"Host": host})
            if connection.getresponse().status == 200:
                return
        time.sleep(0.05)
    raise Failure(f"the first node has no route to {host}")


def with_both_nodes(shares: Figures) -> Figures:
    return {"server": shares["server"] + shares.get("node", 0), "agent": shares["agent"]}


class Deployment:
    # haproxy-h2 speaks HTTP/2 between its hops.
    peers = ["haproxy", "haproxy-h2", "nginx"]
    # Piko also meets the peers with each of these.
    log_formats: list[str] = []
    columns = ["rate", "server_us", "agent_us", "cpu_us", "p50", "p99", "gb_s", "server_s_gb", "agent_s_gb", "cpu_s_gb"]
    compared = ["cpu_us", "p99", "cpu_s_gb"]
    # An agent's listeners for each endpoint.
    replicas = 1
    placement = ON_LOOPBACK

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.visitors: dict[System, Visitors] = {}
        self.title = f"--domain, two nodes of {options.workers} workers, default logs"

    def launch(self, bench: Bench, command: str, *words: object) -> Program:
        program: Program = bench.start(f"piko-{command}", [bench.binaries / "piko", command, *words])
        return program

    def start_node(self, bench: Bench, folder: Path, *words: object) -> Program:
        flags = ["--server.state-dir", folder, "--server.control-socket", folder.with_suffix(".sock"), "--grace-period", "1s"]
        flags += ["--server.workers", self.options.workers, "--admin.bind-addr", f"127.0.0.1:{free_port()}"]
        node = self.launch(bench, "server", *words, *flags)
        node.wait_for('"server ready"', timeout=START_SECONDS)
        return node

    def start_agent(self, bench: Bench, user: str, state: Path, url: str, **keys: object) -> Program:
        tls = {"root_cas": str(peer_tls.make_certificate(bench.folder)), "server_name": DOMAIN}
        config = {
            "connect": {"url": url, "token": invite(bench, user, state), "tls": tls},
            "listeners": [{"endpoint_id": host.partition(".")[0], "addr": f"127.0.0.1:{bench.service_port}", **keys} for host in hosts(user)],
        }
        config["listeners"] = list(config["listeners"]) * self.replicas
        path = bench.folder / f"agent-{bench.started}.yaml"
        path.write_text(json.dumps(config, indent=1))
        agent = self.launch(bench, "agent", "start", "--config.path", path, "--grace-period", "1s")
        agent.wait_for(rf'(?s)("connected".*?){{{ENDPOINTS * self.replicas}}}', timeout=START_SECONDS)
        return agent

    def start_first_node(self, bench: Bench, *words: object, **keys: object) -> tuple[Program, Path, int]:
        """The node, its state folder and its port. `keys` go into its file."""
        certificate, port = peer_tls.make_certificate(bench.folder), free_port()
        address = self.placement.server.address
        state = bench.folder / f"state-{bench.started}"
        # The default gossip port may be taken. Once this key is gone again, invite-node chooses the address.
        config = state.with_suffix(".yaml")
        config.write_text(json.dumps({"cluster.gossip.bind_addr": "127.0.0.1:0", **keys}))
        flags = ["--domain", DOMAIN, "--proxy.bind-addr", f"{address}:{port}", "--proxy.tls.cert", certificate, "--proxy.tls.key", certificate]
        node = self.start_node(bench, state, "--config.path", config, *flags, *words)
        config.write_text(json.dumps(keys))
        return node, state, port

    def start_cluster(self, bench: Bench, *words: object) -> tuple[dict[str, Program], Path, int]:
        """The two nodes, the first one's state folder, and their port."""
        server, node = self.placement.server, self.placement.node
        with server.entered():
            first, state, port = self.start_first_node(bench, *words)
            control = ["--server.control-socket", state.with_suffix(".sock")]
            join = printed_words(bench, "server", "invite-node", "--address", f"{server.address}:{free_port()}", *control)[2:]
        with node.entered():
            second = self.start_node(bench, bench.folder / f"state-{bench.started}", *join, "--address", node.address)
        return {"server": first, "node": second}, state, port

    def start_piko(self, bench: Bench, crosses: bool, log_format: str | None = None) -> System:
        flags = ["--proxy.access-log.format", log_format] if log_format else []
        keys = {"access_log": {"format": log_format}} if log_format else {}
        roles, state, port = self.start_cluster(bench, *flags)
        visitors, server, node, agents = self.placement
        url = f"https://{node.address if crosses else server.address}:{port}"
        for user, role in AGENTS.items():
            with agents.entered():
                roles[role] = self.start_agent(bench, user, state, url, **keys)
            with visitors.entered():
                for host in hosts(user):
                    wait_for_route(bench, server.address, port, host)
        return System(f"piko-{log_format or 'default'}", port, roles, "https")

    def start_peer(self, bench: Bench, name: str, crosses: bool) -> System:
        program = name.partition("-")[0]
        certificate = peer_tls.make_certificate(bench.folder)
        roles: dict[str, Program] = {}

        def hop(role: str, place: Place, targets: dict[str, str], threads: int, tls: str) -> str:
            backend = partial(BACKENDS[program].format, tls=tls)
            backends = "".join(backend(host=host, target=targets[user]) for user in targets for host in hosts(user))
            values = {"accept_tls": peer_tls.accepting(program, certificate), "backends": backends, "log": PEER_LOGS[program]}
            values.update(address=place.address, connect_tls=tls, scheme="https" if tls else "http")
            with place.entered():
                roles[role], port = bench.peer_hop(f"{program}-production", role, 0, threads, **values)
            return f"{place.address}:{port}"

        _, server, node, agents = self.placement
        service = f"127.0.0.1:{bench.service_port}"
        targets = {user: hop(role, agents, {user: service}, 1, "") for user, role in AGENTS.items()}
        tls = peer_tls.connecting(program, certificate) + (" alpn h2" if name == "haproxy-h2" else "")
        if crosses:
            targets = dict.fromkeys(AGENTS, hop("node", node, targets, self.options.workers, tls))
        entry = hop("server", server, targets, self.options.workers, tls)
        return System(name, int(entry.rpartition(":")[2]), roles, "https")

    def browse(
        self, bench: Bench, system: System, kind: str = "http1", connections: int = 64, rate: int = 0, user: str = "ada",
        endpoints: int = ENDPOINTS,
    ) -> Figures:
        entry = f"{self.placement.server.address}:{system.port}"
        command = [bench.tools / "browsers", entry, kind, connections, endpoints, self.options.seconds, rate, f"{user}-", DOMAIN]
        if system not in self.visitors:
            with self.placement.visitors.entered():
                self.visitors[system] = Visitors(command, system)
        result, used = self.visitors[system].round(lambda system: loads.Sample(system).cpu)
        shares = {role: seconds / result["seconds"] for role, seconds in used.items()}
        return {**loads.figures(result, with_both_nodes(shares)), "requests": result["total"]}

    def end_visits(self) -> None:
        while self.visitors:
            self.visitors.popitem()[1].close()

    def measure(self, bench: Bench, rounds: int, report: Report, systems: list[System], variant: str, load: Load) -> None:
        def once(system: System) -> Figures:
            figures = load(bench, system)
            for program in system.roles.values():
                os.truncate(program.log_path, 0)
            return figures

        values: dict[str, list[Figures]] = {system.name: [] for system in systems}
        while len(values[systems[0].name]) < rounds or report.needs_more_rounds(values):
            if len(values[systems[0].name]) % ROUNDS_ON_ONE_CONNECTION == 0:
                self.end_visits()
            # In a fixed order, each system would always follow the same one.
            for system in random.sample(systems, len(systems)):
                values[system.name].append(once(system))
        self.end_visits()
        report.add(self, variant, values, {})

    def compare(self, bench: Bench, rounds: int, report: Report, variants: dict[str, Load], crosses: bool = False) -> None:
        systems: list[System] = []
        try:
            systems += bench.both_builds(partial(self.start_piko, bench, crosses))
            if peers := [name for name in self.peers if name.partition("-")[0] in self.options.peers]:
                systems += [self.start_piko(bench, crosses, name) for name in self.log_formats]
                systems += [self.start_peer(bench, name, crosses) for name in peers]
            for system in systems:
                requests = 0.0
                while requests < WARM_REQUESTS:
                    requests += self.browse(bench, system)["requests"]
            for name, load in variants.items():
                self.measure(bench, rounds, report, systems, f"{name}, through another node" if crosses else name, load)
        finally:
            for system in reversed(systems):
                system.end()
