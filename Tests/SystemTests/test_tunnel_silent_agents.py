"""An agent that doesn't answer any more, though its machine keeps the connections: its requests go to another one."""

import asyncio
import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from agent_life import agent_file, listeners  # noqa: F401
from clusters import wait_seen
from peer import agent as agents
from peer import direct
from peer.http1 import Connection, readable, request, wait_until
from programs import SLOW, metric
from support.fast_clock import clock  # noqa: F401
from support.ports import free_port


@pytest.fixture
def pair(new_node, agent_file, service, endpoint):  # noqa: F811
    """A node, two agents of one endpoint whose services say "one" and "two", and a function that asks."""
    node = new_node(workers=1)
    text = f"connect: {{url: 'http://{node.upstream[0]}:{node.upstream[1]}'}}\n"
    both = [agent_file(None, text + listeners((endpoint, service(agents.Recorder(body=name)).port))) for name in (b"one", b"two")]
    for agent in both:
        agent.wait_line("connected")

    def ask(timeout=60):
        answer = request(node.proxy, host=f"{endpoint}.x.y", headers=[("Connection", "close")], timeout=timeout * SLOW)
        assert answer.status == 200, answer
        return answer.body
    wait_until(lambda: {ask() for _ in range(4)} == {b"one", b"two"}, 10 * SLOW, "answers of both")
    yield both[0], ask
    both[0].signal(signal.SIGCONT)


def test_requests_avoid_it_and_come_back(pair):
    agent, ask = pair
    os.kill(agent.pid, signal.SIGSTOP)

    def only_the_other_answers():
        try:
            return [ask(timeout=1) for _ in range(10)] == [b"two"] * 10
        except TimeoutError:
            return False
    wait_until(only_the_other_answers, 12 * SLOW, "requests avoid the silent agent")
    agent.signal(signal.SIGCONT)
    wait_until(lambda: ask() == b"one", 20 * SLOW, "it gets requests again")


def test_requests_that_wait_for_it_are_sent_again(pair):
    """Once its session is over."""
    agent, ask = pair
    os.kill(agent.pid, signal.SIGSTOP)
    with ThreadPoolExecutor(8) as pool:
        assert [one.result() for one in [pool.submit(ask) for _ in range(8)]] == [b"two"] * 8


def test_requests_go_to_another_node(clusters, real_agent, service, endpoint, host):
    nodes = clusters.start(2)
    near, _ = [real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=node.id.encode())).port) for node in nodes]
    assert request(nodes[0].proxy, host=host).body == b"n1"
    near.send_signal(signal.SIGSTOP)
    try:
        nodes[0].wait_log("does not answer")
        assert request(nodes[0].proxy, "POST", host=host, timeout=5 * SLOW).body == b"n2"
    finally:
        near.send_signal(signal.SIGCONT)
    wait_until(lambda: request(nodes[0].proxy, host=host).body == b"n1", 20 * SLOW, "the near agent again")


@pytest.mark.parametrize("transport", ["direct"])
@pytest.mark.parametrize("is_reported", [True, False], ids=["reported", "timeout"])
def test_a_tcp_client_that_waits_for_a_lost_agent_goes_to_another(new_node, peers, transport, is_reported):
    """The lost agent's data connection stays open, and never says whether it reached the service."""
    address = ("127.0.0.1", free_port())
    proxy = {"ports": [{"bind_addr": "%s:%d" % address, "endpoint_id": "db"}]}
    node = new_node(workers=1, config=json.dumps({"proxy": proxy if is_reported else proxy | {"timeout": "1s"}}))
    calls = [("x-piko-calls", "1"), ("User-Agent", "piko/0.12.0")]
    lost = peers.call(agents.Agent.connect(node.upstream, "db", headers=[*calls, ("x-piko-transport", "direct/1, unreached/1")]))
    _, data, _ = peers.call(direct.open_data(node.upstream, "db", lost.answer["x-piko-credential"]))
    other = peers.call(agents.Agent.connect(node.upstream, "db", agents.echo, headers=calls))
    wait_until(lambda: metric(node, "piko_direct_connections") == 1, 20 * SLOW, "the data connection")

    def waiting_client():
        client = Connection(address, 10 * SLOW)
        client.send(b"hi")
        wait_until(lambda: metric(node, "piko_direct_streams_total") or readable([client.socket], 0), 10 * SLOW, "an agent's turn")
        return client if metric(node, "piko_direct_streams_total") else client.close()

    async def report_loss():
        call = await other.session.open()
        loss = {"session": lost.answer["x-piko-session-number"], "nodes": [lost.answer["x-piko-node-mark"]], "moved": True}
        await call.write(json.dumps({"call": "lost", **loss}).encode() + b"\n")

    async def close():
        data.close()
        await asyncio.gather(lost.abort(), other.close())

    try:
        with wait_until(waiting_client, 20 * SLOW, "a client on the data connection") as client:
            if is_reported:
                peers.call(report_loss())
                assert client.read_exactly(2) == b"hi"
            else:
                # On a busy machine, the other agent may be too late as well.
                assert readable([client.socket], 10 * SLOW), "proxy.timeout ends the wait"
    finally:
        peers.call(close())


