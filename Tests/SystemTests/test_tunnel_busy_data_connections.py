"""Behind a load balancer, a node may have an agent's data connections without its session. Requests must not be stranded there."""

import contextlib

import pytest

from clusters import endpoints, wait_all_active
from peer import direct, http1, http2
from peer.agent import Agent
from peer.http1 import wait_until
from programs import SLOW, metric
from support import releases
from support.fleets import CLUSTER_KEY
from support.logins import WEBSOCKET
from support.reload import changed

pytestmark = pytest.mark.parametrize("transport", ["direct"])
BODY = b"x" * 3_000


class Busy:
    """The only data connection of a node, with a request that has no response yet."""

    def __init__(self, peers, home, node, agent, host):
        self.peers, self.home, self.node = peers, home, node
        reader, writer, _ = peers.call(direct.open_data(node.upstream, agent.endpoint, agent.answer["x-piko-credential"]))
        self.stream = direct.TcpStream(reader, writer)
        self.client = send(node, host, "GET", WEBSOCKET)
        peers.call(self.stream.read_until(b"\r\n\r\n"))

    def respond(self, *status, **options):
        self.peers.call(self.stream.write(http1.response(*status, **options)))

    def close(self):
        self.client.close()
        self.peers.loop.call_soon_threadsafe(self.stream.writer.close)


def send(node, host, method, headers=(), body=b""):
    client = http1.Connection(node.proxy, timeout=20 * SLOW)
    fields = "".join(f"{name}: {value}\r\n" for name, value in [("Host", host), ("Content-Length", len(body)), *headers])
    client.send(f"{method} / HTTP/1.1\r\n{fields}\r\n".encode() + body)
    return client


def replace_the_workers(busy):
    changed(busy.node, "new workers")
    busy.respond()


ENDS = {
    "client leaves": lambda busy: busy.client.reset(),
    "agent resets": lambda busy: busy.peers.call(busy.stream.reset()),
    "last response": lambda busy: busy.respond(headers=[("Connection", "close")]),
    "WebSocket": lambda busy: busy.respond(101, "Switching Protocols", [("Connection", "Upgrade"), ("Upgrade", "websocket")], length=False),
    "new workers": replace_the_workers,
}


@pytest.fixture
def busy(clusters, peers, endpoint, host):
    """The agent has lost its session at n1, so the request can only take the data connection at n2."""
    home = clusters.node(arguments=[*CLUSTER_KEY, "--proxy.reconnect-wait", "30s"])
    other = clusters.node(join=[home], arguments=[*CLUSTER_KEY, "--proxy.reconnect-wait", "0s"])
    wait_all_active([home, other])
    agent = peers.call(Agent.connect(home.upstream, endpoint, transport="direct"))
    peers.call(agent.abort())
    wait_until(lambda: not endpoints(home, "n1") and not endpoints(other, "n1"), 15 * SLOW, "the end of the session")
    with contextlib.closing(Busy(peers, home, other, agent, host)) as made:
        yield made


def queue_behind(busy, tunnel, endpoint, host):
    """Sends a request that waits for the busy connection. Then the agent returns to n1."""
    client = send(busy.node, host, "POST", body=BODY)
    wait_until(lambda: metric(busy.node, "piko_proxy_requests_in_flight") == 2, 10 * SLOW, "the waiting request")
    agent = tunnel(busy.home)
    wait_until(lambda: endpoint in (endpoints(busy.node, "n1") or {}), 15 * SLOW, "the route to n1")
    return client, agent.handler


def assert_served_once(client, service):
    with client:
        answer = client.read_response()
    assert answer.status == 200, answer
    assert [one.body for one in service.requests if one.method == "POST"] == [BODY]


@pytest.mark.also_tls
@pytest.mark.parametrize("end", ENDS)
def test_a_waiting_request_goes_elsewhere_when_the_connection_is_gone(busy, tunnel, endpoint, host, end):
    waiting = queue_behind(busy, tunnel, endpoint, host)
    ENDS[end](busy)
    assert_served_once(*waiting)


@pytest.mark.also_tls
def test_a_request_stops_waiting_when_the_endpoint_has_two_tunnels(busy, tunnel, endpoint, host):
    client, service = queue_behind(busy, tunnel, endpoint, host)
    tunnel(busy.home, service)
    assert_served_once(client, service)


@pytest.mark.soak
@pytest.mark.also_tls
def test_a_request_finds_the_session_among_many_busy_nodes(clusters, peers, tunnel, endpoint, host):
    """Nodes of the previous release announce their data connections."""
    flags = [*CLUSTER_KEY, "--proxy.reconnect-wait", "0s"]
    previous = releases.built(releases.PREVIOUS) / "piko"
    entrance, home = clusters.start(2, arguments=flags)
    others = [clusters.node(join=[home], arguments=flags, command=lambda _, *words: [previous, *words]) for _ in range(8)]
    wait_all_active([entrance, home, *others])
    agent = peers.call(Agent.connect(home.upstream, endpoint, transport="direct"))
    peers.call(agent.abort())
    with contextlib.ExitStack() as stack:
        for node in others:
            stack.callback(Busy(peers, entrance, node, agent, host).close)
            wait_until(lambda: endpoints(entrance, node.id), 15 * SLOW, "the route to the data connection")
        service = tunnel(home).handler
        wait_until(lambda: endpoints(entrance, home.id), 15 * SLOW, "the route to the session")
        clients = [stack.enter_context(send(entrance, host, "POST", body=BODY)) for _ in range(20)]
        multiplexed = stack.enter_context(http2.connect(entrance.proxy, 20 * SLOW))
        # Without a length, a body goes on in chunks, which each new try decodes again.
        lengths = [[], [("content-length", str(len(BODY)))]] * 10
        streams = [multiplexed.begin(http2.head(host, "/", "POST", fields), BODY) for fields in lengths]
        assert [client.read_response().status for client in clients] == [200] * len(clients)
        assert [multiplexed.outcome(number).status for number in streams] == [200] * len(streams)
        assert [one.body for one in service.requests] == [BODY] * (len(clients) + len(streams))
