"""A client that one agent has turned down waits for a full agent, instead of going back to the first one."""

import contextlib

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from programs import SLOW, metric

pytestmark = pytest.mark.parametrize("transport", ["mux"])


@pytest.mark.parametrize("refusal", ["checks visitors", "service is down"])
def test_one_agent_is_full_and_the_other_refuses(new_node, real_agent, service, endpoint, refusal):
    node = new_node(workers=1, arguments=["--upstream.limits.max-streams", "2"])
    workers = node.workers()
    real_agent(node.upstream, "http", endpoint, service(agents.Recorder()).port)
    with contextlib.ExitStack() as stack:
        def dial():
            client = stack.enter_context(Connection(node.proxy, timeout=20 * SLOW))
            client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
            return client

        first = [dial(), dial()]
        assert [client.read_response().status for client in first] == [101, 101]
        if refusal == "checks visitors":
            real_agent(node.upstream, "http", endpoint, service().port, "--allow-ip", "127.0.0.1")
        else:
            real_agent(node.upstream, "tcp", endpoint, 1)
        waiting = dial()
        wait_until(lambda: metric(node, "piko_proxy_request_retries_total") > 0, 10 * SLOW, "the refusal")
        first[0].reset()
        assert waiting.read_response().status == 101
    assert metric(node, "piko_proxy_request_retries_total") == 1
    assert node.workers() == workers
