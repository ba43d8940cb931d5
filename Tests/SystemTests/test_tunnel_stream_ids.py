"""A session near its last stream ID is replaced. The tests move its counter in the worker's memory, as a debugger would."""

import re
import struct
import time
from pathlib import Path

import pytest

import abilities
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from peer.secure import connect_flags
from programs import BIN, SLOW, Program, metric
from support.confinement import is_sanitized
from support.load import Load
from support.logins import WEBSOCKET
from support.releases import PREVIOUS, built
from support.tokens import SECRET, token

pytestmark = abilities.INSPECTION.needed
HOST = "web.example.com"
LOW, END = 0xF000_0000, 1 << 32
DEADLINE = 30 * SLOW


def post(node):
    """Each POST takes a new stream."""
    assert request(node.proxy, "POST", "/echo", host=HOST, body=b"hello", timeout=DEADLINE).body == b"hello"


def set_next_id(node, value):
    """For a session that has had no stream yet. In `YamuxSession`, the counter stands before two recent times."""
    if is_sanitized():
        pytest.skip("a sanitizer has its own heap")
    started, streams = time.monotonic_ns(), 37
    for _ in range(streams):
        post(node)
    (worker,) = node.workers()
    places = []
    with open(f"/proc/{worker}/mem", "r+b", 0) as memory:
        for bounds in re.findall(r"(?m)^(\w+)-(\w+) .*\[heap\]", Path(f"/proc/{worker}/maps").read_text()):
            start, end = (int(bound, 16) for bound in bounds)
            memory.seek(start)
            heap = memory.read(end - start)
            for found in re.finditer(re.escape(struct.pack("Q", 2 + 2 * streams)), heap[:-16]):
                if all(started < moment < time.monotonic_ns() for moment in struct.unpack_from("QQ", heap, found.end())):
                    places.append(start + found.start())
        assert len(places) == 1, "cannot find the session's counter"
        memory.seek(places[0])
        memory.write(struct.pack("Q", value))


def open_stream(node):
    client = Connection(node.proxy, DEADLINE)
    assert client.request(target="/ws", host=HOST, headers=WEBSOCKET).status == 101
    return client


def is_open(stream):
    stream.send(b"\x81\x82\0\0\0\0hi")
    return stream.read_exactly(4) == b"\x81\x02hi"


@pytest.fixture(params=["current", pytest.param("previous", marks=pytest.mark.soak)])
def tunnel_node(request, new_node, service):
    """A node with one agent of that version, whose token permits only one tunnel."""
    build = BIN if request.param == "current" else built(PREVIOUS)
    node = new_node(workers=1, tls=True, arguments=["--upstream.auth.hmac-secret-key", SECRET, "--proxy.reconnect-wait", "20s"])
    flags = ["--connect.transport", "mux", "--connect.token", token(sub="ada", piko={"limits": {"max_tunnels": 1}})]
    node.agent = Program([build / "piko", "agent", "http", "web", service(agents.demo).port, *connect_flags(node.upstream), *flags])
    node.agent.wait_log("^connected")
    yield node
    assert node.agent.stop() == 0


@pytest.mark.parametrize("next_id, exhausted", [(LOW - 200, 0), (END - 2, 1)], ids=["early", "last"])
def test_our_agent_loses_no_request_and_no_stream(tunnel_node, next_id, exhausted):
    node = tunnel_node
    set_next_id(node, next_id)
    with open_stream(node) as stream:
        with Load(node.proxy, HOST, "POST", b"hello") as load:
            wait_until(lambda: len(node.agent.logged("^connected")) == 2, DEADLINE, node.agent.tail)
            load.more(200)
        assert is_open(stream)
    assert metric(node, "piko_stream_ids_exhausted_total") == exhausted
    wait_until(lambda: metric(node, "piko_connections_open", port="upstream") == 1, DEADLINE, "the old session's end")


def test_an_original_agent_is_reset_between_requests(new_node, original):
    node = new_node(workers=1, arguments=["--proxy.reconnect-wait", "20s"])
    agent = original(node, "web")
    set_next_id(node, LOW - 200)
    with Load(node.proxy, HOST, "POST", b"hello") as load:
        wait_until(lambda: agent.sessions == 2, DEADLINE)
        load.more(50)
    assert metric(node, "piko_stream_ids_low_total") == 1


def test_an_original_agent_keeps_its_stream_until_the_last_id(new_node, original):
    node = new_node(workers=1, arguments=["--proxy.reconnect-wait", "20s"])
    node.expected_errors.append('"request"')
    agent = original(node, "web")
    set_next_id(node, END - 2 * 50)
    with open_stream(node) as stream:
        for _ in range(48):
            post(node)
        assert is_open(stream) and agent.sessions == 1
        # The WebSocket may have taken a pooled stream, and no ID.
        for _ in range(2):
            request(node.proxy, "POST", host=HOST, body=b"the last ID", timeout=DEADLINE)
        wait_until(lambda: agent.sessions == 2, DEADLINE)
    post(node)
