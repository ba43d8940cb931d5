"""Shared records in real clusters: catching up, keys, damage, full disks, upgrades and scale. The records have a kind that no node knows."""

import asyncio
import io
import os
import resource
import shutil
import signal
import socket
import statistics
import time
from contextlib import ExitStack, closing, suppress

import pytest
from cryptography.exceptions import InvalidTag

from clusters import counter, get, status
from peer import records
from peer.http1 import wait_until
from peer.records import STORED, call_secret, file_of, push, record
from programs import BIN, SLOW
from support.domain import succeeds
from support.ports import free_port
from support.releases import PREVIOUS, built
from support.reload import changed, command

GOSSIP_KEY = "the key that workers hold too"
SECRET = call_secret(GOSSIP_KEY)


@pytest.fixture
def start(clusters, tmp_path):
    def start(name, *join, stored=None, arguments=(), **options):
        folder = tmp_path / name
        folder.mkdir(exist_ok=True)
        if stored:
            (folder / "records").write_bytes(file_of(stored))
        flags = ["--server.state-dir", folder, "--cluster.gossip.secret-keys", GOSSIP_KEY, *arguments]
        node = clusters.node(join, name, flags, **options)
        node.state = folder
        return node

    return start


def ready(node):
    """The state of the records at the moment when the node is ready."""
    wait_until(lambda: get(node, "/ready").status == 200, 20 * SLOW, node.tail)
    return status(node, "records")


def wait_one_digest(node, name):
    """A node announces its digest a moment after its records have changed."""

    def digests():
        return [entry for entry in status(node, f"gossip/nodes/{name}")["Entries"] if "//records" in entry["key"]]

    assert len(wait_until(digests, 10 * SLOW, node.tail)) == 1


def agree(nodes, count, timeout=10):
    def found():
        return {(state["records"], state["digest"]) for state in (status(node, "records") for node in nodes)}

    wait_until(lambda: [number for number, _ in found()] == [count], timeout * SLOW, found)


def problems(node):
    return get(node, "/status/problems").body.decode()


def test_a_node_catches_up_before_it_is_ready(start):
    a = start("a", stored=[record("ada"), record("bob")])
    b = start("b", a)
    assert ready(b)["records"] == 2
    assert push(b, SECRET, record("eve")) == STORED
    agree([a, b], 3, timeout=2)
    wait_until(lambda: all(row.get("host") for row in status(a, "cluster/nodes")), 5 * SLOW, a.tail)
    a.kill()
    assert push(b, SECRET, record("ada", is_ended=True)) == STORED
    # It has no address to join, and a new port.
    a = start("a")
    assert ready(a)["records"] == 2
    c = start("c", a, stored=[record("ada", b"from an old backup", clock=1000)])
    assert ready(c)["records"] == 2
    agree([a, b, c], 2)
    for node in b, a, c:
        node.kill()
    b = start("b")
    assert (ready(b)["state"], ready(b)["records"]) == ("isolated", 2)
    assert "may lack recent changes" in problems(b)
    for name in "ac":
        succeeds("nodes", "remove", name, "--server.control-socket", b.control_socket)
    wait_until(lambda: ready(b)["state"] == "caught_up", 10 * SLOW, b.tail)


def test_a_cluster_without_records_has_no_problem_and_waits_for_no_hanging_node(clusters):
    # Slow gossip keeps the hanging node active.
    flags = ["--cluster.gossip.secret-keys", GOSSIP_KEY, "--cluster.ready-timeout", "300ms", "--cluster.gossip.interval", "2s"]
    a = clusters.node([], "a", flags)
    b = clusters.node([a], "b", flags)
    assert "PIKO_RECORDS_KEY_FILE" in b.wait_log("no records key")["hint"] and "records" not in problems(b)
    os.kill(b.pid, signal.SIGSTOP)
    try:
        c = clusters.node([a], "c", flags)
        wait_until(lambda: ready(c)["state"] == "caught_up", 5 * SLOW, c.tail)
        assert ready(c)["peers"] == ["a", "b"] and counter(c, "piko_cluster_calls_failed_total") == 0
    finally:
        os.kill(b.pid, signal.SIGCONT)


def test_a_peer_repairs_a_damaged_file(start, tmp_path):
    stored = [record("ada", b"her grants"), record("bob")]
    a = start("a", stored=stored)
    (tmp_path / "b").mkdir()
    (tmp_path / "b/records").write_bytes(file_of(stored).replace(b"her", b"all"))
    b = start("b", a)
    b.expected_errors.append("the file of records is damaged")
    agree([a, b], 2)
    assert "records.lost-" in problems(b)
    wait_until(lambda: b"her grants" in (b.state / "records").read_bytes(), 5 * SLOW, b.tail)


