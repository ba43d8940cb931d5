"""What an agent keeps in memory while little happens."""

import re
import time
from pathlib import Path

import pytest
from peer import agent as agents
from peer import http1
from support.confinement import is_sanitized

pytestmark = pytest.mark.parametrize("transport", ["mux"])


def kilobytes(program, file, field):
    return int(re.search(rf"{field}:\s+(\d+)", Path(f"/proc/{program.process.pid}/{file}").read_text())[1])


@pytest.mark.skipif(is_sanitized(), reason="sanitizers keep memory of their own")
def test_rare_messages_do_not_fill_the_receive_buffers(node, real_agent, real_forward, service, endpoint, transport):
    agent = real_agent(node.upstream, "tcp", endpoint, str(service(agents.echo).port))
    sizes = []
    with http1.Connection(real_forward(node.proxy, endpoint).address) as client:
        for _ in range(20):
            client.send(bytes(5000))
            client.read_exactly(5000)
            time.sleep(0.2)  # makes the messages rare
            sizes.append(kilobytes(agent, "smaps_rollup", "Anonymous"))
    assert sizes[-1] - sizes[3] < 128, sizes  # 256 if each buffer kept its pages
