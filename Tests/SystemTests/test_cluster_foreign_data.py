"""Behind a load balancer, data connections also reach nodes that lack their session. Those use them only while there is one tunnel."""

import asyncio
import contextlib
import time

import pytest

from clusters import Balancer, endpoints, wait_all_active
from peer import direct
from peer.agent import Recorder
from peer.http1 import Connection, request, response, wait_until
from peer.secure import connect_flags
from programs import SLOW, Program, metric
from support import releases
from support.fleets import CLUSTER_KEY
from support.load import Load
from support.raw_tcp import RawClient, switch_and_echo, upgrade_request

pytestmark = [pytest.mark.parametrize("transport", ["direct"]), pytest.mark.usefixtures("transport")]
DEADLINE = 20 * SLOW
REDIAL = ("x-piko-transport", "redial/1")


def wait_tunnels(nodes, endpoint, count):
    """Until every node counts that many in the cluster."""

    def counts():
        return [sum((endpoints(node, other.id) or {}).get(endpoint, 0) for other in nodes) for node in nodes]

    wait_until(lambda: set(counts()) == {count}, DEADLINE, lambda: f"{count} tunnels, not {counts()}", every=0.05)


def total(nodes, name):
    return sum(metric(node, name) for node in nodes)


@pytest.fixture
def dial(peers):
    """Opens a data connection of a Python agent. Returns it, and whether its 101 asks to dial again."""
    writers = []

    def dial(node, agent, *headers):
        headers = [("x-piko-credential", agent.answer["x-piko-credential"]), *headers]
        reader, writer, _, answer = peers.call(direct.upgrade(node.upstream, f"/piko/v1/data/{agent.endpoint}", ["piko-direct/1"], headers))
        writers.append(writer)
        return direct.TcpStream(reader, writer), "redial/1" in answer.get("x-piko-transport", "")

    yield dial
    for writer in writers:
        peers.loop.call_soon_threadsafe(writer.close)


@pytest.fixture
def balancer(peers):
    with contextlib.ExitStack() as stack:
        yield lambda nodes: stack.enter_context(contextlib.closing(Balancer(peers, [node.upstream for node in nodes])))


def test_a_node_asks_to_redial_only_if_it_would_not_use_the_connection(clusters, tunnel, dial, peers, endpoint):
    """No request has made these workers look up the endpoint."""
    nodes = home, other = clusters.start(2, arguments=CLUSTER_KEY, workers=3)
    first = tunnel(home)
    wait_tunnels(nodes, endpoint, 1)
    assert [dial(other, first, REDIAL)[1] for _ in range(3)] == [False] * 3
    second = tunnel(other)
    wait_tunnels(nodes, endpoint, 2)
    for agent, own, foreign in (first, home, other), (second, other, home):
        assert [dial(own, agent, REDIAL)[1] for _ in range(6)] == [False] * 6
        for _ in range(6):
            stream, is_asked = dial(foreign, agent, REDIAL)
            assert is_asked and peers.call(stream.read_to_end()) == b""
    assert total(nodes, "piko_direct_redials_total") == 12 and total(nodes, "piko_direct_refused_total") == 0


@pytest.mark.also_tls
def test_the_connections_of_an_agent_that_cannot_redial_stay_unused(clusters, tunnel, dial, endpoint, host):
    """Nothing serves these connections, so a request that took one would hang."""
    nodes = home, other = clusters.start(2, arguments=CLUSTER_KEY, workers=3)
    first, _ = (tunnel(home, switch_and_echo) for _ in range(2))
    wait_tunnels(nodes, endpoint, 2)
    assert [dial(other, first)[1] for _ in range(2)] == [False] * 2
    for _ in range(8):
        assert request(other.proxy, host=host).body == b"plain"
        with Connection(other.proxy) as client:
            client.send(upgrade_request(host))
            assert client.read_response().status == 101
    assert metric(other, "piko_direct_connections") == 2 and metric(other, "piko_direct_streams_total") == 0
    assert metric(other, "piko_requests_relayed_total") == 0


