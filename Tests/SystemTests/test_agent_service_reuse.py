"""Connections to a service that only look reusable: the service closes them silently, or leaves a request's body unread."""

import contextlib
import http.server
import threading
import time

import pytest

from peer.http1 import Connection, chunk, request, wait_until
from programs import SLOW
from support.poor_link import Threads
from support.ports import free_port
from support.python_client import PythonLaptop

DEADLINE = 30 * SLOW
SECRET = b"private-text"


class Handler(http.server.BaseHTTPRequestHandler):
    """/STATUS gets that status. Only 200 reads the body."""

    protocol_version = "HTTP/1.1"

    def handle(self):
        with self.server.slots:
            try:
                super().handle()
            except ConnectionResetError:
                self.server.resets.append(self)
        self.server.closed.add(self)

    def do_POST(self):
        status = int(self.path[1:] or 200)
        if status == 200 or self.server.reads_every_body:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if "Transfer-Encoding" in self.headers:
                while self.rfile.readline().strip():
                    pass
        self.server.used.add(self)
        if self.server.gathering and self.server.gathering.wait() == 0:
            self.server.gathered = time.monotonic()
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.send_header("X-Connection", str(id(self)))
        self.end_headers()
        if self.server.closes_silently:
            time.sleep(0.05)
            self.close_connection = True

    do_GET = do_PUT = do_POST

    def log_message(self, *_):
        pass


class Web(Threads):
    request_queue_size = 128
    gathering = None

    def __init__(self, slots=1000, closes_silently=False, reads_every_body=False):
        self.slots = threading.Semaphore(slots)
        self.closes_silently, self.reads_every_body = closes_silently, reads_every_body
        self.used, self.closed, self.resets = set(), set(), []
        super().__init__("127.0.0.1", Handler)
        self.port = self.server_address[1]


@pytest.fixture
def share(node, real_agent, endpoint, host):
    def start(web, *flags):
        """Returns a function that sends one request."""
        real_agent(node.upstream, "http", endpoint, web.port, "--access-log.disable", *flags)
        return send

    def send(method="POST", status=200, body=SECRET):
        return request(node.proxy, method, f"/{status}", host=host, body=b"" if method == "GET" else body, timeout=DEADLINE)

    return start


def counter(port, name):
    lines = request(("127.0.0.1", port), target="/metrics", host="m").body.decode().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith(name))


def wait_for_reuse(send):
    seen = set()

    def is_reused():
        connection = send().get("x-connection")
        was_seen = connection in seen
        seen.add(connection)
        return was_seen

    wait_until(is_reused, DEADLINE, "a POST on a connection that was kept")


@pytest.mark.parametrize("method, size", [("POST", 10), ("PUT", 100_000)])
def test_no_request_is_lost_to_a_silent_close(share, method, size):
    with Web(closes_silently=True) as web:
        send = share(web)
        assert [send("GET").status for _ in range(3)] == [200] * 3
        statuses = [send(method, body=bytes(size)).status for _ in range(30)]
        # A service that a busy machine stalls for a second passes for one that keeps its connections.
        assert statuses.count(200) >= 29, statuses


def test_a_service_that_begins_to_close_silently_loses_its_trust(share):
    with Web() as web:
        send = share(web)
        wait_for_reuse(send)
        web.closes_silently = True
        wait_until(lambda: all(send().status == 200 for _ in range(20)), DEADLINE, "20 answers in a row")


def test_a_busy_service_that_gets_only_posts_keeps_its_connections(share):
    with Web() as web:
        send = share(web)
        wait_for_reuse(send)
        before = len(web.used)
        assert all(send().status == 200 for _ in range(50))
        assert len(web.used) == before
        wait_until(lambda: len(web.used - web.closed) <= 2, DEADLINE, "few open connections")


@pytest.mark.parametrize("method, size", [("POST", 10), ("PUT", 100_000)])
def test_unrepeatable_requests_leave_a_new_service_one_idle_connection(share, method, size):
    """A service such as uvicorn may refuse requests while too many connections are open."""
    with Web() as web:
        send = share(web)
        for _ in range(20):
            assert send(method, body=bytes(size)).status == 200
            wait_until(lambda: len(web.used - web.closed) == 1, DEADLINE, "one open connection")
        # Django logs a reset as an error.
        assert not web.resets


def test_two_answers_on_one_connection_are_proof(share):
    with Web() as web:
        send = share(web)
        assert len({send(method).get("x-connection") for method in ("GET", "GET", "POST")}) == 1


def test_a_service_with_one_slot_gets_only_posts(share):
    with Web(slots=1) as web:
        send = share(web)
        assert all(send().status == 200 for _ in range(20))
        assert len(web.used) <= 3


