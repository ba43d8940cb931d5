"""The default transport opens data connections only when they pay, and a node bounds the idle ones."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer import agent as agents
from peer import direct, http1, websocket
from peer.http1 import Connection, request, response, wait_until
from programs import SLOW, metric
from support.fast_clock import clock  # noqa: F401
from support.forward import TcpTunnel
from support.own_faults import frozen

pytestmark = pytest.mark.parametrize("transport", ["direct"])
AUTO = ("--connect.transport", "auto")


def sized(seen):
    return response(body=bytes(int(seen.target[1:] or 5)))


async def close(writer):
    writer.close()


def data_connections(node):
    return metric(node, "piko_direct_connections")


@pytest.mark.also_tls
@pytest.mark.parametrize("bulk", [{"target": "/300000"}, {"method": "POST", "body": bytes(300_000)}], ids=["down", "up"])
def test_small_requests_use_the_session_and_bulk_data_does_not(new_node, real_agent, service, endpoint, host, bulk):
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service(agents.Recorder(sized)).port, *AUTO)
    for _ in range(15):
        assert request(node.proxy, target="/4096", host=host).status == 200
    assert metric(node, "piko_connections_accepted_total", port="upstream") == 1

    def uses_data_connection():
        assert request(node.proxy, host=host, **bulk).status == 200
        return metric(node, "piko_direct_streams_total") > 0
    wait_until(uses_data_connection, 10 * SLOW, "a transfer on a data connection")


def requests_on_data_connections(node, client, host, count=30, **more):
    before = metric(node, "piko_direct_streams_total")
    assert all(client.request(host=host, **more).status == 200 for _ in range(count))
    return metric(node, "piko_direct_streams_total") - before


class Held(agents.Recorder):
    """A service, or an agent's handler, that answers /held only after `running` has ended."""

    def __init__(self):
        super().__init__(self.answer)
        self.arrived, self.released = threading.Event(), threading.Event()

    async def answer(self, seen):
        if seen.target != "/held":
            return sized(seen)
        self.arrived.set()
        while not self.released.is_set():
            await asyncio.sleep(0.02)
        return response()

    @contextlib.contextmanager
    def running(self, client, host):
        with ThreadPoolExecutor(1) as pool:
            answer = pool.submit(client.request, target="/held", host=host)
            try:
                assert self.arrived.wait(10 * SLOW)
                yield
            finally:
                self.released.set()
            assert answer.result().status == 200


def test_overlapping_requests_share_the_session_and_lone_ones_do_not(new_node, real_agent, service, endpoint, host):
    node, held = new_node(workers=1, tls=True), Held()
    real_agent(node.upstream, "http", endpoint, service(held).port, *AUTO)
    with Connection(node.proxy, timeout=30 * SLOW) as slow, Connection(node.proxy) as client:
        with held.running(slow, host):
            assert requests_on_data_connections(node, client, host, 300) == 0
        assert metric(node, "piko_connections_accepted_total", port="upstream") == 1
        assert metric(node, "piko_direct_shortages_total") == 0
        wait_until(lambda: requests_on_data_connections(node, client, host) == 30, 30 * SLOW, "a shortcut")


def test_requests_that_overlap_only_at_the_server_open_no_more_connections(new_node, real_agent, service, endpoint, host):
    node = new_node(workers=1, tls=True)
    real_agent(node.upstream, "http", endpoint, service().port, *AUTO, "--access-log.disable")
    with Connection(node.proxy, timeout=30 * SLOW) as first, Connection(node.proxy, timeout=30 * SLOW) as second:
        wait_until(lambda: requests_on_data_connections(node, first, host) == 30, 30 * SLOW, "a shortcut")
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda client: requests_on_data_connections(node, client, host, 2_000), [first, second]))
        assert data_connections(node) <= 6


def test_a_replica_with_data_connections_makes_no_shortage_of_the_others_choice(new_node, peers, endpoint, host, transport):
    node = new_node(workers=1)
    sessions = [peers.call(agents.Agent.connect(node.upstream, endpoint, agents.Recorder(), headers=[direct.OFFER])) for _ in range(2)]
    pool = direct.DataPool(sessions[0], node.upstream, 2)
    peers.call(pool.fill())
    wait_until(lambda: data_connections(node) == 2, 10 * SLOW, "the data connections")
    with Connection(node.proxy) as client:
        assert 0 < requests_on_data_connections(node, client, host) < 30
    assert metric(node, "piko_direct_shortages_total") == 0
    pool.end()
    for session in sessions:
        peers.call(session.close())


