"""On every way to an agent, a request needs a token and draws its quota exactly once.

A token permits one stream and one request a second. So its first request passes only if it draws no more than once. While that request
runs, a second one is refused only if the first has drawn. A metric shows that the requests really took the way in question.
"""

import contextlib
import ssl
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer import http1, http2
from peer.http1 import Connection, request, wait_until
from programs import SLOW, metric
from support.ports import free_port
from support.quotas import PROXY, limited
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.parametrize("protocol", ["http1", "http2", "tcp"])
KEYS = ["--cluster.gossip.secret-keys", "a key for the whole cluster that is long enough"]


class Visits:
    """A service that starts each response and never ends it, and its clients."""

    def __init__(self, protocol, stack):
        self.protocol, self.stack, self.seen = protocol, stack, []

    async def serve(self, stream):
        message = await http1.read_message(stream)
        if message.target == "/large":
            return await stream.write(http1.response(body=bytes(8_000), headers=[("Connection", "close")]))
        self.seen.append(message.target[1:])
        await stream.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n.")
        await stream.read()

    def begin(self, node, endpoint, name, fields):
        """Returns the status, and leaves the request running."""
        if self.protocol == "http2":
            context = ssl.create_default_context(cafile=node.proxy.authority) if node.tls else None
            if context:
                context.set_alpn_protocols(["h2"])
            peer = self.stack.enter_context(http2.Peer(node.proxy, tls=context))
            stream = peer.streams[peer.begin(http2.head(f"{endpoint}.example.com", f"/{name}", fields=[(n.lower(), v) for n, v in fields]))]
            peer.until(lambda: stream.get(":status"))
            return stream.status
        client = self.stack.enter_context(Connection(node.proxy, timeout=20 * SLOW))

        def send(target, *more):
            lines = "".join(f"{field}: {value}\r\n" for field, value in [*fields, *more])
            client.send(f"GET {target} HTTP/1.1\r\nHost: {endpoint}.example.com\r\n{lines}\r\n")
            return int(client.read_until(b"\r\n\r\n").split()[1])
        if self.protocol == "tcp":
            status = send(f"/_piko/v1/tcp/{endpoint}", ("Connection", "Upgrade"), ("Upgrade", "piko-raw/1"))
            if status != 101:
                return status
        return send(f"/{name}")

    def check(self, node, endpoint="web", fields=()):
        name = f"user-{len(self.seen)}"
        expected = [*self.seen, name]
        own = [*fields, *limited(name, max_streams=1, max_request_rate=1)]
        assert self.begin(node, endpoint, "stranger", fields) == 401
        assert self.begin(node, endpoint, "trespasser", [*fields, *bearer(token(endpoints=["other"]))]) == 401
        assert self.begin(node, endpoint, name, own) == 200
        assert self.begin(node, endpoint, "second", own) == 429
        assert self.seen == expected

    def check_until(self, node, name, before=lambda: None, **options):
        """Repeats the check until the admitted request has raised the metric."""
        for _ in range(40):
            before()
            count = metric(node, name)
            self.check(node, **options)
            if metric(node, name) > count:
                return
        pytest.fail(f"{name} never rose")


@pytest.fixture
def connect(real_agent, protocol):
    return lambda node, port, *flags: real_agent(node.upstream, "tcp" if protocol == "tcp" else "http", "web", port, "--grace-period", "1s", *flags)


@pytest.fixture
def visits(new_node, connect, service, protocol):
    with contextlib.ExitStack() as stack:
        visits = Visits(protocol, stack)
        visits.port = service(visits.serve).port
        yield visits


def test_a_known_endpoint_and_one_that_needs_a_search(new_node, connect, visits, protocol):
    node = new_node(workers=1, arguments=PROXY)
    assert visits.begin(node, "web", "stranger", []) == 401
    assert visits.begin(node, "web", "early", limited("early", max_streams=1, max_request_rate=1)) == 502
    connect(node, visits.port)
    visits.check(node)
    if protocol != "tcp":  # only host names are searched
        visits.check(node, "WEB")


@pytest.mark.also_tls
@pytest.mark.parametrize("transport", ["mux"])
def test_moved_or_relayed(new_node, connect, visits, protocol):
    node = new_node(workers=4, arguments=PROXY)
    connect(node, visits.port)
    visits.check_until(node, "piko_connections_relayed_total" if node.tls or protocol == "http2" else "piko_connections_moved_total")


def test_retried(new_node, connect, visits):
    node = new_node(workers=1, arguments=PROXY)
    connect(node, free_port())
    connect(node, visits.port)
    visits.check_until(node, "piko_proxy_request_retries_total")


def test_waiting_for_an_agent(new_node, connect, visits):
    node = new_node(arguments=[*PROXY, "--proxy.reconnect-wait", "30s"])
    connect(node, visits.port).stop()
    with ThreadPoolExecutor(1) as pool:
        checked = pool.submit(visits.check, node)
        wait_until(lambda: checked.done() or metric(node, "piko_proxy_reconnect_waits_total"), 10 * SLOW, "a waiting request")
        connect(node, visits.port)
        checked.result()


def test_delayed_by_the_byte_rate(new_node, connect, visits):
    node = new_node(workers=1, arguments=PROXY,
                    config=f"upstream: {{tenants: [{{id: acme, auth: {{hmac_secret_key: '{SECRET}'}}, limits: {{max_byte_rate: 5000}}}}]}}")
    connect(node, visits.port, "--connect.tenant-id", "acme", "--connect.token", token())
    tenant = [("x-piko-tenant-id", "acme")]
    visits.check_until(node, "piko_delayed_total", fields=tenant,
                       before=lambda: request(node.proxy, target="/large", host="web.example.com", headers=tenant + bearer(token())))


@pytest.mark.also_tls
def test_from_another_node(clusters, connect, visits):
    near, far = clusters.start(2, arguments=PROXY + KEYS)
    connect(far, visits.port)
    wait_until(lambda: request(near.proxy, target="/large", host="web.example.com", headers=bearer(token())).status == 200, 10 * SLOW)
    visits.check_until(near, "piko_proxy_remote_requests_total")
    # The far node has drawn nothing for that request, and a client can't pose as a node there.
    assert visits.begin(far, "web", "direct", limited(visits.seen[-1], max_streams=1, max_request_rate=1)) == 200
    visits.check(far, fields=[("x-piko-forward", "true"), ("x-piko-node", "n1")])
