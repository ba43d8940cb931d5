"""A burst far above the bound of a queue is served whole, although no request ends and none follows.

The bounds on the way are 64 dials to a node, 256 streams that an agent has not accepted yet, and the pool of data connections.
"""

import pytest

from peer.http1 import request, wait_until
from programs import SLOW
from support.event_streams import stream_service, subscribed  # noqa: F401


@pytest.mark.also_tls
@pytest.mark.parametrize("count", [600, pytest.param(5_000, marks=[pytest.mark.soak, pytest.mark.timeout(300)])])
@pytest.mark.parametrize("node_count", [1, 2])
def test_a_burst_of_long_requests(clusters, real_agent, stream_service, endpoint, host, node_count, count):  # noqa: F811
    nodes = clusters.start(node_count, workers=2, arguments=["--proxy.access-log.disable", "--grace-period", "1s"])
    real_agent(nodes[0].upstream, "http", endpoint, stream_service.address, "--access-log.disable", "--grace-period", "1s")
    entry = nodes[-1].proxy
    wait_until(lambda: request(entry, host=host).status == 200, 20 * SLOW, "the route")
    with subscribed(entry, host, count):
        assert len(stream_service.streams) == count
        assert request(entry, host=host).status == 200
