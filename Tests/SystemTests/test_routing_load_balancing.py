"""Which agent gets a request: equal agents get equal shares, whichever worker, node or transport it comes over; and when a service is down,
another agent has the request, whatever its method."""

import asyncio
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from clusters import Balancer, endpoints, status
from peer import http1
from peer.http1 import Connection, request, response, wait_until
from peer.secure import connect_flags
from programs import SLOW, scaled
from support.certificates import SecureConnection, certificates, client_context, port_tls, secure_request  # noqa: F401
from support.fleets import CLUSTER_KEY
from support.ports import closed_port, free_port
from support.tokens import SECRET, token

REQUESTS = 300


class Replica:
    """A service that says its name, and one of our agents in front of it."""

    def __init__(self, service, peers, name, delay=0.0):
        self.make, self.peers = service, peers
        self.name, self.served, self.running, self.most = name, 0, 0, 0
        self.delay, self.lengths, self.port = delay, [], free_port()
        self.idle, self.health, self.check_delay = set(), 200, 0.0
        self.start()

    def start(self):
        self.is_leaving = False
        self.service = self.make(self.serve, self.port)

    def stop(self):
        """Its port is closed, and all of its connections."""
        self.peers.call(self.service.stop())

    def leave(self):
        """As a service does that is replaced: takes no new connections, and closes those it has when their answer is out."""
        self.is_leaving = True
        self.peers.call(self.close())

    async def close(self):
        self.service.server.close()
        for writer in self.idle:
            writer.close()

    async def serve(self, stream):
        while True:
            self.idle.add(stream.writer)
            try:
                message = await http1.read_message(stream, on_head=lambda *_: self.idle.discard(stream.writer))
            except (EOFError, ConnectionError):
                return
            if "/healthz" in message.start:
                await asyncio.sleep(self.check_delay)
                await stream.write(response(self.health, body=b"" if self.health == 204 else b"x", length=self.health != 204))
                continue
            self.running += 1
            self.most = max(self.most, self.running)
            if self.delay:
                await asyncio.sleep(self.delay)
            self.served += 1
            self.running -= 1
            self.lengths.append(len(message.body))
            fields = [("Connection", "close")] if self.is_leaving else []
            await stream.write(response(body=self.name.encode(), headers=fields))
            if self.is_leaving:
                return


@pytest.fixture
def replicas(service, peers, real_agent, endpoint):
    """A factory: so many equal agents at a node."""
    def make(upstream, count=3, delays=(), arguments=()):
        made = []
        for index in range(count):
            replica = Replica(service, peers, f"r{index}", delay=delays[index] if delays else 0)
            replica.agent = real_agent(upstream, "http", endpoint, f"127.0.0.1:{replica.port}", "--access-log.disable", *arguments)
            made.append(replica)
        return made
    return make


class BehindBalancer:
    """Stands for the node that has the sessions. Visitors enter at another one, which a TCP load balancer gives data connections too."""

    def __init__(self, home, entrance):
        self.home, self.proxy = home, entrance.proxy

    def __getattr__(self, name):
        return getattr(self.home, name)


@pytest.fixture
def gateway(new_node, clusters, replicas, service, peers, program, endpoint):
    """A factory: a node and its replicas. `setup` is a number of workers, or "balancer"."""
    def make(setup, count=3, delays=(), arguments=(), node_arguments=()):
        if setup != "balancer":
            node = new_node(workers=setup, arguments=list(node_arguments))
            return node, replicas(node.upstream, count, delays, arguments)
        home, entrance = clusters.start(2, arguments=[*CLUSTER_KEY, *node_arguments], workers=2)
        balancer = stack.enter_context(closing(Balancer(peers, [home.upstream])))
        made = [Replica(service, peers, f"r{index}", delay=delays[index] if delays else 0) for index in range(count)]
        for replica in made:
            flags = [*connect_flags(balancer.address), "--connect.transport", "direct", "--access-log.disable", *arguments]
            replica.agent = program("agent", "http", endpoint, replica.port, *flags)
            stack.callback(replica.agent.stop)
            replica.agent.wait_log("^connected$")
        wait_until(lambda: endpoints(entrance, home.id).get(endpoint) == count, 10 * SLOW, "the other node's agents")
        balancer.targets = [home.upstream, entrance.upstream]
        return BehindBalancer(home, entrance), made
    with ExitStack() as stack:
        yield make


