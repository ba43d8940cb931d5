"""A body ends its connection to the service, but a correct service and its visitors see what they would see without Piko."""
# ruff: noqa: F811

import hashlib
import os
import queue
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import endpoints
from peer import agent as agents
from peer import http1, http2
from peer.http1 import Connection, chunk, readable, request, wait_until
from programs import SLOW
from support.body_service import DEADLINE, SECRET, Handler, Web, share  # noqa: F401
from support.login_site import HOST, logged_in, provider  # noqa: F401
from support.logins import CLUSTER_KEY, STAFF, settings

UPLOAD = os.urandom(3_000_000)
MARK = [("Connection", "piko-admitted")]
ACCEPTANCES = {
    "empty": b"HTTP/1.1 204 No Content\r\n\r\n",
    "length": b"HTTP/1.1 202 Accepted\r\nContent-Length: 2\r\n\r\nok",
    "chunks": b"HTTP/1.1 202 Accepted\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk(b"ok") + chunk(b""),
    "long": b"HTTP/1.1 200 OK\r\nContent-Length: 50000\r\n\r\n" + bytes(50_000),
    "redirect": b"HTTP/1.1 307 Temporary Redirect\r\nLocation: /job\r\nContent-Length: 0\r\n\r\n",
    "closing": b"HTTP/1.1 202 Accepted\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    "closed": b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n",
    "refusal": b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n",
}


class Application(Handler):
    """Acts on `Connection: close` as real servers do."""

    def do_POST(self):
        name = self.path[1:]
        if name in ACCEPTANCES:
            return self.accept(name)
        return getattr(self, name)()

    def handle_expect_100(self):
        return "X-Ignore-Expect" in self.headers or super().handle_expect_100()

    def pieces(self):
        if "Transfer-Encoding" not in self.headers:
            yield self.rfile.read(int(self.headers["Content-Length"]))
            return
        while size := int(self.rfile.readline() or b"0", 16):
            yield self.rfile.read(size + 2)[:-2]
        self.rfile.readline()

    def accept(self, name):
        """Like Node, it answers first, and reads the upload only if the connection stays."""
        self.wfile.write(ACCEPTANCES[name])
        self.server.answered.put(name)
        self.close_connection |= name == "closed"
        if not self.close_connection:
            self.server.stored.put(hashlib.sha256(b"".join(self.pieces())).digest())

    def export(self):
        """Like Jetty, it sends no chunks if it was asked to close. Then it fails."""
        self.read_body()
        framing, rows = (b"Connection: close", b"rows") if self.close_connection else (b"Transfer-Encoding: chunked", chunk(b"rows"))
        self.wfile.write(b"HTTP/1.1 200 OK\r\n%s\r\n\r\n%s" % (framing, rows))
        self.close_connection = True

    def echo(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        for piece in self.pieces():
            self.wfile.write(chunk(piece))
        self.wfile.write(chunk(b""))

    def job(self):
        """Like Go, it works on after its answer, unless the connection ends."""
        self.read_body()
        self.answer(202)
        self.server.stored.put(not self.close_connection and not readable([self.connection], 0.5))


@pytest.fixture
def application():
    with Web(handler=Application) as web:
        web.answered, web.stored = queue.Queue(), queue.Queue()
        yield web


@pytest.fixture(params=["http", "tcp"])
def nodes(request, clusters, real_agent, application, endpoint):
    """The first node has the agent."""
    pair = clusters.start(2, workers=2)
    real_agent(pair[0].upstream, request.param, endpoint, application.port, "--grace-period", "1s")
    wait_until(lambda: endpoints(pair[1], pair[0].id), 10 * SLOW, "the route")
    return pair


@pytest.fixture(params=["http", "tcp"])
def proxy(request, node, real_agent, application, endpoint):
    real_agent(node.upstream, request.param, endpoint, application.port, "--grace-period", "1s")
    return node.proxy


def begin(client, host, name, *fields):
    client.send("\r\n".join([f"POST /{name} HTTP/1.1", f"Host: {host}", *fields, "", ""]))


def read_all_but_the_last_byte(client):
    assert client.read_until(b"\r\n\r\no").startswith(b"HTTP/1.1 202")


# MARK: The close is not announced


@pytest.mark.also_tls
def test_a_failed_export_is_cut_and_an_accepted_upload_is_stored_at_every_node(nodes, application, host):
    for node in nodes * 3:
        with pytest.raises((EOFError, OSError)):
            request(node.proxy, "POST", "/export", body=b"year=2026", host=host, timeout=DEADLINE)
    for node in nodes:
        for name in ("empty", "length", "chunks", "long", "closing"):
            assert request(node.proxy, "POST", f"/{name}", body=UPLOAD, host=host, timeout=DEADLINE).status < 300
            assert application.stored.get(timeout=DEADLINE) == hashlib.sha256(UPLOAD).digest(), name


@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_only_a_strangers_request_announces_the_close(clusters, real_agent, tunnel, provider, kind):
    """Its unread body could run as a request for a guarded path. The mark must pass siblings and nodes, and no visitor can set it."""

    def check(question):
        return http1.response(headers=[("Remote-User", "ada")] * question.has("cookie"))

    login = {"match": "app", "login": {**STAFF, "public_paths": ["/read"]}}
    checked = {"match": "checked", "forward_auth": {"endpoint_id": "checker", "path": "/", "copy_headers": ["Remote-User"]}}
    pair = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=settings(provider, login, checked))
    with Web() as web:
        tunnel(pair[0], agents.Recorder(check), name="checker")
        for name in ("app", "checked"):
            real_agent(pair[0].upstream, kind, name, web.port, "--grace-period", "1s")
        wait_until(lambda: len(endpoints(pair[1], pair[0].id) or ()) == 3, 10 * SLOW, "the routes")
        session = [("Cookie", "=".join(logged_in(provider, *pair).session(HOST)))]
        for node in pair * 4:
            for site, known in ((HOST, session), ("checked.piko.test", [("Cookie", "user=ada")])):
                for fields, expected in (([], "close"), (MARK, "close"), (known, None)):
                    assert request(node.proxy, "POST", "/read", fields, SECRET, site, timeout=DEADLINE).status == 200
                    assert web.seen[-1].headers["Connection"] == expected, (site, fields)


