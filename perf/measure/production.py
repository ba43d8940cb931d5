"""The scenarios `production` and `quiet`: TLS from the client to the agent, several workers, many endpoints and default settings.

Each peer has as many threads as Piko has workers, and a backend for each endpoint on both hops.
Either both hops of every system log each request to a file, or none does.
"""

import json
import os
import re
import statistics
import subprocess
import time
import urllib.request
from argparse import Namespace
from functools import partial
from pathlib import Path

from . import loads, newer_haproxy, peer_tls
from .processes import Failure, Program, memory
from .report import Report
from .systems import Bench, System, find_program

WARM_SECONDS_MAX = 60
STEADY_GROWTH = 1.05  # in two runs of the load
BACKENDS = {
    "haproxy": "backend {host}\n    server next {target} {tls}\n",
    "nginx": "upstream {host} {{ server {target}; keepalive 64; keepalive_timeout 300s; keepalive_requests 1000000000; }}\n",
}
# The text for {log} in a peer's configuration: without and with its usual access log.
LOGS = {"haproxy": ("", "log stderr format raw local0\n    option httplog"), "nginx": ("off", "/dev/stderr")}
Figures = dict[str, float]


def descriptors(program: Program) -> int:
    return sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in program.members)


def private_megabytes(program: Program) -> float:
    return float(sum(memory(pid)["Private_Dirty"] for pid in program.members) / 1e6)


def link_packets(port: int) -> dict[str, int]:
    """Packets in both directions of each open connection between the two hops, by the address of its other end."""
    command = ["ss", "-HOtni", "state", "established", f"src 127.0.0.1:{port}"]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    return {line.split()[3]: sum(map(int, re.findall(r"\bsegs_(?:in|out):(\d+)", line))) for line in lines}


def relayed_requests(server: Program) -> int:
    """Requests that went through a second worker so far; 0 for a peer."""
    if not hasattr(server, "ports"):
        return 0
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://127.0.0.1:{server.ports['admin']}/metrics", timeout=20) as response:
        return int(re.findall(r"(?m)^piko_requests_relayed_total (\d+)", response.read().decode())[0])


def take_log(program: Program, requests: int) -> None:
    """Empties an access log. A system that skips its lines would look cheaper than it is."""
    lines = program.log_path.read_bytes().count(b"\n")
    if lines < 0.9 * requests:
        raise Failure(f"{program.name} logged {lines} lines for {requests} requests")
    os.truncate(program.log_path, 0)


def with_faster_haproxy(values: dict[str, list[Figures]]) -> dict[str, list[Figures]]:
    """Adds "haproxy", which is the faster version."""
    versions = [figures for name, figures in values.items() if name.startswith("haproxy")]
    if not versions:
        return values
    return {**values, "haproxy": min(versions, key=lambda version: statistics.median(one["cpu_us"] for one in version))}


