"""Retries end, even if the only agent with room for a stream has turned the client down before."""

import contextlib

import pytest

from peer import agent as agents
from peer.http1 import Connection, request
from programs import SLOW, metric

pytestmark = pytest.mark.parametrize("transport", ["mux"])
UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]


@pytest.mark.parametrize("refusal", ["checks visitors", "service is down"])
def test_one_agent_is_full_and_the_other_refuses(new_node, real_agent, service, endpoint, refusal):
    node = new_node(workers=1, arguments=["--upstream.limits.max-streams", "2"])
    node.expected_errors.append('"connection"')
    workers, target = node.workers(), f"/_piko/v1/tcp/{endpoint}"
    real_agent(node.upstream, "http", endpoint, service(agents.Recorder()).port)
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            assert stack.enter_context(Connection(node.proxy)).request("GET", target, UPGRADE).status == 101
        if refusal == "checks visitors":
            real_agent(node.upstream, "http", endpoint, service().port, "--allow-ip", "127.0.0.1")
        else:
            real_agent(node.upstream, "tcp", endpoint, 1)
        for _ in range(4):
            assert request(node.proxy, "GET", target, UPGRADE, timeout=10 * SLOW).status == 502
    assert metric(node, "piko_proxy_retries_total") <= 8
    assert node.workers() == workers