def test_overlapping_requests_get_data_connections_for_detours_and_bulk_data(new_node, real_agent, service, endpoint, host):
    node, held = new_node(workers=2, tls=True), Held()
    real_agent(node.upstream, "http", endpoint, service(held).port, *AUTO)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.proxy, timeout=90 * SLOW)) for _ in range(6)]

        def is_relayed(client):
            before = metric(node, "piko_requests_relayed_total")
            assert client.request(host=host).status == 200
            return metric(node, "piko_requests_relayed_total") > before

        slow, own, *_, far = sorted(clients, key=is_relayed)
        stack.enter_context(held.running(slow, host))
        wait_until(lambda: requests_on_data_connections(node, far, host) == 30, 30 * SLOW, "a shortcut")
        assert requests_on_data_connections(node, own, host) == 0
        assert not any(b"detour" in one.head_bytes for one in held.requests)

        def uses_data_connection():
            return requests_on_data_connections(node, own, host, 1, target="/3000000")
        wait_until(uses_data_connection, 30 * SLOW, "a transfer on a data connection")


@pytest.mark.parametrize("offer, taken", [("shortcut/1", 0), ("needed/1", 30), ("", 30)])
def test_only_a_shortcut_is_passed_over(new_node, peers, endpoint, host, transport, offer, taken):
    node, held = new_node(workers=1), Held()
    session = peers.call(agents.Agent.connect(node.upstream, endpoint, held, headers=[direct.OFFER]))
    headers = [("x-piko-credential", session.answer["x-piko-credential"]), ("x-piko-transport", offer)]

    async def serve():
        await reader.readexactly(32)
        while await reader.readuntil(b"\r\n\r\n"):
            writer.write(response())

    async def start():
        return asyncio.ensure_future(serve())

    with Connection(node.proxy, timeout=30 * SLOW) as slow, Connection(node.proxy) as client, held.running(slow, host):
        reader, writer, *_ = peers.call(direct.upgrade(node.upstream, f"/piko/v1/data/{endpoint}", ["piko-direct/1"], headers))
        serving = peers.call(start())
        wait_until(lambda: data_connections(node) == 1, 10 * SLOW, "the data connection")
        assert requests_on_data_connections(node, client, host) == taken
    serving.get_loop().call_soon_threadsafe(serving.cancel)
    peers.call(close(writer))
    peers.call(session.close())


def test_a_running_download_makes_room_beside_it(new_node, real_agent, service, endpoint, host):
    finish = threading.Event()

    async def download(stream):
        await http1.read_message(stream)
        await stream.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        while not finish.is_set():
            await stream.write(b"8000\r\n" + bytes(0x8000) + b"\r\n")
            await asyncio.sleep(0.02)
        await stream.write(b"0\r\n\r\n")

    node = new_node(workers=1)
    real_agent(node.upstream, "http", endpoint, service(download).port, *AUTO)
    answers = []
    client = threading.Thread(target=lambda: answers.append(request(node.proxy, host=host, timeout=30 * SLOW)))
    client.start()
    try:
        wait_until(lambda: data_connections(node) == 1, 10 * SLOW, "a spare connection")
    finally:
        finish.set()
        client.join()
    assert answers[0].status == 200


@pytest.mark.also_tls
@pytest.mark.parametrize("size", [1, 150_000], ids=["long", "large"])
def test_short_tcp_streams_use_the_session_until_another_kind_runs(new_node, real_agent, service, endpoint, size):
    node = new_node(workers=1)
    agent = real_agent(node.upstream, "tcp", endpoint, service(agents.echo).port, *AUTO)

    def echo(count, waiting=()):
        with frozen(waiting):
            client = TcpTunnel(node, endpoint)
            client.send(bytes(count))
        assert client.read_exactly(count) == bytes(count)
        return client

    def use_only_the_session():
        before = metric(node, "piko_direct_streams_total")
        for _ in range(30):
            client = echo(1)
            client.send(b"", websocket.CLOSE)
            client.read_to_close()
            client.connection.close()
        return metric(node, "piko_direct_streams_total") == before and data_connections(node) == 0
    wait_until(use_only_the_session, 20 * SLOW, "short streams without data connections")
    # These bytes reach the agent before it has connected to the service.
    with echo(size, waiting=[agent.pid]).connection:
        wait_until(lambda: data_connections(node) > 0, 10 * SLOW, "a spare connection")
    # A large stream counts for minutes.
    if size == 1:
        wait_until(use_only_the_session, 20 * SLOW, "short streams without data connections again")
    else:
        assert not any(use_only_the_session() for _ in range(3))


