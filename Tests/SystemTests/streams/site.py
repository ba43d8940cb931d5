"""Two joined TLS nodes with agents of every kind. All agents start at the holder, and visitors enter at both nodes."""

import dataclasses
import enum
import json
import socket
import ssl

from peer.http1 import wait_until
from programs import BIN, Program
from streams.agents import FLEET, PATIENCE, Agent, Make, Path
from streams.ends import DEADLINE, Wire
from streams.http2 import HTTP2Wire
from streams.service import Service
from support.domain import succeeds
from support.joined import DOMAIN, JoinedCluster, Member
from support.ports import free_port

NODE_HOSTS = ["127.0.0.1", "127.0.0.2"]


class Kind(enum.Enum):
    PORT = "TCP port"
    CONNECT = "piko connect"
    WEBSOCKET = "WebSocket"
    DOWNLOAD = "download"
    UPLOAD = "upload"

    @property
    def is_raw(self):
        return self in (Kind.PORT, Kind.CONNECT)


@dataclasses.dataclass(frozen=True)
class Way:
    """One combination of the factors."""

    kind: Kind
    agent: Agent
    path: Path
    entrance: Member
    is_http2: bool = False

    @property
    def endpoint(self):
        if self.path is Path.ZERO_COPY:
            return f"{self.agent.name}-zero"
        return f"{self.agent.name}-{'tcp' if self.kind.is_raw else 'web'}"

    def __str__(self):
        kind = self.kind.value + " over HTTP/2" * self.is_http2
        return f"{kind}, {self.path.value}, {self.agent.make.value} agent, entering at {self.entrance.host}"


class Site:
    def __init__(self, stack, folder, backend, flags=(), token_ttl="1h", hosts=NODE_HOSTS):
        self.stack, self.folder, self.backend = stack, folder, backend
        self.service = Service()
        stack.callback(self.service.close)
        # Quiet uploads would otherwise run into their own limit.
        flags = ["--io-backend", backend, "--proxy.http.read-timeout", "5m", *flags]
        self.cluster = JoinedCluster(folder, *flags, workers=2)
        stack.callback(self.cluster.close)
        self.http2_context = ssl.create_default_context(cafile=self.cluster.ca.file)
        self.http2_context.set_alpn_protocols(["h2"])
        self.holder = self.cluster.nodes[0]
        self._issue_tokens(token_ttl)
        # The other node joins later, so every agent ends up at the holder.
        self.agents = self.start_agents(FLEET, hosts)
        self.other = self.cluster.join(*flags)
        self.nodes = [self.holder, self.other]
        for node in self.nodes:
            node.server.expected_errors.append('"msg":"request')
        self.ways = [way for agent in self.agents for node in self.nodes for way in self._ways(agent, node)]
        self._open_ports()
        self.forwards = [self._start_forward(node) for node in self.nodes]
        self.wait_served(self.ways)

    def _issue_tokens(self, token_ttl):
        key = self.folder / "fleet.key"
        key.touch(0o600)
        key.write_text(succeeds("token", "key"))
        self.apply({"fleet": {"key_file": [str(key)], "token_ttl": token_ttl}})
        self.enrolment = self.folder / "enrolment"
        self.enrolment.write_text(succeeds("fleet", "key", "--key-file", key, "--prefix", "pump", "--jti", "image"))
        self.agent_token, self.client_token = self.holder.invite("ada", "--reach", "pump-*").split("~")

    @staticmethod
    def _ways(agent, node):
        ways = [Way(kind, agent, agent.path, node) for kind in Kind]
        if agent.make is Make.USER:
            # HTTP/2 ends at the entrance, so one make of agent is enough.
            ways += [Way(kind, agent, agent.path, node, is_http2=True) for kind in Kind if not kind.is_raw]
        if "zero" in agent.listeners:
            # Only the streams of a TCP port may leave TLS.
            ways.append(Way(Kind.PORT, agent, Path.ZERO_COPY, node))
        return ways

    def _open_ports(self):
        public = {endpoint: free_port() for endpoint in sorted({way.endpoint for way in self.ways if way.kind is Kind.PORT})}
        entries = [{"bind_addr": f"this-node:{port}", "endpoint_id": name} for name, port in public.items()]
        self.apply({"proxy": {"ports": entries, **PATIENCE}})
        self.ports = {way: public[way.endpoint] for way in self.ways if way.kind is Kind.PORT}
        self.ports |= {way: free_port() for way in self.ways if way.kind is Kind.CONNECT}

    def _start_forward(self, node):
        ways = [way for way in self.ways if way.kind is Kind.CONNECT and way.entrance is node]
        ports = [{"addr": f"{node.host}:{self.ports[way]}", "endpoint_id": way.endpoint} for way in ways]
        tls = {"root_cas": str(self.cluster.ca.file), "server_name": f"forward.{DOMAIN}"}
        connect = {"url": f"https://{node.host}:{self.cluster.port}", "token": self.client_token, "tls": tls}
        file = self.folder / f"forward-{node.host}.yaml"
        file.write_text(json.dumps({"ports": ports, "connect": connect, "io_backend": self.backend}))
        forward = Program([BIN / "piko", "forward", "start", "--config.path", file], f"forward to {node.host}")
        self.stack.callback(forward.kill)
        return forward

    def start_agents(self, fleet, hosts):
        agents = [Agent(self, make, path, hosts) for make, path in fleet]
        for agent in agents:
            self.stack.callback(agent.close)
        for agent in agents:
            agent.wait_connected()
        return agents

    def apply(self, settings):
        done = self.holder.apply(settings)
        assert done.returncode == 0, done.stdout + done.stderr

    def ask(self, way, line, *fields):
        """Connects as a visitor, and sends a request's head."""
        host = f"{way.endpoint}.{DOMAIN}"
        if way.is_http2:
            return HTTP2Wire(Wire(socket.create_connection(way.entrance.address, DEADLINE), self.http2_context, host), host, line, fields)
        if way.kind.is_raw:
            wire = Wire(socket.create_connection((way.entrance.host, self.ports[way]), DEADLINE))
        else:
            wire = Wire(socket.create_connection(way.entrance.address, DEADLINE), self.cluster.context, host)
        wire.send("\r\n".join([f"{line} HTTP/1.1", f"Host: {host}", *fields, "", ""]).encode())
        return wire

    def failure(self, way):
        """Sends a short request on a new connection. Returns what went wrong, if anything."""
        try:
            wire = self.ask(way, "POST /probe" if way.kind is Kind.UPLOAD else "GET /probe", "Content-Length: 0")
            with wire.socket:
                head = wire.head()
        except (OSError, EOFError) as error:
            return f"{way}: {error!r}"
        return None if head.startswith("http/1.1 204") else f"{way}: {head!r}"

    def wait_served(self, ways):
        for way in ways:
            wait_until(lambda: not self.failure(way), DEADLINE, lambda: self.failure(way))
