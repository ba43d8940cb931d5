"""`piko forward` sends a client's first bytes before the 101, if the user asks for it and the server has permitted it."""

import asyncio
import contextlib
import os

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from programs import SLOW
from support.forward import echoes


class DistantPath:
    """A TCP relay that can interfere with the next upgrade request."""

    def __init__(self, target: tuple[str, int]) -> None:
        self.target = target
        self.heads: list[bytes] = []
        self.rewrite = (b"", b"")
        self.awaited = 0  # hold the next request until this many bytes of early data have arrived
        self.answer: bytes | None = None  # answer the next request with this, and close

    async def start(self) -> None:
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        self.address = self.server.sockets[0].getsockname()

    async def stop(self) -> None:
        self.server.close()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            head = await reader.readuntil(b"\r\n\r\n")
            if b"piko-probe/1" not in head:
                self.heads.append(head)
            awaited, answer, self.awaited, self.answer = self.awaited, self.answer, 0, None
            early = await reader.readexactly(awaited)
            if answer is not None:
                writer.write(answer)
                return
            from_server, to_server = await asyncio.open_connection(*self.target)
            with contextlib.closing(to_server):
                to_server.write(head.replace(*self.rewrite) + early)
                await asyncio.gather(self.copy(reader, to_server), self.copy(from_server, writer))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while data := await reader.read(65536):
            writer.write(data)
        writer.write_eof()


@pytest.fixture
def distant(peers, real_forward, endpoint):
    """A factory for a path to a node and a forward that has served one client over it."""
    paths = []

    def make(node, rewrite: tuple[bytes, bytes] = (b"", b""), flags=("--connect.early-data",)):
        path = DistantPath(node.proxy)
        path.rewrite = rewrite
        peers.call(path.start())
        paths.append(path)
        forward = real_forward(path.address, endpoint, "--connect.transport", "auto", *flags)
        assert echoes(forward, b"first")
        assert b"close" not in path.heads[0]
        return path, forward
    yield make
    for path in paths:
        peers.call(path.stop())


@pytest.mark.parametrize("size", [5, 100_000])
def test_bytes_precede_the_answer_and_arrive_once(node, tunnel, distant, size: int) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node)
    for _ in range(4):
        path.awaited, data = 5, os.urandom(size)
        with Connection(forward.address) as client:
            client.send(data)
            client.finish()
            assert client.read_to_end() == data


def test_through_another_node(clusters, tunnel, distant, endpoint) -> None:
    near, far = clusters.start(2)
    tunnel(far, agents.echo)

    def is_routed() -> bool:
        with Connection(near.proxy) as client:
            client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
            return b" 101 " in client.read_until(b"\r\n")
    wait_until(is_routed, 10 * SLOW, "a route to the other node")
    path, forward = distant(near)
    path.awaited = 5
    assert echoes(forward, b"hello")


@pytest.mark.parametrize("rewrite", [(b", piko-early", b""), (b"\r\nHost:", b"\r\nX-Forwarded-For: 127.0.0.1\r\nHost:")])
def test_not_through_http_proxies(node, tunnel, distant, rewrite: tuple[bytes, bytes]) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node, rewrite)
    assert echoes(forward, b"hello")
    assert b"close" not in path.heads[1]


@pytest.mark.parametrize("status", [400, 408])
def test_a_rejected_request_is_retried(node, tunnel, distant, status: int) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node)
    path.awaited, path.answer = 5, b"HTTP/1.1 %d No\r\nContent-Length: 0\r\n\r\n" % status
    assert echoes(forward, b"hello")
    assert b"websocket" in path.heads[2]


def test_bytes_that_may_have_arrived_are_not_sent_again(node, tunnel, distant) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node)
    path.awaited, path.answer = 5, b""
    with Connection(forward.address) as client:
        client.send(b"hello")
        assert client.ends()
    assert len(path.heads) == 2
    assert echoes(forward, b"again")


def test_refused_bytes_are_not_read_as_a_request(node, tunnel, distant, endpoint) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node)
    assert echoes(forward, b"hello")
    with Connection(node.proxy) as client:
        client.send(path.heads[1].replace(endpoint.encode(), b"unknown") + b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        assert client.read_response().status == 502
        assert client.read_to_end() == b""


def test_by_default_a_broken_connection_is_retried(node, tunnel, distant) -> None:
    tunnel(node, agents.echo)
    path, forward = distant(node, flags=())
    path.answer = b""
    assert echoes(forward, b"hello")