def ask(address, endpoint, **options):
    answer = request(address, host="x", headers=[("x-piko-endpoint", endpoint)], **options)
    assert answer.status == 200, answer
    return answer.body.decode()


def assert_shared(replicas, total):
    """33 % of them each, 5 more or less."""
    shares = {one.name: one.served / total for one in replicas}
    assert sum(one.served for one in replicas) == total
    assert all(abs(share - 1 / len(replicas)) <= 0.05 for share in shares.values()), shares


def many(address, endpoint, total, threads):
    """So many requests on connections of their own, as many at a time as there are threads."""
    with ThreadPoolExecutor(threads) as pool:
        return Counter(pool.map(lambda _: ask(address, endpoint), range(total)))


@pytest.mark.parametrize("setup", [1, 2, "balancer"])
@pytest.mark.parametrize("way", ["one by one", "16 at a time", "one connection"])
def test_equal_agents_get_equal_shares(gateway, endpoint, setup, way):
    # With nothing to do, what differs between agents would be the load of their workers. The run takes two seconds, so that an agent that a busy
    # machine holds up for a moment still gets its share.
    node, three = gateway(setup, delays=(0.1,) * 3 if way == "16 at a time" else ())
    if way == "one connection":
        with Connection(node.proxy) as client:
            for _ in range(REQUESTS):
                assert client.request(host="x", headers=[("x-piko-endpoint", endpoint)]).status == 200
    else:
        many(node.proxy, endpoint, REQUESTS, 16 if way == "16 at a time" else 1)
    assert_shared(three, REQUESTS)


@pytest.mark.soak
def test_no_agent_stays_busy_after_a_load(new_node, certificates, service, peers, program, endpoint):  # noqa: F811
    node = new_node(workers=8, arguments=port_tls(certificates, "proxy", "upstream"))
    for index in range(12):
        replica = Replica(service, peers, f"r{index}", delay=0.01)
        program("agent", "http", endpoint, f"127.0.0.1:{replica.port}", "--access-log.disable", "--connect.url",
                f"https://localhost:{node.upstream[1]}", "--connect.tls.root-cas", certificates / "authority.pem").wait_log("connected")

    def visit(_):
        with SecureConnection(node.proxy, client_context(certificates)) as client:
            return all(client.request(host="x", headers=[("x-piko-endpoint", endpoint)]).status == 200 for _ in range(150))
    with ThreadPoolExecutor(48) as pool:
        assert all(pool.map(visit, range(48)))
    wait_until(lambda: [one["running"] for one in status(node, "upstream/tunnels")["tunnels"]] == [0] * 12, what="idle agents")


def test_through_a_node_without_agents(clusters, replicas, endpoint):
    first = clusters.node()
    second = clusters.node(join=[first])
    three = replicas(first.upstream)
    wait_until(lambda: status(second, f"cluster/nodes/{first.id}")["endpoints"].get(endpoint) == 3, 10 * SLOW, "the other node's agents")
    many(second.proxy, endpoint, REQUESTS, 4)
    assert_shared(three, REQUESTS)


def test_with_tls_expiring_tokens_and_both_transports(new_node, certificates, service, peers, program, backend, endpoint, tmp_path):  # noqa: F811
    """While sessions end with their tokens and new ones come, no request fails, and the shares are equal before and after."""
    node = new_node(workers=2, arguments=[*port_tls(certificates, "proxy", "upstream"), "--upstream.auth.hmac-secret-key", SECRET])
    three = [Replica(service, peers, f"r{index}") for index in range(3)]
    for replica, transport in zip(three, ("mux", "auto", "auto")):
        replica.token = tmp_path / replica.name
        replica.token.write_text(token(endpoints=[endpoint], seconds=20))
        replica.agent = program("agent", "http", endpoint, f"127.0.0.1:{replica.port}", "--connect.url", f"https://localhost:{node.upstream[1]}",
                                "--connect.tls.root-cas", certificates / "authority.pem", "--connect.token-file", replica.token,
                                "--connect.transport", transport, "--io-backend", backend)
        replica.agent.wait_log("connected")
    context = client_context(certificates)

    def secure(count):
        for _ in range(count):
            assert secure_request(node.proxy, context, host="x", headers=[("x-piko-endpoint", endpoint)]).status == 200

    # Written before the first ones are over, however slow the machine is.
    for replica in three:
        replica.token.write_text(token(endpoints=[endpoint], seconds=600, jti="next"))      # an equal token would keep its session
    secure(REQUESTS)
    if all(len(replica.agent.logged("^connected$")) == 1 for replica in three):
        assert_shared(three, REQUESTS)

    def are_renewed():
        with SecureConnection(node.proxy, context) as client:
            for _ in range(10):
                assert client.request(host="x", headers=[("x-piko-endpoint", endpoint)]).status == 200
        return all(len(replica.agent.logged("^connected$")) > 1 for replica in three)

    wait_until(are_renewed, 60 * SLOW, "sessions with the new tokens")
    for replica in three:
        replica.served = 0
    secure(REQUESTS)
    assert_shared(three, REQUESTS)


