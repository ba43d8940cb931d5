"""Changes of routes that don't concern the server neither abort an agent's attempt to connect nor shorten its wait after a refusal."""

import contextlib
import itertools
import socket
from collections.abc import Iterator

import pytest

import abilities
import namespaces
from programs import BIN, SLOW, Program

pytestmark = abilities.PACKET_FILTERS.needed
routes = itertools.count(1)


@pytest.fixture
def attempt() -> Iterator[tuple[namespaces.Host, socket.socket, socket.socket]]:
    """The agent's host, the server's listening socket, and a connection with the agent's unanswered request."""
    with namespaces.hosts() as (server, device):
        with server.inside():
            listener = socket.create_server((server.address, 0))
        listener.settimeout(20 * SLOW)
        url = f"http://{server.address}:{listener.getsockname()[1]}"
        agent = Program(device.command(BIN / "piko", "agent", "http", "web", "1", "--connect.url", url, "--connect.timeout", "5m"))
        try:
            with listener, listener.accept()[0] as connection:
                connection.settimeout(20 * SLOW)
                assert connection.recv(65536).startswith(b"GET ")
                yield device, listener, connection
        finally:
            agent.kill()


def reconnects_after_other_routes(device: namespaces.Host, listener: socket.socket) -> bool:
    listener.settimeout(0.6)
    for _ in range(3):
        device.run("ip", "route", "add", "blackhole", f"192.0.2.{next(routes)}/32")
        with contextlib.suppress(TimeoutError), listener.accept()[0]:
            return True
    return False


@pytest.mark.parametrize("is_refused", [False, True])
def test_only_a_new_address_restarts(attempt, is_refused: bool) -> None:
    device, listener, connection = attempt
    if is_refused:
        connection.sendall(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 25\r\n\r\n{\"error\":\"invalid token\"}")
    assert not reconnects_after_other_routes(device, listener)

    moved = device.address + "0"
    device.run("ip", "address", "add", f"{moved}/32", "dev", "cable")
    device.run("ip", "route", "add", f"{listener.getsockname()[0]}/32", "dev", "cable", "src", moved)
    listener.settimeout(10)  # a refused agent would otherwise wait for 15 s
    again, peer = listener.accept()
    with again:
        assert peer[0] == moved
