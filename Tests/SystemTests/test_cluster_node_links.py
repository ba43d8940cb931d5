"""Requests between nodes with TLS and a cluster key share a few links."""

# ruff: noqa: F811

import asyncio
import contextlib
import json
import os
import signal
import socket
import ssl
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, request, wait_until
from peer.secure import SecureAddress
from programs import SLOW, certificate_folder, metric, resident_bytes, secure
from support.event_streams import NODE_FLAGS, stream_service, subscribed  # noqa: F401
from support.joined import DOMAIN, joined  # noqa: F401
from support.load import Load
from support.middlebox import Middlebox
from support.reload import changed, configure, wait_for_generations
from support.rules import RAW

OLD, NEW = "the old key of the cluster", "the new key of the cluster"
ADA, BOB = "ada.example.com", "bob.example.com"
# Spares each start and reload the system's CAs, which take long to parse.
ANY_CERTIFICATE = "--proxy.tls.client.insecure-skip-verify"
LINKS = "piko_proxy_node_connections"


def keys(*listed):
    return json.dumps({"cluster.gossip.secret_keys": listed})


@pytest.fixture
def transport():
    return "mux"


@pytest.fixture
def start(clusters):
    """A factory of nodes whose certificate nobody trusts, unless a flag says so."""

    def make(*flags, **options):
        files = [f"--proxy.tls.{file}={certificate_folder().name}/{file}" for file in ("cert", "key")]
        node = clusters.node(arguments=[*files, *NODE_FLAGS, *flags], config=keys(OLD), **options)
        node.proxy = secure(node.proxy)
        return node

    return make


@pytest.fixture
def share(real_agent, stream_service):
    def make(holder, entry, name):
        real_agent(holder.upstream, "http", name, stream_service.address, "--access-log.disable", "--grace-period", "1s")
        wait_until(lambda: request(entry.proxy, host=f"{name}.example.com").status == 200, 20 * SLOW, entry.tail)

    return make


@pytest.fixture
def pair(start, share):
    """The node at which clients enter, and the one that has the agent."""
    holder = start(ANY_CERTIFICATE, workers=2)
    entry = start(ANY_CERTIFICATE, workers=2, join=[holder])
    share(holder, entry, "ada")
    return entry, holder


def assert_alive(clients, peers, stream_service):
    peers.call(stream_service.announce())
    for client in clients:
        client.until(lambda client=client: client.streams[1].body.endswith(b"news"))


def test_streams_and_unread_downloads_share_few_links_and_delay_nobody(pair, share):
    entry, holder = pair
    share(holder, entry, "bob")

    def echo(size):
        body = os.urandom(size)
        assert request(entry.proxy, "POST", host=BOB, body=body, timeout=30 * SLOW).body == body

    with subscribed(entry.proxy, ADA, 500):
        assert metric(entry, LINKS) <= 8
        before = sum(map(resident_bytes, entry.workers() + holder.workers()))
        with subscribed(entry.proxy, ADA, 20, "/endless"), ThreadPoolExecutor(4) as pool:
            list(pool.map(echo, [0, 10, 70_000, 900_000] * 4))
            assert sum(map(resident_bytes, entry.workers() + holder.workers())) - before < 100_000_000 * SLOW
            assert metric(entry, LINKS) <= 16


@pytest.fixture
def stalling(start, share, service):
    """The path between the nodes stalls each connection that has carried a download."""
    stalled = []

    async def path(stream):
        reader, writer = await asyncio.open_connection(*holder.proxy)

        async def carry_back():
            carried = 0
            while carried < 100_000 and (data := await reader.read(65_536)):
                carried += len(data)
                await stream.write(data)
            stalled.append(carried)

        back = asyncio.create_task(carry_back())
        with contextlib.closing(writer):
            while data := await stream.read():
                writer.write(data)
        back.cancel()

    holder = start("--proxy.advertise-addr", f"127.0.0.1:{service(path).port}")
    entry = start(join=[holder])
    share(holder, entry, "ada")
    share(holder, entry, "bob")
    return entry, stalled