def test_what_runs_goes_on_when_a_second_tunnel_comes(clusters, tunnel, dial, peers, endpoint, host):
    """That may be another replica, or the same agent while it reconnects."""
    nodes = home, other = clusters.start(2, arguments=CLUSTER_KEY)
    first = tunnel(home, Recorder(body=b"session"))
    wait_tunnels(nodes, endpoint, 1)
    exchange, _ = dial(other, first)
    with Connection(other.proxy) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n")
        peers.call(exchange.read_until(b"\r\n\r\n"))
        stream, _ = dial(other, first)
        with Connection(other.proxy) as upgraded:
            upgraded.send(upgrade_request(host))
            peers.call(stream.read_until(b"\r\n\r\n"))
            peers.call(stream.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: proto/2\r\n\r\n"))
            assert upgraded.read_response().status == 101
            idle, _ = dial(other, first)

            tunnel(home, Recorder(body=b"session"))
            assert peers.call(idle.read_to_end()) == b"", "the agent would count it as a spare one"
            peers.call(stream.write(b"stream"))
            assert upgraded.read_exactly(6) == b"stream"
        peers.call(exchange.write(response(body=b"running")))
        assert client.read_response().body == b"running"
        assert client.request(host=host).body == b"session"
        assert peers.call(exchange.read_to_end()) == b""


def test_a_lost_sessions_connections_serve_at_every_worker_of_another_node(clusters, tunnel, peers, endpoint, host):
    nodes = home, other = clusters.start(2, arguments=[*CLUSTER_KEY, "--proxy.reconnect-wait", "0s"], workers=2)
    agent = tunnel(home, judged=False)

    async def open_pool():
        pool = direct.DataPool(agent, other.upstream, 4)
        await pool.fill()
        agent.session.abort()
        return pool

    pool = peers.call(open_pool())
    wait_until(lambda: not metric(home, "piko_upstreams_connected_upstreams"), DEADLINE, "the session's end")
    wait_tunnels(nodes, endpoint, 0)
    assert [request(other.proxy, host=host).status for _ in range(8)] == [200] * 8
    peers.loop.call_soon_threadsafe(pool.abort)


def test_one_busy_agent_serves_at_every_node(clusters, balancer, program, service, endpoint, host):
    nodes = clusters.start(3, arguments=CLUSTER_KEY)

    async def answer(_):
        # The agent dials when a request misses a connection, so requests must overlap.
        await asyncio.sleep(0.01)
        return response()

    program("agent", "http", endpoint, service(Recorder(answer)).port, *connect_flags(balancer(nodes).address)).wait_log("^connected$")
    wait_tunnels(nodes, endpoint, 1)
    with contextlib.ExitStack() as stack:
        loads = [stack.enter_context(Load(node.proxy, host, clients=2)) for node in nodes]

        def forwards_few():
            forwarded = total(nodes, "piko_proxy_remote_requests_total")
            answers = sum(load.answers for load in loads)
            for load in loads:
                load.more(20)
            forwarded = total(nodes, "piko_proxy_remote_requests_total") - forwarded
            return forwarded <= 0.2 * (sum(load.answers for load in loads) - answers)

        wait_until(forwards_few, 3 * DEADLINE, "data connections at every node")
    wait_tunnels(nodes, endpoint, 1)
    assert total(nodes, "piko_direct_redials_total") == 0


def test_an_only_agent_that_is_unhealthy_gives_503_at_every_node(clusters, balancer, program, service, endpoint, host):
    nodes = clusters.start(2, arguments=CLUSTER_KEY)
    health = [200]
    port = service(Recorder(lambda seen: response(health[0] if "/healthz" in seen.start else 200))).port
    checks = ["--health.path", "/healthz", "--health.interval", "200ms", "--health.fall", "1", "--health.rise", "1"]
    program("agent", "http", endpoint, port, *connect_flags(balancer(nodes).address), "--connect.transport", "direct", *checks)
    wait_tunnels(nodes, endpoint, 1)

    def statuses():
        return {request(node.proxy, host=host).status for node in nodes for _ in range(5)}

    def serves_directly():
        before = [metric(node, "piko_direct_streams_total") for node in nodes]
        return statuses() == {200} and all(metric(node, "piko_direct_streams_total") > old for node, old in zip(nodes, before, strict=True))

    wait_until(serves_directly, DEADLINE, "data connections at both nodes")
    health[0] = 500
    wait_until(lambda: statuses() == {503}, DEADLINE, "503 at both nodes")
    health[0] = 200
    wait_until(serves_directly, DEADLINE, "new data connections")


def test_a_replica_redials_until_its_long_streams_have_data_connections(clusters, balancer, real_agent, service, endpoint):
    nodes = home, other = clusters.start(2, arguments=CLUSTER_KEY)
    front = balancer([home])
    port = service(switch_and_echo).port
    agents = [real_agent(front.address, "tcp", endpoint, port) for _ in range(2)]
    wait_tunnels(nodes, endpoint, 2)
    with contextlib.ExitStack() as stack:

        def open_stream():
            client = RawClient(home, endpoint)
            stack.enter_context(client.connection)
            assert client.answer.status == 101

        # No connection reaches the sessions' node. An agent tries nine times, and then waits for a second, for two, and so on.
        front.targets = [other.upstream]
        began = time.monotonic()
        open_stream()
        wait_until(lambda: metric(other, "piko_direct_redials_total") >= 18, DEADLINE, "two runs of redials", every=0.05)
        assert metric(other, "piko_direct_redials_total") <= 12 * (2 + 2 * (time.monotonic() - began))

        front.targets = [home.upstream, *[other.upstream] * 4]
        wait_until(lambda: open_stream() or metric(home, "piko_direct_streams_total") >= 4, 3 * DEADLINE, "direct streams", every=0.2)
        assert metric(other, "piko_direct_connections") == 0
        assert [line for agent in agents for line in agent.logged("no direct connection")] == []


@pytest.mark.soak
@pytest.mark.parametrize("old", ["agents", "node"])
def test_replicas_beside_the_previous_release(clusters, balancer, program, service, peers, endpoint, host, old):
    """Its agents can't redial, and its nodes announce data connections."""
    previous = releases.built(releases.PREVIOUS) / "piko"
    home, entrance = clusters.start(2, arguments=CLUSTER_KEY)
    options = {"command": lambda _, *words: [previous, *words]} if old == "node" else {}
    nodes = [home, entrance, clusters.node(join=[home], arguments=CLUSTER_KEY, **options)]
    wait_all_active(nodes)
    front = balancer([home])
    services = [service(), service()]
    with contextlib.ExitStack() as stack:
        for one in services:
            words = ["agent", "http", endpoint, one.port, *connect_flags(front.address), "--connect.transport", "direct"]
            agent = Program([previous, *words], name="previous agent") if old == "agents" else program(*words)
            stack.callback(agent.stop)
            agent.wait_log("^connected$")
        wait_tunnels(nodes, endpoint, 2)
        front.targets = [node.upstream for node in nodes]
        with Load(entrance.proxy, host):
            wait_until(lambda: total(nodes, "piko_direct_connections") > metric(home, "piko_direct_connections"), DEADLINE)
        if old == "agents":
            peers.call(services[0].stop())
        with Load(entrance.proxy, host) as load:
            load.more()
        assert metric(entrance, "piko_direct_streams_total") == 0
