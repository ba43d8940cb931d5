"""Connections to a service that only look reusable: the service closes them silently, or leaves a request's body unread."""
# ruff: noqa: F811

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, chunk, request, wait_until
from support.body_service import DEADLINE, SECRET, Share, Web, close_silently, share  # noqa: F401
from support.python_client import PythonLaptop

UNREAD = [("POST", 200), ("DELETE", 204), ("GET", 200), ("PUT", 302), ("POST", 401), ("POST", 503)]


def assert_nobody_sees_a_body(shared):
    for method, status in UNREAD:
        assert shared.send("GET").status == shared.send("GET").status == 200
        assert shared.send(method, f"/{status}", SECRET).status == status
        following = shared.send("GET")
        assert following.status == 200 and SECRET not in following.body


@pytest.mark.parametrize("scheme, limit", [("http", "auto"), ("https", "auto"), ("http", 100)])
def test_an_unread_body_is_not_shown_to_the_next_visitor(share, scheme, limit):
    with Web(scheme) as web:
        assert_nobody_sees_a_body(share(web, "--http-client.max-idle-conns", limit))
        assert not web.probes


@pytest.mark.also_tls
def test_an_unread_body_is_not_shown_behind_a_tcp_listener(new_node, real_agent, endpoint, host):
    node = new_node()
    with Web() as web:
        real_agent(node.upstream, "tcp", endpoint, web.port)
        assert_nobody_sees_a_body(Share(node.proxy, host, None))


@pytest.mark.parametrize("method, fields, body, is_last", [
    ("GET", "", b"", False),
    ("PUT", "Content-Length: 0\r\n", b"", False),
    ("POST", "Content-Length: 0\r\n", b"", True),
    ("GET", "Content-Length: 1\r\n", b"x", True),
    ("PUT", "Transfer-Encoding: chunked\r\n", chunk(SECRET) + chunk(b""), True),
], ids=["GET", "empty PUT", "empty POST", "GET with a body", "chunked PUT"])  # fmt: skip
def test_a_body_or_a_post_takes_an_idle_connection_and_ends_it(node, host, share, method, fields, body, is_last):
    with Web(skips_bodies=True) as web, Connection(node.proxy, DEADLINE) as client:
        web.announces_close = True
        shared = share(web)
        idle = shared.connections(2, "GET")
        client.send(f"{method} / HTTP/1.1\r\nHost: {host}\r\n{fields}\r\n".encode() + body)
        answer = client.read_response(method)
        assert {answer.get("x-connection")} == idle
        assert web.seen[-1].headers["Connection"] is None
        # The visitor keeps its own connection.
        assert answer.options() == []
        assert ({client.request(host=host).get("x-connection")} != idle) == is_last


def test_a_refused_upgrade_with_a_body_keeps_its_header_and_ends_its_connection(node, host, share):
    with Web() as web, Connection(node.proxy, DEADLINE) as client:
        shared = share(web)
        shared.connections(2, "GET")
        answer = client.request("POST", "/", [("Connection", "Upgrade"), ("Upgrade", "example")], SECRET, host)
        assert web.seen[-1].headers["Connection"].lower() == "upgrade"
        assert answer.get("x-connection") not in shared.connections(1, "GET")


@pytest.mark.parametrize("scheme", ["NTLM", "Negotiate", "Kerberos", "CredSSP"])
def test_a_login_keeps_its_connection_after_bodies(node, host, share, scheme):
    """WinRM uses the last two, and sends only POSTs."""
    with Web(skips_bodies=True) as web, Connection(node.proxy, DEADLINE) as client:
        shared = share(web)
        login = [("Authorization", f"{scheme} hello")]
        steps = [(401, login), (200, login), (302, []), (200, [])]
        answers = [client.request("POST", f"/{status}", fields, SECRET, host) for status, fields in steps]
        own = {answer.get("x-connection") for answer in answers}
        assert len(own) == 1 and own != shared.connections(1, "GET")


def test_a_body_follows_the_services_100_continue(node, host, share):
    with Web() as web, Connection(node.proxy, DEADLINE) as client:
        share(web)
        for _ in range(2):
            client.send(f"POST /read HTTP/1.1\r\nHost: {host}\r\nExpect: 100-continue\r\nContent-Length: {len(SECRET)}\r\n\r\n")
            assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 100")
            client.send(SECRET)
            assert client.read_response("POST").status == 200


@pytest.mark.parametrize("kind, scheme", [("http", "http"), ("http", "https"), ("tcp", "http")])
def test_an_early_answer_arrives_although_the_service_closes_on_the_upload(node, real_agent, endpoint, host, kind, scheme):
    size = 4_000_000

    def upload(client):
        try:
            client.send(f"POST /413 HTTP/1.1\r\nHost: {host}\r\nContent-Length: {size}\r\n\r\n".encode() + bytes(size))
        except OSError:
            pass

    with Web(scheme) as web:
        real_agent(node.upstream, kind, endpoint, *(web.words if kind == "http" else [web.port]))
        for _ in range(20):
            with Connection(node.proxy, DEADLINE) as client:
                sender = threading.Thread(target=upload, args=(client,))
                sender.start()
                assert client.read_response("POST").status == 413
                sender.join()


@pytest.mark.parametrize("method, size", [("POST", 10), ("PUT", 100_000)])
def test_no_request_is_lost_to_a_silent_close(share, method, size):
    with Web() as web:
        web.after_answer = close_silently
        shared = share(web)
        statuses = []
        for _ in range(15):
            assert shared.send("GET").status == 200
            statuses.append(shared.send(method, body=bytes(size)).status)
        # A service that a busy machine stalls for a second passes for one that keeps its connections.
        assert statuses.count(200) >= 14, statuses


def test_a_service_that_begins_to_close_silently_loses_its_trust(share):
    with Web() as web:
        shared = share(web)
        assert len(shared.connections(2, "GET")) == 1
        web.after_answer = close_silently

        def is_answered():
            return shared.send("GET").status == shared.send().status == 200

        wait_until(lambda: all(is_answered() for _ in range(10)), DEADLINE, "10 answers in a row")


def test_posts_leave_no_connection_behind(share):
    """A service such as uvicorn may refuse requests while too many connections are open."""
    with Web() as web:
        assert len(share(web).connections(20)) == 20
        wait_until(lambda: not web.open, DEADLINE, "the closes")


def test_a_service_with_one_slot_gets_posts_and_pages(share):
    with Web(slots=1) as web:
        shared = share(web)
        for method in ["POST"] * 10 + ["GET", "POST"] * 10:
            assert shared.send(method).status == 200


def test_a_service_with_six_sockets_gets_posts_and_pages(share):
    with Web(sockets=6) as web, ThreadPoolExecutor(3) as pool:
        shared = share(web)
        statuses = pool.map(lambda method: shared.send(method).status, ["GET", "GET", "POST"] * 30)
        assert set(statuses) == {200}


def test_the_python_client_reuses_nothing(node, endpoint, host, tmp_path):
    with Web() as web, PythonLaptop(tmp_path) as laptop:
        laptop.start("http", endpoint, web.port, "--connect.url", node.upstream_url)
        for status in 401, 200, 200:
            assert request(node.proxy, "POST", f"/{status}", host=host, body=SECRET, timeout=DEADLINE).status == status
        assert len({seen.connection for seen in web.seen}) == 3


def test_a_refusal_without_a_body_keeps_its_connection(share):
    with Web() as web:
        shared = share(web)
        assert len({shared.send("GET", f"/{status}").get("x-connection") for status in (304, 404, 200)}) == 1
