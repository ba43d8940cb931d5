"""Session behaviour that matters when the agent is far away."""

import time
from contextlib import ExitStack

from peer import agent as agents
from peer import yamux
from peer.http1 import Connection, request, wait_until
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


def test_an_upload_to_the_only_agent_does_not_wait_for_its_consent(node, tunnel, host) -> None:
    """The agent offers data connections but opens none, so the other worker relays its clients' requests."""
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=[("x-piko-transport", "direct/1, unreached/1")])
    with ExitStack() as stack:
        for client in [stack.enter_context(Connection(node.proxy)) for _ in range(4)]:
            assert client.request("POST", host=host, body=bytes(100_000)).status == 200
    assert not any(one.has("x-piko-expect") for one in recorder.requests)


def test_a_request_to_a_quiet_agent_comes_with_a_ping(node, tunnel, host) -> None:
    pings = tunnel(node, agents.Recorder(), answers_pings=True).session.pings_received
    wait_until(lambda: pings, 10 * SLOW, "the first ping")
    quiet_at = time.monotonic() + 2 * SLOW
    wait_until(lambda: time.monotonic() > quiet_at, 10 * SLOW, "the agent to count as quiet")
    before = len(pings)
    assert request(node.proxy, host=host).status == 200
    assert len(pings) == before + 1
