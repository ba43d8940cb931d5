"""Our own agents at a node that drains or stops: behind a balancer that always chooses that node, and 800 ms away."""

import asyncio
import contextlib
import json
import signal
import time

import pytest

from clusters import Balancer, endpoints, seen, status
from peer.agent import Agent
from peer.http1 import Connection, request, wait_until
from peer.secure import connect_flags
from programs import SLOW, kill, metric
from support.load import Load
from support.logins import CLUSTER_KEY
from support.middlebox import Middlebox
from support.python_client import PythonLaptop
from support.reload import changed, command
from support.rules import RAW

DEADLINE = 40 * SLOW
WEB = "web.example.com"
FLAGS = [*CLUSTER_KEY, "--proxy.access-log.disable"]
ROUND_TRIP = 0.8
# Just over the usual proxy.reconnect_wait.
USUAL_WAIT = 2.2
UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]


class SatelliteLink(Middlebox):
    """Delays every byte by half a round trip. A new connection first waits for DNS, for the old node's refusal and for TCP."""

    async def serve(self, reader, writer):
        await asyncio.sleep(3 * ROUND_TRIP)
        await super().serve(reader, writer)

    async def carry(self, source, sink):
        delayed = asyncio.StreamReader()
        packets = asyncio.Queue()

        async def receive():
            with contextlib.suppress(OSError):
                while data := await source.read(65_536):
                    packets.put_nowait((time.monotonic(), data))
            packets.put_nowait((time.monotonic(), b""))

        async def deliver():
            while True:
                sent, data = await packets.get()
                await asyncio.sleep(sent + ROUND_TRIP / 2 - time.monotonic())
                if not data:
                    return delayed.feed_eof()
                delayed.feed_data(data)

        await asyncio.gather(receive(), deliver(), super().carry(delayed, sink))


def wait_served(node):
    wait_until(lambda: request(node.proxy, host=WEB, timeout=DEADLINE).status == 200, DEADLINE, node.tail)


def admission(node, name, user_agent="piko/0.9.0", fields=()):
    """The status that a new tunnel gets."""
    headers = [*UPGRADE, ("User-Agent", user_agent), *fields]
    return request(node.upstream, target=f"/piko/v1/upstream/{name}", host="x", headers=headers).status


def drain(node):
    changed(node, "drain")
    wait_until(lambda: admission(node, f"original-{time.monotonic_ns()}", "Go-http-client/1.1") == 503, DEADLINE, "the drain")


@pytest.mark.parametrize("client", ["swift", "python"])
def test_a_drained_node_admits_an_agent_until_it_finds_another(clusters, peers, program, service, tmp_path, client):
    holder, other = clusters.start(2, arguments=FLAGS, workers=2)
    drain(holder)
    with contextlib.closing(Balancer(peers, [holder.upstream])) as balancer, PythonLaptop(tmp_path) as laptop:
        words = ["http", "web", service().port, *connect_flags(balancer.address)]
        if client == "swift":
            program("agent", *words)
        else:
            laptop.start(*words)
        wait_served(other)
        assert admission(holder, "web") == 503

        balancer.targets = [other.upstream]
        wait_until(lambda: "web" in endpoints(holder, other.id), DEADLINE, "the agent's move")
        wait_until(lambda: not status(holder, "upstream/endpoints"), DEADLINE, "an empty node")
        assert admission(holder, "web") == 503


@pytest.mark.parametrize("client", ["swift", "python"])
def test_a_drained_node_costs_an_agent_no_further_wait(new_node, peers, program, service, tmp_path, client):
    """As after a reboot: the node is still drained, and the agent's waits have grown."""
    node = new_node(workers=1)
    drain(node)
    attempts = []

    async def open_the_way_late(reader, writer):
        attempts.append(time.monotonic())
        if len(attempts) <= 5:
            return writer.close()
        far_reader, far_writer = await asyncio.open_connection(*node.upstream)
        await asyncio.gather(copy(reader, far_writer), copy(far_reader, writer), return_exceptions=True)

    async def copy(reader, writer):
        with contextlib.closing(writer):
            while data := await reader.read(65_536):
                writer.write(data)

    way = peers.call(asyncio.start_server(open_the_way_late, "127.0.0.1", 0))
    words = ["http", "web", service().port, *connect_flags(way.sockets[0].getsockname()), "--connect.transport", "mux"]
    with PythonLaptop(tmp_path) as laptop:
        if client == "swift":
            program("agent", *words)
        else:
            laptop.start(*words[:-2])
        wait_served(node)
    peers.loop.call_soon_threadsafe(way.close)
    # The next wait would be 3.2 s.
    assert attempts[6] - attempts[5] < 3


