"""Sessions with the original Piko: how our agent leaves its server, and its setting `stream.max_window_size`."""

import asyncio
import re
import signal
import socket
import time

import pytest

from peer import agent as agents
from peer import http1, websocket
from peer.http1 import Connection, request, wait_until
from programs import SLOW

WINDOW = 4 << 20


@pytest.fixture
def transport() -> str:
    return "mux"


@pytest.mark.parametrize("is_busy", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_no_request_can_come_between_go_away_and_close(python_server, peers, real_agent, service, endpoint, is_busy: bool) -> None:
    """An agent that waits after its go-away sends a ping behind it."""
    server = python_server()
    agent = real_agent(server.upstream_address, "tcp", endpoint, service(agents.echo).port)

    async def leave() -> None:
        tunnel = await server.tunnel(endpoint)
        received, receive = bytearray(), tunnel.session.carrier.read

        async def recording() -> bytes:
            data = await receive()
            received.extend(data or b"")
            return data
        tunnel.session.carrier.read = recording
        stream = await tunnel.session.open()
        await stream.write(b"a")
        assert await stream.read() == b"a"
        if is_busy:
            agent.send_signal(signal.SIGTERM)
            await asyncio.to_thread(agent.wait_log, "^draining$")
        await stream.reset()
        if not is_busy:
            agent.send_signal(signal.SIGTERM)
        await asyncio.to_thread(wait_until, lambda: tunnel.session.ended, 10 * SLOW)
        assert received.endswith(bytes([0, 3] + [0] * 10))
    peers.call(leave())
    assert agent.wait() == 0


def test_agent_grants_its_window(python_server, peers, real_agent, service, endpoint) -> None:
    server = python_server()
    real_agent(server.upstream_address, "tcp", endpoint, service(agents.echo).port, "--stream.max-window-size", WINDOW)

    async def window() -> int:
        stream = await (await server.tunnel(endpoint)).session.open()
        await stream.write(b"a")
        await stream.read()
        await stream.reset()
        return stream.send_window
    assert peers.call(window()) == WINDOW - 1


def test_server_grants_its_window(new_node, tunnel, host) -> None:
    node = new_node(config=f"stream:\n  max_window_size: {WINDOW}\n")
    windows = []

    async def serve(stream) -> None:
        await http1.read_message(stream)
        windows.append(stream.send_window)
        await stream.write(http1.response(body=bytes(2 * WINDOW)))

    tunnel(node, serve)
    assert len(request(node.proxy, host=host, timeout=30 * SLOW).body) == 2 * WINDOW
    assert windows == [WINDOW]


def test_server_uses_a_larger_window(node, tunnel, host) -> None:
    async def never_update(_) -> None:
        pass

    async def serve(stream) -> None:
        await stream.give_window(WINDOW)
        received = await http1.read_message(stream)
        await stream.write(http1.response(body=b"%d" % len(received.body)))

    tunnel(node, serve, updates=never_update)
    with Connection(node.proxy, timeout=30 * SLOW) as client:
        assert client.request("POST", host=host, body=bytes(WINDOW)).body == b"%d" % WINDOW


@pytest.mark.soak
@pytest.mark.parametrize("transport", ["mux"])
def test_a_stalled_client_gets_all_of_a_download_whose_server_has_closed(real_forward):
    """The original closes its socket after the last byte. A ping would reset that socket and destroy what it still holds."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        forward = real_forward(listener.getsockname(), "download")
        with http1.Connection(forward.address) as client:
            with listener.accept()[0] as server:
                key = re.search(rb"(?i)sec-websocket-key: (\S+)", server.recv(4096))[1]
                server.sendall(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                               b"Sec-WebSocket-Accept: %s\r\n\r\n" % websocket.accept_key(key) + websocket.encode_frame(2, bytes(10_000)) * 300)
            time.sleep(36)  # the stall itself: longer than the time between pings
            assert len(client.read_exactly(3_000_000)) == 3_000_000
