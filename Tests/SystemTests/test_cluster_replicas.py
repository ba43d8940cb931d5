"""Replicas behind haproxy in TCP mode fail over and share the load as they do when DNS leads each one to a node."""

import contextlib
import threading
import time
from collections import Counter
from types import SimpleNamespace

import pytest

from clusters import endpoints
from peer.agent import Recorder
from peer.http1 import Connection, wait_until
from peer.secure import connect_flags, like
from programs import SLOW, metric
from support import haproxy
from support.fleets import CLUSTER_KEY
from support.load import Load
from support.ports import free_port
from support.raw_tcp import RawClient

pytestmark = pytest.mark.skipif(haproxy.PROGRAM is None, reason="haproxy is not installed (script/setup installs it)")
SAMPLE = 60
TOLERANCE = 0.1


class Visitor(Load):
    """Sends one request at a time, because overlapping ones would be forwarded anyway. haproxy leads them to the nodes in turn."""

    def __init__(self, address, endpoint, protocol):
        self.endpoint, self.protocol = endpoint, protocol
        self.names = []
        # Held for each request.
        self.busy = threading.Lock()
        self.kept = [Connection(address, timeout=30 * SLOW) for _ in range(6 if protocol == "http" else 0)]
        super().__init__(address, f"{endpoint}.example.com", clients=1)

    def connect(self, client):
        return contextlib.nullcontext()

    def ask(self, client, _):
        with self.busy:
            answer = self.ask_over_http() if self.protocol == "http" else self.ask_over_tcp()
        assert answer.status == 200, answer
        self.names.append(answer.body.decode())
        return True

    def ask_over_http(self):
        return self.kept[len(self.names) % len(self.kept)].request(host=self.host)

    def ask_over_tcp(self):
        client = RawClient(SimpleNamespace(proxy=self.address), self.endpoint)
        with client.connection:
            assert client.answer.status == 101, client.answer
            return client.connection.request(host=self.host)

    def wait_shares(self, expected):
        """Within ten seconds, the latest answers must come from the replicas in these proportions.

        A busy machine may need longer for the samples themselves.
        """
        begin, deadline = len(self.names), time.monotonic() + 10 * SLOW

        def shares():
            return {name: count / SAMPLE for name, count in Counter(self.names[begin:][-SAMPLE:]).items()}

        def are_expected():
            assert not self.failures, self.failures[:5]
            if len(self.names) < begin + SAMPLE:
                return False
            found = shares()
            assert time.monotonic() < deadline or len(self.names) < begin + 5 * SAMPLE, f"expected {expected}, not {found}"
            return found.keys() == expected.keys() and all(abs(found[name] - expected[name]) <= TOLERANCE for name in found)

        wait_until(are_expected, 120 * SLOW, lambda: f"the shares {expected}, not {shares()}", every=0.05)

    def stop(self):
        super().stop()
        for connection in self.kept:
            connection.close()


def shares_with_dns(nodes, homes, working):
    """A node uses its own working replicas. Without one, it chooses among the other nodes by their number of tunnels."""
    serving = {homes[name] for name in working}
    tunnels = Counter(home for home in homes.values() if home in serving)
    shares = {}
    for name in working:
        forwarded = (len(nodes) - len(serving)) * tunnels[homes[name]] / tunnels.total()
        neighbours = [other for other in working if homes[other] == homes[name]]
        shares[name] = (1 + forwarded) / len(nodes) / len(neighbours)
    return shares


@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("protocol", ["http", "tcp"])
def test_replicas_fail_over_and_share_as_with_dns(clusters, program, service, peers, endpoint, protocol):
    nodes = clusters.start(3, arguments=CLUSTER_KEY)
    services, homes = {}, {}
    with contextlib.ExitStack() as stack:
        balancer = haproxy.Haproxy(nodes)
        stack.callback(balancer.stop)
        front, back = (like(nodes[0].proxy, balancer.addresses[name, "tcp"]) for name in ("clients", "agents"))

        def start(name):
            services[name] = service(Recorder(body=name.encode()), free_port())
            flags = ["--connect.transport", "direct", "--health.enabled", "--health.interval", "1s", "--health.fall", "3"]
            agent = program("agent", protocol, endpoint, services[name].port, *connect_flags(back), *flags, "--grace-period", "1s")
            stack.callback(agent.stop)
            agent.wait_log("^connected$")
            known = Counter(homes.values())
            [homes[name]] = [node.id for node in nodes if metric(node, "piko_upstreams_connected_upstreams") > known[node.id]]

        start("a")
        for node in nodes:
            wait_until(lambda node=node: endpoint in (endpoints(node, homes["a"]) or {}), 20 * SLOW, "the route")
        with Visitor(front, endpoint, protocol) as visitor:
            wait_until(
                lambda: all(metric(node, "piko_direct_streams_total") for node in nodes), 60 * SLOW, "data connections everywhere", every=0.2
            )
            start("b")
            visitor.wait_shares(shares_with_dns(nodes, homes, "ab"))

            # A request that is at a service when it stops would fail with DNS too.
            with visitor.busy:
                peers.call(services["a"].stop())
            visitor.wait_shares({"b": 1})
            next(node for node in nodes if node.id == homes["a"]).wait_log("an agent's service is not healthy")
            visitor.wait_shares({"b": 1})

            start("c")
            visitor.wait_shares(shares_with_dns(nodes, homes, "bc"))