def test_a_refusal_counts_while_another_node_serves(clusters, peers):
    """So the listener is admitted at once when its endpoint has lost that node."""
    holder, other = clusters.start(2, arguments=FLAGS, workers=1)
    drain(holder)
    agent = peers.call(Agent.connect(other.upstream, "web"))
    wait_until(lambda: "web" in (endpoints(holder, other.id) or ()), DEADLINE, "the route")
    listener = [("x-piko-listener", "1")]
    assert admission(holder, "web", fields=listener) == 503
    peers.call(agent.close())
    wait_until(lambda: "web" not in (endpoints(holder, other.id) or ()), DEADLINE, "the route's end")
    assert admission(holder, "web", fields=listener) == 101


def test_a_drained_node_admits_only_a_listener_that_returns(new_node):
    node = new_node(workers=4)

    def attempts(name, count, listener="1", fields=()):
        statuses = []
        for _ in range(count):
            # All workers answer this question, so by then they have heard of the drain and of the last refusal.
            status(node, "workers")
            statuses.append(admission(node, name, fields=[("x-piko-listener", listener), *fields]))
        return statuses

    drain(node)
    assert attempts("single", 2) == [503, 101]
    assert attempts("redundant", 4, fields=[("x-piko-avoid", "0")]) == [503, 503, 503, 101]
    assert attempts("web", 1) + attempts("web", 1, listener="2") == [503, 503]
    assert command(node, "drain", "--off")[0] == 0
    wait_until(lambda: admission(node, "other", "Go-http-client/1.1") == 101, DEADLINE, "the drain's end")
    drain(node)
    assert attempts("web", 2) == [503, 101]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_an_agents_data_connections_leave_no_route_behind(clusters, program, service, end):
    """Otherwise a drained node would refuse the restarted agent, which would also warn of a second one."""
    holder, other = clusters.start(2, arguments=FLAGS, workers=2)
    words = ["http", "web", service().port, "--connect.transport", "direct"]
    agent = program("agent", *words, *connect_flags(holder.upstream))
    wait_until(lambda: request(other.proxy, host=WEB).status == 200 and metric(holder, "piko_direct_connections"), DEADLINE, agent.tail)
    getattr(agent, end)()
    wait_until(lambda: not metric(holder, "piko_direct_connections"), DEADLINE, "the closes")
    # An empty pool that waits for new connections stays for five seconds.
    wait_until(lambda: not endpoints(other, holder.id), 3.5 * SLOW, "the route's end")
    restarted = program(*words, *connect_flags(other.upstream))
    wait_served(other)
    assert not restarted.logged("another agent already serves")


def test_a_drained_node_that_stops_admits_nobody(new_node):
    node = new_node(workers=1, arguments=["--shutdown-delay", "10m"])
    drain(node)
    assert [admission(node, "before") for _ in range(2)] == [503, 101]
    node.send_signal(signal.SIGTERM)
    node.wait_log("^draining$")
    assert [admission(node, "after") for _ in range(2)] == [503, 503]
    node.kill()


def test_a_drained_node_that_refuses_visitors_admits_nobody(clusters):
    node = clusters.node(arguments=["--config.expand-env"], config='proxy: {auth: {hmac_secret_key: "${PIKO_TEST_UNSET}"}}')
    node.expected_errors.append("proxy.auth")
    drain(node)
    assert [admission(node, "web") for _ in range(2)] == [503, 503]


def stop(holder):
    holder.send_signal(signal.SIGTERM)


def drain_node(holder):
    changed(holder, "drain")


def upgrade_node(holder):
    changed(holder, "upgrade")


def replace_workers(holder):
    changed(holder, "new workers")


