"""A server that behaves like the original Piko."""

import re

import pytest

from peer.server import Server


def offers_websocket(upgrade: str) -> bool:
    """Whether gorilla/websocket finds the name: it reads tokens between commas, and gives up at the first thing that is none."""
    for element in upgrade.split(","):
        if not re.fullmatch(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+", element.strip()):
            return False
        if element.strip().lower() == "websocket":
            return True
    return False


class OriginalServer(Server):
    def __init__(self) -> None:
        super().__init__()
        self.offers: list[str] = []

    async def _on_tcp(self, reader, writer, endpoint, headers) -> None:
        if endpoint in self.tunnels:
            self.offers.append(headers["upgrade"])
        # The original looks for an agent before it reads the upgrade.
        if endpoint not in self.tunnels or offers_websocket(headers["upgrade"]):
            await super()._on_tcp(reader, writer, endpoint, headers)
        else:
            writer.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
            await writer.drain()


@pytest.fixture
def original(peers):
    server = peers.call(OriginalServer().start())
    yield server
    peers.call(server.stop())
    assert server.violations == [], server.violations
