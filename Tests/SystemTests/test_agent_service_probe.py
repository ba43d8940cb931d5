"""A service that gets more than 1,000 bodies at once is busy. The agent probes it, and spares its own ports."""
# ruff: noqa: F811

import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, readable, wait_until
from support.body_service import DEADLINE, PROBE, SECRET, Web, close_silently, share  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["direct"])
BURST = 1_000
VISITORS = 24


def flood(shared, is_done):
    """Sends POSTs until the condition holds, and expects 200 for each."""
    began, answers = time.monotonic(), []

    def visit(_):
        with Connection(shared.proxy, DEADLINE) as client:
            while not is_done():
                answers.append(client.request("POST", "/", body=SECRET, host=shared.host))
                assert answers[-1].status == 200 and SECRET not in answers[-1].body
                if time.monotonic() - began > 10 + len(answers) / 75:
                    pytest.skip("this machine is too slow for a flood")
                assert len(answers) < 5 * BURST

    with ThreadPoolExecutor(VISITORS) as pool:
        list(pool.map(visit, range(VISITORS)))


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

        # Another program takes the address.
        web.after_answer = close_silently
        kept = len(web.open)
        shared.send("GET")
        wait_until(lambda: len(web.open) < kept, DEADLINE, "the close")
        web.always_closes, web.after_answer = True, lambda handler: None
        wait_until(lambda: shared.send("GET") and not web.open, DEADLINE, "an empty pool")
        web.skips_bodies = web.always_closes = False
        assert len(shared.connections(20, "POST", "/")) == 20


def test_a_failed_dial_ends_the_pass(share):
    with Web(skips_bodies=True) as web:
        shared = share(web, "--http-client.max-idle-conns", 100, "--host-header", "shop.internal")
        flood(shared, lambda: web.probes)
        assert web.probes[0].headers["Host"] == "shop.internal"
        assert len(shared.connections(20)) == 1
        web.always_closes = True
        wait_until(lambda: shared.send("GET") and not web.open, DEADLINE, "an empty pool")
        web.shutdown()
        web.socket.shutdown(socket.SHUT_RD)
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


@pytest.mark.parametrize("meet_probe", [None, hang, drop, lambda handler: handler.send_error(501)], ids=["unread", "hang", "drop", "refusal"])
def test_a_failed_probe_costs_no_request_at_a_service_without_a_spare_socket(share, meet_probe):
    with Web(sockets=VISITORS) as web:
        web.meet_probe = meet_probe
        # The socket is free before the visitor has its answer, so only the probe could be one connection too many.
        web.frees_early = True
        shared = share(web)
        wait_until(lambda: not web.open, DEADLINE, "the end of the agent's first dial")
        flood(shared, lambda: web.probes and not web.pause and web.seen[-1].connection > web.probes[0].connection + 100)
        assert (shared.counter("probes_failed"), shared.counter("probes_passed"), web.turned_away) == (1, 0, 0)
        assert len({seen.connection for seen in web.seen}) == len(web.seen)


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
        began = time.monotonic()
        flood(shared, lambda: len(web.seen) > BURST + 100 + 50 * (time.monotonic() - began))
        wait_until(lambda: not web.open, DEADLINE, "the closes")
        assert (closed_first.count("service") > 50) == announces_close
        assert not web.probes