@pytest.mark.parametrize("transport", ["mux"])
def test_the_streams_of_a_lost_session_are_cut_and_counted(new_node, peers, transport):
    address = ("127.0.0.1", free_port())
    node = new_node(workers=1, config=json.dumps({"proxy": {"ports": [{"bind_addr": "%s:%d" % address, "endpoint_id": "db"}]}}))
    calls = [("x-piko-calls", "1"), ("User-Agent", "piko/0.12.0")]

    async def report_loss():
        call = await other.session.open()
        loss = {"session": lost.answer["x-piko-session-number"], "nodes": [lost.answer["x-piko-node-mark"]], "moved": True}
        await call.write(json.dumps({"call": "lost", **loss}).encode() + b"\n")

    lost = peers.call(agents.Agent.connect(node.upstream, "db", agents.echo, headers=calls))
    with Connection(address, 20 * SLOW) as client:
        client.send(b"hi")
        assert client.read_exactly(2) == b"hi"
        other = peers.call(agents.Agent.connect(node.upstream, "db", agents.echo, headers=calls))
        try:
            peers.call(report_loss())
            assert readable([client.socket], 20 * SLOW)
            wait_until(lambda: metric(node, "piko_streams_cut_for_agent_total") == 1, 10 * SLOW, "the count")
            with Connection(address, 20 * SLOW) as later:
                later.send(b"hi")
                assert later.read_exactly(2) == b"hi", "the agent that reported the loss keeps its own session"
        finally:
            peers.call(lost.abort())
            peers.call(other.close())


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("backend", ["epoll"], indirect=True)
def test_its_streams_wait_until_another_agent_answers(clock, new_node, peers, real_agent, service, transport):  # noqa: F811
    address = ("127.0.0.1", free_port())
    node = new_node(workers=1, config=json.dumps({"proxy": {"ports": [{"bind_addr": "%s:%d" % address, "endpoint_id": "db"}]}}))
    silent = peers.call(agents.Agent.connect(node.upstream, "db", agents.echo, headers=[("User-Agent", "piko/0.12.0")]))

    async def fall_silent():
        silent.socket.writer.transport.pause_reading()

    try:
        with Connection(address, 20 * SLOW) as client:
            client.send(b"hi")
            assert client.read_exactly(2) == b"hi"
            peers.call(fall_silent())
            clock.run(120, step=5)
            assert not readable([client.socket], 0), "the client has nowhere else to go"
            real_agent(node.upstream, "tcp", "db", service(agents.echo).port)
            clock.run(40, step=1)
            assert readable([client.socket], 20 * SLOW)
            wait_until(lambda: metric(node, "piko_streams_cut_for_agent_total") == 1, 10 * SLOW, "the count")
    finally:
        peers.call(silent.abort())


@pytest.mark.parametrize("transport", ["direct"])
@pytest.mark.parametrize("backend", ["epoll"], indirect=True)
def test_an_agent_learns_that_the_node_of_its_data_connection_is_gone(clock, clusters, peers, transport):  # noqa: F811
    """The agent then cuts the streams that it has there."""
    home, other = clusters.start(2)
    headers = [("x-piko-calls", "1"), ("User-Agent", "piko/0.12.0"), direct.OFFER]

    async def mark_of(node):
        agent = await agents.Agent.connect(node.upstream, "db", headers=headers)
        credential = [("x-piko-credential", agent.answer["x-piko-credential"])]
        _, writer, _, answer = await direct.upgrade(node.upstream, "/piko/v1/data/db", ["piko-direct/1"], credential)
        writer.close()
        await agent.close()
        assert answer.get("x-piko-node-mark") == agent.answer["x-piko-node-mark"]
        return answer["x-piko-node-mark"]

    async def gone():
        agent = await agents.Agent.connect(home.upstream, "db", headers=headers)
        try:
            call = await agent.session.open()
            await call.write(json.dumps({"call": "nodes", "nodes": marks}).encode() + b"\n")
            return json.loads(await call.read_until(b"\n"))["gone"]
        finally:
            await agent.close()

    marks = [peers.call(mark_of(node)) for node in (home, other)]
    other.kill()
    clock.run(15, step=1)
    wait_seen([home], {"n1": "active", "n2": "unreachable"})
    assert peers.call(gone()) == [], "the node may still return"
    clock.run(75, step=1)
    wait_until(lambda: peers.call(gone()) == marks[1:], 20 * SLOW, "the forgotten node")