@pytest.mark.parametrize("setup", [2, "balancer"])
def test_a_slow_agent_has_no_more_running(gateway, endpoint, setup):
    node, (slow, *fast) = gateway(setup, delays=(0.5, 0.005, 0.005))
    many(node.proxy, endpoint, REQUESTS, 9)
    assert slow.most <= 4, "of 9 at a time, a third and one more"
    assert min(one.served for one in fast) > 3 * slow.served


# ---- Services that are down ----


@pytest.mark.parametrize("method, size", [("GET", 0), ("POST", 0), ("POST", 10_000), ("POST", 1_000_000)])
@pytest.mark.parametrize("setup", [2, "balancer"])
def test_another_agent_has_the_request(gateway, endpoint, setup, method, size):
    """The service got nothing of it, so that a request with any method may go elsewhere."""
    node, (up, down) = gateway(setup, 2)
    many(node.proxy, endpoint, 10, 2)
    down.stop()
    body = bytes(size)
    for _ in range(20):
        assert ask(node.proxy, endpoint, method=method, body=body) == up.name
    assert up.lengths[-20:] == [size] * 20
    assert len(node.logged("an agent does not reach its service")) <= 3, "it is left alone for a while"
    assert not any("x-piko" in name.lower() for name, _ in request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint)]).headers)


@pytest.mark.parametrize("setup", [2, "balancer"])
def test_all_services_are_down_and_one_comes_back(gateway, endpoint, setup):
    node, both = gateway(setup, 2)
    for one in both:
        one.stop()
    for _ in range(10):
        began = time.monotonic()
        answer = request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint)])
        assert answer.status == 502 and b"upstream unreachable" in answer.body
        assert time.monotonic() - began < 1 * SLOW
    both[1].start()
    assert ask(node.proxy, endpoint) == both[1].name, "it is tried at once when there is no other"
    wait_until(lambda: node.logged("an agent reaches its service again"), 5 * SLOW, node.tail)


@pytest.mark.timeout(scaled(900, 240))
@pytest.mark.parametrize("clients, size", [(16, 200_000), pytest.param(64, 10_000_000, marks=pytest.mark.soak)])
def test_a_service_goes_and_comes_back_under_load(new_node, replicas, endpoint, clients, size):
    node = new_node(workers=2)
    three = replicas(node.upstream)
    done, steady = threading.Event(), threading.Event()
    failures, counts = [], Counter()
    patience = scaled(120, 30) * SLOW      # one Python thread reads the bodies of all clients

    def client(number):
        with Connection(node.proxy, timeout=patience) as kept:
            while not done.is_set():
                # What lies in the queue of a listener that is closed has been taken, and by nobody: only a GET may be sent again.
                choices = [("GET", b""), ("POST", b"x" * 10_000), ("POST", b"y" * size)]
                method, body = choices[counts[number] % 3 if steady.is_set() else 0]
                answer = kept.request(method=method, body=body, host="x", headers=[("x-piko-endpoint", endpoint)])
                if answer.status != 200:
                    failures.append((method, len(body), answer.status, answer.body))
                counts[number] += 1
    with ThreadPoolExecutor(clients) as pool, ExitStack() as stack:
        stack.callback(done.set)      # or a failed wait would hang
        running = [pool.submit(client, number) for number in range(clients)]
        for _ in range(3):
            for change in (three[0].leave, three[0].start):
                steady.set()
                before = sum(counts.values())
                wait_until(lambda: sum(counts.values()) > before + 150, patience, "requests")
                steady.clear()
                # Each client must finish what it has begun, which may be a POST at an agent that is held up.
                begun = counts.copy()
                wait_until(lambda: all(counts[number] > begun[number] for number in range(clients)), patience, "the last of them")
                change()
        done.set()
        for one in running:
            one.result()
    assert not failures, failures[:5]


