"""A service on Python's http.server, which leaves bodies unread unless it is told to skip them. It can have few sockets or slots."""

import collections
import http.server
import itertools
import socket
import ssl
import struct
import threading
import time

import pytest

from peer.http1 import request
from programs import SLOW
from support.domain import certificate
from support.poor_link import Threads
from support.ports import free_port

DEADLINE = 30 * SLOW
SECRET = b"private-text"
PROBE = "/.piko-probe"
Seen = collections.namedtuple("Seen", "method path headers connection")


class Handler(http.server.BaseHTTPRequestHandler):
    """/STATUS gets that status, and /held waits for the gate. /read reads the body, and /drop closes without an answer."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def setup(self):
        self.number = next(self.server.numbers)
        if self.server.tls:
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def handle(self):
        with self.server.slots:
            super().handle()

    def finish(self):
        """A real device frees a socket in the same step as it closes it."""
        self.server.open.discard(self.client_address)
        super().finish()
        self.request.close()

    def read_body(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "Transfer-Encoding" in self.headers:
            while self.rfile.readline().strip():
                pass

    def answer(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.send_header("X-Connection", self.number)
        if self.server.always_closes or self.close_connection and self.server.announces_close:
            self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        web = self.server
        seen = Seen(self.command, self.path, self.headers, self.number)
        web.seen.append(seen)
        name = self.path.partition("?")[0].rpartition("/")[2]
        if self.path.endswith(PROBE):
            web.probes.append(seen)
            if web.meet_probe:
                return web.meet_probe(self)
        if web.skips_bodies or name == "read":
            self.read_body()
        if name == "drop":
            self.close_connection = True
            return None
        if name == "held":
            web.gate.wait(DEADLINE)
        time.sleep(web.pause)
        if web.frees_early and self.close_connection:
            web.open.discard(self.client_address)
        self.answer(int(name) if name.isdigit() else 200)
        return web.after_answer(self)

    do_GET = do_PUT = do_DELETE = do_OPTIONS = do_POST

    def log_message(self, *_):
        pass


class Web(Threads):
    """Connections beyond `slots` wait, and those beyond `sockets` are turned away."""

    request_queue_size = 128
    allow_reuse_address = True

    def __init__(self, scheme="http", slots=1000, sockets=1000, skips_bodies=False, handler=Handler):
        self.slots, self.sockets, self.skips_bodies = threading.Semaphore(slots), sockets, skips_bodies
        self.announces_close = self.always_closes = self.resets = self.frees_early = False
        self.meet_probe, self.after_answer = None, lambda handler: None
        self.numbers, self.open, self.turned_away = itertools.count(), set(), 0
        self.seen, self.probes = [], []
        self.gate, self.pause, self.tls = threading.Event(), 0, None
        if scheme == "https":
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(certificate() / "cert", certificate() / "key")
        super().__init__("127.0.0.1", handler)
        self.port = self.server_address[1]
        self.words = [f"{scheme}://127.0.0.1:{self.port}", *(["--tls.insecure-skip-verify"] if self.tls else [])]

    def process_request(self, connection, address):
        if len(self.open) < self.sockets:
            self.open.add(address)
            return super().process_request(connection, address)
        self.turned_away += 1
        if self.resets:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        return connection.close()

    def handle_error(self, _, address):
        self.open.discard(address)

    def __exit__(self, *_):
        self.gate.set()
        super().__exit__()


def close_silently(handler):
    """As uWSGI does. Use it as `after_answer`."""
    time.sleep(0.05)
    handler.close_connection = True


class Share:
    """An agent for a service, and its visitors."""

    def __init__(self, proxy, host, metrics_port):
        self.proxy, self.host, self.metrics_port = proxy, host, metrics_port

    def send(self, method="POST", path="/read", body=None):
        if body is None:
            body = b"" if method == "GET" else SECRET
        return request(self.proxy, method, path, host=self.host, body=body, timeout=DEADLINE)

    def connections(self, count, *arguments):
        """The service's connections that so many requests in a row get."""
        answers = [self.send(*arguments) for _ in range(count)]
        assert [answer.status for answer in answers] == [200] * count
        return {answer.get("x-connection") for answer in answers}

    def counter(self, name):
        lines = request(("127.0.0.1", self.metrics_port), target="/metrics", host="m").body.decode().splitlines()
        return sum(int(line.split()[1]) for line in lines if line.startswith(f"piko_agent_{name}_total"))


@pytest.fixture
def share(node, real_agent, endpoint, host):
    def start(web, *flags):
        port = free_port()
        flags = ["--access-log.disable", "--server.enabled", "--server.bind-addr", f"127.0.0.1:{port}", *flags]
        real_agent(node.upstream, "http", endpoint, *web.words, *flags)
        return Share(node.proxy, host, port)

    return start
