"""Session behaviour that matters when the agent is far away."""

import time

from peer import agent as agents
from peer import yamux
from peer.http1 import request, wait_until
from programs import SLOW


def test_an_original_agent_returns_its_window_in_exact_halves(node, tunnel, host) -> None:
    """After a larger update, the rest of the window is too small to trigger another one in the same round trip."""
    updates: list[int] = []

    async def record(stream: yamux.Stream) -> None:
        if stream.unreported >= yamux.INITIAL_WINDOW // 2:
            updates.append(stream.unreported)
        await yamux.update_at_half(stream)
    tunnel(node, agents.Recorder(), updates=record)
    assert request(node.proxy, "POST", host=host, body=bytes(2_000_000)).status == 200
    assert set(updates) == {yamux.INITIAL_WINDOW // 2}


def test_a_request_to_a_quiet_agent_comes_with_a_ping(node, tunnel, host) -> None:
    pings = tunnel(node, agents.Recorder(), answers_pings=True).session.pings_received
    wait_until(lambda: pings, 10 * SLOW, "the first ping")
    quiet_at = time.monotonic() + 2 * SLOW
    wait_until(lambda: time.monotonic() > quiet_at, 10 * SLOW, "the agent to count as quiet")
    before = len(pings)
    assert request(node.proxy, host=host).status == 200
    assert len(pings) == before + 1