def test_tcp_connections_go_to_another_agent(new_node, service, real_agent, real_forward, peers, endpoint):
    """Nothing of the client's bytes is lost by that."""
    async def echo(stream):
        while data := await stream.read():
            await stream.write(data)
    node = new_node(workers=2)
    services = [service(echo, free_port()) for _ in range(2)]
    for one in services:
        real_agent(node.upstream, "tcp", endpoint, f"127.0.0.1:{one.port}", "--access-log.disable")
    forward = real_forward(node.proxy, endpoint)

    def echoed():
        with Connection(forward.address, timeout=20 * SLOW) as client:
            for size in (5, 100_000):
                client.send(bytes(size))
                assert client.read_exactly(size) == bytes(size)
    for _ in range(10):
        echoed()
    assert all(one.connections == 5 for one in services), [one.connections for one in services]
    peers.call(services[0].stop())
    for _ in range(10):
        echoed()
    assert services[1].connections == 15
    node.wait_log("an agent does not reach its service")


# ---- Clients that belong to an agent ----


@pytest.mark.parametrize("setup", [1, 2, "balancer"])
def test_affinity_by_cookie(gateway, endpoint, setup):
    node, three = gateway(setup, node_arguments=["--proxy.affinity", "cookie"])
    fields = [("x-piko-endpoint", endpoint)]
    owners = Counter()
    for _ in range(12):
        first = request(node.proxy, host="x", headers=fields)
        cookie = first.get("set-cookie")
        assert cookie.startswith("piko-agent-") and "; Path=/; HttpOnly; SameSite=Lax" in cookie
        owners[first.body] += 1
        mine = [*fields, ("Cookie", f"a=b; {cookie.split(';')[0]}; c=d")]
        for _ in range(4):
            answer = request(node.proxy, host="x", headers=mine)
            assert answer.body == first.body and not answer.has("set-cookie")
    assert set(owners.values()) == {4}, "new clients are shared out"
    # Its agent's service is gone: the client belongs to another one from then on.
    next(one for one in three if one.name.encode() == first.body).stop()
    answer = request(node.proxy, host="x", headers=mine)
    assert answer.status == 200 and answer.body != first.body and answer.get("set-cookie") != cookie


@pytest.mark.parametrize("setup", [2, "balancer"])
def test_affinity_by_address(gateway, endpoint, setup):
    node, _ = gateway(setup, node_arguments=["--proxy.affinity", "address"])
    owners = {source: many_from(node.proxy, endpoint, source) for source in (f"127.0.0.{last}" for last in range(1, 41))}
    assert all(len(names) == 1 for names in owners.values()), owners
    assert len(set.union(*owners.values())) == 3


def many_from(address, endpoint, source):
    """Who answers a client with this address."""
    names = set()
    for _ in range(4):
        with Connection(address, source=source) as client:
            names.add(client.request(host="x", headers=[("x-piko-endpoint", endpoint)]).body)
    return names


# ---- Health checks ----


CHECKS = ["--health.path", "/healthz", "--health.interval", "100ms", "--health.fall", "2", "--health.rise", "2"]


