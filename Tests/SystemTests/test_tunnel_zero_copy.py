"""With --zero-copy, the streams of public ports leave the tunnel's TLS. Nothing else does."""

# ruff: noqa: F811

import asyncio
import json
import os
import re
import socket
import ssl
import struct
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import abilities
import programs
from peer.http1 import Connection, wait_until
from programs import SLOW, certificate_folder, metric, scaled
from support import diagnose, tokens
from support.domain import succeeds
from support.joined import DOMAIN, joined  # noqa: F401
from support.middlebox import Middlebox
from support.ports import free_port
from support.reload import changed, configure
from support.tcp_ports import connect, echoes, entry, ports

GREETING, VISITOR = b"the service speaks first", "127.83.84.85"
STREAMS, NO_EFFECT = "piko_zero_copy_streams_total", "zero_copy has no effect; streams work as without it"
LIST = {"deny": ["192.0.2.1"]}


@pytest.fixture
def transport():
    return "direct"


@pytest.fixture
def listen(peers):
    """A factory: serves connections with a coroutine, and returns the port."""
    servers = []

    def make(serve, **options):
        servers.append(peers.call(asyncio.start_server(serve, "127.0.0.1", 0, limit=1 << 20, **options)))
        return servers[-1].sockets[0].getsockname()[1]

    async def close():
        for server in servers:
            server.close()

    yield make
    peers.call(close())


async def copy(reader, writer):
    try:
        while data := await reader.read(1 << 20):
            writer.write(data)
            await writer.drain()
    except OSError:
        writer.transport.abort()
    writer.close()


async def greet_and_echo(reader, writer):
    writer.write(GREETING)
    await copy(reader, writer)


def files():
    return {name: f"{certificate_folder().name}/{name}" for name in ("cert", "key")}


def greeted(client):
    assert client.read_exactly(len(GREETING)) == GREETING
    return client


def is_visible(client, link):
    """Whether an observer of the agent's link can read what the client sends."""
    text = os.urandom(16).hex().encode()
    assert echoes(client, text)
    return text in link.seen


def wait_for_spares(node):
    wait_until(lambda: metric(node, "piko_direct_connections") > 0, 20 * SLOW, "an idle data connection")


def pass_through(member, name):
    """A client whose ClientHello has come back from the echo service."""
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        member.cluster.context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=f"{name}.{DOMAIN}").do_handshake()
    client, sent = Connection(member.address, timeout=30 * SLOW, source=VISITOR), hello.read()
    client.send(sent)
    assert greeted(client).read_exactly(len(sent)) == sent
    return client


def outside_tls(member, name, holder):
    """Such a client whose stream has left TLS. On a busy machine, the route or the agent's idle connection may come late."""

    def attempt():
        before = metric(holder, STREAMS)
        try:
            client = pass_through(member, name)
        except (AssertionError, OSError, EOFError):
            return False
        clients.append(client)
        return metric(holder, STREAMS) > before

    clients = []
    wait_until(attempt, 30 * SLOW, "a stream outside TLS", 0.2)
    for inside in clients[:-1]:
        inside.socket.close()
    return clients[-1]


def echo_mebibytes(client, count):
    piece = os.urandom(1 << 20)

    def send():
        for _ in range(count):
            client.socket.sendall(piece)
        client.socket.shutdown(socket.SHUT_WR)

    with ThreadPoolExecutor(1) as pool, client.socket.makefile("rb") as answer:
        sending = pool.submit(send)
        assert all(answer.read(len(piece)) == piece for _ in range(count))
        assert answer.read() == b""
        sending.result()
    return 2 * count * len(piece)


@pytest.fixture
def watched(new_node, real_agent, listen, peers):
    """A factory: a node with TLS and this configuration, and the link of its agent."""
    with Middlebox(peers) as link:

        def make(config, service=None, *flags):
            node = new_node(workers=1, tls=True, config=config)
            link.target, link.seen = node.upstream, bytearray()
            real_agent(programs.secure(link.address), "tcp", "db", service or listen(greet_and_echo), "--zero-copy", *flags)
            wait_for_spares(node)
            return node, link

        yield make


