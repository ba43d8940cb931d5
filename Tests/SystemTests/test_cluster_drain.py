"""A node that drains, stops or refuses everybody: where its agents go, and what it tells load balancers."""

# ruff: noqa: F811

import asyncio
import signal
import socket

import pytest

from clusters import endpoints, get, status
from peer import agent as agents
from peer import http1
from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.joined import DEADLINE, joined  # noqa: F401
from support.load import Load
from support.logins import CLUSTER_KEY
from support.original_agent import spinning_agent  # noqa: F401
from support.ports import free_port
from support.reload import changed, wait_for_generations
from support.rules import RAW

WEB, IDLE = "web.example.com", "idle.example.com"
FLAGS = [*CLUSTER_KEY, "--proxy.access-log.disable", "--proxy.reconnect-wait", "10s"]
PROBE = "/ready?through=shutdown_delay"


def wait_served(node, host):
    wait_until(lambda: request(node.proxy, host=host).status == 200, DEADLINE, node.tail)


def fill_pool(node):
    with Connection(node.proxy, timeout=DEADLINE) as client:
        for _ in range(50):
            assert client.request("POST", host=WEB, body=b"x").status == 200


def open_stream(node):
    client = Connection(node.proxy, timeout=DEADLINE)
    assert client.request("GET", "/_piko/v1/tcp/web", RAW).status == 101
    return client


@pytest.mark.parametrize("event", ["new workers", "drain", "shutdown"])
def test_a_busy_original_agent_leaves_without_open_streams(clusters, spinning_agent, event):
    holder, other = clusters.start(2, arguments=FLAGS, tls=True, workers=2)
    agent = spinning_agent(holder.upstream, "web")
    agent.address = other.upstream
    wait_served(other, WEB)
    fill_pool(holder)
    with Load(other.proxy, WEB, "POST", b"x") as load:
        if event == "shutdown":
            holder.send_signal(signal.SIGTERM)
            assert holder.wait() == 0
        else:
            changed(holder, event)
        agent.wait_sessions(2)
        load.more(20)
    assert agent.open_at_resets == [0]


def test_a_single_node_keeps_its_original_agent_until_it_stops(new_node, spinning_agent):
    node = new_node(workers=1)
    agent = spinning_agent(node.upstream, "web")
    fill_pool(node)
    changed(node, "drain")
    with Load(node.proxy, WEB, "POST", b"x", clients=1):
        assert agent.sessions == 1
    assert node.stop() == 0
    assert wait_until(lambda: agent.open_at_resets, DEADLINE) == [0]


def test_a_drained_node_takes_back_an_original_agent_that_knows_no_other(clusters, spinning_agent):
    holder, other = clusters.start(2, arguments=FLAGS, workers=2)
    agent = spinning_agent(holder.upstream, "web")
    wait_served(other, WEB)
    with Load(other.proxy, WEB, "POST", b"x") as load:
        changed(holder, "drain")
        agent.wait_sessions(2)
        load.more(100)
    assert agent.sessions == 2


@pytest.mark.also_tls
@pytest.mark.parametrize("grace_period", ["10m", pytest.param("8s", marks=pytest.mark.soak)])
def test_a_stream_keeps_only_its_own_agent_at_a_stopping_node(clusters, spinning_agent, grace_period):
    holder, other = clusters.start(2, arguments=[*FLAGS, "--grace-period", grace_period])
    busy, idle = spinning_agent(holder.upstream, "web"), spinning_agent(holder.upstream, "idle")
    busy.address = idle.address = other.upstream
    wait_served(other, WEB)
    wait_served(other, IDLE)
    with Load(other.proxy, WEB, "POST", b"x", clients=2) as load, Load(other.proxy, IDLE, clients=1):
        with open_stream(holder) as stream:
            holder.send_signal(signal.SIGTERM)
            idle.wait_sessions(2)
            load.more(20)
            assert stream.request(host=WEB).status == 200
            assert busy.sessions == 1
            if grace_period == "8s":
                assert stream.ends(within=DEADLINE)
        assert holder.wait() == 0
        busy.wait_sessions(2)
        load.more(20)