def test_bad_calls_change_nothing_and_keep_no_node_out(start):
    a = start("a")
    for bad in record("x", bytes(2**20 + 1)), record("x" * 1025), record("x", clock=2**63), record("x")[:-1]:
        assert b"malformed" in push(a, SECRET, record("good"), bad)
    with pytest.raises(OSError):
        push(a, SECRET, record("x", bytes(2**24)))
    with pytest.raises(ConnectionAbortedError):
        push(a, call_secret("the key of another cluster"), record("x"))
    assert status(a, "records")["records"] == 0
    with ExitStack() as held:
        for _ in range(150):
            held.enter_context(socket.create_connection(a.gossip)).sendall(records.PREAMBLE)
            get(a, "/ready")
        assert push(a, SECRET, record("good")) == STORED
        assert counter(a, "piko_cluster_calls_refused_total") > 10


def test_stalled_calls_from_several_addresses_keep_no_node_out(start):
    """No address exceeds its own limit, but together they would take every place."""
    a = start("a")
    with ExitStack() as held:
        for number in range(550):
            source = (f"127.0.0.{2 + number % 5}", 0)
            held.enter_context(socket.create_connection(a.gossip, source_address=source)).sendall(records.PREAMBLE)
            # Connections whose preamble is still unread have a lower limit.
            if number % 20 == 0:
                get(a, "/ready")
        assert push(a, SECRET, record("during")) == STORED
        assert counter(a, "piko_cluster_calls_refused_total") > 200
    assert push(a, SECRET, record("after")) == STORED


def test_an_ending_applies_and_spreads_when_the_disk_is_full(start):
    a = start("a", stored=[record("ada")], before_exec=lambda: signal.signal(signal.SIGXFSZ, signal.SIG_IGN))
    b = start("b", a)
    agree([a, b], 1)
    a.expected_errors += ["cannot store records", "upgrade"]
    before = resource.prlimit(a.pid, resource.RLIMIT_FSIZE)
    resource.prlimit(a.pid, resource.RLIMIT_FSIZE, (1000, before[1]))
    assert b"File too large" in push(a, SECRET, record("ada", bytes(2000), is_ended=True))
    agree([a, b], 0, timeout=2)
    assert "cannot store records" in problems(a)
    # Without this obstacle, the node would store the ending as soon as the limit is gone.
    (a.state / "records.new").mkdir()
    resource.prlimit(a.pid, resource.RLIMIT_FSIZE, before)
    code, text = command(a, "upgrade")
    assert code == 1 and "only in memory" in text, text
    (a.state / "records.new").rmdir()
    wait_until(lambda: "cannot store records" not in problems(a), 10 * SLOW, a.tail)
    assert bytes(2000) in (a.state / "records").read_bytes()


class Relay(asyncio.DatagramProtocol):
    """Stands in front of a gossip port for one other node, and keeps all that passes."""

    def __init__(self):
        self.target, self.other = ("", 0), None
        self.packets, self.streams = [], []

    async def open(self):
        port = free_port()
        self.address = f"127.0.0.1:{port}"
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", port)
        self.datagrams, _ = await asyncio.get_running_loop().create_datagram_endpoint(lambda: self, ("127.0.0.1", port))

    async def close(self):
        self.server.close()
        self.datagrams.close()

    def datagram_received(self, data, addr):
        self.packets.append(data)
        self.other = self.other if addr == self.target else addr
        self.datagrams.sendto(data, self.other if addr == self.target else self.target)

    async def serve(self, reader, writer):
        async def carry(source, sink, copy):
            with closing(sink), suppress(OSError):
                while data := await source.read(65536):
                    copy += data
                    sink.write(data)

        back, forth = await asyncio.open_connection(*self.target)
        self.streams.append(copies := (bytearray(), bytearray()))
        await asyncio.gather(carry(reader, forth, copies[0]), carry(back, writer, copies[1]))


@pytest.fixture
def relay(peers):
    one = Relay()
    peers.call(one.open())
    yield one
    peers.call(one.close())


def test_a_capture_and_a_workers_keys_reveal_nothing(start, relay):
    value = b"-----BEGIN PRIVATE KEY-----" + os.urandom(16).hex().encode()
    a = start("a", stored=[record("certificate", value)], arguments=["--cluster.gossip.advertise-addr", relay.address])
    relay.target = a.gossip
    b = start("b", relay.address)
    assert ready(b)["records"] == 1
    assert command(b, "records-key")[0] == 0
    key = (a.state / "records.key").read_bytes()
    everything = b"".join(relay.packets + [side for stream in relay.streams for side in stream])
    assert not any(secret in everything for secret in (value[-32:], b"PRIVATE KEY", key.strip(), b"certificate"))
    calls = [(sent[4:], answered) for sent, answered in relay.streams if sent.startswith(records.PREAMBLE) and len(answered) > 250]
    assert len(calls) >= 4
    for sent, answered in calls:
        server = io.BytesIO(answered)
        hellos = records.tls_record(io.BytesIO(sent))[5:] + records.tls_record(server)[5:]
        # This would decrypt a session without a key exchange.
        keys = records.Direction(records.expand(records.handshake_secret(SECRET, bytes(32)), b"s hs traffic", hellos))
        with pytest.raises(InvalidTag):
            keys.open(records.tls_record(server))
    with pytest.raises(ConnectionAbortedError):
        records.call(a, call_secret(GOSSIP_KEY, key), b"records", b"", exchanges_keys=False)


