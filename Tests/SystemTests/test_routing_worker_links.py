"""Requests that one worker relays to another over their link. Clients use TLS, so they cannot move to the worker with the tunnel."""

import asyncio
import contextlib
import os
import signal
import socket
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer import http1
from peer.http1 import Connection, wait_until
from peer.secure import SecureAddress
from programs import SLOW, descriptors, metric, resident_bytes
from support.certificates import certificates, port_tls  # noqa: F401
from support.own_faults import worker_with_the_agent

pytestmark = pytest.mark.parametrize("transport", ["mux"])
RELAYED = "piko_requests_relayed_total"


@pytest.fixture
def node(new_node, certificates):  # noqa: F811
    flags = ["--proxy.access-log.disable", "--proxy.http.read-header-timeout", "2m"]
    node = new_node(workers=2, arguments=[*port_tls(certificates, "proxy"), *flags])
    node.secure = SecureAddress(("localhost", node.proxy[1]), certificates / "authority.pem")
    return node


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


async def serve(stream):
    """Answers with the client's address and the body, except for /endless."""
    while message := await http1.read_message(stream):
        if message.target == "/endless":
            await stream.write(b"HTTP/1.1 200 OK\r\nContent-Length: 100000000000\r\n\r\n")
            while True:
                await stream.write(bytes(65_536))
                await asyncio.sleep(0)
        await stream.write(http1.response(body=message.all("x-forwarded-for")[0].split(",")[0].encode() + message.body))


@pytest.fixture
def web(node, real_agent, service):
    return real_agent(node.upstream, "http", "web", service(serve).port, "--grace-period", "1s", "--access-log.disable")


def relayed_client(node, stack, source=None):
    """A client at the worker that does not have the tunnel of `web`."""
    for _ in range(40):
        before = metric(node, RELAYED)
        client = stack.enter_context(Connection(node.secure, timeout=20 * SLOW, source=source))
        assert client.request(host="web.example.com").status == 200
        if metric(node, RELAYED) > before:
            return client
    pytest.fail("no client was relayed")


def test_clients_share_a_link_and_keep_their_own_addresses_and_bytes(node, web, stack):
    sources = [f"127.0.0.{number}" for number in (2, 30, 200, 4, 5, 60, 7, 8)]
    clients = [relayed_client(node, stack, source) for source in sources]

    def visit(client, source):
        for size in (0, 10, 5_000, 70_000, 600_000, 1):
            body = os.urandom(size)
            assert client.request("POST", host="web.example.com", body=body).body == source.encode() + body

    with ThreadPoolExecutor(len(clients)) as pool:
        list(pool.map(visit, clients, sources))
    assert metric(node, "piko_relay_socket_pairs_total") == 0


def test_a_client_that_does_not_read_delays_nobody(node, web, stack):
    slow, quick = relayed_client(node, stack), relayed_client(node, stack)
    before = sum(map(resident_bytes, node.workers()))
    slow.send("GET /endless HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
    slow.read_until(b"\r\n\r\n")
    for _ in range(300):
        assert quick.request(host="web.example.com").status == 200
    assert sum(map(resident_bytes, node.workers())) - before < 24_000_000


@pytest.mark.soak
def test_requests_do_not_pile_up_for_a_frozen_worker(node, web, stack):
    """Frames stay in the link's queue after their client has left, so the link takes only 8 MiB."""
    clients = [stack.enter_context(Connection(node.secure, timeout=20 * SLOW)) for _ in range(400)]
    last = relayed_client(node, stack)
    frozen = worker_with_the_agent(node)
    (healthy,) = set(node.workers()) - {frozen}
    before = len(descriptors(healthy))
    os.kill(frozen, signal.SIGSTOP)
    try:
        for client in clients:
            client.send(b"POST / HTTP/1.1\r\nHost: web.example.com\r\nContent-Length: 60000\r\n\r\n" + bytes(60_000))
        wait_until(lambda: len(descriptors(healthy)) > before + 10, 5 * SLOW, "socket pairs")
    finally:
        os.kill(frozen, signal.SIGCONT)
    assert all(client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 200") for client in clients)
    assert last.request(host="web.example.com").status == 200
    assert metric(node, "piko_relay_socket_pairs_total") > 0


def test_clients_outlive_the_worker_that_had_their_tunnel(node, web, stack):
    clients = [relayed_client(node, stack) for _ in range(6)]
    clients[0].send("GET /endless HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
    clients[0].read_until(b"\r\n\r\n")
    mark = web.mark()
    os.kill(worker_with_the_agent(node), signal.SIGKILL)
    with contextlib.suppress(OSError):
        while clients[0].socket.recv(1 << 20):
            pass
    web.wait_log("^connected$", after=mark, timeout=20 * SLOW)
    assert [client.request(host="web.example.com").status for client in clients[1:]] == [200] * 5


@pytest.mark.parametrize("is_reset", [True, False])
def test_a_service_can_tell_a_reset_from_an_end(node, real_agent, stack, is_reset):
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    listener.settimeout(20 * SLOW)
    real_agent(node.upstream, "tcp", "db", listener.getsockname()[1], "--grace-period", "1s")

    def visit():
        with Connection(node.secure, timeout=20 * SLOW) as client:
            client.send("GET /_piko/v1/tcp/db HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
            assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 101")
            client.send("x")
            # The agent may first connect only to see whether the service is there.
            while not (served := stack.enter_context(listener.accept()[0])).recv(1):
                pass
            served.settimeout(20 * SLOW)
            if is_reset:
                client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                client.close()
                with pytest.raises(ConnectionResetError):
                    served.recv(1)
            else:
                client.socket.setblocking(False)
                with contextlib.suppress(OSError):
                    client.socket.unwrap()
                assert served.recv(1) == b""
        return metric(node, "piko_connections_relayed_total") > 0

    wait_until(visit, 30 * SLOW, "a relayed stream")
