"""The link of a rarely used agent dies while a request waits on one of its data connections."""

import contextlib
import queue
import threading
import time

import pytest

import namespaces
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, Program, metric, scaled
from support.poor_link import Threads, Web


class Held(Web):
    """Answers the first request for /held only when it is told to."""

    def do_GET(self):
        if self.path == "/held" and not self.server.has_held:
            self.server.has_held = True
            self.server.arrived.put(self.client_address[0])
            self.server.release.wait()
        super().do_GET()

    do_POST = do_GET


@pytest.fixture
def held(new_node):
    """Sends a request to one of two agents. Returns the client, the service, and the server's host."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        server, device = stack.enter_context(namespaces.hosts())
        stack.enter_context(server.inside())
        web = stack.enter_context(Threads(server.address, Held))
        web.has_held, web.arrived, web.release = False, queue.Queue(), threading.Event()
        stack.callback(web.release.set)
        node = new_node(tls=True, workers=1, arguments=["--upstream.bind-addr", f"{server.address}:8001"])
        stack.callback(node.kill)

        def start_agent(host):
            words = ["agent", "http", "web", f"{server.address}:{web.server_address[1]}", "--connect.transport", "direct"]
            words += ["--connect.url", f"https://{server.address}:8001", "--connect.tls.server-name", "localhost"]
            agent = Program(host.command(BIN / "piko-agent", *words, "--connect.tls.root-cas", node.upstream.authority))
            stack.callback(agent.kill)
            agent.wait_log("^connected$")

        def send(method):
            start_agent(device)
            assert request(node.proxy, host="web.example.com", timeout=20 * SLOW).status == 200
            wait_until(lambda: metric(node, "piko_direct_connections") > 0, 20 * SLOW, "a data connection")
            # So long that the first request causes no more pings.
            time.sleep(12)
            client = stack.enter_context(Connection(node.proxy, 60 * SLOW))
            client.send(f"{method} /held HTTP/1.1\r\nHost: web.example.com\r\nContent-Length: 0\r\n\r\n")
            assert web.arrived.get(timeout=20 * SLOW) == device.address
            start_agent(server)
            # The server asks its agents when another one comes. That must be over.
            time.sleep(2)
            return client, web, server

        yield send


def test_another_agent_takes_the_request(held):
    client, _, server = held("GET")
    server.drop(port=8001)
    began = time.monotonic()
    assert client.read_response().status == 200
    took = time.monotonic() - began
    print(f"the failover took {took:.1f} s")
    # The session's pings alone would take over 40 s.
    assert took < scaled(12, 30)


@pytest.mark.soak
def test_a_request_that_cannot_be_repeated_waits(held):
    client, web, server = held("POST")
    server.drop(port=8001)
    time.sleep(15)
    server.drop(port=8001, insert=False)
    web.release.set()
    assert client.read_response().status == 200
