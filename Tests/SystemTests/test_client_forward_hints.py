"""What `piko forward` advises when it can't reach an endpoint: each port of the server has its own advice."""

import pytest

from peer import http1

HINTS = {
    "proxy": "no agent serves this endpoint",
    "upstream": "this is not the proxy port",
    "admin": "this is not the proxy port",
    "gossip": "8003 is for gossip",
}


@pytest.mark.parametrize("port", HINTS)
def test_each_port(node, real_forward, endpoint, port):
    forward = real_forward(getattr(node, port), endpoint)
    assert http1.connection_ends(forward.address, 10)
    line = forward.wait_log("^connect failed$")
    assert HINTS[port] in line["hint"], line
