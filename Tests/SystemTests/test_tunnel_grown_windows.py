"""An idle stream must not keep a window that our agent needs for the next upload."""

import pytest

from peer import agent as agents
from peer.http1 import Connection


@pytest.mark.parametrize("program_name, growth, streams", [("piko/1", 1 << 20, 3), ("piko/1", 0, 1), ("Go-http-client/1.1", 1 << 20, 1)])
def test_streams_are_reused_unless_our_agent_enlarged_the_window(node, tunnel, host, program_name: str, growth: int, streams: int) -> None:
    recorder = agents.Recorder()

    async def serve(stream) -> None:
        if growth:
            await stream.give_window(growth)
        await recorder(stream)

    tunnel(node, serve, headers=[("User-Agent", program_name)])
    with Connection(node.proxy) as client:
        assert [client.request(host=host).status for _ in range(3)] == [200] * 3
    assert recorder.connections == streams
