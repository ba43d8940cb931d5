"""A TLS client goes to the worker that has its endpoint's tunnel, unless the endpoint is busy."""

import contextlib
import os
import signal
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from clusters import status
from peer import http1, http2
from peer.http1 import readable, wait_until
from programs import BIN, SLOW, metric
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.own_faults import frozen
from support.ports import free_port
from support.proxy_protocol import binary, four
from support.releases import PREVIOUS, built
from support.reload import command

pytestmark = pytest.mark.parametrize("transport", ["mux"])
RELAYED = "piko_requests_relayed_total"
STEERED = "piko_connections_steered_total"
HOST = "web.example.com"
# One such response makes an endpoint busy, however slow the machine is.
BUSY_BYTES = 32 << 20


async def serve(stream):
    """Answers with the client's address, or with 8 MiB."""
    while message := await http1.read_message(stream):
        await stream.write(
            http1.response(body=bytes(BUSY_BYTES) if message.target == "/large" else message.all("x-forwarded-for")[0].encode())
        )


@pytest.fixture
def start(new_node, real_agent, service, certificates):  # noqa: F811
    """Starts a node with an agent. Returns the node, and a function that connects a client."""
    context = client_context(certificates)
    with contextlib.ExitStack() as stack:

        def make(*flags, workers=4, is_shared=False, **options):
            if is_shared:
                port = free_port()
                flags, options["ports"] = [*flags, "--upstream.host", "localhost"], (port, port, 0)
            node = new_node(workers=workers, arguments=[*port_tls(certificates, "proxy"), *flags], **options)
            upstream = f"https://localhost:{port}" if is_shared else node.upstream
            trust = ["--connect.tls.root-cas", certificates / "authority.pem"] if is_shared else []
            node.agent = real_agent(upstream, "http", "web", service(serve).port, "--grace-period", "1s", *trust)
            return node, lambda name=HOST: stack.enter_context(SecureConnection(node.proxy, context, name, 20 * SLOW))

        yield make


def test_requests_of_a_quiet_endpoint_are_not_relayed(start):
    node, connect = start()
    clients = [connect() for _ in range(8)]
    assert all(client.request(host=HOST).body.startswith(b"127.0.0.1") for client in clients)
    assert metric(node, RELAYED) == 0 and metric(node, STEERED) >= 4
    # Counted as new, they would hide the worker's queue from the supervisor.
    assert metric(node, "piko_connections_moved_in_total") >= 4
    # The name is only a hint.
    assert clients[0].request(host="other.example.com").status == 502
    assert all(connect("other.example.com").request(host=HOST).status == 200 for _ in range(4))


def test_a_crowd_uses_all_workers(start):
    node, connect = start()
    assert all(connect().request(host=HOST).status == 200 for _ in range(80))
    assert metric(node, STEERED) == 16 and metric(node, "piko_connections_not_steered_total") > 0
    assert min(worker["connections"] for worker in status(node, "workers")["workers"]) >= 12


def test_clients_spread_out_when_their_endpoint_gets_busy(start):
    node, connect = start()
    clients = [connect() for _ in range(8)]

    def is_dismissed():
        return any(client.request(target="/large", host=HOST).all("connection") == ["close"] for client in clients)

    wait_until(is_dismissed, 60 * SLOW, "a response that ends its connection")
    before = metric(node, STEERED)
    assert all(connect().request(host=HOST).status == 200 for _ in range(8))
    assert metric(node, STEERED) == before
    assert all(worker["connections"] > 0 for worker in status(node, "workers")["workers"])


def test_http2_clients_stay_when_their_endpoint_gets_busy(start, certificates):  # noqa: F811
    """httpx and Java's client fail their running requests at a GOAWAY."""
    node, connect = start()
    context = client_context(certificates)
    context.set_alpn_protocols(["h2"])
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(http2.Peer(node.proxy, tls=context, name=HOST)) for _ in range(8)]
        assert all(client.request(http2.head(HOST)).body.startswith(b"127.0.0.1") for client in clients)
        steered = metric(node, STEERED)
        assert metric(node, RELAYED) == 0 and steered >= 4

        others = [connect() for _ in range(4)]

        def is_dismissed():
            return any(other.request(target="/large", host=HOST).all("connection") == ["close"] for other in others)

        wait_until(is_dismissed, 60 * SLOW, "an HTTP/1.1 client that is asked to reconnect")
        assert all(client.request(http2.head(HOST)).body.startswith(b"127.0.0.1") for client in clients)
        assert not any(client.seen(http2.GOAWAY) for client in clients)


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_steered_client_keeps_its_announced_address(start, certificates, is_shared):  # noqa: F811
    flags = ["--trusted-proxies", "127.0.0.8", "--proxy.proxy-protocol", "--proxy.access.deny", "192.0.2.66"]
    node, _ = start(*flags, *(["--upstream.proxy-protocol"] if is_shared else []), is_shared=is_shared)
    context = client_context(certificates)
    with contextlib.ExitStack() as stack:

        def seen_as(address):
            client = stack.enter_context(http1.Connection(node.proxy, 20 * SLOW, source="127.0.0.8"))
            client.send(binary(four(address)))
            client.socket = context.wrap_socket(client.socket, server_hostname=HOST)
            return client.request(host=HOST).body.decode().split(",")[0]

        for number in range(1, 9):
            assert seen_as(f"192.0.2.{number}") == f"192.0.2.{number}"
            with pytest.raises((ConnectionError, ssl.SSLError)):
                seen_as("192.0.2.66")
        assert metric(node, RELAYED) == 0 and metric(node, STEERED) >= 4