@pytest.mark.parametrize("transport", ["mux"])
def test_a_request_without_the_mark_announces_the_close(node, share, endpoint, host):
    """So it comes from the original's server, and in a stream."""
    with Web() as web, Connection(node.proxy, DEADLINE) as client:
        share(web)
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
        assert client.request("GET", f"/_piko/v1/tcp/{endpoint}", upgrade).status == 101
        assert client.request("POST", "/read", body=SECRET, host=host).status == 200
        assert web.seen[-1].headers["Connection"] == "close"


def test_a_listener_without_idle_connections_announces_the_close(share):
    with Web() as web:
        assert share(web, "--http-client.max-idle-conns", 0).send().status == 200
        assert web.seen[-1].headers["Connection"] == "close"


@pytest.mark.parametrize("transport", ["mux"])
def test_a_busy_tcp_listeners_service_closes_first(new_node, real_agent, endpoint, host):
    """The side that closes first holds a port for a minute. Each of eight workers has an eighth of the budget."""
    node, closed_first = new_node(workers=8), {}

    def linger(handler):
        closed_first[handler.close_connection] = "agent" if readable([handler.connection], 0.3) else "service"

    with Web() as web, Connection(node.proxy, DEADLINE) as client:
        web.announces_close, web.after_answer = True, linger
        real_agent(node.upstream, "tcp", endpoint, web.port)
        while not web.seen or web.seen[-1].headers["Connection"] != "close":
            assert client.request("POST", "/read", body=SECRET, host=host).status == 200
            assert len(web.seen) < 900
        assert len(web.seen) > 100
        wait_until(lambda: not web.open, DEADLINE, "the closes")
        assert closed_first[True] == "service"


# MARK: Parked connections


def test_work_after_the_answer_goes_on(share, application):
    shared = share(application)
    for _ in range(3):
        assert shared.send(path="/job").status == 202
        assert application.stored.get(timeout=DEADLINE)
    wait_until(lambda: not application.open, DEADLINE, "the end of the parked connection")


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("visitors", [1, 4])
def test_parked_connections_never_fill_a_small_device(share, scheme, visitors):
    with Web(scheme) as web, ThreadPoolExecutor(visitors) as pool:
        shared = share(web)
        assert shared.send().status == 200
        # A busy machine can make the service miss a close for longer than the agent waits.
        web.sockets = visitors + 4
        assert set(pool.map(lambda _: shared.send().status, range(60))) == {200}
        assert len({seen.connection for seen in web.seen}) == 61


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_parked_connection_gives_its_slot_to_a_waiting_one(share, scheme):
    with Web(scheme, slots=1) as web, ThreadPoolExecutor(8) as pool:
        web.pause = 0.02
        shared = share(web)
        began = time.monotonic()
        assert set(pool.map(lambda _: shared.send().status, range(40))) == {200}
        # Otherwise each of the last seven would wait for 5 s.
        assert time.monotonic() - began < 15 * SLOW


def test_a_parked_connection_gives_its_slot_to_a_health_check(share):
    with Web(slots=1) as web:
        shared = share(web, "--health.path", "/204", "--health.interval", "200ms", "--health.timeout", "20s")
        waits = []
        for _ in range(3):
            assert shared.send().status == 200
            began, count = time.monotonic(), len(web.seen)
            wait_until(lambda count=count: len(web.seen) > count, DEADLINE, "the next check")
            waits.append(time.monotonic() - began)
        assert min(waits) < 4


# MARK: Answers before the end of the request


