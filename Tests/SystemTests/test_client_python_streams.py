"""A Python share answers several requests on one stream, and judges each by itself."""

import base64
import socket

import pytest

from peer.http1 import wait_until
from support import python_client
from support.joined import DEADLINE, DOMAIN

cluster = python_client.cluster
listening = python_client.listening
laptop = python_client.laptop
ada = python_client.ada
piko = python_client.piko

PASSWORD = b"Authorization: Basic " + base64.b64encode(b"a:b") + b"\r\n"
GET = b"GET / HTTP/1.1\r\nHost: x\r\n" + PASSWORD + b"\r\n"
HELLO = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\nhi"


def answer(listening, response):
    """Plays the service for one connection."""
    with listening.accept()[0] as service:
        service.settimeout(DEADLINE)
        service.recv(65536)
        service.sendall(response)
        service.shutdown(socket.SHUT_WR)
        while service.recv(65536):
            pass


def read_head(reader):
    return b"".join(iter(reader.readline, b"\r\n")).lower()


def test_the_next_request_inherits_neither_a_password_nor_surplus_bytes(piko, listening):
    with piko.share(listening.getsockname()[1], "ada-k", basic_auth="a:b"), piko.connect("ada-k") as raw, raw.makefile("rb") as reader:
        raw.settimeout(DEADLINE)
        for _ in range(2):
            raw.sendall(GET)
            answer(listening, HELLO + b"HTTP/1.1 200 Surplus\r\nContent-Length: 0\r\n\r\n")
            head = read_head(reader)
            assert head.startswith(b"http/1.1 200 ok") and b"connection:" not in head and reader.read(2) == b"hi"
        raw.sendall(GET.replace(PASSWORD, b""))
        assert reader.read().startswith(b"HTTP/1.1 401")
    listening.setblocking(False)
    with pytest.raises(BlockingIOError):
        listening.accept()


@pytest.mark.parametrize(("request_bytes", "response"), [
    (GET.replace(b"1.1", b"1.0"), HELLO),
    (GET.replace(b"Host", b"Connection: close\r\nHost"), HELLO),
    (GET.replace(b"Host", b"Content-Length: 2\r\nHost") + b"hi", HELLO),
    (GET, HELLO.replace(b"1.1", b"1.0")),
    (GET, HELLO.replace(b"Content-Length: 2\r\n", b"")),
    (GET, HELLO.replace(b"Connection", b"Transfer-Encoding: gzip\r\nConnection")),
    (GET, HELLO.replace(b": 2", b": 2, 2")),
], ids=["old request", "close", "body", "old response", "no length", "two framings", "two lengths"])
def test_any_doubt_about_an_end_closes_the_stream(piko, listening, endpoint, request_bytes, response):
    name = f"ada-{endpoint}"
    with piko.share(listening.getsockname()[1], name, basic_auth="a:b"), piko.connect(name) as raw, raw.makefile("rb") as reader:
        raw.settimeout(DEADLINE)
        raw.sendall(request_bytes)
        answer(listening, response)
        assert b"connection: close" in read_head(reader) and reader.read() == b"hi"


def test_a_closing_share_ends_its_idle_streams(piko, listening):
    with piko.share(listening.getsockname()[1], "ada-idle") as share, piko.connect("ada-idle") as raw, raw.makefile("rb") as reader:
        raw.settimeout(DEADLINE)
        raw.sendall(GET)
        answer(listening, HELLO)
        assert read_head(reader) and reader.read(2) == b"hi"
        share.close(grace=0.5)
        assert reader.read() == b""


@pytest.mark.parametrize("kept_max", [2, 8])
def test_idle_streams_keep_no_visitor_out(piko, cluster, listening, endpoint, monkeypatch, kept_max):
    """The server opens a new stream for each POST, and then keeps it for half a minute."""
    monkeypatch.setattr("piko._session.STREAMS_MAX", 4)
    monkeypatch.setattr("piko._session.KEPT_STREAMS_MAX", kept_max, raising=False)
    name = f"ada-{endpoint}"
    with piko.share(listening.getsockname()[1], name) as share, cluster.nodes[0].connect(f"{name}.{DOMAIN}") as visitor:
        for _ in range(12):
            visitor.send(f"POST / HTTP/1.1\r\nHost: {name}.{DOMAIN}\r\nContent-Length: 0\r\n\r\n")
            answer(listening, HELLO)
            assert visitor.read_response().status == 200
        wait_until(lambda: len(share._listener._sessions[-1]._streams) <= kept_max, DEADLINE)
