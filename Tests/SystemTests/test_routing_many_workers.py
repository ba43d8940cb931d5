"""Only some workers hear of a changed route, and agents open few data connections. Every worker must still find every agent at once."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import programs
import pytest
from clusters import status
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric
from support import udp
from support.load import Load
from support.ports import free_port
from support.releases import PREVIOUS, built
from support.reload import changed, command, generations
from support.tcp_ports import connect, echoes, entry, is_served, ports
from support.udp import echo  # noqa: F401

WORKERS = 8
AUTO = ("--connect.transport", "auto")
RELAYED = "piko_requests_relayed_total"
mux_only = pytest.mark.parametrize("transport", ["mux"])
direct_only = pytest.mark.parametrize("transport", ["direct"])


@pytest.fixture
def at_every_worker():
    """Connects a client to each worker. With TLS, they stay there."""
    with contextlib.ExitStack() as stack:
        yield lambda node, workers=WORKERS: [stack.enter_context(Connection(node.proxy, timeout=30 * SLOW)) for _ in range(workers)]


def is_answered_by(agent, client, host):
    return any(client.request(host=host).body == agent for _ in range(24))


@mux_only
@pytest.mark.parametrize("is_upgraded", [False, True])
def test_a_replica_gets_its_share_through_every_worker(new_node, tunnel, host, at_every_worker, is_upgraded):
    node = new_node(workers=WORKERS, tls=True)
    if is_upgraded:
        changed(node, "upgrade")
    clients = at_every_worker(node)
    assert all(client.request(host=host).status == 502 for client in clients)
    # From the second agent on, a worker can choose one without asking the supervisor.
    for count in range(1, 5):
        tunnel(node, agents.Recorder(body=b"%d" % count))
        for client in clients:
            assert is_answered_by(b"%d" % count, client, host)


@direct_only
def test_a_worker_with_only_data_connections_finds_a_replica(new_node, real_agent, service, endpoint, host, at_every_worker):
    node = new_node(workers=WORKERS, tls=True)
    clients = at_every_worker(node)
    for name in (b"first", b"second", b"third"):
        real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=name)).port)
        for client in clients:
            assert is_answered_by(name, client, host)
    assert metric(node, "piko_direct_streams_total") > 0


@mux_only
def test_waiting_requests_of_every_worker_find_the_next_agent(new_node, tunnel, peers, host, at_every_worker):
    node = new_node(workers=WORKERS, tls=True, arguments=["--proxy.reconnect-wait", "30s"])
    clients = at_every_worker(node)
    agent = tunnel(node)
    # The other workers first hear of the endpoint when it is lost.
    assert all(client.request(host=host).status == 200 for client in clients[::2])
    peers.call(agent.close())
    wait_until(lambda: metric(node, "piko_upstreams_connected_upstreams") == 0, 10 * SLOW, "the end of the tunnel")
    with ThreadPoolExecutor(WORKERS) as pool:
        answers = [pool.submit(client.request, host=host) for client in clients]
        wait_until(lambda: metric(node, "piko_proxy_reconnect_waits_total") >= WORKERS, 10 * SLOW, "waiting requests")
        tunnel(node)
        assert [answer.result().status for answer in answers] == [200] * WORKERS


@direct_only
def test_ports_reach_each_new_agent(new_node, real_agent, service, echo):  # noqa: F811
    tcp_port, udp_port = free_port(), udp.udp_port()
    node = new_node(workers=WORKERS, tls=True, config=ports(entry(tcp_port, endpoint_id="db"), udp.udp_entry(udp_port, endpoint_id="dns")))
    assert not any(is_served(tcp_port) for _ in range(WORKERS))
    for _ in range(2):
        running = [real_agent(node.upstream, "tcp", "db", service(agents.echo).port, "--grace-period", "1s")]
        assert all(is_served(tcp_port) for _ in range(2 * WORKERS))
        running.append(real_agent(node.upstream, "udp", "dns", echo.port, "--grace-period", "1s"))
        udp.Client(udp_port).wait()
        for agent in running:
            agent.stop()


@direct_only
def test_one_visitor_opens_few_data_connections_and_a_crowd_gets_them_everywhere(
    new_node, real_agent, service, endpoint, host, at_every_worker
):
    node = new_node(workers=16, tls=True, arguments=["--proxy.access-log.disable"])
    real_agent(node.upstream, "http", endpoint, service().port, *AUTO)
    clients = at_every_worker(node, 16)
    # A large body makes data connections pay, however slow the machine is.
    assert clients[0].request("POST", host=host, body=bytes(300_000)).status == 200
    assert all(clients[0].request(host=host).status == 200 for _ in range(100))
    wait_until(lambda: metric(node, "piko_direct_connections") > 0, 10 * SLOW, "a data connection")
    assert metric(node, "piko_direct_connections") <= 10

    def nothing_is_relayed():
        before = metric(node, RELAYED)
        assert all(client.request(host=host).status == 200 for client in clients)
        return metric(node, RELAYED) == before

    wait_until(nothing_is_relayed, 60 * SLOW, "a data connection at every worker")
    resident = metric(node, "process_resident_memory_bytes")
    assert resident / 17 < metric(node, "piko_memory_bytes") < resident


@direct_only
def test_data_connections_do_not_count_as_tunnels(new_node, real_agent, service, endpoint, host):
    node = new_node(tls=True, arguments=["--upstream.limits.max-tunnels", "2"])
    real_agent(node.upstream, "http", endpoint, service().port)
    wait_until(lambda: request(node.proxy, host=host) and metric(node, "piko_direct_streams_total"), 10 * SLOW, "a data connection")
    real_agent(node.upstream, "http", "late", service().port)
    assert metric(node, "piko_upstreams_refused_total") == 0


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@direct_only
@pytest.mark.parametrize("tls", [False, True])
def test_upgrade_from_the_previous_release_with_16_workers(new_node, real_agent, service, endpoint, host, at_every_worker, monkeypatch, tls):
    port, earlier = free_port(), built(PREVIOUS)
    with monkeypatch.context() as patch:
        patch.setattr(programs, "BIN", earlier)
        node = new_node(workers=16, tls=tls, config=ports(entry(port, endpoint_id="db")), arguments=["--proxy.access-log.disable"])
    real_agent(node.upstream, "tcp", "db", service(agents.echo).port)

    def start_agent(name):
        return real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=name)).port, *AUTO)

    agent = start_agent(b"first")
    for name, build in ((b"upgraded", BIN), (b"rolled back", earlier)):
        with contextlib.ExitStack() as stack:
            # These keep old workers running.
            streams = [stack.enter_context(connect(port)) for _ in range(32)]
            assert all(map(echoes, streams))
            load = stack.enter_context(Load(node.proxy, host, "POST", b"once", clients=16))
            idle = at_every_worker(node, 16)
            assert all(client.request(host=host).status == 200 for client in idle)
            code, said = command(node, "upgrade", "--binary", build / "piko", timeout=120)
            assert code == 0, said
            load.more()
            former, agent = agent, start_agent(name)
            former.stop()
            assert [client.request(host=host).body for client in idle] == [name] * 16
            load.more()
            assert all(map(echoes, streams))
            assert len(set(generations(node))) > 1, status(node, "workers")
