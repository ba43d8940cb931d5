"""Clusters behind haproxy as docs/examples/haproxy.cfg has it: /ready on the admin ports, round robin, agents and clients both through
it, in its HTTP and in its TCP mode at the same time. Nodes are drained, rolled, killed and stopped under load; requests fail only
where a node dies with them."""

import contextlib
import os
import signal
import socket
import threading
import time
from types import SimpleNamespace

import pytest

from clusters import get, seen, wait_all_active
from peer import http1
from peer.agent import Recorder
from peer.http1 import Connection, wait_until
from programs import SLOW, scaled
from streams.original import address_of
from support.domain import succeeds
from support.haproxy import MODES, PROGRAM, Haproxy
from support.joined import DOMAIN, joined  # noqa: F401
from support.load import EchoLoad, LoadProcess
from support.original_agent import spinning_agent  # noqa: F401
from support.reload import command
from support.services import demo  # noqa: F401

# They take long, and haproxy is not on every machine that runs the everyday tests.
pytestmark = [pytest.mark.soak, pytest.mark.skipif(PROGRAM is None, reason="haproxy is not installed (script/soak installs it)")]


class Ports:
    """Ports from the kernel that stay a node's own while it is away: a socket that does not listen keeps others from them, and
    leaves them to who binds with SO_REUSEADDR."""

    def __init__(self, count):
        self.sockets = []
        for _ in range(count):
            one = socket.socket()
            one.bind(("127.0.0.1", 0))
            one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self.sockets.append(one)
        self.numbers = [one.getsockname()[1] for one in self.sockets]

    def close(self):
        for one in self.sockets:
            one.close()


class Field:
    """Nodes on ports that stay, haproxy, agents through it, and load through it."""

    def __init__(self, clusters, real_agent, demo, endpoint, count):
        self.clusters, self.real_agent, self.demo, self.endpoint = clusters, real_agent, demo, endpoint
        self.ports = {f"n{number}": Ports(4) for number in range(1, count + 1)}
        self.nodes, self.agents, self.loads = {}, [], []
        for id in self.ports:
            self.start(id)
        wait_all_active(self.nodes.values(), 30)
        self.haproxy = Haproxy(list(self.nodes.values()))

    def start(self, id):
        numbers = self.ports[id].numbers
        self.nodes[id] = self.clusters.node(
            id=id, ports=numbers[:3], gossip=f"127.0.0.1:{numbers[3]}", join=self.others(id)[:2],
            arguments=["--shutdown-delay", "1s", "--proxy.access-log.disable", "--cluster.gossip.secret-keys", "the key of the cluster"])
        return self.nodes[id]

    def others(self, id):
        return [node for name, node in self.nodes.items() if name != id]

    def agent(self, mode, kind, name):
        port = self.demo[0 if kind == "http" else 1]
        self.agents.append(self.real_agent(self.haproxy.addresses["agents", mode], kind, name, f"127.0.0.1:{port}", "--access-log.disable"))

    def listen(self, count=1):
        """An HTTP endpoint whose agents come by each mode, and a TCP endpoint; so many agents each."""
        for _ in range(count):
            for mode in MODES:
                self.agent(mode, "http", f"{self.endpoint}-{mode}")
            self.agent("tcp", "tcp", f"{self.endpoint}-raw")

    def load(self, modes=MODES, pause=0.05, **counts):
        for mode in modes:
            through = SimpleNamespace(proxy=self.haproxy.addresses["clients", mode])
            self.loads.append(LoadProcess(through, ",".join(f"{self.endpoint}-{one}" for one in MODES), f"{self.endpoint}-raw", pause=pause, **counts))

    def phase(self, name):
        for load in self.loads:
            load.phase(name)

    def progress(self, modes=MODES, count=20):
        before = self.haproxy.passed()
        wait_until(lambda: all(self.haproxy.passed()[mode] >= before[mode] + count for mode in modes), 30 * SLOW,
                   lambda: f"{before}, now {self.haproxy.passed()}")

    def report(self):
        """Of each mode, after the load has ended."""
        loads, self.loads = self.loads, []
        reports = [load.stop() for load in loads]
        for report in reports:
            # The times of failures as the logs have theirs.
            shift = time.time() - time.monotonic()
            report["first"] = [time.strftime("%H:%M:%S", time.gmtime(at + shift)) + f"{(at + shift) % 1:.3f} {what}"[1:]
                               for at, what in report["failed_at"][:30]]
            print({name: report[name] for name in ["failures", "streams", "first", "phases"]})
        return reports

    def nothing_failed(self):
        for report in self.report():
            assert report["failures"] == 0, report["first"]
            assert all(phase["requests"] > 0 for phase in report["phases"].values()), report

    def restart(self, id, modes=MODES):
        node = self.nodes[id]
        assert node.stop(timeout=40) == 0
        self.haproxy.wait("DOWN", node)
        self.progress(modes)
        self.back(id, modes)

    def back(self, id, modes=MODES):
        node = self.start(id)
        wait_all_active(self.nodes.values(), 30)
        self.haproxy.wait("UP", node)
        self.progress(modes)

    def gone(self, node):
        """Waits until haproxy and all the others know that the node is not there."""
        self.haproxy.wait("DOWN", node)
        for other in self.others(node.id):
            wait_until(lambda: seen(other)[node.id] == "unreachable", 30 * SLOW, lambda: f"{other.id} sees {seen(other)}")

    def drain(self, id, modes=MODES):
        node = self.nodes[id]
        assert command(node, "drain")[0] == 0
        wait_until(lambda: get(node, "/status/upstream/endpoints").body == b"{}", 30 * SLOW, lambda: get(node, "/status/upstream/endpoints").body)
        self.haproxy.wait("DOWN", node)
        self.progress(modes)
        assert command(node, "drain", "--off")[0] == 0
        self.haproxy.wait("UP", node)
        self.progress(modes)

    def stop(self):
        for load in self.loads:
            load.process.kill()
            load.process.communicate()
        # All at once: each takes its time.
        for node in self.nodes.values():
            node.send_signal(signal.SIGTERM)
        for agent in self.agents:
            if agent.process.poll() is None:
                agent.stop()
        self.haproxy.stop()
        for ports in self.ports.values():
            ports.close()