def test_a_post_from_another_node_learns_that_the_grace_period_cut_it(clusters, tunnel):
    """No node may repeat it, and its service is not to blame."""
    async def never(_):
        await asyncio.Event().wait()

    service = agents.Recorder(never)
    holder, other = clusters.start(2, arguments=[*FLAGS, "--grace-period", "1s"], workers=1)
    tunnel(holder, service, name="web", judged=False)
    wait_until(lambda: "web" in (endpoints(other, holder.id) or ()), DEADLINE, "the route")
    with Connection(other.proxy, timeout=DEADLINE) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {WEB}\r\nContent-Length: 0\r\n\r\n")
        wait_until(lambda: service.requests, DEADLINE, "the request")
        holder.send_signal(signal.SIGTERM)
        answer = client.read_response()
    assert (answer.status, answer.get("x-piko-cause")) == (503, "draining")
    assert holder.wait() == 0


@pytest.mark.soak
def test_an_original_agent_with_overlapping_slow_requests_leaves(clusters, spinning_agent):
    async def slowly(_):
        await asyncio.sleep(1 + len(service.requests) % 7 / 10)
        return http1.response()

    service = agents.Recorder(slowly)
    holder, other = clusters.start(2, arguments=FLAGS)
    agent = spinning_agent(holder.upstream, "web", service)
    agent.address = other.upstream
    wait_served(other, WEB)
    with Load(other.proxy, WEB, "POST", b"x", clients=20):
        changed(holder, "drain")
        agent.wait_sessions(2)


def test_the_kubelets_probe_passes_through_the_shutdown_delay(new_node, spinning_agent):
    node = new_node(workers=1, arguments=["--shutdown-delay", f"{3 * SLOW:g}s"])
    spinning_agent(node.upstream, "web")
    with open_stream(node):
        node.send_signal(signal.SIGTERM)
        wait_until(lambda: get(node, "/ready").status == 503, DEADLINE)
        assert get(node, PROBE).status == 200
        wait_until(lambda: get(node, PROBE).status == 503, DEADLINE)
    assert node.wait() == 0


def test_a_shutdown_does_not_make_a_drained_node_ready(new_node):
    node = new_node(workers=1, arguments=["--shutdown-delay", "10m"])
    changed(node, "drain")
    node.send_signal(signal.SIGTERM)
    node.wait_log("^draining$")
    assert get(node, PROBE).status == 503


def test_a_node_that_refuses_everybody_is_not_ready_and_sends_its_agents_away(joined, program, service):
    first, second = joined(2).nodes
    second.server.expected_errors.append("not reloaded")
    agent = program("agent", "http", "ada", service().port, *second.agent_flags(second.invite("ada")))
    first.wait_status("ada")
    port = free_port()
    with socket.create_server((second.host, port)):
        first.apply({"proxy": {"ports": [{"bind_addr": f"this-node:{port}", "route": "redirect"}]}})
        assert second.ask_admin("/ready").status == 200
        first.apply({"proxy": {"access": {"deny": ["192.0.2.9"]}}})
        wait_until(lambda: second.ask_admin("/ready").status == 503, DEADLINE)
        agent.wait_log("server asks to connect elsewhere")

        # Without another ready node, it takes agents again.
        mark = agent.mark()
        assert first.run("drain").returncode == 0
        agent.wait_log("^connected$", 40, mark)
        assert second.ask_admin("/ready").status == 503

        assert first.apply({"proxy": {"ports": None}}).returncode == 0
        wait_until(lambda: second.ask_admin("/ready").status == 200, DEADLINE)
        second.wait_status("ada")


def test_a_node_whose_proxy_port_a_mistake_has_closed_is_ready_only_while_alone(clusters):
    node = clusters.node(arguments=["--config.expand-env"], config='proxy: {auth: {hmac_secret_key: "${PIKO_TEST_UNSET}"}}')
    node.expected_errors.append("proxy.auth")
    assert request(node.proxy, host=WEB).status == 401
    wait_until(lambda: get(node, "/ready").status == 200, DEADLINE)
    clusters.node(join=[node])
    wait_until(lambda: get(node, "/ready").status == 503, DEADLINE)


def test_old_workers_are_a_problem_before_they_block_an_upgrade(new_node, spinning_agent):
    def is_listed():
        return "old_workers" in [row["problem"] for row in status(node, "problems")["problems"]]

    node = new_node(workers=1, config="reload: {max_generations: 3}")
    spinning_agent(node.upstream, "web")
    with open_stream(node):
        assert not is_listed()
        changed(node, "new workers")
        assert is_listed()
    wait_for_generations(node, 1)
    wait_until(lambda: not is_listed(), DEADLINE)
