"""A node that is short of CPU lets new work wait, by owner. The tests stop its workers to build a backlog."""

# ruff: noqa: F811

import asyncio
import contextlib
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import abilities
from clusters import status, status_command
from peer import agent as agents
from peer.hello import client_hello
from peer.http1 import Connection, wait_until
from peer.http2 import CANCEL, RESET, frame, head
from programs import BIN, SOAK, metric, scaled
from support.overload import (  # noqa: F401
    BUSY, CALM, PATIENCE, AnswerOrder, browser, counted, is_served, listen_queue, overloaded, plain_request, share, slowed, spike, stack,
    unaccepted, visitor, wait_counted, wait_overloaded, wait_recovered,
)
from support.own_faults import frozen, wait_route, worker_with_the_agent
from support.ports import free_port
from support.releases import PREVIOUS, built
from support.reload import command, wait_for_generations
from support.services import demo  # noqa: F401
from support.tcp_ports import entry, ports
from support.tenants import TENANTS

pytestmark = [pytest.mark.parametrize("transport", ["mux"]), abilities.DESCRIPTORS.needed]

FLAGS = ["--proxy.access-log.disable", "--proxy.http.read-header-timeout", "5m", "--proxy.timeout", "5m"]
HANDSHAKE_RECORD = b"\x16"
# A worker queues requests once they have lain in their sockets for this many seconds.
LATE = 0.3


@pytest.fixture
def start(clusters, transport):
    return lambda *flags, **options: clusters.node(arguments=[*FLAGS, *flags], **options)


@contextlib.contextmanager
def all_at_once(node):
    """The workers find all connections of the block in one turn. There must be too few to pause a port."""
    with frozen(node.workers()):
        with frozen([node.pid]):
            yield
        wait_until(lambda: unaccepted(node.proxy) + unaccepted(node.upstream) == 0, PATIENCE, "the supervisor accepts")


def kept_connections(stack, node, host, count):
    clients = [stack.enter_context(Connection(node.proxy, PATIENCE)) for _ in range(count)]
    for client in clients:
        client.send(plain_request(host))
    for client in clients:
        client.read_response()
    return clients


def echo_request(number):
    return f"POST /echo HTTP/1.1\r\nHost: {BUSY}\r\nContent-Length: 5\r\n\r\n{number:05}"


def assert_echoed(clients):
    for number, client in enumerate(clients):
        answer = client.read_response()
        assert (answer.status, answer.body) == (200, b"%05d" % number)


def test_a_burst_pauses_only_its_port_and_loses_nobody(start, share, stack):
    node = start()
    share(node, BUSY)
    before = node.descriptor_counts()
    with frozen(node.workers()):
        clients = [stack.enter_context(visitor(node.proxy, echo_request(number))) for number in range(250)]
        for address in (node.admin, node.upstream):
            stack.enter_context(visitor(address, b""))
            wait_until(lambda: unaccepted(address) == 0, PATIENCE, "the other port accepts")
    assert_echoed(clients)
    assert counted(node, "port_pauses") > 0 and counted(node, "connections_queued") > 0
    assert counted(node, "connections_shed") == 0
    assert is_served(node, BUSY)
    assert "descriptor_limit" not in str(status(node, "problems"))
    stack.close()
    node.assert_descriptors_return_to(before)


def test_the_listen_queue_is_short_only_while_its_port_is_paused(start):
    node = start()
    _, usual = listen_queue(node.proxy)

    def flood_shortens_it():
        with contextlib.ExitStack() as clients, contextlib.suppress(TimeoutError):
            for _ in range(1_000):
                clients.enter_context(visitor(node.proxy, plain_request(BUSY), timeout=0.1))
        return listen_queue(node.proxy)[1] < usual

    with slowed(node):
        wait_until(flood_shortens_it, PATIENCE, "a shorter queue", slowest=0.01)
    wait_until(lambda: listen_queue(node.proxy) == (0, usual), PATIENCE, "the usual queue")


def test_http2_clients_of_a_backlog_are_read_in_turns_and_lose_nothing(start, share, stack):
    node = start()
    share(node, BUSY, CALM)
    *crowd, neighbour = [stack.enter_context(browser(node)) for _ in range(41)]
    for client in crowd:
        client.ping()
    with slowed(node):
        # Later waves find a queue that is half a second old.
        for _ in range(3):
            with frozen(node.workers()):
                for client in crowd:
                    for _ in range(30):
                        client.begin(head(BUSY))
                time.sleep(2 * LATE)
            assert neighbour.request(head(CALM)).status == 200
    for client in crowd:
        assert {client.outcome(stream).status for stream in range(1, 180, 2)} == {200}
        client.ping()
    assert counted(node, "requests_queued") > 0