@pytest.fixture
def field(clusters, real_agent, demo, endpoint):    # noqa: F811
    fields = []

    def make(count):
        fields.append(Field(clusters, real_agent, demo, endpoint, count))
        return fields[0]
    yield make
    for one in fields:
        one.stop()


def test_rolling_restart(field):
    field = field(3)
    field.listen()
    field.load(fresh=3, streams=1)
    field.progress()
    for id in list(field.nodes):
        field.phase(f"restart {id}")
        field.restart(id)
    field.nothing_failed()


@pytest.mark.timeout(600 * SLOW)
def test_rule_changes_and_a_rolling_restart_with_tls_and_an_original_agent(joined, program, service, spinning_agent, peers, backend):  # noqa: F811
    flags = ["--io-backend", backend, "--shutdown-delay", "2s", "--grace-period", "1m", "--proxy.access-log.disable"]
    cluster = joined(1, *flags, workers=2)
    first = cluster.nodes[0]
    token = first.invite("ada").split("~")[0]
    cluster.join(*flags)
    cluster.join(*flags)
    backends = [SimpleNamespace(id=node.id, proxy=node.address, upstream=node.address, admin=node.admin, tail=str) for node in cluster.nodes]
    echo = Recorder(lambda seen: http1.response(body=seen.body))

    class Visitors(EchoLoad):
        pause = 0.05

        def connect(self, client):
            connection = Connection(self.address, timeout=30 * SLOW)
            connection.socket = cluster.context.wrap_socket(connection.socket, server_hostname=self.host)
            return connection

    with contextlib.ExitStack() as stack:
        haproxy = Haproxy(backends)
        stack.callback(haproxy.stop)
        url = f"https://127.0.0.1:{haproxy.addresses['agents', 'tcp'][1]}"
        agents = address_of(url, {"root_cas": cluster.ca.file, "server_name": DOMAIN})
        program("agent", "http", "ada-ours", service(echo).port, *first.agent_flags(token, url))
        original = spinning_agent(agents, "ada-original", echo, headers=[("Authorization", f"Bearer {token}")], host=DOMAIN)
        stack.callback(lambda: peers.call(original.stop()))
        loads = []
        for name in "ada-original", "ada-ours":
            for node in cluster.nodes:
                node.wait_status(name)
            loads.append(stack.enter_context(Visitors(haproxy.addresses["clients", "tcp"], [f"{name}.{DOMAIN}"], clients=5)))
        loads[0].more(1_000, timeout=200)

        for number in range(20):
            node = cluster.nodes[number % 3]
            if number % 4 == 3:
                succeeds("rules", "add", "ada-*", "--allow-ip", "127.0.0.0/8", "--allow-ip", f"198.51.100.{number}", *node.control)
            else:
                rule = {"match": "*", "access": {"deny": [f"192.0.2.{number}"]}, "max_body_bytes": 1_000 + number}
                assert node.apply({"endpoints": [rule]}).returncode == 0
            loads[0].more(20)
            reloads = [one.server.logged("^reloaded$")[-1]["ts"] for one in cluster.nodes]
            assert not any(load.failures for load in loads), f"change {number} had two seconds to spread: {reloads}"

        for node in cluster.nodes:
            assert node.server.stop(timeout=30) == 0
            node.start(*(cluster.first_words if node is first else ()))
            cluster.settle()
            haproxy.wait("UP", *backends)
            for load in loads:
                load.more(100)
        print(f"{[load.answers for load in loads]} answers; open streams at the resets: {original.open_at_resets}")
        assert set(original.open_at_resets) == {0}


