"""A session that seemed dead answers again, while the node already has the agent's next one."""

# ruff: noqa: F811

import asyncio
import contextlib

import pytest

from peer.http1 import Connection, wait_until
from programs import SLOW
from support.services import demo  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["mux"])

PATIENCE = 30 * SLOW


class Path:
    """A relay that passes the node's bytes only while a connection's valve is open. Only the first valve starts open."""

    def __init__(self, peers, target):
        self.peers, self.target = peers, target
        self.valves, self.writers = [], []
        self.server = peers.call(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self.server.sockets[0].getsockname()[1]}"

    async def serve(self, reader, writer):
        valve = asyncio.Event()
        if not self.valves:
            valve.set()
        self.valves.append(valve)
        self.writers.append(writer)
        back, forth = await asyncio.open_connection(*self.target)

        async def carry(source, sink, valve=None):
            with contextlib.closing(sink), contextlib.suppress(OSError):
                while data := await source.read(65_536):
                    if valve:
                        await valve.wait()
                    sink.write(data)

        await asyncio.gather(carry(reader, forth), carry(back, writer, valve))

    def run(self, action):
        async def call():
            action()

        self.peers.call(call())

    def close(self):
        for action in [self.server.close, *(valve.set for valve in self.valves), *(writer.close for writer in self.writers)]:
            self.run(action)


@pytest.fixture
def node(new_node):
    return new_node(workers=1)


@pytest.fixture
def path(peers, node):
    with contextlib.closing(Path(peers, node.upstream)) as relay:
        yield relay


@pytest.fixture
def post(node):
    """Sends a request that nobody may repeat, and returns a function that waits for its status."""
    with contextlib.ExitStack() as clients:

        def send():
            client = clients.enter_context(Connection(node.proxy, PATIENCE))
            client.send("POST /echo HTTP/1.1\r\nHost: web.example.com\r\nConnection: close\r\nContent-Length: 2\r\n\r\nhi")
            return lambda: client.read_response().status

        yield send


@pytest.fixture
def agent(path, real_agent, demo, post):
    one = real_agent(path.url, "http", "web", demo[0], "--connect.timeout", "2m", "--grace-period", "1s")
    assert post()() == 200
    return one


@contextlib.contextmanager
def first_session_stalled(node, path, post):
    """In the block, the node has registered a second session, but its response is held back. Then the first one answers."""
    path.run(path.valves[0].clear)
    delayed = post()
    wait_until(lambda: len(node.logged("^agent connected$")) == 2, PATIENCE, "the second session")
    yield
    path.run(path.valves[0].set)
    assert delayed() == 200


def test_requests_on_the_next_session_are_served(agent, node, path, post):
    with first_session_stalled(node, path, post):
        statuses = [post() for _ in range(10)]
    path.run(path.valves[1].set)
    assert [status() for status in statuses] == [200] * 10
    wait_until(lambda: len(agent.logged("^connected$")) == 2, PATIENCE, "the agent takes the second session")


def test_the_agent_keeps_its_session_if_the_next_one_fails(agent, node, path, post):
    with first_session_stalled(node, path, post):
        pass
    path.run(path.writers[1].close)
    agent.wait_log("^the server answers again$", PATIENCE)
    node.wait_log("^agent disconnected$", PATIENCE)
    assert post()() == 200
    assert len(agent.logged("^connected$")) == 1