@pytest.mark.parametrize("setup", [2, "balancer"])
def test_health_checks(gateway, endpoint, setup):
    """An agent whose service says that it is not healthy gets no requests, and clients get 503 when there is no other."""
    node, (sick, well) = gateway(setup, 2, arguments=CHECKS)
    many(node.proxy, endpoint, 10, 2)
    sick.health = 500
    wait_until(lambda: node.logged("an agent's service is not healthy"), 10 * SLOW, node.tail)
    assert sick.agent.wait_log("service is not healthy")["err"] == "status 500"
    assert many(node.proxy, endpoint, 20, 4) == {well.name: 20}
    told = {one["service"] for one in status(node, "upstream/tunnels")["tunnels"]}
    assert told == {"ok", "unhealthy"}
    well.health = 503
    wait_until(lambda: len(node.logged("an agent's service is not healthy")) == 2, 10 * SLOW, node.tail)
    answer = request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint)])
    assert answer.status == 503 and b"no healthy upstream" in answer.body
    sick.health = 204
    wait_until(lambda: node.logged("an agent's service is healthy"), 10 * SLOW, node.tail)
    assert many(node.proxy, endpoint, 20, 4) == {sick.name: 20}


def test_no_request_before_the_first_check(new_node, replicas, real_agent, service, peers, endpoint):
    """A service that is ill from the start gets nothing while another agent can serve."""
    node = new_node(workers=2)
    [well] = replicas(node.upstream, 1)
    ill = Replica(service, peers, "ill")
    ill.health, ill.check_delay = 500, 0.3
    agent = real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{ill.port}", *CHECKS, wait=False)
    while not agent.logged("^connected$"):
        assert ask(node.proxy, endpoint) == well.name
    assert many(node.proxy, endpoint, 50, 4) == {well.name: 50}
    wait_until(lambda: Counter(one["service"] for one in status(node, "upstream/tunnels")["tunnels"]) == {"ok": 1, "unhealthy": 1}, 5 * SLOW)


def test_refused_agents_do_not_count(new_node, replicas, real_agent, endpoint):
    """One that the node had no room for is none of the endpoint's agents."""
    node = new_node(workers=1, arguments=["--upstream.limits.max-tunnels", "1"])
    [ill] = replicas(node.upstream, 1, arguments=[*CHECKS, "--connect.transport", "mux"])
    refused = real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{ill.port}", "--connect.transport", "mux", wait=False)
    refused.expected_errors = ["connect failed"]
    refused.wait_log("connect failed")
    ill.health = 500
    wait_until(lambda: node.logged("an agent's service is not healthy"), 10 * SLOW, node.tail)
    answer = request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint)])
    assert answer.status == 503 and b"no healthy upstream" in answer.body


def test_health_without_a_path(new_node, peers, service, real_agent, endpoint):
    """A connection will do."""
    node = new_node(workers=1)
    one = service(port=free_port())
    agent = real_agent(node.upstream, "tcp", endpoint, f"127.0.0.1:{one.port}", "--health.enabled", "--health.interval", "100ms", "--health.fall", "1",
                       "--health.rise", "1")
    wait_until(lambda: one.connections > 3, 10 * SLOW, "checks")
    assert not agent.logged("service is not healthy")
    peers.call(one.stop())
    agent.wait_log("service is not healthy")
    service(port=one.port)
    agent.wait_log("service is healthy")


def test_servers_that_do_not_know_of_health(python_server, real_agent, endpoint):
    holder, port = closed_port()
    with holder:
        agent = real_agent(python_server().upstream_address, "http", endpoint, f"127.0.0.1:{port}", "--health.enabled")
        agent.wait_log("the server does not support health checks")


@pytest.mark.parametrize("flags", [[], ["--health.enabled"]], ids=["unreachable", "unhealthy"])
def test_an_agent_that_comes_later_at_another_node_takes_over(clusters, peers, real_agent, service, endpoint, host, flags):
    near, far = clusters.start(2)
    down, up = service(port=free_port()), service()
    peers.call(down.stop())
    real_agent(near.upstream, "http", endpoint, down.port, *flags)
    with http1.Connection(near.proxy) as client:
        assert client.request(host=host).status in (502, 503)
        real_agent(far.upstream, "http", endpoint, up.port)
        wait_until(lambda: client.request(host=host).status == 200, 20 * SLOW, "the other node's agent", every=0.1)


def test_long_uploads_through_several_tcp_listeners(node, real_agent, service, endpoint, host):
    target = service()
    for _ in range(2):
        real_agent(node.upstream, "tcp", endpoint, target.port)
    for _ in range(4):
        assert request(node.proxy, "POST", headers=[("Connection", "close")], body=bytes(200_000), host=host).status == 200
    assert [len(one.body) for one in target.handler.requests] == [200_000] * 4
