"""A service whose name gets a new address while requests keep its connections busy.

The name is in a hosts file that only the agent sees, in a mount namespace of its own.
"""

import asyncio
import threading
import time

import pytest

import abilities
from peer import agent as agents
from peer import http1
from peer.direct import TcpStream
from peer.http1 import request, wait_until
from programs import BIN, SLOW, Program
from support.confinement import with_hosts

pytestmark = abilities.NAMESPACES.needed


class Moving:
    """A service at two addresses with one port, and the name `service.test` that leads to one of them."""

    def __init__(self, peers, path):
        self.peers, self.path, self.servers = peers, path, []
        self.hold = threading.Event()
        self.recorders = {}
        self.open = set()

    async def start(self) -> None:
        def answer(name: str):
            async def respond(request) -> bytes:
                if request.target == "/slow":
                    await asyncio.to_thread(self.hold.wait, 20 * SLOW)
                return http1.response(body=name.encode())
            return respond

        for address in ("127.0.0.2", "127.0.0.3"):
            recorder = self.recorders[address] = agents.Recorder(answer(address))

            async def serve(reader, writer, recorder=recorder):
                self.open.add(writer)
                try:
                    await recorder(TcpStream(reader, writer))
                except (EOFError, OSError):
                    pass
                finally:
                    self.open.discard(writer)
                    writer.close()
            port = self.servers[0].sockets[0].getsockname()[1] if self.servers else 0
            self.servers.append(await asyncio.start_server(serve, address, port))
        self.port = port

    def lead_to(self, address: str) -> None:
        self.path.write_text(f"127.0.0.1 localhost\n{address} service.test\n")


@pytest.fixture
def moving(peers, tmp_path):
    service = Moving(peers, tmp_path / "hosts")
    peers.call(service.start())
    yield service
    service.hold.set()
    for server in service.servers:
        server.close()


@pytest.fixture
def agent(node, moving, backend, endpoint):
    """An agent that sees the name, and leaves an old address within a second."""
    moving.lead_to("127.0.0.2")
    one = Program([BIN / "piko", "agent", "http", endpoint, f"service.test:{moving.port}", "--connect.url", node.upstream_url,
                   "--io-backend", backend, "--http-client.address-timeout", "1s", "--http-client.idle-conn-timeout", "2s"],
                  before_exec=lambda: with_hosts(moving.path))
    one.wait_log("^connected$")
    yield one
    assert one.stop() == 0


def test_connections_follow(node, moving, agent, host):
    """New requests go to the new address soon; one that runs ends where it is."""
    def ask() -> bytes:
        return request(node.proxy, host=host).body
    assert ask() == b"127.0.0.2"
    with http1.Connection(node.proxy, timeout=30 * SLOW) as slow:
        slow.send(f"GET /slow HTTP/1.1\r\nHost: {host}\r\n\r\n")
        wait_until(lambda: len(moving.recorders["127.0.0.2"].requests) == 2, 10 * SLOW, "the slow request at the old address")
        moving.lead_to("127.0.0.3")
        wait_until(lambda: ask() == b"127.0.0.3", 10 * SLOW, "the new address", every=0.05)
        moving.hold.set()
        assert slow.read_response().body == b"127.0.0.2"
    assert {ask() for _ in range(5)} == {b"127.0.0.3"}


def test_move_while_nobody_is_connected(node, moving, agent, host):
    """Connections to the new address are kept, though it was found by a request and not by the watch."""
    def ask() -> bytes:
        return request(node.proxy, host=host).body
    assert ask() == b"127.0.0.2"
    wait_until(lambda: not moving.open, 20 * SLOW, "the idle connection's end")
    moving.lead_to("127.0.0.3")
    time.sleep(1.1)                      # the agent uses an answer for a second
    for _ in range(10):
        assert ask() == b"127.0.0.3"
    assert moving.recorders["127.0.0.3"].connections < 5
