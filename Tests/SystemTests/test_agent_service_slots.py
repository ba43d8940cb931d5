"""Idle connections give way at a service that serves only a few connections at once, and stay open at a slow one."""

import contextlib
import socketserver
import ssl
import threading
import time

import pytest

from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.domain import certificate
from support.poor_link import Threads
from support.python_client import PythonLaptop

BURST = 20
DEADLINE = 30 * SLOW
TRUST = ["--tls.insecure-skip-verify"]


class Handler(socketserver.BaseRequestHandler):
    """Holds a slot for the connection's life. /SECONDS is answered after that time, and /poll when the polls end."""

    def handle(self):
        web = self.server
        web.arrived.add(self)
        web.is_accepting.wait()
        with web.slots, web.secure(self.request) as connection, connection.makefile("rb") as lines:
            while head := b"".join(iter(lambda: lines.readline().strip(), b"")):
                web.used.add(self)
                target = head.split()[1][1:]
                if target == b"poll":
                    web.polls_end.wait()
                else:
                    time.sleep(float(target or 0))
                connection.sendall(b"HTTP/1.1 204 No Content\r\nX-Connection: %d\r\n\r\n" % id(self))
        web.closed.add(self)


class Web(Threads):
    request_queue_size = 128

    def __init__(self, slots=1000, scheme="http", handshake_seconds=0):
        self.slots = threading.Semaphore(slots)
        self.arrived, self.used, self.closed = set(), set(), set()
        self.is_accepting, self.polls_end = threading.Event(), threading.Event()
        self.is_accepting.set()
        self.handshake_seconds = handshake_seconds
        self.tls = None
        if scheme == "https":
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(certificate() / "cert", certificate() / "key")
        super().__init__("127.0.0.1", Handler)
        self.words = [f"{scheme}://127.0.0.1:{self.server_address[1]}", *(TRUST if self.tls else [])]

    def secure(self, connection):
        time.sleep(self.handshake_seconds)
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection


@pytest.fixture
def burst(node, host):
    @contextlib.contextmanager
    def run(targets):
        """Sends the requests, and expects their answers at the block's end."""
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Connection(node.proxy, DEADLINE)) for _ in targets]
            for client, target in zip(clients, targets):
                client.send(f"GET /{target} HTTP/1.1\r\nHost: {host}\r\n\r\n")
            yield
            for client in clients:
                assert client.socket.recv(4096).startswith(b"HTTP/1.1 204")

    return run


def overfill(web, burst):
    web.is_accepting.clear()
    with burst([0] * BURST):
        wait_until(lambda: len(web.arrived) >= BURST, DEADLINE, "the burst's connections")
        web.is_accepting.set()


@pytest.mark.parametrize("scheme, slots", [("http", 1), ("http", 15), ("https", 15)])
def test_no_request_waits_for_the_idle_timeout(node, real_agent, endpoint, burst, scheme, slots):
    with Web(slots, scheme) as web:
        real_agent(node.upstream, "http", endpoint, *web.words)
        overfill(web, burst)


def test_the_python_client_holds_no_slot(node, endpoint, burst, tmp_path):
    with Web(1) as web, PythonLaptop(tmp_path) as laptop:
        laptop.start("http", endpoint, *web.words, "--connect.url", node.upstream_url)
        overfill(web, burst)


def test_a_connection_with_an_ntlm_login_does_not_give_way(node, real_agent, endpoint, host, burst):
    with Web(3) as web, Connection(node.proxy, DEADLINE) as client:
        real_agent(node.upstream, "http", endpoint, *web.words)
        own = client.request(host=host, headers=[("Authorization", "NTLM hello")]).get("x-connection")
        overfill(web, burst)
        assert client.request(host=host).get("x-connection") == own


def test_an_explicit_number_closes_nothing(node, real_agent, endpoint, burst):
    with Web() as web:
        real_agent(node.upstream, "http", endpoint, *web.words, "--http-client.max-idle-conns", 100)
        with burst([0.2, 3]):
            pass
        assert not web.used & web.closed


@pytest.mark.parametrize("scheme, handshake_seconds, seconds", [("http", 0, 0.5), ("https", 0.3, 0.1)])
def test_a_slow_or_distant_service_keeps_its_connections(node, real_agent, endpoint, burst, scheme, handshake_seconds, seconds):
    with Web(scheme=scheme, handshake_seconds=handshake_seconds) as web:
        real_agent(node.upstream, "http", endpoint, *web.words)
        for _ in range(5):
            with burst([seconds] * BURST):
                pass
        assert len(web.used) <= 2 * BURST


def test_long_polls_do_not_end_the_reuse_of_other_connections(node, real_agent, endpoint, host, burst):
    with Web() as web:
        real_agent(node.upstream, "http", endpoint, *web.words)
        with burst(["poll"] * BURST):
            wait_until(lambda: len(web.used) == BURST, DEADLINE, "the polls")
            for _ in range(2 * BURST):
                assert request(node.proxy, host=host, target="/0.01").status == 204
            web.polls_end.set()
        assert len(web.used) <= 2 * BURST
