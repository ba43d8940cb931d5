"""An agent that ends leaves kept connections behind. A request that finds them out one by one still reaches the agent that follows."""

import asyncio
import os
import signal
import time

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from programs import SLOW, metric
from support.middlebox import Middlebox


def test_request_outlives_many_dead_connections(new_node, real_agent, service, endpoint, host):
    node = new_node(workers=1, arguments=["--proxy.reconnect-wait", "20s"])
    clients = [http1.Connection(node.proxy) for _ in range(6)]

    async def together(seen):
        while seen.target == "/together" and len(recorder.requests) < len(clients):
            await asyncio.sleep(0.01)
        return http1.response(body=b"ok")

    recorder = agents.Recorder(together)
    target = service(recorder)
    agent = real_agent(node.upstream, "http", endpoint, target.port)

    def ask_all(path):
        for client in clients:
            client.send(f"GET {path} HTTP/1.1\r\nHost: {host}\r\n\r\n")

    # Served at the same time, each over a connection to the agent that is kept afterwards.
    ask_all("/together")
    assert [client.read_response("GET").status for client in clients] == [200] * len(clients)

    worker = node.workers()[0]
    os.kill(worker, signal.SIGSTOP)
    try:
        agent.kill()
        ask_all("/")
    finally:
        os.kill(worker, signal.SIGCONT)
    real_agent(node.upstream, "http", endpoint, target.port)
    assert [client.read_response("GET").status for client in clients] == [200] * len(clients)
    assert request(node.proxy, host=host).status == 200


def test_requests_outlive_an_agent_that_is_killed(new_node, real_agent, service, endpoint, host):
    """Requests that run when the agent dies, or come just then, are served by the agent that follows at once."""
    node = new_node(arguments=["--proxy.reconnect-wait", "10s"])

    async def slow(seen):
        await asyncio.sleep(0.3)
        return http1.response(body=b"ok")

    recorder = agents.Recorder(slow)
    target = service(recorder)
    agent = real_agent(node.upstream, "http", endpoint, target.port)
    for _ in range(3):
        clients = [http1.Connection(node.proxy) for _ in range(4)]
        count = len(recorder.requests)
        for client in clients:
            client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
        wait_until(lambda: len(recorder.requests) - count == 4, 10 * SLOW, "the requests at the service")
        agent.kill()
        agent = real_agent(node.upstream, "http", endpoint, target.port)
        assert [client.read_response("GET").status for client in clients] == [200] * 4


@pytest.mark.also_tls
@pytest.mark.parametrize("transport", ["direct"])
def test_a_request_outlives_data_connections_that_a_router_forgot(new_node, real_agent, service, peers, endpoint, host):
    node = new_node(workers=1, arguments=["--grace-period", "1s"])
    with Middlebox(peers, node.upstream) as router, http1.Connection(node.proxy, timeout=20 * SLOW) as client:
        real_agent(router.address, "http", endpoint, service().port, "--connect.transport", "direct", "--grace-period", "1s")
        wait_until(lambda: client.request(host=host).status == 200 and metric(node, "piko_direct_streams_total") > 2, 20 * SLOW)
        time.sleep(5.5)     # only connections that were idle for five seconds are watched
        router.forget(router.connections[1:])
        retries = metric(node, "piko_proxy_request_retries_total")
        assert client.request(host=host).status == 200
        assert metric(node, "piko_proxy_request_retries_total") > retries
