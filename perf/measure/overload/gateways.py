"""Piko or haproxy with two customers: Ada brings the load, and Bob is her neighbour.

Each node has a network namespace and a cgroup. Visitors, agents and services share the runner's namespace, and have no limits.
Visitors enter at the first node, and agents connect to the last.
"""

import json
import socket
import ssl
from collections import Counter
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException, HTTPResponse

from .. import peer_tls
from ..deployment import DOMAIN, printed_words
from ..network import succeed
from ..processes import Program
from ..systems import PEERS, Bench, find_program
from .cgroups import Group

RUNNER = "10.0.0.254"
# perf/crowd.c connects from these addresses.
VISITORS = "10.0.0.192/28"
PROXY_PORT, UPSTREAM_PORT, ADMIN_PORT, STREAM_PORT = 8000, 8001, 8002, 8100


@dataclass(frozen=True)
class Variant:
    workers: int = 2
    nodes: int = 1
    backend: str = "auto"
    has_tls: bool = True


VARIANTS = {
    "default": Variant(),
    "epoll": Variant(backend="epoll"),
    "one-worker": Variant(workers=1),
    "no-tls": Variant(has_tls=False),
    "two-nodes": Variant(nodes=2),
}


def make_network() -> None:
    """Prepares the runner's new namespace."""
    succeed("ip", "link", "set", "lo", "up")
    succeed("ip", "link", "add", "switch", "up", "address", "02:00:00:00:00:01", "type", "bridge")
    succeed("ip", "address", "add", f"{RUNNER}/24", "dev", "switch")
    succeed("ip", "route", "replace", "10.0.0.0/24", "dev", "switch", "congctl", "cubic")
    succeed("ip", "route", "add", "local", VISITORS, "dev", "lo")
    succeed("sysctl", "-q", "net.ipv4.tcp_tw_reuse=1", "net.ipv4.ip_local_port_range=11000 65000")
    # All namespaces share the kernel's TCP memory. Large buffers here would leave the nodes less than real ones have.
    succeed("sysctl", "-q", "net.ipv4.tcp_wmem=4096 16384 262144", "net.ipv4.tcp_rmem=4096 131072 262144")


class Node:
    def __init__(self, bench: Bench, number: int, cleanup: ExitStack) -> None:
        self.address = f"10.0.0.{number}"
        holder = bench.start("namespace", ["unshare", "--net", "sh", "-c", "echo ready >&2; exec cat"])
        holder.wait_for("ready")
        enter = ["nsenter", "--net", "--target", holder.pid]
        succeed("ip", "link", "add", f"node{number}", "master", "switch", "up", "type", "veth", "peer", "uplink", "netns", holder.pid)
        cleanup.callback(succeed, "ip", "link", "delete", f"node{number}")
        succeed(*enter, "ip", "link", "set", "lo", "up")
        succeed(*enter, "ip", "link", "set", "uplink", "address", f"02:00:00:00:01:{number:02}", "up")
        succeed(*enter, "ip", "address", "add", f"{self.address}/24", "dev", "uplink")
        succeed(*enter, "ip", "route", "replace", "10.0.0.0/24", "dev", "uplink", "congctl", "cubic")
        self.group = cleanup.enter_context(closing(Group(str(number))))
        self.prefix = [*self.group.prefix(), *enter]

    def ask_admin(self, path: str) -> str | None:
        """The body, or None if the request failed or took 5 seconds."""
        try:
            with closing(HTTPConnection(self.address, ADMIN_PORT, timeout=5)) as connection:
                connection.request("GET", path, headers={"Host": "localhost"})
                response = connection.getresponse()
                return response.read().decode() if response.status == 200 else None
        except (OSError, HTTPException):
            return None


