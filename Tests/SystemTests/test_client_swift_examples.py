"""Runs the programs of docs/examples/swift. script/check sdk builds them outside the checkout and sets PIKO_EXAMPLES."""

import hashlib
import os
import random
from pathlib import Path

import pytest

from clusters import status
from peer.http1 import Connection, request, wait_until
from programs import SLOW, Program

EXAMPLES = Path(os.environ.get("PIKO_EXAMPLES", ""))
pytestmark = pytest.mark.skipif("PIKO_EXAMPLES" not in os.environ, reason="runs in script/check sdk")


@pytest.fixture
def example(node):
    started = []

    def make(name: str, endpoint: str) -> Program:
        started.append(Program([EXAMPLES / name, node.upstream_url], environment={"TMPDIR": node.folder.name}))
        wait_until(lambda: endpoint in status(node, "upstream/endpoints"), 20 * SLOW, started[-1].tail)
        return started[-1]
    yield make
    for one in started:
        one.kill()


def test_echo(node, example):
    example("EchoService", "echo")
    client = Program([EXAMPLES / "EchoClient", node.proxy_url])
    assert (client.wait(), client.output) == (0, "hello\n"), client.tail()
    client.kill()


def test_hummingbird(node, example):
    server = example("HummingbirdService", "web")
    wait_until(lambda: request(node.proxy, host="web.example.com").body == b"Hello from Hummingbird\n", 20 * SLOW, server.tail)
    assert server.stop() == 0


def test_swift_nio_on_detached_sockets(node, example, real_forward):
    example("NIOService", "digest")
    forward = real_forward(node.proxy, "digest")
    for size in [0, 10, 1_000_000] * 3:
        data = random.randbytes(size)
        with Connection(forward.address) as client:
            client.send(data)
            client.finish()
            assert client.read_to_end() == hashlib.sha256(data).digest()