def test_closed_clients_make_room(start):
    node, connect = start()

    def steered():
        connect().close()
        return metric(node, STEERED)

    wait_until(lambda: steered() > 16, 10 * SLOW, "more steered clients than an endpoint keeps")


def test_a_frozen_worker_gets_no_clients(start):
    node, connect = start(workers=2)
    for _ in range(6):
        connect()
    holder = max(status(node, "workers")["workers"], key=lambda worker: worker["connections"])["pid"]
    before = metric(node, STEERED)
    # A running agent would soon connect to the other worker.
    with frozen([node.agent.pid, holder]):
        # The age at which a heartbeat is too old.
        time.sleep(3)
        wait_until(lambda: any(worker["state"] == "stalled" for worker in status(node, "workers")["workers"]), 8, "a stalled worker")
        clients = [connect() for _ in range(4)]
    assert all(client.request(host=HOST).status == 200 for client in clients)
    assert metric(node, STEERED) == before
    wait_until(lambda: connect() and metric(node, STEERED) > before, 5 * SLOW, "a steered client")


@pytest.mark.parametrize("is_shared", [False, True])
def test_steered_clients_count_towards_their_address(start, is_shared):
    node, connect = start("--proxy.limits.max-connections-per-ip", "6", is_shared=is_shared)
    clients = [connect() for _ in range(6)]
    assert all(client.request(host=HOST).status == 200 for client in clients) and metric(node, STEERED) > 0

    def is_admitted():
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            return connect().request(host=HOST).status == 200

    assert not is_admitted()
    for client in clients:
        client.close()
        wait_until(is_admitted, 5 * SLOW, "room for another connection")


@pytest.mark.parametrize("release", [None, pytest.param(PREVIOUS, marks=pytest.mark.soak)])
def test_clients_come_during_an_upgrade(start, release):
    first = built(release) if release else BIN
    node, connect = start(command=lambda _, *words: [first / "piko", *words])

    def is_over():
        with connect() as client:
            assert client.request(host=HOST).status == 200
        return upgrade.done() and not old & set(node.workers())

    old = set(node.workers())
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(command, node, "upgrade", "--binary", BIN / "piko")
        wait_until(is_over, 30 * SLOW, "the old workers' end")
    assert upgrade.result()[0] == 0
    before = metric(node, STEERED)
    wait_until(lambda: is_over() and metric(node, STEERED) > before, 5 * SLOW, "a steered client")


def test_a_shutdown_waits_for_a_hello_on_its_way(new_node, certificates, transport):  # noqa: F811
    node = new_node(workers=2, arguments=port_tls(certificates, "proxy"))
    context = client_context(certificates)
    with http1.Connection(node.proxy) as client:
        # Connections are accepted in order.
        SecureConnection(node.proxy, context, HOST).close()
        node.send_signal(signal.SIGTERM)
        assert not readable([client.socket], 0.15), "the connection was closed"
        client.socket = context.wrap_socket(client.socket, server_hostname=HOST)
        assert client.request(host=HOST).all("connection") == ["close"]
    assert node.wait() == 0


def test_a_worker_without_descriptors_sends_clients_back(start):
    node, connect = start(workers=2, descriptors_max=64)
    # They gather at the worker with the tunnel.
    for _ in range(4):
        connect()
    other = min(status(node, "workers")["workers"], key=lambda worker: worker["connections"])["pid"]

    def is_replaced():
        return sum(worker["state"] == "ready" and worker["pid"] != other for worker in status(node, "workers")["workers"]) == 2

    with contextlib.ExitStack() as idle:
        for _ in range(90):
            idle.enter_context(http1.Connection(node.upstream))
        wait_until(lambda: len(node.logged("out of descriptors; connections are dropped")) >= 2, 5 * SLOW, "two full workers")
        os.kill(other, signal.SIGKILL)
        # Until then, a question to the admin port may die with the worker.
        node.wait_log("worker ended", pid=other)
        wait_until(is_replaced, 20 * SLOW, "a new worker")
        # The supervisor learns the new worker's load when that worker's turn comes.
        for _ in range(2):
            http1.Connection(node.proxy).close()
        for _ in range(4):
            connect()
        assert metric(node, "piko_connections_not_steered_total") > 0