def test_a_small_request_does_not_queue_behind_another_owners_slow_downloads(stalling):
    entry, _ = stalling
    with contextlib.ExitStack() as stack:
        for _ in range(2):
            download = stack.enter_context(Connection(entry.proxy, timeout=20 * SLOW))
            download.send(f"GET /bytes/2000000 HTTP/1.1\r\nHost: {BOB}\r\n\r\n")
            download.read_exactly(70_000)
            assert request(entry.proxy, "POST", host=ADA, body=b"echo", timeout=20 * SLOW).body == b"echo"


def test_a_request_takes_a_busy_link_if_no_other_can_be_dialled(start, share):
    holder = start()
    entry = start(join=[holder])
    share(holder, entry, "ada")
    with Connection(entry.proxy, timeout=20 * SLOW) as client, Connection(entry.proxy, timeout=20 * SLOW) as download:
        assert client.request("GET", host=ADA).status == 200
        download.send(f"GET /endless HTTP/1.1\r\nHost: {ADA}\r\n\r\n")
        download.read_exactly(200_000)
        # The supervisor dials for its workers.
        entry.send_signal(signal.SIGSTOP)
        try:
            assert client.request("POST", host=ADA, body=b"echo").body == b"echo"
        finally:
            entry.send_signal(signal.SIGCONT)


def test_small_requests_and_idle_streams_need_no_further_links(start, share):
    holder = start()
    entry = start(join=[holder])
    share(holder, entry, "ada")
    with subscribed(entry.proxy, ADA, 20), Connection(entry.proxy, timeout=20 * SLOW) as client:
        before = metric(entry, LINKS)
        for _ in range(30):
            assert client.request("GET", "/bytes/10000", host=ADA).status == 200
        with subscribed(entry.proxy, ADA, 20):
            assert metric(entry, LINKS) == before


def test_long_streams_do_not_queue_behind_another_owners_download(stalling, peers, stream_service):
    entry, stalled = stalling
    with contextlib.ExitStack() as stack:
        raw, events, download, raw_download = (stack.enter_context(Connection(entry.proxy, timeout=20 * SLOW)) for _ in range(4))
        assert raw.request("GET", "/_piko/v1/tcp/ada", RAW).status == 101
        events.send(f"GET /events HTTP/1.1\r\nHost: {ADA}\r\nAccept: text/event-stream\r\n\r\n")
        events.read_until(b"\r\n\r\n")
        assert raw_download.request("GET", "/_piko/v1/tcp/bob", RAW).status == 101
        for client in download, raw_download:
            client.send(f"GET /bytes/200000 HTTP/1.1\r\nHost: {BOB}\r\n\r\n")
        wait_until(lambda: len(stalled) == 2, 20 * SLOW, "both downloads")
        assert raw.request("POST", host=ADA, body=b"echo").body == b"echo"
        peers.call(stream_service.announce())
        events.read_until(b"news")


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_forty_thousand_streams_and_a_thousand_unread_downloads(pair, share, tunnel):
    async def stay_quiet(stream):
        await stream.read_until(b"\r\n\r\n")
        await stream.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n")
        await stream.read()

    entry, holder = pair
    for _ in range(4):
        tunnel(holder, stay_quiet, name="events", judged=False)
    share(holder, entry, "bob")
    with contextlib.ExitStack() as stack, Load(entry.proxy, BOB, "POST", b"x", clients=2) as load:
        for _ in range(8):
            stack.enter_context(subscribed(entry.proxy, "events.example.com", 5_000))
        stack.enter_context(subscribed(entry.proxy, ADA, 1_000, "/endless"))
        sizes = []
        # Memory grows until the windows of all downloads are full.
        while len(sizes) < 2 or sizes[-1] > 1.01 * sizes[-2]:
            load.more(500, timeout=200)
            sizes.append(sum(map(resident_bytes, entry.workers() + holder.workers())))
            assert sizes[-1] < 2_000_000_000, sizes
        print(f"{metric(entry, LINKS):.0f} links; the workers have {sizes} bytes")
        assert metric(entry, LINKS) <= 16


def test_new_workers_and_upgrades_lose_nothing(pair, peers, stream_service):
    entry, holder = pair
    with Load(entry.proxy, ADA, "POST", b"x" * 1_000) as load:
        with subscribed(entry.proxy, ADA, 1) as clients:
            for node, change in ((holder, "new workers"), (entry, "upgrade"), (holder, "upgrade")):
                changed(node, change)
                load.more(30)
            assert_alive(clients, peers, stream_service)
        for node in pair:
            wait_for_generations(node, 1)


