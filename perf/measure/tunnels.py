"""The scenarios `tunnels` and `mixed-tcp`: one node with --domain and default settings, beside OpenSSH's `ssh -R`.

For HTTPS, nginx stands in front of a forwarded port, with kept connections and a buffered log. It counts as part of the server.
"""

import os
import socket
import subprocess
import time
from argparse import Namespace
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from . import loads, machine, peer_tls
from .deployment import PEER_LOGS, Deployment, Load, agent_flags, hosts, with_both_nodes
from .processes import Failure, free_port
from .production import BACKENDS, Figures
from .report import Report, against_fastest
from .systems import Bench, System, find_program

PACKAGES = {"sshd": "openssh-server", "ssh": "openssh-client"}
SHORT = "short TCP connections"
# Of Piko's CPU time for those over that of ssh.
SHORT_RATIO_MAX = 1.3
LARGE_BYTES = 16 << 20
WARM_SECONDS = 0.05


class Tunnels(Deployment):
    name = "tunnels"
    ranked = "cpu_us"

    def __init__(self, options: Namespace) -> None:
        super().__init__(Namespace(**{**vars(options), "seconds": options.short_seconds}))
        self.title = f"--domain, {options.workers} workers, default logs, {options.short_rounds} rounds of {options.short_seconds} s"
        # A system's own port has HTTPS.
        self.tcp_ports: dict[System, int] = {}

    def start_node_and_agents(self, bench: Bench) -> System:
        tcp_port = free_port()
        server, state, port = self.start_first_node(bench, proxy={"ports": [{"bind_addr": f"127.0.0.1:{tcp_port}", "route": "agents"}]})
        flags = [f"127.0.0.1:{bench.service_port}", *agent_flags(bench, "ada", state, port, "--port", tcp_port), "--grace-period", "1s"]
        roles = {"server": server, "agent": self.launch(bench, "agent", "http", "ada-0", *flags)}
        roles["tcp-agent"] = self.launch(bench, "agent", "tcp", "ada-tcp", *flags, "--port", tcp_port)
        for role in "agent", "tcp-agent":
            roles[role].wait_for('"connected"')
        system = System("piko-default", port, roles, "https")
        self.tcp_ports[system] = tcp_port
        return system

    def start_ssh(self, bench: Bench) -> System:
        key, tcp_port, ssh_port = bench.folder / f"key-{bench.started}", free_port(), free_port()
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
        Path("/run/sshd").mkdir(exist_ok=True)
        settings = [f"ListenAddress=127.0.0.1:{ssh_port}", f"AuthorizedKeysFile={key}.pub", "PasswordAuthentication=no"]
        settings += ["StrictModes=no", "PidFile=none"]
        server = bench.start("sshd", [find_program("sshd"), "-De", "-f/dev/null", "-h", key, *(f"-o{one}" for one in settings)])
        server.wait_port(ssh_port)
        settings = ["StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "ExitOnForwardFailure=yes", "BatchMode=yes"]
        settings += ["Ciphers=aes128-gcm@openssh.com"]
        command = ["ssh", "-N", "-F/dev/null", "-i", key, "-p", ssh_port, *(f"-o{one}" for one in settings)]
        agent = bench.start("ssh", [*command, "-R", f"127.0.0.1:{tcp_port}:127.0.0.1:{bench.service_port}", "127.0.0.1"])
        agent.wait_port(tcp_port)
        backends = BACKENDS["nginx"].format(host=hosts("ada")[0], target=f"127.0.0.1:{tcp_port}")
        tls = peer_tls.accepting("nginx", peer_tls.make_certificate(bench.folder))
        front, port = bench.peer_hop(
            "nginx-production", "front", 0, self.options.workers, accept_tls=tls, backends=backends, log=PEER_LOGS["nginx"])
        system = System("ssh-R", port, {"server": server, "node": front, "agent": agent}, "https")
        self.tcp_ports[system] = tcp_port
        return system

    def tcp_side(self, system: System) -> System:
        roles = {"server": system.roles["server"], "agent": system.roles.get("tcp-agent", system.roles["agent"])}
        return System(system.name, self.tcp_ports[system], roles)

    def tcp(self, mode: str, bench: Bench, system: System, **options: int) -> Figures:
        result, shares = loads.load(bench, self.tcp_side(system), mode, self.options.seconds, warmup=WARM_SECONDS, **options)
        return dict(loads.figures(result, with_both_nodes(shares), bulk=mode == "down"))

    def jobs(self) -> dict[str, Load]:
        https = partial(self.browse, endpoints=1)
        # The download comes last, because it changes how the endpoint's next connections are carried.
        return {
            "HTTPS, 64 visitors": https,
            "HTTPS, 500 requests a second": partial(https, connections=16, rate=500),
            "a new TLS connection": partial(https, kind="connect", connections=16),
            SHORT: partial(self.tcp, "close", connections=16, bytes=loads.SMALL_BYTES),
            "bulk TCP": partial(self.tcp, "down"),
        }

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        if os.geteuid() != 0:
            report.say(f"{self.name}: left out, because sshd needs root. Run it as root.\n")
            return
        machine.install_missing(PACKAGES)
        with ExitStack() as started:
            systems = [*bench.both_builds(partial(self.start_node_and_agents, bench)), self.start_ssh(bench)]
            for system in systems:
                started.callback(system.end)
            for name, load in self.jobs().items():
                for system in systems:
                    load(bench, system)
                self.measure(bench, self.options.short_rounds, report, systems, name, load)
                if name == SHORT:
                    short = against_fastest(report.results[-1]["ratios"], "cpu_us")[0]["median"]
                    if short > SHORT_RATIO_MAX:
                        report.results[-1]["failures"][SHORT] = f"over {SHORT_RATIO_MAX} times the CPU time of ssh"
                        report.say(f"FAILED: {SHORT} need over {SHORT_RATIO_MAX} times the CPU time of ssh.\n")


def fetch(system: System, size: int) -> None:
    with socket.create_connection(("127.0.0.1", system.port), timeout=20) as connection, connection.makefile("rb") as reader:
        connection.sendall(f"GET /bytes/{size} HTTP/1.1\r\nHost: {loads.HOST}\r\nConnection: close\r\n\r\n".encode())
        while reader.readline().strip():
            pass
        if len(reader.read(size)) != size:
            raise Failure(f"{system.name} cut a response of {size} bytes")


class MixedTCP(Tunnels):
    """One client makes short connections to the TCP port, with downloads of 16 MiB between them. The time of both counts."""

    name = "mixed-tcp"

    def with_downloads(self, period: int, bench: Bench, system: System) -> Figures:
        side = self.tcp_side(system)
        before, count = loads.Sample(side), 0
        while time.monotonic() - before.time < self.options.seconds:
            for size in [loads.SMALL_BYTES] * (period - 1) + [LARGE_BYTES]:
                fetch(side, size)
            count += period
        after = loads.Sample(side)
        return dict(loads.figures({"exchanges": count, "seconds": after.time - before.time}, after.shares_since(before)))

    def jobs(self) -> dict[str, Load]:
        return {f"a download in every {period} connections": partial(self.with_downloads, period) for period in (20, 200)}
