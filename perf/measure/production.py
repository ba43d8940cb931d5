"""The scenario `production`: TLS from the client to the agent, several workers, many endpoints and default settings.

Each peer has as many threads as Piko has workers, and a backend for each endpoint on both hops. No system logs requests.
"""

import json
import os
import re
import subprocess
import time
from argparse import Namespace
from pathlib import Path

from . import loads, peer_tls
from .processes import Failure, Program, memory
from .report import Report
from .systems import Bench, System

CONNECTIONS = 64
WARM_SECONDS_MAX = 60
STEADY_GROWTH = 1.05  # in two runs of the load
BACKENDS = {
    "haproxy": "backend {host}\n    server next 127.0.0.1:{port} {tls}\n",
    "nginx": "upstream {host} {{ server 127.0.0.1:{port}; keepalive 64; keepalive_timeout 300s; keepalive_requests 1000000000; }}\n",
}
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


class Production:
    name = "production"
    columns = ["rate", "server_us", "agent_us", "cpu_us", "p99", "descriptors", "server_mb", "agent_mb", "agent_connections", "packets"]
    compared = ["cpu_us", "p99"]

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.title = f"TLS, {options.workers} workers, {options.endpoints} endpoints, responses of 4 KiB"
        # By system: the port on which its two hops meet.
        self.link_ports: dict[str, int] = {}

    def start_piko(self, bench: Bench, transport: str, certificate: Path) -> System:
        flags = [f"--{port}.tls.{part}={certificate}" for port in ("proxy", "upstream") for part in ("cert", "key")]
        server, proxy_port, upstream_port = bench.start_server(self.options.workers, flags)
        listener = {"addr": f"127.0.0.1:{bench.service_port}", "access_log": {"disable": True}}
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
        self.link_ports[name] = upstream_port
        return System(name, proxy_port, {"server": server, "agent": agent}, "https")

    def start_peer(self, bench: Bench, program: str, certificate: Path) -> System:
        def hop(role: str, target: int, threads: int, tls: str) -> tuple[Program, int]:
            hosts = (f"e{index}.example" for index in range(self.options.endpoints))
            backends = "".join(BACKENDS[program].format(host=host, port=target, tls=tls) for host in hosts)
            values = {"accept_tls": peer_tls.accepting(program, certificate), "connect_tls": tls, "scheme": "https" if tls else "http"}
            started: tuple[Program, int] = bench.peer_hop(f"{program}-production", role, target, threads, backends=backends, **values)
            return started

        agent, agent_port = hop("agent", bench.service_port, 1, "")
        server, port = hop("server", agent_port, self.options.workers, peer_tls.connecting(program, certificate))
        self.link_ports[program] = agent_port
        return System(program, port, {"server": server, "agent": agent}, "https")

    def measure(self, bench: Bench, system: System, clients: str, seconds: float) -> Figures:
        """Runs the load once. Descriptors and memory are read while its clients are still connected."""
        server, agent = system.roles["server"], system.roles["agent"]
        before = link_packets(self.link_ports[system.name])
        command = [bench.tools / "browsers", system.port, clients, CONNECTIONS, self.options.endpoints, seconds]
        load = bench.start("browsers", command)
        try:
            load.wait_for("begin\n", load.output_path, timeout=120)
            began = loads.Sample(system)
            time.sleep(max(0, seconds - 0.02))
            load.wait_for("end\n", load.output_path)
            shares = loads.Sample(system).shares_since(began)
            result = json.loads(load.wait_for(r"\{.*\}\n", load.output_path).group(0))
            system.check_members()
            after = link_packets(self.link_ports[system.name])
            return {
                **loads.figures(result, shares),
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

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        certificate = peer_tls.make_certificate(bench.folder)
        systems: list[System] = []
        try:
            systems += [self.start_piko(bench, transport, certificate) for transport in self.options.transports]
            systems += [self.start_peer(bench, program, certificate) for program in BACKENDS if program in self.options.peers]
            for clients in self.options.clients:
                for system in systems:
                    if not self.warm(bench, system, clients):
                        report.say(f"{system.name}: its connections were still growing after {WARM_SECONDS_MAX} s")
                values: dict[str, list[Figures]] = {system.name: [] for system in systems}
                for _ in range(rounds):
                    for system in systems:
                        values[system.name].append(self.measure(bench, system, clients, self.options.seconds))
                report.add(self, f"{CONNECTIONS} {'HTTP/2' if clients == 'http2' else 'HTTP/1.1'} clients", values, {})
        finally:
            for system in reversed(systems):
                system.end()
