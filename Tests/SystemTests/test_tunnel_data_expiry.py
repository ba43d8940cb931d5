"""Data connections end with their agent's token, at every worker that has some."""

import pytest

from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW, metric
from support.tokens import SECRET, bearer, token


@pytest.mark.parametrize("lives", [(4, 600), (600, 4), (4, 600, 4)], ids=str)
def test_other_agents_go_on_when_a_token_expires(new_node, peers, endpoint, host, lives):
    """With TLS, data connections stay with the worker that accepted them. So most workers have some, but not the session."""
    node = new_node(tls=True, workers=4, arguments=["--upstream.auth.hmac-secret-key", SECRET])
    workers = node.workers()
    connected = []
    for number, life in enumerate(lives):
        headers = bearer(token(seconds=int(life * SLOW), jti=str(number)))
        connected.append(peers.call(
            agents.Agent.connect(node.upstream, endpoint, agents.Recorder(), headers=headers, transport="direct", waiting=12)))
    expiring = [agent for agent, life in zip(connected, lives, strict=True) if life == 4]
    wait_until(lambda: all(agent.session.ended for agent in expiring), 20 * SLOW, "the end of their sessions")
    wait_until(lambda: metric(node, "piko_direct_connections") == 12, 20 * SLOW, node.tail)
    assert all(request(node.proxy, host=host).status == 200 for _ in range(8))
    assert node.workers() == workers
    for agent in connected:
        peers.call(agent.close())