@pytest.mark.parametrize("event, has_stream", [
    (stop, False),
    *(pytest.param(event, True, marks=pytest.mark.soak) for event in (stop, drain_node, upgrade_node, replace_workers)),
])
def test_no_request_fails_while_a_distant_agent_moves(clusters, peers, program, service, event, has_stream):
    holder, other = clusters.start(2, arguments=FLAGS, tls=True, workers=2)
    with SatelliteLink(peers, holder.upstream) as link, contextlib.ExitStack() as streams:
        # Data connections that reach the other node would hide the gap.
        flags = [*connect_flags(link.address), "--connect.transport", "mux", "--grace-period", "1s"]
        agent = program("agent", "http", "web", service().port, *flags)
        if has_stream:
            program("agent", "tcp", "raw", service().port, *flags)
            wait_until(lambda: "raw" in endpoints(other, holder.id), DEADLINE, "gossip")
            stream = streams.enter_context(Connection(other.proxy, DEADLINE))
            assert stream.request("GET", "/_piko/v1/tcp/raw", RAW).status == 101
        wait_served(other)
        if event in (stop, drain_node):
            link.target = other.upstream
        with Load(other.proxy, WEB, "POST", b"x", clients=20) as load:
            mark = agent.mark()
            event(holder)
            agent.wait_log("^connected$", 40, mark)
            load.more(40)
        if has_stream:
            assert stream.request(host=WEB).status == 200
    if event is stop:
        assert holder.wait() == 0


@pytest.mark.soak
@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGUSR2], ids=["reload", "upgrade"])
def test_no_request_fails_while_a_distant_agent_changes(clusters, peers, program, service, tmp_path, number):
    holder, other = clusters.start(2, arguments=FLAGS, tls=True, workers=2)
    path, port = tmp_path / "agent.yaml", service().port

    def configure(timeout):
        listeners = [{"endpoint_id": "web", "addr": port, "timeout": timeout}, {"endpoint_id": "raw", "addr": port, "protocol": "tcp"}]
        path.write_text(json.dumps({"listeners": listeners}))

    configure("1m")
    with SatelliteLink(peers, holder.upstream) as link, Connection(other.proxy, DEADLINE) as stream:
        flags = [*connect_flags(link.address), "--connect.transport", "mux", "--grace-period", "1s"]
        agent = program("agent", "start", "--config.path", path, *flags)
        wait_until(lambda: {"web", "raw"} <= set(endpoints(other, holder.id)), DEADLINE, "gossip")
        assert stream.request("GET", "/_piko/v1/tcp/raw", RAW).status == 101
        with Load(other.proxy, WEB, "POST", b"x", clients=20) as load:
            mark = agent.mark()
            configure("2m")
            agent.send_signal(number)
            agent.wait_log("^connected$", 40, mark)
            load.more(80)
        assert stream.request(host=WEB).status == 200
        for successor in agent.children():
            kill(successor, signal.SIGKILL)


@pytest.fixture
def served(clusters, program, service):
    def start(*flags):
        """Two nodes, and an agent that knows only the first."""
        holder, other = clusters.start(2, arguments=[*FLAGS, *flags])
        agent = program("agent", "http", "web", service().port, *connect_flags(holder.upstream))
        wait_served(other)
        return holder, other, agent

    return start


def assert_wait_is_over(node):
    time.sleep(USUAL_WAIT)
    before = metric(node, "piko_proxy_reconnect_waits_total")
    assert request(node.proxy, host=WEB, timeout=DEADLINE).status == 502
    assert metric(node, "piko_proxy_reconnect_waits_total") == before


def test_an_explicit_wait_also_applies_after_a_stop(served):
    holder, other, _ = served("--proxy.reconnect-wait", "2s")
    assert holder.stop() == 0
    wait_until(lambda: not endpoints(other, holder.id), DEADLINE, "gossip")
    assert_wait_is_over(other)


def test_an_agents_own_stop_and_a_crash_keep_the_usual_wait(served, program, service):
    holder, other, agent = served()
    assert agent.stop() == 0
    wait_until(lambda: not endpoints(other, holder.id), DEADLINE, "gossip")
    assert_wait_is_over(other)

    program("agent", "http", "web", service().port, *connect_flags(holder.upstream))
    wait_served(other)
    holder.kill()
    wait_until(lambda: seen(other)[holder.id] == "unreachable", DEADLINE, "gossip")
    assert_wait_is_over(other)


def test_the_longer_wait_has_the_same_bound(served):
    holder, other, _ = served("--proxy.limits.max-waiting-requests", "1")
    holder.send_signal(signal.SIGTERM)
    wait_until(lambda: not endpoints(other, holder.id), DEADLINE, "gossip")
    time.sleep(USUAL_WAIT)
    with Connection(other.proxy, DEADLINE) as first:
        first.send(f"GET / HTTP/1.1\r\nHost: {WEB}\r\n\r\n")
        wait_until(lambda: metric(other, "piko_proxy_reconnect_waits_total"), DEADLINE, "a waiting request")
        assert request(other.proxy, host=WEB, timeout=DEADLINE).status == 502
        assert metric(other, "piko_refused_by_limit_total") == 1
    assert holder.wait() == 0