@pytest.mark.soak
@pytest.mark.timeout(300)
def test_rare_requests_do_not_keep_a_connection_open(new_node, real_agent, service, endpoint, host):
    node = new_node(workers=1)
    real_agent(node.upstream, "http", endpoint, service().port, *AUTO)
    wait_until(lambda: all(request(node.proxy, host=host).status == 200 for _ in range(50)) and data_connections(node), 30, "a busy endpoint")

    def have_ended():
        assert request(node.proxy, "POST", host=host, body=b"x").status == 200
        time.sleep(1)  # makes the requests rare
        return data_connections(node) == 0
    wait_until(have_ended, 150, "the end of the data connections")


@pytest.mark.parametrize("backend", ["epoll"], indirect=True)
def test_rare_requests_return_to_the_session_without_a_failure(clock, new_node, real_agent, service, endpoint, host):  # noqa: F811
    node = new_node(workers=1)
    real_agent(node.upstream, "http", endpoint, service().port, *AUTO)
    with Connection(node.proxy, timeout=30 * SLOW) as client:
        wait_until(lambda: requests_on_data_connections(node, client, host), 30 * SLOW, "a busy endpoint")

    def uses_data_connection():
        clock.jump(5)
        with Connection(node.proxy, timeout=30 * SLOW) as client:
            return requests_on_data_connections(node, client, host, 1)
    assert any(not uses_data_connection() and data_connections(node) == 0 for _ in range(60))


def test_a_node_bounds_idle_connections_of_all_agents(new_node, peers, endpoint, transport):
    node = new_node(workers=1, arguments=["--upstream.direct.max-idle-per-node", "5"])
    names = [f"{endpoint}-{number}" for number in range(8)]
    sessions = [peers.call(agents.Agent.connect(node.upstream, name, agents.Recorder(), headers=[direct.OFFER])) for name in names]
    writers, refusals = [], []
    for name, session in zip(names, sessions):
        try:
            writers.append(peers.call(direct.open_data(node.upstream, name, session.answer["x-piko-credential"]))[1])
        except websocket.Refused as refused:
            refusals.append(refused.status)
    assert refusals == [429] * 3
    assert (data_connections(node), metric(node, "piko_direct_refused_total")) == (5, 3)
    assert request(node.proxy, host=f"{names[-1]}.example.com").status == 200, "the session serves"
    peers.call(close(writers.pop()))
    wait_until(lambda: data_connections(node) == 4, 10 * SLOW, "room")
    writers.append(peers.call(direct.open_data(node.upstream, names[-1], sessions[-1].answer["x-piko-credential"]))[1])
    for writer in writers:
        peers.call(close(writer))
    for session in sessions:
        peers.call(session.close())


@pytest.mark.parametrize("hogs", [["a"] * 3, ["a", "b", "c"]], ids=["one endpoint", "one each"])
def test_bulk_data_gets_a_connection_at_a_full_node(new_node, peers, real_agent, service, endpoint, host, hogs):
    node = new_node(workers=1, arguments=["--upstream.direct.max-idle-per-node", "3"])
    sessions = {name: peers.call(agents.Agent.connect(node.upstream, name, agents.Recorder(), headers=[direct.OFFER])) for name in {*hogs}}
    kept = [peers.call(direct.open_data(node.upstream, name, sessions[name].answer["x-piko-credential"])) for name in hogs]
    real_agent(node.upstream, "http", endpoint, service(agents.Recorder(sized)).port, *AUTO)

    def uses_data_connection():
        assert request(node.proxy, target="/300000", host=host).status == 200
        return metric(node, "piko_direct_streams_total") > 0
    wait_until(uses_data_connection, 10 * SLOW, "a transfer on a data connection")
    for _, writer, _ in kept:
        peers.call(close(writer))
    for session in sessions.values():
        peers.call(session.close())
