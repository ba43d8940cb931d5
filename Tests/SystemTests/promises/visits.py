"""Visitors, what they keep open during a transition, and the service that answers them."""

import asyncio
import contextlib
import enum
import random
import socket
import ssl
from dataclasses import dataclass, replace

from peer import http1
from peer.direct import TcpStream
from peer.http1 import Connection, Message
from support.joined import DEADLINE, DOMAIN
from support.logins import WEBSOCKET

CLOSED = 0  # in place of a status: the connection ended without an answer
CONTENT = random.Random(1).randbytes(1_500_000)


class NotYet(AssertionError):
    """An outage, which may pass. Any other failed assertion is a broken promise."""


def soon(condition, complaint):
    if not condition:
        raise NotYet(complaint)


def tls_context():
    """Most hosts of these tests have no certificate of their own."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


TLS = tls_context()


async def start_service(name):
    """Names itself, and repeats the request's target and headers. It also echoes on a WebSocket, and sends /bytes/COUNT."""

    async def answer(stream):
        while True:
            request = await http1.read_message(stream)
            headers = [("Service", name), ("Seen-Target", request.target), ("X-Internal", "1")]
            headers += [(f"Seen-{field}", value) for field, value in request.headers]
            if request.has("upgrade"):
                await stream.write(http1.response(101, "Switching Protocols", [*headers, *WEBSOCKET[:2]], length=False))
                while data := await stream.read():
                    await stream.write(data)
                return
            if request.target.startswith("/bytes/"):
                body = CONTENT[: int(request.target.removeprefix("/bytes/"))]
                return await stream.write(http1.response(headers=[*headers, ("Connection", "close")], body=body))
            is_refused = request.target == "/refuse" or request.target == "/check" and request.get("x-pass") != name
            await stream.write(http1.response(403 if is_refused else 200, headers=headers))

    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError, asyncio.CancelledError):
            await answer(TcpStream(reader, writer))

    return await asyncio.start_server(serve, "127.0.0.1", 0)


class NarrowConnection(Connection):
    """With small segments and a small window, the kernels buffer at most about 300 kB for it."""

    def __init__(self, address, timeout, source):
        self.socket = socket.socket()
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1_000)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
        self.socket.settimeout(timeout)
        self.socket.bind((source or "", 0))
        self.socket.connect(address)
        self.timeout = timeout
        self.buffer = b""


@dataclass(frozen=True)
class Visit:
    """A request. The services speak HTTP on TCP streams too."""

    service: str | None  # who must answer
    host: str
    target: str = "/"
    headers: tuple = ()
    body: bytes = b""
    source: str | None = None
    port: int | None = None  # in place of the proxy port
    tls: ssl.SSLContext | None = TLS
    tcp_endpoint: str | None = None  # reached as by `piko connect`

    def but(self, *headers, **fields):
        return replace(self, headers=(*self.headers, *headers), **fields)

    def connect(self, node, kind):
        client = kind((node.host, self.port or node.cluster.port), DEADLINE, source=self.source)
        if self.tls:
            name = f"forward.{DOMAIN}" if self.tcp_endpoint else self.host
            client.socket = self.tls.wrap_socket(client.socket, server_hostname=name, suppress_ragged_eofs=False)
        return client

    def send(self, client, **options):
        """Reads the answer. `options` are those of `read_response`."""
        if self.tcp_endpoint:
            headers = [*(one for one in self.headers if one not in WEBSOCKET), ("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
            answer = client.request(target=f"/_piko/v1/tcp/{self.tcp_endpoint}", headers=headers, host=f"forward.{DOMAIN}")
            if answer.status != 101:
                return answer
        lines = [f"{'POST' if self.body else 'GET'} {self.target} HTTP/1.1", f"Host: {self.host}"]
        lines += [f"{name}: {value}" for name, value in self.headers]
        lines += [f"Content-Length: {len(self.body)}"] if self.body else []
        client.send("\r\n".join([*lines, "", ""]).encode() + self.body)
        return client.read_response(**options)

    def open(self, node, kind=Connection, **options):
        """Returns the answer, and its connection."""
        with contextlib.ExitStack() as stack, contextlib.suppress(ConnectionError, EOFError, ssl.SSLError):
            client = stack.enter_context(self.connect(node, kind))
            answer = self.send(client, **options)
            stack.pop_all()
            return answer, client
        return Message(status=CLOSED), None

    def ask(self, node):
        answer, client = self.open(node)
        if client:
            client.close()
        return answer

    def judge(self, answer, *statuses):
        complaint = f"{self.host}{self.target} answered {answer.status} {answer.body[:200]!r} in place of {statuses}"
        soon(answer.status in statuses or answer.status not in (CLOSED, 502, 503), complaint)
        assert answer.status in statuses, complaint
        if answer.status in (101, 200) and self.service:
            assert answer.get("service") == self.service, f"{answer.get('service')} answered in place of {self.service}"
        return answer

    def expect(self, node, *statuses):
        return self.judge(self.ask(node), *statuses)

    def served(self, node):
        return self.expect(node, 101 if WEBSOCKET[0] in self.headers else 200)

    def upgraded(self):
        return self.but(*WEBSOCKET)


class Fate(enum.Enum):
    """What happens to an open stream when its promise comes into force."""

    STAYS = enum.auto()
    CLOSES = enum.auto()
    EITHER = enum.auto()


class Held:
    """A visitor's connection that stays open during a transition."""

    is_last_to_leave = False

    def __init__(self, visit, node, status, **options):
        self.visit = visit
        self.node = node
        answer, self.client = visit.open(node, **options)
        try:
            visit.judge(answer, status)
        except AssertionError:
            self.close()
            raise

    def check_alive(self):
        """After a transition that keeps streams."""

    def check_fate(self):
        """After its promise has come into force."""

    def finish(self):
        """Before the visitor leaves."""

    def close(self):
        if self.client:
            self.client.close()


class Stream(Held):
    """A WebSocket or a TCP connection."""

    def __init__(self, visit, node, fate=Fate.STAYS):
        super().__init__(visit.upgraded(), node, 101)
        self.fate = fate

    def echoes(self):
        with contextlib.suppress(ConnectionError, EOFError, ssl.SSLError):
            self.client.send(b"ping")
            return self.client.read_exactly(4) == b"ping"
        return False

    def check_alive(self):
        assert self.echoes(), "an open stream was cut"

    def check_fate(self):
        if self.fate is Fate.STAYS:
            self.check_alive()
        elif self.fate is Fate.CLOSES:
            soon(not self.echoes(), "a forbidden stream stays open")


class IdleStranger(Held):
    """Was served before the guard came. With TLS, its connection stays at an old worker."""

    def __init__(self, visit, node):
        super().__init__(visit, node, 200)

    def check_fate(self):
        with contextlib.suppress(ConnectionError, EOFError, ssl.SSLError):
            soon(self.visit.send(self.client).status != 200, "a kept connection still passes the guard")


class SlowDownload(Held):
    """The service has sent everything and has closed, but the visitor has read only the head."""

    def __init__(self, visit, node, size, is_last_to_leave=False):
        super().__init__(visit.but(target=f"/bytes/{size}"), node, 200, kind=NarrowConnection, on_head=lambda _: "stop")
        self.size = size
        self.is_last_to_leave = is_last_to_leave

    def finish(self):
        received = bytearray()
        while len(received) < self.size and (data := self.client.read()):
            received += data
        assert len(received) == self.size, f"{len(received)} of {self.size} bytes arrived"
        assert received == CONTENT[: self.size], "other bytes arrived"
        if self.visit.port:
            assert self.client.read() == b"", "the stream did not end"
