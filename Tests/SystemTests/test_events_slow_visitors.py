"""A visitor who is slow, or fails before its first request, is named as such. Neither the service nor the visitor's download pays for it."""

# ruff: noqa: F811

import contextlib
import socket
import ssl
import time

import pytest

from clusters import status
from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.event_streams import stream_service  # noqa: F401
from support.fast_clock import clock  # noqa: F401
from support.joined import DEADLINE, joined  # noqa: F401
from support.own_faults import Silent

pytestmark = pytest.mark.parametrize("transport", ["direct"])
ENTRANCE_LINES = "^(TLS handshake failed|request headers timed out|connection not routed)$"
DOWNLOAD_BYTES = 400_000


@pytest.fixture
def timed(clock, new_node, program):
    """A factory: a node and an agent that follow the fast clock."""

    def start(service, *flags, **options):
        node = new_node(backend="epoll", workers=1, arguments=flags, **options)
        scheme = ["--connect.url", f"https://127.0.0.1:{node.upstream[1]}", "--connect.tls.root-cas", node.upstream.authority]
        program("agent", "http", "shop", service, *scheme, "--io-backend", "epoll", "--grace-period", "1s").wait_log("^connected$")
        return node

    return start


def test_the_time_of_an_upload_is_not_the_services(timed, clock, service, transport):
    silent = Silent()
    node = timed(service(silent).port, tls=True)

    def stalls():
        return [one["problem"] for one in status(node, "problems")["problems"] if one.get("endpoint") == "shop"]

    with Connection(node.proxy) as visitor:
        visitor.send("POST / HTTP/1.1\r\nHost: shop.example.com\r\nContent-Length: 20000\r\n\r\n" + "x" * 10_000)
        wait_until(lambda: silent.requests, 10 * SLOW, "the start of the upload")
        clock.run(30, step=2)
        visitor.send("x" * 9_989 + " HTTP/1.1\r\n")
        wait_until(lambda: silent.requests == 2, 10 * SLOW, "the end of the upload")
        clock.run(6, step=1)
        assert stalls() == []
        clock.run(20, step=2)
        assert wait_until(stalls, 10 * SLOW, "the problem") == ["service_stalled"]
        visitor.reset()


@pytest.mark.parametrize(("write_timeout", "is_whole"), [("10m", True), ("1m", False), ("0", True)])
def test_the_end_of_a_last_response_waits_as_long_as_its_middle(timed, clock, stream_service, transport, write_timeout, is_whole):
    node = timed(stream_service.address, "--proxy.http.write-timeout", write_timeout, tls=True)
    with Connection(node.proxy, receive_buffer=4_096) as visitor:
        visitor.send(f"GET /bytes/{DOWNLOAD_BYTES} HTTP/1.1\r\nHost: shop.example.com\r\nConnection: close\r\n\r\n")
        assert node.wait_log("^request$")["outcome"] == "completed"
        clock.run(300, step=10)
        body = b""
        with contextlib.suppress(OSError, EOFError):
            body = visitor.read_response().body
        assert (len(body) == DOWNLOAD_BYTES) == is_whole


def test_own_errors_carry_the_id_of_their_log_line(node, real_agent, endpoint, host, transport):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        real_agent(node.upstream, "http", endpoint, closed.getsockname()[1])
        for asked, headers in [(host, []), (f"no-{host}", []), (host, [("x-request-id", "ticket-7")]), (host, [("Accept", "text/html")])]:
            mark = node.mark()
            answer = request(node.proxy, host=asked, headers=headers)
            assert answer.status == 502
            assert answer.all("x-request-id") == [node.wait_log("^request$", after=mark)["request_id"]]


def test_without_an_id_an_error_has_none(new_node, transport):
    node = new_node(workers=1, arguments=["--proxy.trace.disable"])
    assert not request(node.proxy, host="nobody.example.com").has("x-request-id")


def distrust(address, _):
    # This context trusts nobody. Loading the system's authorities can take longer than the server waits.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with socket.create_connection(address) as raw, pytest.raises(ssl.SSLError):
        context.wrap_socket(raw, server_hostname="shop.piko.localhost")


def stall_in_hello(address, _):
    with Connection(tuple(address)) as visitor:
        visitor.send(b"\x16\x03\x01\x02\x00\x01")
        assert visitor.ends(DEADLINE)


def stall_in_headers(_, connect):
    with connect() as visitor:
        visitor.send("GET / HTTP/1.1\r\nHost: sh")
        assert visitor.read_response().status == 408


@pytest.mark.parametrize("has_domain", [False, True])
def test_a_visitor_who_never_gets_to_a_request_is_logged(new_node, joined, transport, has_domain):
    flags = ["--proxy.http.read-header-timeout", "1s"]
    if has_domain:
        member = joined(1, *flags).nodes[0]
        server, address, connect = member.server, member.address, lambda: member.connect("shop.piko.localhost")
    else:
        server = new_node(workers=1, tls=True, arguments=flags)
        address, connect = tuple(server.proxy), lambda: Connection(server.proxy)

    socket.create_connection(address).close()
    with Connection(address) as health_check:
        assert health_check.ends(DEADLINE)
    assert server.logged(ENTRANCE_LINES) == []

    for fail in (distrust, stall_in_hello, stall_in_headers):
        mark = server.mark()
        # One line a second gets through.
        [line, *_] = wait_until(lambda: fail(address, connect) or server.logged(ENTRANCE_LINES, mark), DEADLINE, fail.__name__)  # noqa: B023
        assert line["level"] == "info" and (line.get("err") or line["reason"])
        assert line.get("peer", line.get("client_addr")).startswith("127.0.0.1")


def test_failed_handshakes_cannot_flood_the_log(new_node, transport):
    node = new_node(workers=1, tls=True)
    began = time.monotonic()
    for _ in range(30):
        with Connection(tuple(node.proxy)) as visitor:
            visitor.send(b"\x16\x03\x01\x00\x04junk")
            with contextlib.suppress(ConnectionResetError):
                visitor.socket.recv(100)
    node.wait_log(ENTRANCE_LINES)
    assert len(node.logged(ENTRANCE_LINES)) <= time.monotonic() - began + 1