class Production:
    name = "production"
    columns = ["rate", "server_us", "agent_us", "cpu_us", "p99", "descriptors", "server_mb", "agent_mb", "agent_connections", "packets"]
    columns += ["relayed"]
    compared = ["cpu_us", "p99"]
    connections = 64
    # Requests per second from clients that each stay with one endpoint; 0: as many as possible, each to any endpoint.
    rate = 0

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.title = f"TLS, {options.workers} workers, {options.endpoints} endpoints, responses of 4 KiB"
        # By system: the port on which its two hops meet.
        self.link_ports: dict[System, int] = {}
        self.logs = False

    def start_piko(self, bench: Bench, transport: str, certificate: Path) -> System:
        flags = [f"--{port}.tls.{part}={certificate}" for port in ("proxy", "upstream") for part in ("cert", "key")]
        server, proxy_port, upstream_port = bench.start_server(self.options.workers, flags, self.logs)
        listener = {"addr": f"127.0.0.1:{bench.service_port}", "access_log": {"disable": not self.logs}}
        config = {
            "connect": {"url": f"https://127.0.0.1:{upstream_port}", "tls": {"root_cas": str(certificate)}},
            "listeners": [{"endpoint_id": f"e{index}", **listener} for index in range(self.options.endpoints)],
        }
        path = bench.folder / f"agent-{bench.started}.yaml"
        path.write_text(json.dumps(config, indent=1))
        flags = ["--config.path", str(path), "--grace-period", "1s", *(["--connect.transport", "mux"] if transport == "mux" else [])]
        agent = bench.start("piko-agent", [bench.binaries / "piko-agent", "agent", "start", *flags])
        deadline = time.monotonic() + 120
        while agent.log_path.read_text(errors="replace").count('"connected"') < self.options.endpoints:
            if not agent.is_running() or time.monotonic() > deadline:
                raise Failure(f"not all listeners connected: {agent.tail()}")
            time.sleep(0.1)
        name = "piko-mux" if transport == "mux" else "piko-default"
        system = System(name, proxy_port, {"server": server, "agent": agent}, "https")
        self.link_ports[system] = upstream_port
        return system

    def start_peer(self, bench: Bench, name: str, executable: list[str], certificate: Path) -> System:
        program = name.partition("-")[0]

        def hop(role: str, target: int, threads: int, tls: str) -> tuple[Program, int]:
            hosts = (f"e{index}.example" for index in range(self.options.endpoints))
            backends = "".join(BACKENDS[program].format(host=host, target=f"127.0.0.1:{target}", tls=tls) for host in hosts)
            values = {"accept_tls": peer_tls.accepting(program, certificate), "connect_tls": tls, "scheme": "https" if tls else "http"}
            values.update(backends=backends, log=LOGS[program][self.logs])
            started: tuple[Program, int] = bench.peer_hop(f"{program}-production", role, target, threads, executable, **values)
            return started

        agent, agent_port = hop("agent", bench.service_port, 1, "")
        server, port = hop("server", agent_port, self.options.workers, peer_tls.connecting(program, certificate))
        system = System(name, port, {"server": server, "agent": agent}, "https")
        self.link_ports[system] = agent_port
        return system

    def measure(self, bench: Bench, system: System, clients: str, seconds: float) -> Figures:
        """Runs the load once. Descriptors and memory are read while its clients are still connected."""
        server, agent = system.roles["server"], system.roles["agent"]
        before, relayed = link_packets(self.link_ports[system]), relayed_requests(server)
        command = [bench.tools / "browsers", system.port, clients, self.connections, self.options.endpoints, seconds, self.rate]
        load = bench.start("browsers", command)
        try:
            load.wait_for("begin\n", load.output_path, timeout=120)
            began = loads.Sample(system)
            os.write(load.process.stdin.fileno(), b"\n")
            time.sleep(max(0, seconds - 0.02))
            load.wait_for("end\n", load.output_path)
            shares = loads.Sample(system).shares_since(began)
            result = json.loads(load.wait_for(r"\{.*\}\n", load.output_path).group(0))
            system.check_members()
            after = link_packets(self.link_ports[system])
            for program in (server, agent) if self.logs else ():
                take_log(program, result["total"])
            return {
                **loads.figures(result, shares),
                "relayed": 100 * (relayed_requests(server) - relayed) / result["total"],
                "descriptors": descriptors(server),
                "server_mb": private_megabytes(server),
                "agent_mb": private_megabytes(agent),
                "agent_connections": len(after),
                "packets": sum(max(0, count - before.get(address, 0)) for address, count in after.items()) / result["total"],
            }
        finally:
            load.end()

    def warm(self, bench: Bench, system: System, clients: str) -> bool:
        """Runs the load until the connections between the hops stop growing. Returns False if they never do."""
        deadline, counts = time.monotonic() + WARM_SECONDS_MAX, [0.0, 0.0]
        while time.monotonic() < deadline:
            counts.append(self.measure(bench, system, clients, 1)["agent_connections"])
            if counts[-1] <= counts[-3] * STEADY_GROWTH:
                return True
        return False

    def peers(self, report: Report) -> dict[str, list[str]]:
        """How to run each peer, by its name."""
        found = {"nginx": [find_program("nginx")]} if "nginx" in self.options.peers else {}
        for command in ([find_program("haproxy")], newer_haproxy.command()) if "haproxy" in self.options.peers else ():
            if command:
                found[newer_haproxy.name(command)] = command
            else:
                report.say("The haproxy of Debian unstable could not be downloaded and is left out.")
        return found

    def compare(self, bench: Bench, rounds: int, report: Report, transports: list[str], variants: dict[str, str]) -> None:
        """Starts the systems and measures them. `variants`: what the clients of each speak."""
        certificate = peer_tls.make_certificate(bench.folder)
        systems: list[System] = []
        try:
            for transport in transports:
                systems += bench.both_builds(partial(self.start_piko, bench, transport, certificate))
            systems += [self.start_peer(bench, name, command, certificate) for name, command in self.peers(report).items()]
            for variant, clients in variants.items():
                for system in systems:
                    if not self.warm(bench, system, clients):
                        report.say(f"{system.name}: its connections were still growing after {WARM_SECONDS_MAX} s")
                values: dict[str, list[Figures]] = {system.name: [] for system in systems}
                while len(values[systems[0].name]) < rounds or report.needs_more_rounds(values):
                    for system in systems:
                        values[system.name].append(self.measure(bench, system, clients, self.options.seconds))
                report.add(self, variant, with_faster_haproxy(values), {})
        finally:
            for system in reversed(systems):
                system.end()

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        self.logs = True
        self.compare(bench, rounds, report, ["auto"], {"all defaults": "http1"})
        self.logs = False
        names = {"http1": "HTTP/1.1", "http2": "HTTP/2"}
        variants = {f"{self.connections} {names[clients]} clients": clients for clients in self.options.clients}
        self.compare(bench, rounds, report, self.options.transports, variants)


class Quiet(Production):
    """A big server whose endpoints get four requests per second each, from clients that name them by SNI."""

    name = "quiet"
    connections = 200
    rate = 200

    def __init__(self, options: Namespace) -> None:
        super().__init__(Namespace(**{**vars(options), "workers": 16, "endpoints": 50}))
        self.logs = True

    def warm(self, bench: Bench, system: System, clients: str) -> bool:
        self.measure(bench, system, clients, 4)
        return True

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        self.compare(bench, rounds, report, ["auto"], {"all defaults": "http1"})