class Gateway:
    """What visitors see of either system."""

    def __init__(self, bench: Bench, variant: Variant, cleanup: ExitStack) -> None:
        self.bench = bench
        self.variant = variant
        self.service_port: int = bench.service_port
        self.heavy_owners = ["ada"]
        self.scheme = "https" if variant.has_tls else "http"
        self.certificate = peer_tls.make_certificate(bench.folder)
        self.nodes = [Node(bench, number + 1, cleanup) for number in range(variant.nodes)]
        self.agents: list[Program] = []
        self.contexts = {protocol: ssl.create_default_context(cafile=self.certificate) for protocol in ("http/1.1", "h2")}
        for protocol, context in self.contexts.items():
            context.set_alpn_protocols([protocol])

    def limit_cpu(self, cores: float | None) -> None:
        for node in self.nodes:
            node.group.limit_cpu(cores)

    def connect(self, port: int, timeout: float) -> socket.socket:
        with ExitStack() as on_failure:
            peer = on_failure.enter_context(socket.socket())
            # A slow link has few bytes in flight.
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32768)
            peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            peer.settimeout(timeout)
            peer.connect((self.nodes[0].address, port))
            on_failure.pop_all()
        return peer

    def visit(self, endpoint: str, timeout: float, protocol: str = "http/1.1") -> socket.socket:
        peer = self.connect(PROXY_PORT, timeout)
        return self.contexts[protocol].wrap_socket(peer, server_hostname=f"{endpoint}.{DOMAIN}") if self.variant.has_tls else peer

    def serves(self, endpoint: str) -> bool:
        """Whether a new visitor gets an answer, and waits less than a second at each step."""
        try:
            with self.visit(endpoint, timeout=1) as peer, HTTPResponse(peer) as response:
                peer.sendall(f"GET /small HTTP/1.1\r\nHost: {endpoint}.{DOMAIN}\r\n\r\n".encode())
                response.begin()
                response.read()
                return response.status == 200
        except (OSError, HTTPException):
            return False


class Piko(Gateway):
    def start(self, upload_port: int) -> None:
        config: dict[str, object] = {"proxy.bind_addr": f":{PROXY_PORT}"}
        stream_port = {"bind_addr": f":{STREAM_PORT}"}
        if self.variant.has_tls:
            config |= {"server.domain": DOMAIN, "proxy.tls.cert": str(self.certificate), "proxy.tls.key": str(self.certificate)}
            config |= {"proxy.ports": [{**stream_port, "route": "agents"}]}
        else:
            config |= {"trusted_proxies": [VISITORS], "proxy.ports": [{**stream_port, "endpoint_id": "ada-streams"}]}
        path = self.bench.folder / "server.yaml"
        path.write_text(json.dumps(config))
        first, *others = self.nodes
        self.start_node(first, "--config.path", path)
        for node in others:
            join = printed_words(self.bench, "server", "invite-node", "--address", first.address, *self.control_flags(first))
            self.start_node(node, *join[2:])
        self.tokens = {user: self.invite(user) for user in (*self.heavy_owners, "bob", "eve") if self.variant.has_tls}
        uploads = {"endpoint_id": "ada-uploads", "addr": f"127.0.0.1:{upload_port}"}
        streams = {"endpoint_id": "ada-streams", "addr": f"127.0.0.1:{self.service_port}", "protocol": "tcp"}
        if self.variant.has_tls:
            streams["port"] = "any"
        self.agents = [self.start_agent("ada", uploads, streams), self.start_agent("bob")]
        self.agents[0].wait_for(r'(?s)("connected".*?){3}')
        for owner in self.heavy_owners[1:]:
            self.agents.append(self.start_agent(owner))
            self.agents[-1].wait_for('"connected"')

    def control_flags(self, node: Node) -> list[object]:
        return ["--server.control-socket", self.bench.folder / f"{node.address}.sock"]

    def state_flags(self, node: Node) -> list[object]:
        return ["--server.state-dir", self.bench.folder / f"state-{node.address}"] if self.variant.has_tls else []

    def start_node(self, node: Node, *words: object) -> None:
        flags = [*self.state_flags(node), *self.control_flags(node), "--admin.bind-addr", f":{ADMIN_PORT}"]
        flags += ["--server.workers", self.variant.workers, "--io-backend", self.variant.backend]
        self.bench.start("server", [*node.prefix, self.bench.binaries / "piko", "server", *words, *flags]).wait_for('"server ready"')

    def invite(self, user: str) -> str:
        words = printed_words(self.bench, "users", "invite", user, "--port", "any", *self.control_flags(self.nodes[0]))
        return words[words.index("--token") + 1].partition("~")[0]

    def start_agent(self, user: str, *more_listeners: dict[str, str]) -> Program:
        address = self.nodes[-1].address
        connect: dict[str, object] = {"url": f"http://{address}:{UPSTREAM_PORT}"}
        if self.variant.has_tls:
            tls = {"root_cas": str(self.certificate), "server_name": DOMAIN}
            connect = {"url": f"https://{address}:{PROXY_PORT}", "token": self.tokens[user], "tls": tls}
        listeners = [{"endpoint_id": user, "addr": f"127.0.0.1:{self.service_port}"}, *more_listeners]
        path = self.bench.folder / f"{user}.yaml"
        path.write_text(json.dumps({"connect": connect, "listeners": listeners, "grace_period": "1s"}))
        agent: Program = self.bench.start(f"agent-{user}", [self.bench.binaries / "piko", "agent", "start", "--config.path", path])
        return agent

    def logged(self, message: str) -> Counter[str]:
        """How often the agents logged this for each endpoint."""
        lines = [line for agent in self.agents for line in agent.log_path.read_text().splitlines() if f'"msg":"{message}"' in line]
        return Counter(json.loads(line)["endpoint-id"] for line in lines)

    def dropped_tunnels(self) -> int:
        replaced = {endpoint for endpoint, count in self.logged("connected").items() if count > 1}
        return len(replaced | set(self.logged("connection to server lost")))