def test_a_frozen_worker_does_not_pause_the_node(start, share, stack):
    node = start(workers=2)
    node.expected_errors.append("worker does not answer")
    share(node, BUSY)
    with frozen(set(node.workers()) - {worker_with_the_agent(node)}):
        with frozen([node.pid]):
            clients = [stack.enter_context(visitor(node.proxy, plain_request(BUSY))) for _ in range(600)]
        wait_until(lambda: unaccepted(node.proxy) == 0, PATIENCE, "the port accepts everyone")
    assert {client.read_response().status for client in clients} == {200}


def test_a_neighbour_and_an_agent_overtake_a_crowd_of_handshakes(start, share, stack):
    node = start(tls=True)
    share(node, BUSY, CALM)
    crowd_hello, hello = client_hello(BUSY), client_hello(CALM)
    with all_at_once(node):
        crowd = [stack.enter_context(visitor(node.proxy, crowd_hello)) for _ in range(120)]
        others = [stack.enter_context(visitor(address, hello)) for address in (node.proxy, node.upstream)]
        answers = AnswerOrder(crowd + others)
    order = answers.wait()
    assert max(map(order.index, others)) < 100
    assert {client.read_exactly(1) for client in order} == {HANDSHAKE_RECORD}


def test_clients_that_have_left_get_no_handshake_and_free_their_places(start, share):
    node = start("--proxy.limits.max-connections-per-ip", "120", tls=True)
    share(node, BUSY)
    before = node.descriptor_counts()
    hello = client_hello(BUSY)
    with contextlib.ExitStack() as stack:
        with all_at_once(node):
            clients = [stack.enter_context(visitor(node.proxy, hello)) for _ in range(120)]
            for client in clients:
                client.finish()
        unanswered = sum(client.ends() for client in clients)
    assert unanswered >= counted(node, "connections_shed") >= 40
    node.assert_descriptors_return_to(before)

    def has_all_places():
        with contextlib.suppress(ConnectionError, EOFError), contextlib.ExitStack() as stack:
            return all(stack.enter_context(visitor(node.proxy, hello)).read_exactly(1) for _ in range(120))

    wait_until(has_all_places, PATIENCE, "the address has all its places", every=0.5)


def test_queued_tcp_clients_may_be_silent_or_half_closed(start, real_agent, demo, stack):
    port = free_port()
    node = start(config=ports(entry(port, endpoint_id="raw")))
    real_agent(node.upstream, "tcp", "raw", demo[1], "--access-log.disable")
    with all_at_once(node):
        clients = [stack.enter_context(visitor(("127.0.0.1", port), b"")) for _ in range(120)]
        for client in clients[::2]:
            client.send(b"early")
            client.finish()
    assert {client.read_to_end() for client in clients[::2]} == {b"early"}
    for client in clients[1::2]:
        client.send(b"late")
        assert client.read_exactly(4) == b"late"
    assert counted(node, "connections_queued") > 0


def test_a_late_worker_lets_owners_take_turns(start, stack):
    """The endpoints have no agent, so the worker's own answers show in which order it routes the requests."""
    node = start(config=TENANTS)
    *crowd, neighbour = kept_connections(stack, node, BUSY, 241)
    with frozen(node.workers()):
        # Requests for one name would share a question to the supervisor, and be answered together.
        for number, client in enumerate(crowd):
            client.send(plain_request("piko", "/", f"x-piko-endpoint: new{number}", "x-piko-tenant-id: acme"))
        neighbour.send(plain_request("piko", "/", "x-piko-endpoint: new", "x-piko-tenant-id: beta"))
        answers = AnswerOrder([*crowd, neighbour])
        time.sleep(LATE)
    place = answers.wait().index(neighbour)
    assert counted(node, "requests_queued") > 0
    assert place < 200


def test_queued_http2_requests_keep_their_bodies_and_can_be_cancelled(start, share, stack):
    node = start()
    share(node, BUSY)
    clients = [stack.enter_context(browser(node)) for _ in range(8)]
    for client in clients:
        client.ping()
    late = kept_connections(stack, node, BUSY, 100)
    with frozen(node.workers()):
        for number, client in enumerate(late):
            client.send(echo_request(number))
        for client in clients:
            streams = [client.begin(head(BUSY, "/echo", "POST"), b"%d" % number) for number in range(80)]
        time.sleep(LATE)
    for client in clients:
        client.send(*(frame(RESET, stream=stream, payload=CANCEL) for stream in streams[40:]))
    for client in clients:
        assert [client.outcome(stream).body for stream in streams[:40]] == [b"%d" % number for number in range(40)]
        assert client.request(head(BUSY)).status == 200
    assert_echoed(late)
    assert counted(node, "requests_queued") > 0
    wait_until(lambda: metric(node, "piko_proxy_requests_in_flight") == 0, PATIENCE, "no request is left")


