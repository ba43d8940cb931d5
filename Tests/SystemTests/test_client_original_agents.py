"""Agents of the public Piko v0.9.0 come back whatever happens to their server: they take an orderly end for one that was asked for."""

import json
import os
import signal

import pytest

from clusters import Balancer, endpoints, status, wait_all_active
from peer import agent as agents
from peer.http1 import Connection, request, response, wait_until
from programs import SLOW
from support.ports import free_port


@pytest.fixture
def public_agent(peers):
    """A factory of agents that behave as v0.9.0 does."""
    started = []

    def make(address, endpoint, handler=None, **options):
        one = agents.PublicAgent(address, endpoint, handler or agents.Recorder(), **options)
        started.append(peers.call(one.start()))
        return one
    yield make
    for one in started:
        peers.call(one.stop())


def serves(node, host):
    try:
        return request(node.proxy, host=host).status == 200
    except (OSError, EOFError):
        return False


def test_restart_of_the_node(new_node, public_agent, endpoint, host):
    ports = [free_port() for _ in range(3)]
    node = new_node(workers=1, ports=ports)
    agent = public_agent(node.upstream, endpoint)
    wait_until(lambda: serves(node, host), 10 * SLOW, "the agent")
    assert node.stop() == 0
    wait_until(lambda: agent.endings, 10 * SLOW, "the end of the session")
    assert agent.endings == ["go-away 2"]
    again = new_node(workers=1, ports=ports)
    wait_until(lambda: serves(again, host), 20 * SLOW, lambda: f"the agent, which ended by {agent.reason}")


def test_death_of_a_worker(new_node, public_agent, endpoint, host):
    node = new_node(workers=1)
    agent = public_agent(node.upstream, endpoint)
    wait_until(lambda: serves(node, host), 10 * SLOW, "the agent")
    os.kill(node.workers()[0], signal.SIGKILL)
    wait_until(lambda: agent.sessions == 2, 20 * SLOW, lambda: f"the agent, which ended by {agent.reason}")
    assert agent.endings == ["reset"]
    wait_until(lambda: serves(node, host), 10 * SLOW, "the agent at the new worker")


def test_rebalance(clusters, peers, public_agent, endpoint):
    """Idle agents go elsewhere; a request that runs is not cut for the sake of balance."""
    flags = ["--upstream.rebalance.threshold", "0.2", "--upstream.rebalance.shed-rate", "0.5", "--upstream.rebalance.min-conns", "4"]
    first = clusters.node(arguments=flags)
    balancer = Balancer(peers, [first.upstream])
    running = [public_agent(balancer.address, f"{endpoint}-{index}", agents.echo) for index in range(6)]
    wait_until(lambda: len(status(first, "upstream/endpoints")) == 6, 20 * SLOW, "all agents")
    with Connection(first.proxy) as client:
        client.send(f"GET /_piko/v1/tcp/{endpoint}-0 HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n\r\n")
        assert client.read_response().status == 101
        second = clusters.node(join=[first], arguments=flags)
        wait_all_active([first, second])
        balancer.targets = [second.upstream]
        wait_until(lambda: len(status(second, "upstream/endpoints")) >= 2, 30 * SLOW,
                   lambda: f"{[(agent.endings, agent.reason) for agent in running]}")
        assert running[0].sessions == 1
    assert all(agent.reason is None for agent in running)
    balancer.close()


def test_a_route_falls_back_only_when_such_an_agent_is_gone(clusters, peers, public_agent):
    """It can't report an unreachable service, so its 502 counts as the service's own."""
    route = {"host": "shop.test", "endpoint_id": "east", "fallback": ["west"], "unavailable": "Back soon"}
    nodes = clusters.start(2, workers=2, config=json.dumps({"proxy": {"routes": [route], "reconnect_wait": "200ms"}}))
    unreachable = b'{"error":"upstream unreachable"}'
    main = agents.Recorder(lambda _: response(502, "Bad Gateway", [("Content-Type", "application/json")], unreachable))
    standby = agents.Recorder(body=b"west")
    east = public_agent(nodes[0].upstream, "east", main)
    public_agent(nodes[1].upstream, "west", standby)
    wait_until(lambda: endpoints(nodes[1], nodes[0].id) and endpoints(nodes[0], nodes[1].id), 20 * SLOW, "both agents at both nodes")

    def answers():
        found = [request(node.proxy, host="shop.test", method=method) for node in nodes for method in ("GET", "POST") * 3]
        return {(one.status, one.body) for one in found}

    assert answers() == {(502, unreachable)} and len(main.requests) == 12 and not standby.requests
    peers.call(east.stop())
    wait_until(lambda: answers() == {(200, b"west")}, 20 * SLOW, lambda: str(answers()))
