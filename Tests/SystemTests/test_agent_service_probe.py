"""A service that gets more than 1,000 bodies at once is busy. The agent probes it, and spares its own ports."""

import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, readable, wait_until
from peer.secure import connect_flags
from support.body_service import DEADLINE, PROBE, SECRET, Share, Web, close_silently
from support.confinement import is_sanitized
from support.fast_clock import HOUR, SECOND, SETTING, FastClock
from support.ports import free_port

BURST = 1_000
VISITORS = 24


class Clock(FastClock):
    """The agent's clock. It stands still in a flood, so that a slow machine makes the service busy too."""

    def __init__(self, folder):
        super().__init__(folder)
        # Only a clock that is ahead goes on where it has stopped.
        self.words[SETTING] = HOUR * SECOND

    def stopped(self):
        return self._stopped()


@pytest.fixture
def share(node, program, endpoint, host, tmp_path):
    if is_sanitized():
        pytest.skip("a sanitizer must be the first preloaded library")

    def start(web, *flags, prefix=""):
        clock, port = Clock(tmp_path), free_port()
        words = [endpoint, web.words[0] + prefix, *web.words[1:], *connect_flags(node.upstream), "--connect.transport", "mux", *flags]
        words += ["--io-backend", "epoll", "--access-log.disable", "--server.enabled", "--server.bind-addr", f"127.0.0.1:{port}"]
        program("agent", "http", *words, environment=clock.environment).wait_log("connected", **{"endpoint-id": endpoint})
        shared = Share(node.proxy, host, port)
        shared.web, shared.clock = web, clock
        return shared

    return start


def flood(shared, is_done):
    """Sends POSTs until the condition holds, and expects 200 for each. The clock runs again once a probe has begun."""

    def visit():
        with Connection(shared.proxy, DEADLINE) as client:
            while not is_done():
                answer = client.request("POST", "/", body=SECRET, host=shared.host)
                assert answer.status == 200 and SECRET not in answer.body
                assert len(shared.web.seen) < 3 * BURST

    with ThreadPoolExecutor(VISITORS) as pool, shared.clock.stopped():
        visitors = [pool.submit(visit) for _ in range(VISITORS)]
        wait_until(lambda: shared.web.probes or all(one.done() for one in visitors), 4 * DEADLINE, "the flood's end")
    for visitor in visitors:
        visitor.result()


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_service_that_passes_keeps_its_connections_until_a_silent_close(share, host, scheme):
    with Web(scheme, skips_bodies=True) as web:
        shared = share(web, prefix="/shop")
        flood(shared, lambda: web.probes)
        assert shared.counter("probes_passed") == 1
        first, second = web.probes
        assert web.seen.index(first) >= BURST - VISITORS
        assert (first.method, first.path, first.connection) == (second.method, second.path, second.connection)
        assert (first.method, first.path) == ("OPTIONS", "/shop" + PROBE)
        assert dict(first.headers) == {"Host": host, "Transfer-Encoding": "chunked"}
        assert dict(second.headers) == {"Host": host, "Connection": "close"}
        assert len(shared.connections(20)) == 1
        assert len(shared.connections(5, "GET", "/", SECRET)) == 5
        assert len(shared.connections(5)) == 1

        # Another program takes the address.
        web.after_answer = close_silently
        kept = len(web.open)
        shared.send("GET")
        wait_until(lambda: len(web.open) < kept, DEADLINE, "the close")
        web.always_closes, web.after_answer = True, lambda handler: None
        wait_until(lambda: shared.send("GET") and not web.open, DEADLINE, "an empty pool")
        web.skips_bodies = web.always_closes = False
        assert len(shared.connections(20, "POST", "/")) == 20


@pytest.mark.parametrize("is_forwarded", [False, True], ids=["refused", "dropped"])
def test_a_failed_dial_ends_the_pass(share, is_forwarded):
    """A forwarder such as docker-proxy accepts a connection to a stopped service, and then drops it."""
    with Web(skips_bodies=True) as web:
        shared = share(web, "--http-client.max-idle-conns", 100, "--host-header", "shop.internal")
        flood(shared, lambda: web.probes)
        assert web.probes[0].headers["Host"] == "shop.internal"
        assert len(shared.connections(20)) == 1
        web.always_closes = True
        wait_until(lambda: shared.send("GET") and not web.open, DEADLINE, "an empty pool")
        if is_forwarded:
            assert shared.send("GET", "/drop").status == 502
        web.shutdown()
        web.socket.shutdown(socket.SHUT_RD)
        if not is_forwarded:
            assert shared.send("GET").status == 502
        web.socket.close()
        web.socket = socket.create_server(("127.0.0.1", web.port))
        web.skips_bodies = web.always_closes = False
        with ThreadPoolExecutor(1) as pool:
            pool.submit(web.serve_forever)
            try:
                assert len(shared.connections(20, "POST", "/")) == 20
            finally:
                web.shutdown()


def hang(handler):
    """Meanwhile, all other visitors are at the service at once."""
    handler.server.pause = 0.3
    handler.rfile.read()
    handler.server.pause = 0
    handler.close_connection = True


def drop(handler):
    handler.close_connection = True


def reset(handler):
    """Both answers are right, but a reset says that the service has left bytes unread."""
    handler.read_body()
    handler.answer(200)
    if handler.close_connection:
        handler.connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def forget(handler):
    """Like cpp-httplib, it drops its read buffer after each request. That hides a short body, but not a long one."""
    handler.rfile.read1()
    handler.answer(200)


@pytest.mark.parametrize("meet_probe", [None, hang, drop, reset, forget, lambda handler: handler.send_error(501)],
                         ids=["unread", "hang", "drop", "reset", "dropped buffer", "refusal"])
def test_a_failed_probe_costs_no_request_at_a_service_without_a_spare_socket(share, meet_probe):
    with Web(sockets=VISITORS) as web:
        web.meet_probe = meet_probe
        # The socket is free before the visitor has its answer, so only the probe could be one connection too many.
        web.frees_early = True
        shared = share(web)
        wait_until(lambda: not web.open, DEADLINE, "the end of the agent's first dial")
        flood(shared, lambda: web.probes and not web.pause and web.seen[-1].connection > web.probes[0].connection + 100)
        assert (shared.counter("probes_failed"), shared.counter("probes_passed"), web.turned_away) == (1, 0, 0)
        assert len({seen.connection for seen in web.seen}) == len(web.seen) - len(web.probes[1:])


@pytest.mark.parametrize("announces_close", [True, False])
def test_a_busy_agent_waits_only_for_a_close_that_was_announced(share, announces_close):
    """The side that closes first holds a port for a minute. A pool without room needs no probe."""
    closed_first = []

    def linger(handler):
        if len(handler.server.seen) < 10 or len(handler.server.seen) > BURST:
            closed_first.append("agent" if readable([handler.connection], 0.7) else "service")

    with Web(skips_bodies=True) as web:
        web.announces_close, web.after_answer = announces_close, linger
        shared = share(web, "--http-client.max-idle-conns", 0)
        shared.connections(9)
        wait_until(lambda: not web.open, DEADLINE, "the closes")
        assert "agent" in closed_first
        flood(shared, lambda: len(web.seen) > BURST + 120)
        wait_until(lambda: not web.open, DEADLINE, "the closes")
        assert (closed_first.count("service") > 50) == announces_close
        assert not web.probes