@pytest.mark.parametrize("framing", ["length", "chunks", "expect"])
def test_an_early_acceptance_waits_for_the_upload(proxy, application, host, framing):
    fields = ["Transfer-Encoding: chunked"] if framing == "chunks" else [f"Content-Length: {len(UPLOAD)}"]
    body = chunk(UPLOAD) + chunk(b"") if framing == "chunks" else UPLOAD
    with Connection(proxy, DEADLINE) as client:
        begin(client, host, "length", *fields, *["Expect: 100-continue"] * (framing == "expect"))
        if framing == "expect":
            assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 100")
        read_all_but_the_last_byte(client)
        client.send(body[:-100])
        assert client.silent(0.2)
        client.send(body[-100:])
        assert client.read_exactly(1) == b"k"
        assert application.stored.get(timeout=DEADLINE) == hashlib.sha256(UPLOAD).digest()
        if framing != "expect":
            assert client.request("POST", "/empty", body=b"next", host=host).status == 204


def test_an_early_acceptance_waits_for_an_http2_upload(proxy, application, host):
    with http2.Peer(proxy) as peer:
        number = peer.begin(http2.head(host, "/length", method="POST"), end=False)
        application.answered.get(timeout=DEADLINE)
        for _ in range(3):
            peer.ping()
            peer.send(http2.frame(http2.DATA, 0, number, SECRET))
        peer.send(http2.frame(http2.DATA, http2.END_STREAM, number))
        assert peer.outcome(number).status == 202
        assert application.stored.get(timeout=DEADLINE) == hashlib.sha256(SECRET * 3).digest()


def test_other_early_answers_do_not_wait(proxy, host):
    for name, fields in (("closed", []), ("redirect", []), ("refusal", []), ("empty", ["Expect: 100-continue", "X-Ignore-Expect: 1"])):
        waits = []
        while not waits or min(waits) >= 4:
            assert len(waits) < 3, name
            with Connection(proxy, DEADLINE) as client:
                began = time.monotonic()
                begin(client, host, name, "Content-Length: 1000", *fields)
                assert client.read_response("POST").status == int(ACCEPTANCES[name].split()[1])
                waits.append(time.monotonic() - began)


@pytest.mark.parametrize("transport", ["direct"])
def test_an_early_acceptance_waits_only_while_the_upload_moves(proxy, host):
    with Connection(proxy, DEADLINE) as slow, Connection(proxy, DEADLINE) as stalled, Connection(proxy, DEADLINE) as leaving:
        for client in (slow, stalled, leaving):
            begin(client, host, "length", "Content-Length: 1000")
            read_all_but_the_last_byte(client)
        sent = 0
        while stalled.silent(0.5):
            slow.send(b"x")
            leaving.send(b"x")
            sent += 1
            assert sent < 2 * DEADLINE
        assert stalled.read_exactly(1) == b"k"
        slow.send(b"x")
        assert slow.silent(0.6)
        leaving.socket.shutdown(socket.SHUT_WR)
        assert leaving.read_to_end() in (b"", b"k")
        slow.send(bytes(999 - sent))
        assert slow.read_exactly(1) == b"k"


@pytest.mark.parametrize("transport", ["direct"])
def test_a_service_can_tell_a_streaming_client_to_stop(proxy, host):
    with Connection(proxy, DEADLINE) as client:
        begin(client, host, "chunks", "Transfer-Encoding: chunked")
        client.read_until(b"\r\nok\r\n0\r\n\r")
        client.send(chunk(b""))
        assert client.read_exactly(1) == b"\n"


@pytest.mark.soak
@pytest.mark.parametrize("transport", ["direct"])
def test_an_answer_ends_an_endless_upload_after_half_a_minute(proxy, host):
    with Connection(proxy, DEADLINE) as client:
        begin(client, host, "length", "Transfer-Encoding: chunked")
        read_all_but_the_last_byte(client)
        began = time.monotonic()
        while client.silent(0.5):
            client.send(chunk(b"line"))
            assert time.monotonic() - began < 30 + DEADLINE
        assert time.monotonic() - began > 25 and client.read_exactly(1) == b"k"


@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_an_early_acceptance_arrives_if_the_service_does_not_read_the_upload(node, real_agent, endpoint, host, kind):
    """The service takes the body for its next request, and refuses that."""
    with Web() as web, Connection(node.proxy, DEADLINE) as client:
        real_agent(node.upstream, kind, endpoint, web.port)
        begin(client, host, "202", "Content-Length: 1000")
        client.send(SECRET + b"\r\n")
        assert client.read_response("POST").status == 202
        assert SECRET not in client.buffer


def test_a_streamed_echo_does_not_wait(proxy, host):
    with Connection(proxy, DEADLINE) as client:
        begin(client, host, "echo", "Transfer-Encoding: chunked")
        assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 200")
        for word in (b"one", b"two", b"three"):
            client.send(chunk(word))
            client.read_until(word)
        client.send(chunk(b""))
        client.read_until(b"0\r\n\r\n")