def test_drain_one_after_the_other(field):
    field = field(3)
    field.listen()
    field.load(fresh=3, streams=1)
    field.progress()
    for id in list(field.nodes):
        field.phase(f"drain {id}")
        field.drain(id)
    field.nothing_failed()


@pytest.mark.parametrize("way", ["restart", "drain"])
def test_what_may_not_be_sent_twice(field, way):
    """POST requests, one behind the other on kept connections to haproxy."""
    field = field(3)
    field.listen()
    for _ in range(scaled(3, 1)):
        field.load(["http"], kept=8, pause=0, bodies="100,3000")
        field.progress(["http"])
        for id in list(field.nodes):
            field.phase(f"{way} {id}")
            (field.restart if way == "restart" else field.drain)(id, ["http"])
        field.nothing_failed()


@pytest.mark.soak
@pytest.mark.timeout(600 * SLOW)
def test_large_bodies_while_nodes_are_drained(field):
    """Bodies that are larger than what a node keeps to send them again."""
    field = field(3)
    field.listen()
    for _ in range(4):
        field.load(["http"], kept=8, pause=0, bodies=70_000)
        field.progress(["http"])
        for id in list(field.nodes):
            field.phase(f"drain {id}")
            field.drain(id, ["http"])
        field.nothing_failed()


def test_kept_connections_are_told_before_the_end(field):
    """In TCP mode a kept connection stays with its node. One that is used all the time hears of the end in an answer."""
    field = field(3)
    field.listen()
    # In turn: each node has one of them.
    clients = [Connection(field.haproxy.addresses["clients", "tcp"], timeout=30 * SLOW) for _ in field.nodes]
    host = f"{field.endpoint}-tcp.example.com"
    for client in clients:
        assert client.request(host=host).status == 200
    first = field.nodes["n1"]
    first.send_signal(signal.SIGTERM)
    told = set()

    def ask():
        for client in clients:
            if client not in told:
                assert not client.ends(within=0.005), "closed between two requests"
                answer = client.request(host=host)
                assert answer.status == 200
                if "close" in answer.options():
                    told.add(client)
        return first.process.poll() is not None
    wait_until(ask, 30 * SLOW, "the end of the node", every=0.02)
    assert len(told) == 1


def test_half_close_through_http_mode(field, transport):
    """The client ends its direction first, and everything comes back."""
    field = field(3)
    field.agent("http", "tcp", f"{field.endpoint}-raw")
    payload = bytes(range(256)) * (16 << 10)
    for _ in range(8):
        with Connection(field.haproxy.addresses["clients", "tcp"], timeout=30 * SLOW) as client:
            client.send(f"GET /_piko/v1/tcp/{field.endpoint}-raw HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
            assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 101")
            client.socket.setblocking(True)
            sender = threading.Thread(target=lambda: (client.socket.sendall(payload), client.socket.shutdown(socket.SHUT_WR)), daemon=True)
            sender.start()
            got = client.read_to_end()
            sender.join(30 * SLOW)
            assert got == payload, f"{len(got)} of {len(payload)} bytes"


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_seven_nodes(field):
    """One dies, one is stopped for a while, one is drained, and then all are rolled. Requests fail only where the node died with them."""
    field = field(7)
    field.listen(3)
    field.load(fresh=4, streams=1)
    field.progress()
    field.phase("kill")
    victim = field.nodes["n3"]
    killed = time.monotonic()
    victim.kill()
    field.gone(victim)
    field.progress()
    field.phase("killed")
    field.progress()
    field.back("n3")

    field.phase("stop")
    victim = field.nodes["n5"]
    processes = victim.processes()
    for pid in processes:
        os.kill(pid, signal.SIGSTOP)
    try:
        field.gone(victim)
        # What was sent there before waits for it; what comes now is served by others.
        for mode in MODES:
            for name in MODES:
                answer = http1.request(field.haproxy.addresses["clients", mode], host=f"{field.endpoint}-{name}.example.com", timeout=10 * SLOW)
                assert answer.status == 200, answer
    finally:
        for pid in processes:
            os.kill(pid, signal.SIGCONT)
    wait_all_active(field.nodes.values(), 30)
    field.haproxy.wait("UP", victim)
    field.phase("continued")
    field.progress()

    field.phase("drain")
    field.drain("n6")
    for id in list(field.nodes):
        field.phase(f"restart {id}")
        field.restart(id)
    for report in field.report():
        failures = [one for one in report["failed_at"] if not killed <= one[0] < killed + 2 * SLOW]
        assert failures == []
        # What was on its way, one for each client at most.
        assert report["failures"] <= 5, report["first"]
        assert all(phase["requests"] > 0 for phase in report["phases"].values())
