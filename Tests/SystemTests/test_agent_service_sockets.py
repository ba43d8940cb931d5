"""A small device turns connections away while its sockets are taken. A repeatable request then waits for one of them."""
# ruff: noqa: F811

import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import SLOW
from support.body_service import DEADLINE, Share, Web, share  # noqa: F401
from support.ports import free_port

FILES = 24


def runs(web, path):
    return sum(seen.path == path for seen in web.seen)


def hold(pool, web, shared):
    held = pool.submit(shared.send, "GET", "/held")
    wait_until(lambda: runs(web, "/held"), DEADLINE, "the held request")
    return held


@pytest.mark.parametrize("scheme, habit, limit", [
    ("http", None, "auto"), ("http", "resets", "auto"), ("http", "always_closes", "auto"), ("https", None, "auto"), ("http", None, 100),
])  # fmt: skip
def test_a_page_loads_whole_from_eight_sockets(share, scheme, habit, limit):
    with Web(scheme, sockets=8) as web, ThreadPoolExecutor(FILES) as pool:
        if habit:
            setattr(web, habit, True)
        shared = share(web, "--http-client.max-idle-conns", limit)
        files = [pool.submit(shared.send, "GET", "/held") for _ in range(FILES)]
        wait_until(lambda: web.turned_away + len(web.seen) >= FILES, DEADLINE, "the page's connections")
        web.gate.set()
        assert [file.result().status for file in files] == [200] * FILES
        assert len(web.seen) == FILES
        assert shared.counter("slot_waits") == web.turned_away >= FILES - 8


def test_a_full_service_is_not_called_unreachable(node, program, endpoint, host):
    """With TLS, a connection that is turned away looks like a failed dial."""
    with Web("https") as web, ThreadPoolExecutor() as pool:
        shared = Share(node.proxy, host, free_port())
        flags = ["--log.format=plain", "--server.enabled", "--server.bind-addr", f"127.0.0.1:{shared.metrics_port}"]
        agent = program("agent", "http", endpoint, *web.words, *connect_flags(node.upstream), *flags)
        wait_until(lambda: shared.send("GET").status == 200, DEADLINE, agent.tail)
        held = hold(pool, web, shared)
        web.sockets = 1
        waiting = pool.submit(shared.send, "GET")
        wait_until(lambda: shared.counter("slot_waits"), DEADLINE, "the wait")
        web.sockets = FILES
        web.gate.set()
        assert (held.result().status, waiting.result().status) == (200, 200)
        assert agent.stop() == 0 and "Cannot reach" not in agent.log


def test_a_post_that_was_turned_away_is_not_repeated(share):
    with Web() as web, ThreadPoolExecutor() as pool:
        shared = share(web)
        held = hold(pool, web, shared)
        assert shared.send("POST", "/drop").status == 502
        web.gate.set()
        assert (held.result().status, runs(web, "/drop"), shared.counter("slot_waits")) == (200, 1, 0)


def test_a_request_that_the_service_always_drops_runs_three_times_at_most(share):
    with Web() as web, ThreadPoolExecutor() as pool:
        shared = share(web)
        held = hold(pool, web, shared)
        dropped = pool.submit(shared.send, "GET", "/drop")
        wait_until(lambda: shared.counter("slot_waits") == 1, DEADLINE, "the wait")
        # Others don't queue behind it.
        assert shared.send("GET").status == 200
        assert dropped.result().status == 502
        assert 2 <= runs(web, "/drop") <= 3 and not held.done()
        web.gate.set()


def test_the_wait_ends_when_no_socket_comes_free(share):
    with Web() as web, ThreadPoolExecutor() as pool:
        shared = share(web)
        held = hold(pool, web, shared)
        web.sockets = 1
        assert shared.send("GET").status == 502
        assert shared.counter("slot_waits") == 1 and not held.done()
        web.gate.set()


@pytest.mark.parametrize("is_draining", [False, True], ids=["dead", "draining"])
def test_requests_fail_over_from_a_service_that_accepts_nothing(node, real_agent, endpoint, host, is_draining):
    """So it looks behind a forwarder such as docker-proxy."""
    with Web() as failing, Web() as healthy, ThreadPoolExecutor(FILES + 1) as pool:
        shared = Share(node.proxy, host, None)
        real_agent(node.upstream, "http", endpoint, *failing.words)
        if is_draining:
            failing.always_closes = True
            hold(pool, failing, shared)
        failing.sockets = 0
        real_agent(node.upstream, "http", endpoint, *healthy.words)
        began = time.monotonic()
        files = [pool.submit(shared.send, "GET") for _ in range(FILES)]
        wait_until(lambda: failing.turned_away + len(healthy.seen) >= FILES, DEADLINE, "the first runs")
        failing.gate.set()
        assert [file.result().status for file in files] == [200] * FILES
        # Nobody has sat out the wait for a socket.
        assert time.monotonic() - began < 4.5 * SLOW


def test_overlapping_requests_do_not_wait_for_a_dead_service(node, real_agent, endpoint, host):
    """A forwarder ends each connection when the next one arrives, so some request always holds one."""
    with socket.create_server(("127.0.0.1", 0)) as forwarder, ThreadPoolExecutor(FILES) as pool:

        def forward():
            held = []
            with contextlib.suppress(OSError):
                while True:
                    held.append(forwarder.accept()[0])
                    if len(held) > 1:
                        held.pop(0).close()
            held[0].close()

        threading.Thread(target=forward, daemon=True).start()
        real_agent(node.upstream, "http", endpoint, forwarder.getsockname()[1])
        shared = Share(node.proxy, host, None)
        began = time.monotonic()
        first = pool.submit(shared.send, "GET")

        def has_failed():
            pool.submit(shared.send, "GET")
            return first.done()

        try:
            wait_until(has_failed, DEADLINE, "the first answer", 0.2)
        finally:
            forwarder.shutdown(socket.SHUT_RDWR)
        assert first.result().status == 502 and time.monotonic() - began < 4.5 * SLOW
