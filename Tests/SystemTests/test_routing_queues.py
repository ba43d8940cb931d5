"""A burst far above the bound of a queue is served whole, although no request ends and none follows.

The bounds on the way are 64 dials to a node, 256 streams that an agent has not accepted yet, and the pool of data connections.
"""

import pytest

from peer.http1 import request, wait_until
from programs import SLOW
from support.event_streams import NODE_FLAGS, stream_service, subscribed  # noqa: F401

KEY = ["--cluster.gossip.secret-keys", "the key of this cluster"]
WAYS = {
    "sibling": {"count": 1, "workers": 2, "tls": True, "arguments": NODE_FLAGS},
    "plain_node": {"count": 2, "arguments": NODE_FLAGS},
    "tls_node": {"count": 2, "tls": True, "arguments": NODE_FLAGS},
    "linked_node": {"count": 2, "workers": 2, "tls": True, "arguments": NODE_FLAGS + KEY},
}


@pytest.mark.parametrize("count", [400, pytest.param(5_000, marks=pytest.mark.soak)])
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("transport", ["direct"])
def test_a_burst_of_long_requests(clusters, real_agent, stream_service, endpoint, host, way, count):  # noqa: F811
    nodes = clusters.start(**WAYS[way], config="proxy: {timeout: 2m}")
    real_agent(nodes[0].upstream, "http", endpoint, stream_service.address, "--access-log.disable", "--grace-period", "1s")
    entry = nodes[-1].proxy
    wait_until(lambda: request(entry, host=host).status == 200, 20 * SLOW, "the route")
    with subscribed(entry, host, count):
        assert len(stream_service.streams) == count
        assert request(entry, host=host, timeout=30 * SLOW).status == 200
