"""The columns: each way in, and how a visitor takes it."""

import contextlib
import enum
import itertools
import socket
import struct
from collections.abc import Callable
from dataclasses import dataclass

import hpack

from peer import http2
from peer.hello import client_hello
from peer.http1 import Connection, Message, parse_head
from promises.visits import CLOSED, TLS, tls_context
from support.joined import DEADLINE, DOMAIN
from support.logins import WEBSOCKET

FORWARD = f"forward.{DOMAIN}"
RAW = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
HTTP2 = tls_context()
HTTP2.set_alpn_protocols(["h2"])
UDP_FRAME = struct.Struct(">BxHQ")  # docs/dev/protocol-udp.md
OPEN, DATAGRAM = 0, 2
BINARY, CLOSE, MASKED, LONG = 0x82, 0x88, 0x80, 126  # RFC 6455


class Column(enum.Enum):
    """Ways that the manual treats alike. Each has its field of a `Guard`, and the column that applies if that field is None."""

    HOST = ("host", None)
    STAND_IN = ("stand_in", "HOST")
    CLAIM = ("claim", "HOST")
    HEADER = ("header", "HOST")
    CONNECT = ("connect", None)
    CONNECT_TO_PAGE = ("connect_to_page", "CONNECT")
    PORTS = ("ports", None)
    TCP_PORT = ("tcp_port", "PORTS")
    PORT_TO_PAGE = ("port_to_page", "TCP_PORT")
    SNI = ("sni", "PORTS")
    PASSTHROUGH = ("passthrough", "SNI")
    NEVER = (None, None)

    def __init__(self, key, fallback):
        self.key = key
        self.fallback = fallback


# ---- How to go in. Each takes a `Visit`, and returns the answer. ----


def connection(visit, tls=None, name=None):
    client = Connection((visit.node.host, visit.port), DEADLINE, source=visit.source)
    if tls:
        client.socket = tls.wrap_socket(client.socket, server_hostname=name or visit.host)
    return client


def send_request(client, visit, *headers):
    return client.request(visit.method, visit.target, [*visit.headers, *headers], visit.body, visit.host)


def exchange(visit, send, in_stream=None):
    """Visitors from one address share a connection, as behind a proxy, so that no verdict may outlast its request."""
    key = (visit.node, visit.source)
    client = visit.row.connections.pop(key, None) or connection(visit, TLS, FORWARD)
    with contextlib.ExitStack() as stack:
        stack.enter_context(client)
        answer = send(client)
        if answer.status == 101:
            return in_stream(client) if in_stream else answer
        if "close" not in answer.options():
            visit.row.connections[key] = client
            stack.pop_all()
        return answer


def request(visit):
    return exchange(visit, lambda client: send_request(client, visit))


def open_websocket(visit):
    return exchange(visit, lambda client: send_request(client, visit, *WEBSOCKET))


class Streams:
    """An HTTP/2 connection."""

    def __init__(self, visit):
        self.client = connection(visit, HTTP2)
        self.client.send(http2.PREFACE + http2.settings())
        self.encoder = hpack.Encoder()
        self.decoder = hpack.Decoder()
        self.numbers = itertools.count(1, 2)

    def close(self):
        self.client.close()

    def request(self, fields, body):
        number = next(self.numbers)
        head = http2.headers(number, self.encoder.encode(fields, huffman=False), end=not body)
        self.client.send(head + (http2.frame(http2.DATA, http2.END_STREAM, number, body) if body else b""))
        while True:
            start = self.client.read_exactly(9)
            payload = self.client.read_exactly(int.from_bytes(start[:3], "big"))
            if start[3] == http2.HEADERS:
                (_, status), *headers = self.decoder.decode(payload)
                return Message(status=int(status), headers=headers)


def request_by_http2(visit):
    fields = [(":method", visit.method), (":scheme", "https"), (":authority", visit.host), (":path", visit.target)]
    fields += [(name.lower(), value) for name, value in visit.headers]
    fields += [("content-length", str(len(visit.body)))] if visit.body else []
    key = (visit.node, visit.source, "h2")
    streams = visit.row.connections.pop(key, None) or Streams(visit)
    answer = streams.request(fields, visit.body)
    visit.row.connections[key] = streams
    return answer


def connect(visit, upgrade, talk):
    """As `piko connect` does. The token is for the server, so the request in the stream has none."""
    target = f"/_piko/v1/tcp/{visit.endpoint}"
    return exchange(visit, lambda client: client.request(target=target, headers=[*upgrade, *visit.headers], host=FORWARD), talk)


def connect_raw(visit):
    return connect(visit, RAW, lambda client: send_request(client, visit.without_token()))


class Framed(Connection):
    """A connection inside a WebSocket. Its mask consists of zeros."""

    def __init__(self, outer):
        self.outer = outer
        self.buffer = b""

    def send(self, data):
        self.outer.send(struct.pack(">BBHI", BINARY, MASKED | LONG, len(data), 0) + data)

    def _more(self):
        kind, length = self.outer.read_exactly(2)
        if length == LONG:
            length = int.from_bytes(self.outer.read_exactly(2), "big")
        payload = self.outer.read_exactly(length)
        if kind == BINARY:
            self.buffer += payload
        return kind != CLOSE


