"""Only Piko's own refusal, or a proxy's 407, makes an agent wait long."""

import pytest

from peer.http1 import wait_until
from programs import SLOW

PAGE = b"<html>The origin is down</html>"
OURS = b'{"error":"invalid token"}'


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("last", [(401, OURS), (407, PAGE)], ids=["own", "proxy"])
def test_only_a_refusal_earns_the_long_wait(python_server, real_agent, endpoint, last):
    server = python_server()
    server.refusals = [(status, "No", body) for status, body in [(521, PAGE), (404, b""), (403, b'{"message":"Forbidden"}'), last]]
    agent = real_agent(server.upstream_address, "http", endpoint, 1, wait=False)
    wait_until(lambda: len(agent.logged("connect failed")) == 4, 20 * SLOW, agent.tail)
    assert [line["backoff"].endswith("ms") for line in agent.logged("connect failed")] == [True, True, True, False]


@pytest.mark.parametrize("transport", ["mux"])
def test_a_lost_tunnel_does_not_wait_out_the_refusal_of_its_replacement(python_server, real_agent, peers, endpoint):
    server = python_server()
    agent = real_agent(server.upstream_address, "http", endpoint, 1)
    session = peers.call(server.tunnel(endpoint)).session
    server.refusals = [(401, "No", OURS)]
    peers.call(session.go_away())
    assert not agent.wait_log("connect failed")["backoff"].endswith("ms")
    mark = agent.mark()
    peers.call(session.close())
    assert "backoff" in agent.wait_log("connection to server lost")
    agent.wait_log("^connected$", after=mark)