def test_a_rotation_of_keys_loses_nothing(pair, peers, stream_service):
    entry, _ = pair
    with Load(entry.proxy, ADA, "POST", b"x") as load, subscribed(entry.proxy, ADA, 1) as clients:
        for listed in ((OLD, NEW), (NEW, OLD), (NEW,)):
            for node in pair:
                configure(node, keys(*listed))
                changed(node, "reload")
                load.more(20)
        assert_alive(clients, peers, stream_service)


@pytest.mark.parametrize("side", [0, 1])
def test_a_removed_key_cuts_its_links(pair, stream_service, side):
    with subscribed(pair[0].proxy, ADA, 1) as (client,):
        configure(pair[side], keys(NEW))
        changed(pair[side], "reload")
        assert client.outcome(1).reset is not None
        wait_until(lambda: not stream_service.streams and metric(pair[0], LINKS) == 0, 5 * SLOW, "the end of the links")


def test_a_client_without_the_key_gets_no_link(pair, peers, stream_service):
    entry, holder = pair
    context = ssl.create_default_context(cafile=holder.proxy.authority)
    context.set_alpn_protocols(["piko-link/1", "http/1.1"])
    head = f"GET / HTTP/1.1\r\nHost: {ADA}\r\n\r\n".encode()

    def frame(kind, payload):
        return struct.pack("<BBHII", kind, 1, 0, 1, len(payload)) + payload

    with subscribed(entry.proxy, ADA, 1) as clients:
        for opening in (b"", frame(8, bytes(32)), head):
            with context.wrap_socket(socket.create_connection(holder.proxy, 20 * SLOW), server_hostname=holder.proxy[0]) as stranger:
                stranger.sendall(opening + frame(1, b"\0") + frame(2, head))
                with contextlib.suppress(ConnectionError, ssl.SSLError):
                    assert stranger.recv(1) == b""
        wait_until(lambda: metric(holder, "piko_proxy_node_proofs_refused_total") == 3, 10 * SLOW, "three refusals")
        assert_alive(clients, peers, stream_service)


@pytest.mark.parametrize("side", ["entry", "holder"])
def test_the_key_replaces_no_certificate_that_the_operator_asks_for(start, real_agent, service, side):
    authority = f"{certificate_folder().name}/cert"
    holder = start(*["--proxy.tls.client-cas", authority] * (side == "holder"))
    wrong_name = ["--proxy.tls.client.root-cas", authority, "--proxy.tls.client.server-name", "other.test"]
    entry = start(*wrong_name * (side == "entry"), "--proxy.reconnect-wait", "0s", join=[holder])
    real_agent(holder.upstream, "http", "ada", service().port)

    def is_refused():
        assert request(entry.proxy, host=ADA).status == 502
        return metric(entry, "piko_proxy_node_dial_failures_total") > 0

    wait_until(is_refused, 20 * SLOW, entry.tail)


def test_requests_outlive_a_link_that_a_router_forgot_and_a_killed_worker(start, share, peers):
    with Middlebox(peers) as router:
        holder = start("--proxy.advertise-addr", f"127.0.0.1:{router.address[1]}")
        router.target = holder.proxy
        entry = start(join=[holder])
        share(holder, entry, "ada")
        router.forget(router.connections)
        assert request(entry.proxy, host=ADA, timeout=20 * SLOW).status == 200
        holder.kill_workers()
        wait_until(lambda: request(entry.proxy, host=ADA).status == 200, 20 * SLOW, entry.tail)


def test_joined_nodes_need_not_trust_their_ca_and_new_keys_cuts_their_links(joined, program, stream_service):
    cluster = joined(2, acme=True)
    holder, entry = cluster.nodes
    # No certificate has this name, so only the key can prove a node.
    assert holder.apply({"proxy.tls.client.server_name": "node.invalid"}).returncode == 0
    program("agent", "http", "ada", stream_service.address, *holder.agent_flags(holder.invite("ada")))
    entry.wait_status("ada")
    with subscribed(SecureAddress(entry.address, cluster.ca.file), f"ada.{DOMAIN}", 100) as (client,):
        assert metric(entry, LINKS) == 1
        assert entry.run("new-keys", "--yes").returncode == 0
        assert client.outcome(1).reset is not None
