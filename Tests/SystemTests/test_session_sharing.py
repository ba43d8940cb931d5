"""Small requests that arrive together share the agent's session. Everything else keeps its data connections."""

import asyncio

import pytest

from peer import http1, http2
from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import SLOW, metric
from support.reload import changed

TOGETHER = 8


class Site:
    """Answers with the request's target. The second half of /held waits for `release`."""

    def __init__(self):
        self.release = asyncio.Event()

    async def __call__(self, stream):
        while True:
            request = await http1.read_message(stream)
            assert not request.has("x-piko-expect")
            response = http1.response(body=bytes(40_000) if request.target == "/large" else request.target.encode())
            if request.target.startswith("/held"):
                await stream.write(response[:-2])
                await self.release.wait()
                response = response[-2:]
            await stream.write(response)


class Visitor:
    def __init__(self, node, client):
        self.node, self.client = node, client

    def send(self, path, method="GET", fields=()):
        """Sends several requests in one packet, and returns each stream's target."""
        first = self.client.last + 2
        targets = {number: f"{path}{number}" for number in range(first, first + 2 * TOGETHER, 2)}
        self.client.last = max(targets)
        self.client.send(*(http2.headers(number, http2.head("shop.example", target, method, fields)) for number, target in targets.items()))
        return targets

    def receive(self, targets):
        for number, target in targets.items():
            assert self.client.outcome(number).body == target.encode()

    def unshared(self):
        return metric(self.node, "piko_direct_streams_total") + metric(self.node, "piko_direct_shortages_total")

    def shared(self, bursts=3, **options):
        """The part of some more requests that shares the session."""
        before = self.unshared()
        for _ in range(bursts):
            self.receive(self.send("/", **options))
        return 1 - (self.unshared() - before) / (bursts * TOGETHER)

    def wait_for_sharing(self):
        def shares():
            # On a busy machine, only a lone request is fast enough to show that the agent is near.
            for _ in range(32):
                self.client.request(http2.head("shop.example"))
            for _ in range(2):
                self.receive(self.send("/"))
            return self.shared() == 1

        wait_until(shares, 40 * SLOW, "requests that share the session")

    def hold(self):
        """Shared requests whose responses have begun."""
        self.wait_for_sharing()
        targets = self.send("/held")
        self.client.until(lambda: all(self.client.streams[number].body for number in targets))
        return targets


@pytest.fixture
def site():
    return Site()


@pytest.fixture
def visitor(request, new_node, service, program, site):
    node = new_node(workers=1, tls=True, arguments=["--proxy.access-log.disable"])
    flags = [*connect_flags(node.upstream), "--connect.transport", getattr(request, "param", "auto")]
    agent = program("agent", "http", "shop", service(site).port, "--access-log.disable", *flags)
    agent.wait_log("connected")
    with http2.connect(node.proxy, 30 * SLOW) as client:
        client.send(http2.frame(8, payload=(1 << 30).to_bytes(4, "big")))  # WINDOW_UPDATE
        visitor = Visitor(node, client)
        visitor.agent = agent
        yield visitor


def test_only_small_repeatable_requests_share_and_they_open_no_connections(visitor):
    visitor.wait_for_sharing()
    connections = metric(visitor.node, "piko_direct_connections")
    visitor.shared(bursts=20)
    # Some handshakes may still have been running.
    assert metric(visitor.node, "piko_direct_connections") <= connections + 4 * TOGETHER
    assert visitor.shared(method="POST") == 0
    for field in [("accept", "text/event-stream"), ("range", "bytes=0-")]:
        assert visitor.shared(fields=[field]) == 0
    visitor.wait_for_sharing()
    assert len(visitor.client.request(http2.head("shop.example", "/large")).body) == 40_000
    assert visitor.shared() == 0


@pytest.mark.parametrize("visitor", ["direct"], indirect=True)
def test_an_agent_that_asks_for_direct_never_shares(visitor):
    assert visitor.shared(bursts=30) == 0


def test_shared_responses_outlast_new_workers(visitor, site, peers):
    async def release():
        site.release.set()

    targets = visitor.hold()
    mark = visitor.agent.mark()
    changed(visitor.node, "new workers")
    visitor.agent.wait_log("connected", after=mark)
    peers.call(release())
    visitor.receive(targets)