@pytest.mark.parametrize("status", [302, 401, 404, 503])
def test_an_unread_body_is_not_shown_to_the_next_visitor(share, status):
    with Web() as web:
        send = share(web)
        assert send("GET").status == send("GET").status == 200
        for method in "POST", "PUT":
            assert send(method, status).status == status
            following = send("GET")
            assert following.status == 200 and SECRET not in following.body


def test_a_refused_chunked_body_ends_its_connection(node, host, share):
    """The agent can't tell whether the service has read it."""
    with Web(reads_every_body=True) as web:
        send = share(web)
        for method, status in ("POST", 302), ("PUT", 401), ("GET", 404), ("POST", 503):
            assert send("GET").status == send("GET").status == 200
            with Connection(node.proxy, DEADLINE) as client:
                head = f"{method} /{status} HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n"
                client.send(head.encode() + chunk(SECRET) + chunk(b""))
                refusal = client.read_response()
            following = send("GET")
            assert (refusal.status, following.status) == (status, 200)
            assert following.get("x-connection") != refusal.get("x-connection")


def test_the_python_client_reuses_nothing(node, endpoint, host, tmp_path):
    with Web() as web, PythonLaptop(tmp_path) as laptop:
        laptop.start("http", endpoint, web.port, "--connect.url", node.upstream_url)
        for status in 401, 200, 200:
            assert request(node.proxy, "POST", f"/{status}", host=host, body=SECRET, timeout=DEADLINE).status == status
        assert len(web.used) == 3


def test_a_refusal_without_a_body_keeps_its_connection(share):
    with Web() as web:
        send = share(web)
        assert len({send("GET", status).get("x-connection") for status in (304, 404, 200)}) == 1


def test_an_explicit_number_reuses_every_connection(share):
    with Web(reads_every_body=True) as web:
        send = share(web, "--http-client.max-idle-conns", 100)
        assert len({send("POST", status).get("x-connection") for status in (200, 302, 200)}) == 1


def test_an_ntlm_login_with_a_body_keeps_its_connection(node, host, share):
    with Web(reads_every_body=True) as web, Connection(node.proxy, DEADLINE) as client:
        share(web)
        login = [("Authorization", "NTLM hello")]
        steps = [(401, login), (200, login), (302, []), (200, [])]
        answers = [client.request("POST", f"/{status}", fields, SECRET, host) for status, fields in steps]
        assert len({answer.get("x-connection") for answer in answers}) == 1


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("flood, single", [(302, 401), (429, 302)])
def test_only_a_flood_of_refusals_keeps_its_connections(node, host, share, flood, single):
    """Each close holds a local port, also in a forwarder such as docker-proxy, which turns a reset into a close."""
    with Web(reads_every_body=True) as web, Connection(node.proxy, DEADLINE) as client:
        port = free_port()
        send = share(web, "--server.enabled", "--server.bind-addr", f"127.0.0.1:{port}")
        assert send("GET").status == send("GET").status == 200
        began, connections = time.monotonic(), []
        while len(connections) - len(set(connections)) < 20:
            connections.append(client.request("POST", f"/{flood}", body=SECRET, host=host).get("x-connection"))
            if time.monotonic() - began > 2 + len(connections) / 100:
                pytest.skip("this machine is too slow for a flood")
            assert len(set(connections)) <= 1_002 + 50 * (time.monotonic() - began)
        assert len(set(connections[:1_000])) == 1_000
        assert counter(port, "piko_agent_kept_after_refusal_total") in (20, 21)
        others = [client.request("POST", f"/{single}", body=SECRET, host=host).get("x-connection") for _ in range(20)]
        assert len(set(others)) == 20
        # Django logs a reset as an error.
        assert not web.resets


def test_surplus_connections_are_reset_beyond_the_budget_of_closes(node, host, share):
    with Web() as web, contextlib.ExitStack() as stack:
        port = free_port()
        share(web, "--server.enabled", "--server.bind-addr", f"127.0.0.1:{port}")
        # The service answers all at once, so they end before it has shown anything.
        web.gathering = threading.Barrier(100, timeout=DEADLINE)
        clients = [stack.enter_context(Connection(node.proxy, DEADLINE)) for _ in range(100)]
        for client in clients:
            client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\n\r\nx")
        assert all(client.read_response("POST").status == 200 for client in clients)
        resets = counter(port, "piko_agent_idle_resets_total")
        wait_until(lambda: len(web.resets) == resets, DEADLINE, "the resets")
        # Each 20 ms between the first answer and the last permit another close.
        assert resets <= 49 and (resets > 0 or time.monotonic() - web.gathered > 0.9)


def test_refusals_leave_the_closes_that_free_a_slot(share):
    with Web(slots=1, reads_every_body=True) as web:
        send = share(web)
        assert all(send("POST", 302).status == 302 for _ in range(100))
        assert send().status == send().status == 200