def test_a_fleet_returns_at_once_and_idle_clients_hold_nobody_back(start, share, peers, stack):
    node = start()
    share(node, BUSY)
    count = scaled(2_000, 300)

    async def connect_fleet():
        return await asyncio.gather(*(agents.Agent.connect(node.upstream, f"device-{number}") for number in range(count)))

    with frozen(node.workers()):
        connecting = peers.start(connect_fleet())
        time.sleep(LATE)
    for agent in connecting.result(PATIENCE):
        stack.callback(lambda agent=agent: peers.call(agent.abort()))
    upgrade = ["Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {'A' * 22}=="]
    for first_bytes in (b"", plain_request(BUSY, "/slow/600000"), plain_request(BUSY, "/ws", *upgrade)):
        clients = [stack.enter_context(visitor(node.proxy, first_bytes)) for _ in range(count)]
    assert {client.read_response().status for client in clients} == {101}

    def serves_without_queueing():
        before = counted(node, "connections_queued") + counted(node, "requests_queued")
        assert all(is_served(node, BUSY) for _ in range(20))
        return counted(node, "connections_queued") + counted(node, "requests_queued") == before

    wait_until(serves_without_queueing, PATIENCE, "nobody is queued")
    assert counted(node, "connections_shed") == counted(node, "requests_refused") == 0
    assert len(status(node, "upstream/endpoints")) == count + 1


def test_a_spike_is_reported_and_spares_neighbours_and_tunnels(start, share, stack):
    node = start(tls=True)
    agent = share(node, BUSY, CALM)
    (kept,) = kept_connections(stack, node, CALM, 1)
    with spike(node):
        text = wait_overloaded(node)
        assert "CPU" in text and "memory" not in text
        assert "overloaded" in [one["problem"] for one in status_command(node, "problems")[0]]
        assert kept.request(host=CALM).status == 200
        assert is_served(node, CALM)
    assert counted(node, "seconds", resource="cpu") > 0
    node.wait_log("has a problem", problem="overloaded")
    wait_recovered(node)
    assert is_served(node, BUSY)
    assert len(agent.logged("^connected$")) == 1


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_an_agent_and_another_node_connect_during_a_spike(start, share, tls):
    key = ["--cluster.gossip.secret-keys", "the key of the overloaded cluster"]
    node = start(*key, tls=tls)
    other = start(*key, tls=tls, join=[node])
    agent = share(node, BUSY, CALM)
    with spike(node):
        agent.kill()
        share(node, CALM)
        wait_route(other, node, "calm")
        assert is_served(other, CALM)


def change_with_backlog(stack, node, *words):
    """Runs the command while requests and new connections wait for the old workers. All must be served."""
    kept = kept_connections(stack, node, BUSY, 100)
    old = node.workers()
    # A handshake has only 10 s, and Python's are slow.
    newcomers = range(40 if node.tls else 200)

    def visit(number):
        with Connection(node.proxy, PATIENCE) as client:
            client.send(echo_request(number))
            return client.read_response().body

    with ThreadPoolExecutor(len(newcomers) + 1) as pool:
        with frozen(old):
            for number, client in enumerate(kept):
                client.send(echo_request(number))
            visits = pool.map(visit, newcomers)
            change = pool.submit(command, node, *words)
            # A longer stop would get the old workers replaced.
            wait([change], timeout=1.5)
            time.sleep(LATE)
        assert_echoed(kept)
        assert list(visits) == [b"%05d" % number for number in newcomers]
        code, text = change.result()
    assert code == 0, text
    stack.close()
    wait_for_generations(node, 1, timeout=60)
    assert is_served(node, BUSY)


@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_a_reload_and_an_upgrade_with_a_backlog_fail_no_request(start, share, tls, stack):
    node = start(tls=tls)
    share(node, BUSY)
    if SOAK or not tls:
        change_with_backlog(stack, node, "reload", "--new-workers")
    change_with_backlog(stack, node, "upgrade")
    assert counted(node, "requests_queued") > 0


@pytest.mark.soak
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
def test_workers_of_the_previous_release_hand_over_a_backlog(start, share, tls, stack):
    earlier = built(PREVIOUS)
    node = start(tls=tls, workers=2, command=lambda _, *words: [earlier / "piko", *words])
    share(node, BUSY)
    change_with_backlog(stack, node, "upgrade", "--binary", BIN / "piko")
    change_with_backlog(stack, node, "upgrade", "--binary", earlier / "piko")
    events = stack.enter_context(Connection(node.proxy, PATIENCE))
    events.send(plain_request(BUSY, "/events"))
    events.read_until(b"data:")
    assert command(node, "upgrade", "--binary", BIN / "piko")[0] == 0
    assert len(node.workers()) > 2
    assert is_served(node, BUSY) and not overloaded(node)
    assert metric(node, "piko_buffered_bytes") < 1 << 20
    events.read_until(b"data:")
