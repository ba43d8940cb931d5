"""`piko forward` against a server that knows WebSocket alone and reads `Upgrade` as gorilla/websocket does, like the original Piko."""
# ruff: noqa: F811

import random

from peer import agent as agents
from peer import http1
from support.original_server import original  # noqa: F401


def test_forward(original, peers, real_forward, endpoint):
    """With the default transport (auto) too, which offers raw bytes beside WebSocket."""
    agent = peers.call(agents.Agent.connect(original.upstream_address, endpoint, agents.echo))
    forward = real_forward(original.proxy_address, endpoint)
    with http1.Connection(forward.address) as client:
        data = random.randbytes(50_000)
        client.send(data)
        assert client.read_exactly(len(data)) == data
    assert original.offers and all(offer.startswith("websocket") for offer in original.offers)
    peers.call(agent.close())
