"""The scenario `far-nodes`: Bob's small requests beside Ada's downloads, through two nodes that a long, lossy path joins."""

import ssl
import statistics
import threading
import time
from argparse import Namespace
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPResponse, HTTPSConnection

from . import machine, peer_tls
from .deployment import AGENTS, DOMAIN, PEER_LOGS, Deployment, hosts, printed_words, wait_for_route
from .limits import earlier_name
from .network import Conditions, LongPath, build_wire, can_make_namespaces
from .processes import Failure, Program, free_port
from .production import Figures
from .report import Report
from .systems import Bench, System

DOWNLOADS = 8
# TCP needs this long to find the path's speed.
WARM_SECONDS = 3
REQUESTS_PER_SECOND = 4
# The seconds between the starts of two downloads.
VARIANTS = {"downloads start together": 0.0, "a download starts each second": 1.0}


class Visit:
    """One round's visitors."""

    def __init__(self, bench: Bench, system: System) -> None:
        self.system = system
        self.context = ssl.create_default_context(cafile=peer_tls.make_certificate(bench.folder))
        self.received = [0] * DOWNLOADS
        self.is_over = threading.Event()

    def connect(self) -> closing[HTTPSConnection]:
        connection = HTTPSConnection("127.0.0.1", self.system.port, timeout=120, context=self.context)
        connection.connect()
        return closing(connection)

    def get(self, connection: HTTPSConnection, user: str, size: int) -> HTTPResponse:
        connection.request("GET", f"/bytes/{size}", headers={"Host": hosts(user)[0]})
        response = connection.getresponse()
        if response.status != 200:
            raise Failure(f"{self.system.name}: {user} got status {response.status}")
        return response

    def download(self, number: int) -> None:
        with self.connect() as connection:
            while not self.is_over.is_set():
                response = self.get(connection, "ada", 16 << 20)
                while not self.is_over.is_set() and (data := response.read(16_384)):
                    self.received[number] += len(data)

    def time_request(self) -> float:
        """In milliseconds, without the visitor's handshake."""
        with self.connect() as connection:
            began = time.monotonic()
            self.get(connection, "bob", 4096).read()
            return (time.monotonic() - began) * 1000

    def run(self, pause: float, seconds: float) -> Figures:
        count = max(1, int(seconds * REQUESTS_PER_SECOND))
        downloads, requests = [], []
        with ThreadPoolExecutor(DOWNLOADS + count) as pool:
            try:
                for number in range(DOWNLOADS):
                    downloads.append(pool.submit(self.download, number))
                    time.sleep(pause)
                time.sleep(WARM_SECONDS)
                began, before = time.monotonic(), sum(self.received)
                for _ in range(count):
                    requests.append(pool.submit(self.time_request))
                    time.sleep(1 / REQUESTS_PER_SECOND)
                rate = (sum(self.received) - before) / (time.monotonic() - began)
                delays = [request.result() for request in requests]
            finally:
                self.is_over.set()
        for download in downloads:
            download.result()
        return {"p50_ms": statistics.median(delays), "longest_ms": max(delays), "downloads_kb_s": rate / 1000}


class FarNodes(Deployment):
    name = "far-nodes"
    columns = ["p50_ms", "longest_ms", "downloads_kb_s"]
    compared = columns

    def __init__(self, options: Namespace) -> None:
        super().__init__(options)
        self.title += f", 150 ms with 1 % loss, 4 KiB beside {DOWNLOADS} downloads"

    def start_nodes(self, bench: Bench, path: LongPath) -> System:
        certificate, port = peer_tls.make_certificate(bench.folder), free_port()
        state = bench.folder / f"state-{bench.started}"
        flags = ["--domain", DOMAIN, f"--proxy.bind-addr=:{port}", f"--proxy.tls.cert={certificate}", f"--proxy.tls.key={certificate}"]
        roles = {"server": self.start_node(bench, state, *flags)}
        control = ["--server.control-socket", state.with_suffix(".sock")]
        join = printed_words(bench, "server", "invite-node", "--address", path.server.address, *control)[2:]
        with path.agent.entered():
            state = bench.folder / f"state-{bench.started}"
            roles["node"] = self.start_node(bench, state, *join, "--address", path.agent.address)
            for user, role in AGENTS.items():
                roles[role] = self.start_agent(bench, user, state, f"https://{path.agent.address}:{port}")
        return System("piko-default", port, roles, "https")

    def start_haproxy(self, bench: Bench, path: LongPath) -> System:
        certificate = peer_tls.make_certificate(bench.folder)
        accepting, connecting = peer_tls.accepting("haproxy", certificate), peer_tls.connecting("haproxy", certificate)
        roles: dict[str, Program] = {}

        def hop(role: str, target: str, more_binds: str = "") -> int:
            backends = "".join(f"backend {hosts(user)[0]}\n    server next {target}\n" for user in AGENTS)
            values = {"accept_tls": accepting + more_binds, "backends": backends, "log": PEER_LOGS["haproxy"]}
            roles[role], port = bench.peer_hop("haproxy-production", role, 0, self.options.workers, **values)
            return int(port)

        with path.agent.entered():
            agent_port = hop("agent", f"127.0.0.1:{bench.service_port}")
            node = f"{path.agent.address}:443"
            hop("node", f"127.0.0.1:{agent_port} {connecting}", f"\n    bind {node} {accepting}")
        return System("haproxy", hop("server", f"{node} {connecting}"), roles, "https")

    def once(self, bench: Bench, start: Callable[[Bench, LongPath], System], pause: float) -> Figures:
        """Each round has a new network, because cancelled downloads leave their bytes on the path."""
        path = LongPath(bench.folder, bench.folder / "wire", 0.15, Conditions([], "cubic", 0))
        try:
            with bench.service_at(path.agent), path.server.entered():
                system = start(bench, path)
                path.programs += system.roles.values()
                for user in AGENTS:
                    wait_for_route(bench, "127.0.0.1", system.port, hosts(user)[0])
                path.lose(10)
                return Visit(bench, system).run(pause, 3 * self.options.seconds)
        finally:
            path.end()

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        if not can_make_namespaces():
            report.say("far-nodes: left out, because it may not create network namespaces here. Run it as root.\n")
            return
        machine.install_missing({"ip": "iproute2", "nft": "nftables", "sysctl": "procps"})
        build_wire(bench.folder)
        starts: dict[str, Callable[[Bench, LongPath], System]] = {"piko-default": self.start_nodes}
        if "haproxy" in self.options.peers:
            starts["haproxy"] = self.start_haproxy
        if bench.earlier:
            starts[earlier_name("piko-default")] = partial(bench.on_earlier, self.start_nodes)
        for variant, pause in VARIANTS.items():
            values = {name: [self.once(bench, start, pause) for _ in range(rounds)] for name, start in starts.items()}
            report.add(self, variant, values, {})