class Haproxy(Gateway):
    """With TLS, the hops speak HTTP/2 to each other. That needs the least CPU time and memory."""

    def start(self, upload_port: int) -> None:
        service = f"127.0.0.1:{self.service_port}"
        tls = f"{peer_tls.connecting('haproxy', self.certificate)} alpn h2" if self.variant.has_tls else ""
        # Bob's agent has ports of its own.
        bob_offset = 1000
        self.agents = [
            self.start_hop([], 1, {**dict.fromkeys(self.heavy_owners, service), "ada-uploads": f"127.0.0.1:{upload_port}"}, service),
            self.start_hop([], 1, {"bob": service}, service, bob_offset),
        ]
        address = RUNNER
        for node in reversed(self.nodes):
            ports = dict.fromkeys([*self.heavy_owners, "ada-uploads"], PROXY_PORT)
            ports["bob"] = PROXY_PORT + (bob_offset if address == RUNNER else 0)
            targets = {endpoint: f"{address}:{port} {tls}" for endpoint, port in ports.items()}
            self.start_hop(node.prefix, self.variant.workers, targets, f"{address}:{STREAM_PORT}")
            address = node.address

    def start_hop(self, prefix: list[object], threads: int, targets: dict[str, str], stream_target: str, port_offset: int = 0) -> Program:
        template = (PEERS / "haproxy-overload.cfg").read_text()
        config = template.format(
            threads=threads,
            port=PROXY_PORT + port_offset,
            admin_port=ADMIN_PORT + port_offset,
            stream_port=STREAM_PORT + port_offset,
            stream_target=stream_target,
            accept_tls=f"{peer_tls.accepting('haproxy', self.certificate)} alpn h2,http/1.1" if self.variant.has_tls else "",
            backends="".join(f"backend {endpoint}\n    server next {target}\n" for endpoint, target in targets.items()),
        )
        path = self.bench.folder / f"haproxy-{self.bench.started}.cfg"
        path.write_text(config)
        hop: Program = self.bench.start("haproxy", [*prefix, find_program("haproxy"), "-db", "-f", path])
        return hop
