"""The agent's connections to its service between two bursts of requests."""

import contextlib
import socketserver
import threading

import pytest

from peer.http1 import Connection, wait_until
from programs import SLOW
from support.poor_link import Threads

BURST = 130


class Gathering(socketserver.StreamRequestHandler):
    """Answers when a whole burst has arrived."""

    def handle(self):
        for line in self.rfile:
            if line == b"\r\n":
                self.server.used.add(self)
                self.server.waiting.append(self)
                self.server.burst.wait(60 * SLOW)
        self.server.closed.add(self)


def answer_all(waiting):
    """One thread answers, because a straggler would seem to wait in the listen queue."""
    for handler in [waiting.pop() for _ in range(BURST)]:
        handler.wfile.write(b"HTTP/1.1 204 No Content\r\n\r\n")


@pytest.mark.parametrize("flags, dials", [([], 0), (["--http-client.max-idle-conns", "100"], BURST - 100)])
def test_surplus_connections_wait_briefly_unless_a_limit_is_set(node, real_agent, endpoint, host, flags, dials):
    with Threads("127.0.0.1", Gathering) as web, contextlib.ExitStack() as stack:
        web.used, web.closed, web.waiting = set(), set(), []
        web.burst = threading.Barrier(BURST, lambda: answer_all(web.waiting))
        web.socket.listen(BURST)
        real_agent(node.upstream, "http", endpoint, web.server_address[1], *flags)
        clients = [stack.enter_context(Connection(node.proxy, 60 * SLOW)) for _ in range(BURST)]

        def dials_for_burst():
            before = len(web.used)
            for client in clients:
                client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
            for client in clients:
                assert client.socket.recv(4096).startswith(b"HTTP/1.1 204")
            return len(web.used) - before

        assert dials_for_burst() == BURST
        # On a busy machine, the surplus may expire between two bursts, or a late answer may look like a wait in the listen queue.
        wait_until(lambda: dials_for_burst() == dials, 60 * SLOW, f"a burst that needs {dials} new connections")
        wait_until(lambda: len(web.used - web.closed) == 100, 30 * SLOW, "the surplus to close")