def test_only_the_payload_leaves_tls_in_a_cluster(joined, program, listen, peers):
    holder, other = joined(2, workers=2).nodes
    token, service = holder.invite("ada"), listen(greet_and_echo)
    with Middlebox(peers, holder.address) as link:
        link.seen = bytearray()
        flags = holder.agent_flags(token, f"https://127.0.0.1:{link.address[1]}")
        program("agent", "tls", "ada-safe", service, *flags).wait_log("connected")
        program("agent", "tls", "ada-fast", service, *flags, "--zero-copy").wait_log("connected")
        wait_until(lambda: "ada-fast" in json.dumps(other.status(f"cluster/nodes/{holder.id}")), 20 * SLOW, "the route")
        running = []
        for member in (holder, other, holder, other):
            running.append(outside_tls(member, "ada-fast", holder))
            assert is_visible(running[-1], link)
            with pass_through(member, "ada-safe") as client:
                assert not is_visible(client, link)
        assert metric(holder, STREAMS) >= 4

        # The list admits these visitors, but a stream can't return to TLS.
        succeeds("rules", "add", "ada-fast", "--allow-ip", VISITOR, *holder.control)
        for client in running:
            with client, pytest.raises(ConnectionResetError):
                client.socket.recv(1)
        for member in (holder, other):
            with pass_through(member, "ada-fast") as client:
                assert not is_visible(client, link)
        report = diagnose.Diagnosis("agent", "diagnose", "tcp", "ada-fast", service, *flags, "--zero-copy")
        assert "has an access list" in report["ada-fast: splice"]["found"]
        secrets = [token[:40].encode(), b"x-piko-", b"PIKO\x01", VISITOR.encode(), b"\xff\xff" + socket.inet_aton(VISITOR)]
        assert [secret for secret in secrets if secret in link.seen] == []


@abilities.INSPECTION.needed
@abilities.PROGRAMS["strace"].needed
def test_server_and_agent_splice_both_directions(joined, program, listen, tmp_path):
    (node,) = joined(1, workers=4).nodes
    agent = program("agent", "tls", "ada", listen(greet_and_echo), *node.agent_flags(node.invite("ada")), "--zero-copy")
    agent.wait_log("connected")
    command = ["strace", "-e", "trace=splice", "-o", tmp_path / "calls", "-p", str(agent.pid)]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as tracer:
        try:
            if b"attached" not in tracer.stderr.readline():
                pytest.skip("strace can't attach")
            with outside_tls(node, "ada", node) as client:
                total = echo_mebibytes(client, scaled(1_024, 128))
        finally:
            tracer.terminate()
    # Each byte goes into a pipe and out of it. Over 97.5% of both directions is over 95% of each.
    at_agent = sum(map(int, re.findall(r"(?m)= (\d+)$", (tmp_path / "calls").read_text()))) / 2
    least = scaled(0.975, 0.8) * total
    assert at_agent > least
    wait_until(lambda: metric(node, "piko_pump_bytes_total", how="spliced") > least, 10 * SLOW, "spliced bytes")
    print(f"agent {at_agent / total:.2%}, server {metric(node, 'piko_pump_bytes_total', how='spliced') / total:.2%}")


def test_a_service_that_speaks_and_closes_at_once_loses_nothing(watched, listen):
    text, port = os.urandom(100_000), free_port()
    sizes = [0, 1, 20_000, len(text)] * 3

    async def speak(_, writer):
        writer.write(text[: sizes[-1]])
        writer.close()

    node, _ = watched(ports(entry(port, endpoint_id="db")), listen(speak))
    while sizes:
        wait_for_spares(node)
        with connect(port) as client, client.socket.makefile("rb") as answer:
            assert answer.read() == text[: sizes[-1]]
        sizes.pop()
    assert metric(node, STREAMS) == 12


def test_an_unreachable_service_and_visitors_that_leave_at_once_leak_nothing(watched):
    port = free_port()
    node, _ = watched(ports(entry(port, endpoint_id="db")), free_port())
    for _ in range(5):
        with pytest.raises(ConnectionResetError), connect(port) as client:
            client.socket.recv(1)
        with socket.socket() as hasty:
            hasty.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            hasty.connect_ex(("127.0.0.1", port))
    wait_until(lambda: metric(node, "piko_worker_connections", port="proxy") == 0, 10 * SLOW, "the visitors' end")
    assert metric(node, STREAMS) == 0


