"""A blocking HTTP/2 peer that sends any frame, valid or not. hyperframe and hpack read what comes back."""

import socket
import struct
from collections import defaultdict
from dataclasses import dataclass, field

import hpack
from hyperframe.frame import Frame

from .secure import context_of, like

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RESET, SETTINGS, PUSH, PING, GOAWAY, WINDOW, CONTINUATION = range(10)
END_STREAM, ACK, END_HEADERS, PADDED, PRIORITISED = 1, 1, 4, 8, 32
NO_ERROR, PROTOCOL, INTERNAL, FLOW_CONTROL, _, CLOSED, FRAME_SIZE, REFUSED, CANCEL, COMPRESSION, _, CALM, _, HTTP_1_1 = range(14)
LARGEST = 2**31 - 1
GRPC = [("content-type", "application/grpc"), ("te", "trailers")]


def frame(kind, flags=0, stream=0, payload=b""):
    if isinstance(payload, int):
        payload = struct.pack(">I", payload)
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def settings(*pairs):
    return frame(SETTINGS, payload=b"".join(struct.pack(">HI", *pair) for pair in pairs))


def block(fields):
    """A field block that leaves the dynamic table alone."""
    return hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(*one) for one in fields], huffman=False)


def headers(stream, fields, end=True):
    """HEADERS, and CONTINUATION frames where needed. `fields` may be an encoded block."""
    data = fields if isinstance(fields, bytes) else block(fields)
    starts = range(0, max(len(data), 1), 16384)
    return b"".join(
        frame(CONTINUATION if at else HEADERS, (at == starts[-1]) * END_HEADERS | (end and not at), stream, data[at:at + 16384])
        for at in starts)


def head(host, path="/", method="GET", fields=()):
    return [(":method", method), (":scheme", "http"), (":authority", host), (":path", path), *fields]


def message(data):
    """One gRPC message."""
    return struct.pack(">BI", 0, len(data)) + data


@dataclass
class Stream:
    sections: list = field(default_factory=list)
    body: bytes = b""
    ended: bool = False
    reset: int | None = None

    def get(self, name):
        return next((section[name] for section in reversed(self.sections) if name in section), None)

    @property
    def status(self):
        return int(self.get(":status") or 0)


class Peer:
    """A client, or with `accepted` the server's end of a connection."""

    def __init__(self, address=None, greeting=PREFACE + settings(), accepted=None, tls=None, timeout=20, name="localhost"):
        self.socket = accepted or socket.create_connection(address, timeout)
        self.socket.settimeout(timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=name)
        self.reader = self.socket.makefile("rb")
        self.decoder = hpack.Decoder(max_header_list_size=1 << 22)
        self.streams = defaultdict(Stream)
        self.frames, self.fragments, self.closed, self.last = [], [], False, -1
        if accepted:
            assert self.reader.read(len(PREFACE)) == PREFACE
        self.send(greeting.removeprefix(PREFACE) if accepted else greeting)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.reader.close()
        self.socket.close()

    def send(self, *frames):
        self.socket.sendall(b"".join(frames))

    def seen(self, kind):
        return [one for one in self.frames if one.type == kind]

    def read(self):
        try:
            start = self.reader.read(9)
        except ConnectionResetError:
            start = b""
        if not start:
            self.closed = True
            return
        one, length = Frame.parse_frame_header(memoryview(start))
        assert length <= 16384
        one.parse_body(memoryview(self.reader.read(length)))
        self.frames.append(one)
        stream = self.streams[one.stream_id]
        if one.type in (HEADERS, CONTINUATION):
            self.fragments.append(one)
            if "END_HEADERS" in one.flags:
                stream.sections.append(dict(self.decoder.decode(b"".join(part.data for part in self.fragments))))
                stream.ended, self.fragments = "END_STREAM" in self.fragments[0].flags, []
        elif one.type == DATA:
            assert not stream.ended
            stream.body += one.data
            stream.ended = "END_STREAM" in one.flags
        elif one.type == RESET:
            stream.reset = one.error_code

    def until(self, condition):
        while not (value := condition()):
            assert not self.closed, f"the connection ended after {self.frames[-5:]} {[one.additional_data for one in self.seen(GOAWAY)]}"
            self.read()
        return value

    def outcome(self, number):
        """The stream, once it has ended or was reset."""
        stream = self.streams[number]
        self.until(lambda: stream.ended or stream.reset is not None)
        return stream

    def ping(self, or_until=None):
        """Returns when the other side has handled all frames so far, or has sent a frame of the type `or_until`."""
        count = len(self.seen(PING))
        self.send(frame(PING, payload=b"in step?"))
        self.until(lambda: any(one.opaque_data == b"in step?" for one in self.seen(PING)[count:]) or self.seen(or_until))

    def begin(self, fields, body=None, end=True):
        self.last += 2
        self.send(headers(self.last, fields, end and body is None), b"" if body is None else frame(DATA, end, self.last, body))
        return self.last

    def request(self, fields, body=None):
        return self.outcome(self.begin(fields, body))


def connect(address, timeout):
    """A client, with TLS if the address has it. It takes its own TLS settings, so that other clients keep HTTP/1.1."""
    if tls := context_of(like(address, address)):
        tls.set_alpn_protocols(["h2"])
    return Peer(address, tls=tls, timeout=timeout, name=address[0])