def test_the_records_key_keeps_holders_of_the_gossip_key_out(start):
    a = start("a", stored=[record("ada")])
    b = start("b", a)
    agree([a, b], 1)
    wait_until(lambda: "run piko server records-key" in problems(a), 5 * SLOW, a.tail)
    a.wait_log("this node has a problem", problem="records")
    code, text = command(b, "records-key")
    assert "records-key" not in problems(a) + problems(b)
    assert code == 0 and ready(a)["key_fingerprint"] in text, text
    key = (a.state / "records.key").read_bytes()
    assert (b.state / "records.key").stat().st_mode & 0o077 == 0
    with pytest.raises(ConnectionAbortedError):
        push(a, SECRET, record("eve"))
    assert b"already" in records.call(a, call_secret(GOSSIP_KEY, key), b"records-key", b"k" * 64)
    assert push(a, call_secret(GOSSIP_KEY, key), record("bob")) == STORED
    c = start("c", a)
    wait_until(lambda: f"serves nobody; copy the records key of a running node to {c.state}" in problems(c), 15 * SLOW, c.tail)
    assert get(c, "/ready").status == 503
    shutil.copy(a.state / "records.key", c.state)
    d = start("d", a, environment={"PIKO_RECORDS_KEY_FILE": str(a.state / "records.key")})
    agree([a, b, c, d], 2, timeout=20)
    assert ready(c)["state"] == "caught_up"


def test_a_damaged_key_admits_nobody(start, tmp_path):
    (tmp_path / "a").mkdir()
    (tmp_path / "a/records.key").touch()
    a = start("a")
    with pytest.raises(OSError):
        push(a, SECRET, record("eve"))
    assert "cannot use the records key" in problems(a)


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_records_survive_upgrades_and_a_rollback(start):
    a = start("a", stored=[record("ada"), record("bob")])
    b = start("b", a)
    agree([a, b], 2)
    changed(b, "upgrade")
    assert push(b, SECRET, record("eve")) == STORED
    agree([a, b], 3, timeout=2)
    assert command(b, "upgrade", "--binary", built(PREVIOUS) / "piko")[0] == 0
    assert push(a, SECRET, record("ada", is_ended=True)) == STORED
    agree([a, b], 2)
    assert command(b, "upgrade", "--binary", BIN / "piko")[0] == 0
    agree([a, b], 2)
    wait_one_digest(b, "b")


def idle_bytes(node):
    """The mean size of the node's gossip packets in the next second, and the calls that it makes meanwhile."""
    names = "piko_gossip_packet_bytes_outbound_total", "piko_gossip_packets_outbound_total", "piko_cluster_calls_total"

    def read():
        lines = dict(line.rsplit(" ", 1) for line in get(node, "/metrics").body.decode().splitlines())
        return [int(lines[name]) for name in names]

    before = read()
    time.sleep(1)
    sent, packets, calls = (new - old for new, old in zip(read(), before, strict=True))
    return sent / max(packets, 1), calls


@pytest.mark.parametrize("users", [600, pytest.param(10_000, marks=pytest.mark.soak)])
def test_many_users_and_certificates(start, users):
    stored = [record(f"user{number}/{part}", os.urandom(150)) for number in range(users) for part in range(3)]
    stored += [record(f"host{number}.example.com", os.urandom(5000)) for number in range(users // 2)]
    a = start("a", stored=stored)
    began = time.monotonic()
    b = start("b", a)
    assert ready(b)["records"] == len(stored)
    joining, writes = time.monotonic() - began, []
    for number in range(20):
        began = time.monotonic()
        assert [push(node, SECRET, record(f"new{number}")) for node in (a, b)] == [STORED] * 2
        writes.append(time.monotonic() - began)
    # An idle ping or ack has 55 bytes, as it has without records.
    wait_until(lambda: idle_bytes(a) == (55, 0), 15 * SLOW, lambda: idle_bytes(a))
    print(f"{len(stored)} records: ready in {joining:.2f} s; a write is on two disks in {statistics.median(writes) * 1000:.0f} ms")
    assert users < 10_000 or (joining < 10 * SLOW and statistics.median(writes) < 0.1 * SLOW)
