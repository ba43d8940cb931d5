"""A TLS cluster with open streams of every kind, and what the logs say about their ends.

Each way has an endpoint of its own, so that its lines and counts can be told from the others.
"""

import asyncio
import collections
import contextlib
import dataclasses
import enum
import itertools
import json
import socket
import ssl
import struct

from peer import http2
from peer.http1 import Connection, wait_until
from programs import BIN, Program, metric
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, Member
from support.middlebox import Middlebox
from support.ports import free_port

TRANSPORTS = ("mux", "direct")
TENANT = "acme"
RESET_ON_CLOSE = struct.pack("ii", 1, 0)


class Kind(enum.Enum):
    HTTP1 = "h1"
    HTTP2 = "h2"
    WEBSOCKET = "ws"
    TCP = "tcp"

    @property
    def is_request(self):
        return self in (Kind.HTTP1, Kind.HTTP2)


@dataclasses.dataclass(frozen=True)
class Way:
    kind: Kind
    transport: str
    entrance: Member

    @property
    def endpoint(self):
        return f"ada-{self.kind.value}-{self.transport}-{self.entrance.host[-1]}"


class EndlessService:
    """Ends no response. /flood sends for ever, and an upgrade or any other path stays quiet."""

    def __init__(self, peers):
        self.peers = peers
        self.writers = set()
        self.server = peers.call(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.port = self.server.sockets[0].getsockname()[1]

    async def serve(self, reader, writer):
        self.writers.add(writer)
        with contextlib.suppress(OSError, EOFError):
            while await self.answer(await reader.readuntil(b"\r\n\r\n"), writer):
                pass
            await reader.read()
        self.writers.discard(writer)
        writer.close()

    async def answer(self, head, writer):
        """Returns whether another request may follow."""
        path = head.split()[1]
        if path == b"/probe":
            writer.write(b"HTTP/1.1 204 No Content\r\n\r\n")
            return True
        if b"upgrade: websocket" in head.lower():
            writer.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
            return False
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nContent-Length: 100000000000\r\n\r\n:\n\n")
        while path == b"/flood":
            writer.write(bytes(65_536))
            await writer.drain()
            await asyncio.sleep(0)
        return False

    def crash(self):
        self.peers.call(reset_all(list(self.writers)))

    def close(self):
        self.server.get_loop().call_soon_threadsafe(self.server.close)
        self.crash()


async def reset_all(writers):
    for writer in writers:
        with contextlib.suppress(OSError):
            writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
        writer.transport.abort()


class Site:
    """The agents are at `holder`. Visitors enter there and at `entry`.

    `routed`: "links" or "tunnels", which then pass `router`. `for_tenant`: a tenant owns the endpoints, and not the user ada.
    """

    def __init__(self, stack, peers, folder, backend, flags=(), routed=None, for_tenant=False):
        self.stack, self.folder, self.backend, self.for_tenant = stack, folder, backend, for_tenant
        self.service = EndlessService(peers)
        stack.callback(self.service.close)
        self.router = stack.enter_context(Middlebox(peers))
        self.routed = routed
        flags = ["--io-backend", backend, *flags]
        advertised = ["--proxy.advertise-addr", f"127.0.0.1:{self.router.address[1]}"] if routed == "links" else []
        self.cluster = JoinedCluster(folder, *flags, *advertised, workers=2)
        stack.callback(self.cluster.close)
        self.holder = self.cluster.nodes[0]
        self.router.target = self.holder.address
        self.entry = self.cluster.join(*flags)
        self.ways = [Way(*factors) for factors in itertools.product(Kind, TRANSPORTS, self.cluster.nodes)]
        self.visitors = {}
        self.closed = collections.Counter()
        self.http2_context = ssl.create_default_context(cafile=self.cluster.ca.file)
        self.http2_context.set_alpn_protocols(["h2"])

    def command(self, *words):
        return succeeds(*words, *self.holder.control)

    def start_agents(self):
        if self.for_tenant:
            self.command("tenants", "put", TENANT, "--public")
            credentials = {"token": self.command("tenants", "token", TENANT, "--sub", "ada").strip(), "tenant_id": TENANT}
        else:
            credentials = {"token": self.holder.invite("ada", "--max-endpoints", len(self.ways)).split("~")[0]}
        self.ports = {way: free_port() for way in self.ways if way.kind is Kind.TCP}
        prefix = f"{TENANT}/" * self.for_tenant
        ports = [{"bind_addr": f"this-node:{port}", "endpoint_id": prefix + way.endpoint} for way, port in self.ports.items()]
        done = self.holder.apply({"proxy": {"ports": ports}})
        assert done.returncode == 0, done.stdout + done.stderr
        self.agents = {transport: self._start_agent(transport, credentials) for transport in TRANSPORTS}
        for way in self.ways:
            self.agents[way.transport].wait_log("^connected$", **{"endpoint-id": way.endpoint})

    def _start_agent(self, transport, credentials):
        port = self.router.address[1] if self.routed == "tunnels" else self.cluster.port
        tls = {"root_cas": str(self.cluster.ca.file), "server_name": DOMAIN}
        connect = {"url": f"https://{self.holder.host}:{port}", "tls": tls, "transport": transport, **credentials}
        listeners = [
            {"endpoint_id": way.endpoint, "addr": self.service.port, "protocol": "tcp" if way.kind is Kind.TCP else "http"}
            for way in self.ways
            if way.transport == transport
        ]
        return self._run_agent(transport, connect, listeners)

    def start_roaming_agent(self, endpoint):
        """An agent that knows every node."""
        tls = {"root_cas": str(self.cluster.ca.file), "server_name": DOMAIN}
        urls = [f"https://{node.host}:{self.cluster.port}" for node in self.cluster.nodes]
        connect = {"urls": urls, "tls": tls, "token": self.holder.invite("ada").split("~")[0]}
        self._run_agent("roaming", connect, [{"endpoint_id": endpoint, "addr": self.service.port}])

    def _run_agent(self, name, connect, listeners):
        file = self.folder / f"{name}.yaml"
        file.write_text(json.dumps({"connect": connect, "listeners": listeners, "grace_period": "1s", "io_backend": self.backend}))
        agent = Program([BIN / "piko", "agent", "start", "--config.path", file], f"{name} agent")
        self.stack.callback(agent.kill)
        return agent

    def subscribe(self, node, endpoint):
        host = f"{endpoint}.{DOMAIN}"
        visitor = self.stack.enter_context(node.connect(host))
        visitor.send(f"GET /events HTTP/1.1\r\nHost: {host}\r\nAccept: text/event-stream\r\n\r\n")
        assert visitor.read_until(b"\r\n\r\n").split()[1] == b"200"

    def open_streams(self, path="/events"):
        for way in self.ways:
            wait_until(lambda way=way: self._is_routed(way), DEADLINE, way.endpoint)
            wait_until(lambda way=way: self._open(way, path), DEADLINE, way.endpoint, 0.1)
        for way in self.ways:
            for program in {way.entrance.server, self.holder.server, self.agents[way.transport]}:
                self._wait_lines(program, way, self.closed[way])

    def _open(self, way, path):
        """Closes the stream again if it took the session, because its worker had no data connection yet."""
        before = metric(self.holder, "piko_direct_streams_total")
        with contextlib.ExitStack() as stack:
            visitor = stack.enter_context(self._visit(way, path))
            if way.transport == "mux" or metric(self.holder, "piko_direct_streams_total") > before:
                self.stack.push(stack.pop_all())
                self.visitors[way] = visitor
                return True
            leave(visitor)
        self.closed[way] += 1
        return False

    def _is_routed(self, way):
        return any(name.endswith(way.endpoint) for name in way.entrance.status(f"cluster/nodes/{self.holder.id}")["endpoints"])

    def _visit(self, way, path):
        host, fields = f"{way.endpoint}.{DOMAIN}", []
        if self.for_tenant:
            host, fields = f"forward.{DOMAIN}", [("x-piko-tenant-id", TENANT), ("x-piko-endpoint", way.endpoint)]
        if way.kind is Kind.HTTP2:
            visitor = http2.Peer(way.entrance.address, tls=self.http2_context, name=host, timeout=DEADLINE)
            if path == "/flood":
                visitor.send(http2.settings((4, http2.LARGEST)), http2.frame(http2.WINDOW, payload=http2.LARGEST - 65_535))
            stream = visitor.streams[visitor.begin(http2.head(host, path, fields=fields))]
            assert visitor.until(lambda: stream.status) == 200
            return visitor
        is_raw = way.kind is Kind.TCP
        visitor = Connection((way.entrance.host, self.ports[way]), DEADLINE) if is_raw else way.entrance.connect(host)
        if way.kind is Kind.WEBSOCKET:
            fields += [("Connection", "Upgrade"), ("Upgrade", "websocket")]
        visitor.send("".join([f"GET {path} HTTP/1.1\r\nHost: {host}\r\n", *(f"{name}: {value}\r\n" for name, value in fields), "\r\n"]))
        assert visitor.read_until(b"\r\n\r\n").split()[1] == (b"101" if way.kind is Kind.WEBSOCKET else b"200"), way
        return visitor

    def reset_router(self):
        self.router.peers.call(reset_all([writer for pair in self.router.connections for writer in pair]))

    def ending(self, program, way):
        """The outcome and the cause of the open stream in the program's access log, or None while it has no line."""
        lines = access_lines(program, way)[self.closed[way] :]
        assert len(lines) <= 1, lines
        return (lines[0]["outcome"], lines[0].get("cause")) if lines else None

    def wait_ending(self, program, way):
        self._wait_lines(program, way, self.closed[way] + 1)
        return self.ending(program, way)

    def _wait_lines(self, program, way, count):
        wait_until(lambda: len(access_lines(program, way)) >= count, DEADLINE, lambda: f"a line for {way.endpoint}\n{program.tail()}")


def access_lines(program, way):
    return program.logged("^(request|connection|connection closed)$", **{"endpoint-id": way.endpoint})


def leave(visitor):
    visitor.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_ON_CLOSE)
    visitor.__exit__()