@pytest.mark.parametrize("owner", ["port", "endpoint", "tenant"])
def test_an_address_list_ends_streams_outside_tls_until_it_is_removed(watched, owner):
    port, key = free_port(), "the key of the tenant, which is long enough"

    def config(**lists):
        tenant = {"id": "acme", "auth": {"hmac_secret_key": key}, "proxy_auth": {"hmac_secret_key": key[::-1]}}
        tenant["proxy_access"] = lists.get("tenant", {})
        rules = [{"match": "acme/db", "access": LIST}] * ("endpoint" in lists)
        own = entry(port, endpoint_id="acme/db", access=lists.get("port", {}))
        return ports(own, endpoints=rules, upstream={"tenants": [tenant]})

    node, link = watched(config(), None, "--connect.tenant-id", "acme", "--connect.token", tokens.token(key))
    with greeted(connect(port)) as client:
        changed(node, "reload")
        assert is_visible(client, link)
        configure(node, config(**{owner: LIST}))
        changed(node, "reload")
        with pytest.raises(ConnectionResetError):
            client.socket.recv(1)
    wait_for_spares(node)
    with greeted(connect(port)) as client:
        assert not is_visible(client, link)
    configure(node, config())
    changed(node, "reload")
    wait_for_spares(node)
    with greeted(connect(port)) as client:
        assert is_visible(client, link)


def test_what_the_server_decrypts_stays_in_tls(watched):
    port = free_port()
    node, link = watched(ports(entry(port, endpoint_id="db", tls=files())))
    for offered, agreed in (("postgresql", "postgresql"), ("mqtt", None), ("http/1.1", "http/1.1")):
        context = ssl.create_default_context(cafile=files()["cert"])
        context.set_alpn_protocols([offered])
        with connect(port) as client:
            client.socket = context.wrap_socket(client.socket, server_hostname="127.0.0.1")
            assert client.socket.selected_alpn_protocol() == agreed
            assert not is_visible(greeted(client), link)
        wait_for_spares(node)
    with Connection(node.proxy, 10 * SLOW) as client:
        fields = "Connection: Upgrade\r\nUpgrade: piko-raw/1\r\nx-piko-expect: zero-copy/1\r\nx-piko-transport: zero-copy/1"
        client.send(f"GET /_piko/v1/tcp/db HTTP/1.1\r\nHost: piko\r\n{fields}\r\n\r\n")
        assert client.read_response().status == 101
        assert not is_visible(greeted(client), link)


def test_a_stream_outlives_an_upgrade_and_later_ones_leave_tls_again(watched):
    port = free_port()
    node, link = watched(ports(entry(port, endpoint_id="db")))

    def leaves_tls():
        with greeted(connect(port)) as later:
            return is_visible(later, link)

    with greeted(connect(port)) as client:
        changed(node, "upgrade")
        wait_until(leaves_tls, 20 * SLOW, node.tail, 0.2)
        assert is_visible(client, link)


def test_one_connection_outlasts_the_idle_timeout(watched):
    node, link = watched(json.dumps({"upstream.direct.idle_timeout": "1s"}))
    spare = link.connections[-1]
    time.sleep(2.5)
    assert link.connections[-1] == spare and metric(node, "piko_direct_connections") == 1


def assert_stays_in_tls(agent, port):
    for _ in range(5):
        with greeted(connect(port)) as client:
            assert echoes(client)
    (warning,) = agent.logged(NO_EFFECT)
    assert "terminates TLS, or the server does not offer it" in warning["reason"]
    assert not agent.logged("connection opened", zero_copy=True)


def test_behind_a_proxy_that_ends_tls_streams_stay_in_it(new_node, real_agent, listen):
    port = free_port()
    node = new_node(workers=1, tls=True, config=ports(entry(port, endpoint_id="db")))
    front, back = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.create_default_context(cafile=files()["cert"])
    front.load_cert_chain(*files().values())
    for context in (front, back):
        context.set_alpn_protocols(["piko-zero-copy/1", "http/1.1"])

    async def encrypt_again(reader, writer):
        answer, onward = await asyncio.open_connection(*node.upstream, ssl=back)
        await asyncio.gather(copy(reader, onward), copy(answer, writer))

    proxy = programs.secure(("127.0.0.1", listen(encrypt_again, ssl=front)))
    assert_stays_in_tls(real_agent(proxy, "tcp", "db", listen(greet_and_echo), "--zero-copy", "--grace-period", "1s"), port)
