"""A session that calls its node too often is refused, and the operator sees how often."""

import asyncio

import pytest

from peer import agent as agents
from peer.http1 import wait_until
from peer.yamux import StreamReset
from programs import SLOW, metric

CALLS, CALLS_MAX = 50, 30


@pytest.mark.parametrize("transport", ["mux"])
def test_calls_beyond_the_limit_are_refused_and_counted(new_node, peers, transport):
    node = new_node(workers=1)
    agent = peers.call(agents.Agent.connect(node.upstream, "web", headers=[("x-piko-calls", "1"), ("User-Agent", "piko/0.12.0")]))

    async def is_answered():
        try:
            call = await agent.session.open()
            await call.write(b'{"call":"service","reachable":true}\n')
            return bool(await call.read())
        except StreamReset:
            return False

    async def call_at_once():
        return await asyncio.gather(*(is_answered() for _ in range(CALLS)))

    try:
        refused = peers.call(call_at_once()).count(False)
        assert refused == CALLS - CALLS_MAX
        wait_until(lambda: metric(node, "piko_agent_calls_refused_total") == refused, 10 * SLOW, "the count")
    finally:
        peers.call(agent.close())
