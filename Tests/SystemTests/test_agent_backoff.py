"""Only Piko's own refusal, or a proxy's 407, makes an agent wait long."""

import pytest

from peer.http1 import wait_until
from programs import SLOW

PAGE = b"<html>The origin is down</html>"
OURS = b'{"error":"invalid token"}'


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("last", [(401, OURS), (401, b"19\r\n" + OURS + b"\r\n0\r\n\r\n"), (407, PAGE)], ids=["own", "chunked", "proxy"])
def test_only_a_refusal_earns_the_long_wait(python_server, real_agent, endpoint, last):
    server = python_server()
    server.refusals = [(status, "No", body) for status, body in [(521, PAGE), (404, b""), (403, b'{"message":"Forbidden"}'), last]]
    agent = real_agent(server.upstream_address, "http", endpoint, 1, wait=False)
    wait_until(lambda: len(agent.logged("connect failed")) == 4, 20 * SLOW, agent.tail)
    assert [line["backoff"].endswith("ms") for line in agent.logged("connect failed")] == [True, True, True, False]