def connect_by_websocket(visit):
    return connect(visit, WEBSOCKET, lambda client: send_request(Framed(client), visit.without_token()))


def connect_to_tls(visit):
    return connect(visit, RAW, lambda client: exchange_hellos(client, visit))


def connect_to_udp(visit):
    def read_frame(client):
        kind, length, _ = UDP_FRAME.unpack(client.read_exactly(UDP_FRAME.size))
        return kind, client.read_exactly(length)

    def talk(client):
        _, version = read_frame(client)
        lane = client.socket.getsockname()[1]
        client.send(UDP_FRAME.pack(OPEN, len(version), lane) + version + UDP_FRAME.pack(DATAGRAM, 1, 1) + b"?")
        while (frame := read_frame(client))[0] != DATAGRAM:
            pass
        return answer_of(frame[1])

    return connect(visit, RAW, talk)


def dial(visit):
    with connection(visit, visit.ports_tls) as client:
        return send_request(client, visit.without_token())


def exchange_hellos(client, visit):
    """An answer in TLS comes from the server, which has not passed the connection through."""
    client.send(client_hello(visit.host))
    start = client.read_exactly(4)
    return parse_head(start + client.read_until(b"\r\n\r\n"), True) if start == b"HTTP" else Message(status=CLOSED)


def say_hello(visit):
    with connection(visit) as client:
        return exchange_hellos(client, visit)


def send_datagram(visit):
    """A refusal is silent. A late answer counts as one too, so the caller repeats a visit that should get in."""
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.bind((visit.source, 0))
        client.settimeout(2 if visit.should_get_in else 0.1)
        client.sendto(b"?", (visit.node.host, visit.port))
        try:
            return answer_of(client.recv(1_500))
        except TimeoutError:
            return Message(status=CLOSED)


def answer_of(datagram):
    return Message(status=200, headers=[("Service", datagram.decode())])


@dataclass(frozen=True)
class Way:
    name: str
    column: Column
    listener: str  # the protocol of the agent's listener
    kind: str  # what chooses the endpoint, as `piko explain` calls it
    scheme: str
    go: Callable
    host: str = ""  # for `Row.host`, if it differs from the kind

    @property
    def is_raw(self):
        """Whether the server reads no HTTP."""
        return self.scheme != "https"

    @property
    def is_request(self):
        """Whether the server reads each request."""
        return not self.is_raw and self.kind != "connect"


WAYS = [
    Way("the usual host", Column.HOST, "http", "name", "https", request),
    Way("the usual host, by HTTP/2", Column.HOST, "http", "name", "https", request_by_http2),
    Way("the usual host, by WebSocket", Column.HOST, "http", "name", "https", open_websocket),
    Way("a route", Column.HOST, "http", "route", "https", request),
    Way("a route in which it stands in", Column.STAND_IN, "http", "route", "https", request, host="stand-in"),
    Way("a claimed host", Column.CLAIM, "http", "claim", "https", request),
    Way("x-piko-endpoint", Column.HEADER, "http", "header", "https", request),
    Way("x-piko-endpoint at another host of the tenant", Column.HEADER, "http", "header", "https", request, host="other"),
    Way("an inferred tenant", Column.HEADER, "http", "inference", "https", request),
    Way("a request to a TCP listener", Column.NEVER, "tcp", "name", "https", request),
    Way("x-piko-endpoint to a TCP listener", Column.NEVER, "tcp", "header", "https", request),
    Way("piko connect", Column.CONNECT, "tcp", "connect", "https", connect_raw),
    Way("piko connect to a TLS listener", Column.CONNECT, "tls", "connect", "https", connect_to_tls),
    Way("piko connect --udp", Column.CONNECT, "udp", "connect", "https", connect_to_udp),
    Way("piko connect to a page", Column.CONNECT_TO_PAGE, "http", "connect", "https", connect_raw),
    Way("piko connect to a page, by WebSocket", Column.CONNECT_TO_PAGE, "http", "connect", "https", connect_by_websocket),
    Way("a TCP port", Column.TCP_PORT, "tcp", "port", "tcp", dial),
    Way("a claimed TCP port", Column.TCP_PORT, "tcp", "claim", "tcp", dial),
    Way("a TCP port to a page", Column.PORT_TO_PAGE, "http", "port", "tcp", dial),
    Way("a UDP port", Column.PORTS, "udp", "port", "udp", send_datagram),
    Way("a claimed UDP port", Column.PORTS, "udp", "claim", "udp", send_datagram),
    Way("an SNI port", Column.SNI, "tls", "name", "tls", say_hello),
    Way("an SNI port, by a route", Column.SNI, "tls", "route", "tls", say_hello),
    Way("an SNI port, by a claimed host", Column.SNI, "tls", "claim", "tls", say_hello),
    Way("an SNI port to a page", Column.NEVER, "http", "name", "tls", say_hello),
    Way("passthrough at the proxy port", Column.PASSTHROUGH, "tls", "name", "tls", say_hello),
]
