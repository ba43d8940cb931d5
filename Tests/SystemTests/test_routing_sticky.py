"""A sticky client keeps its agent, and a request that crashes its handler harms nobody else."""

import contextlib
import os
import signal

import pytest
from peer import http1
from peer.http1 import Connection, readable, request, response, wait_until
from programs import SLOW
from support.reload import changed, command, wait_for_generations

COOKIES = ["--proxy.affinity", "cookie"]


class Shop:
    """Replicas that say their number. They close the connection in place of an answer to /broken."""

    def __init__(self, service, real_agent, endpoint):
        self.service, self.real_agent, self.endpoint = service, real_agent, endpoint
        self.agents, self.dropped, self.dead = [], [], set()

    def add(self, node, count, kind="http"):
        for _ in range(count):
            port = self.service(self.handler(len(self.agents))).port
            self.agents.append(self.real_agent(node.upstream, kind, self.endpoint, port, "--grace-period", "1s"))

    def handler(self, number):
        async def serve(stream):
            while "/broken" not in (message := await http1.read_message(stream)).start and number not in self.dead:
                if message.has("upgrade"):
                    await stream.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
                    return
                await stream.write(response(500 if "/error" in message.start else 200, body=b"%d" % number))
            self.dropped.append(number)
        return serve

    def ask(self, node, cookie="", target="/", headers=()):
        return request(node.proxy, target=target, headers=[("x-piko-endpoint", self.endpoint), ("Cookie", cookie), *headers])


@pytest.fixture
def shop(service, real_agent, endpoint):
    return Shop(service, real_agent, endpoint)


def cookie_of(answer):
    return answer.get("set-cookie").split(";")[0]


def test_the_cookie_survives_moves_and_reconnects(new_node, shop, endpoint):
    node = new_node(arguments=COOKIES)
    shop.add(node, 3)
    first = [shop.ask(node) for _ in range(6)]
    changed(node, "new workers")
    wait_for_generations(node, 1)
    assert [shop.ask(node, cookie_of(one)).body for one in first[::-1]] == [one.body for one in first[::-1]]
    assert command(node, "disconnect", "--endpoint", endpoint)[0] == 0
    wait_until(lambda: all(len(one.logged("^connected$")) == 2 for one in shop.agents), 20 * SLOW, "the new tunnels")
    for one in first[::2] * 2:
        assert shop.ask(node, cookie_of(one)).body == one.body


@pytest.mark.parametrize("transport", ["direct"])
def test_each_endpoint_has_its_cookie(new_node, shop, service, real_agent):
    node = new_node(arguments=COOKIES)
    shop.add(node, 3)
    real_agent(node.upstream, "http", "other", service().port)
    first = shop.ask(node)
    name, value = cookie_of(first).split("=")
    other = cookie_of(request(node.proxy, host="other.example.com"))
    assert not other.startswith(name + "=")
    for cookie in (f"{other}; {name}={value}", f"piko-agent=1; {name}={value}", f"{name}=1-1; {name}={value}"):
        assert {shop.ask(node, cookie).body for _ in range(4)} == {first.body}


@pytest.mark.also_tls
@pytest.mark.parametrize("transport", ["direct"])
def test_the_cookie_comes_with_every_response_and_follows_the_clients_scheme(clusters, shop, security):
    nodes = clusters.start(2, arguments=[*COOKIES, "--proxy.affinity-same-site", "none"])
    shop.add(nodes[0], 2)
    wait_until(lambda: shop.ask(nodes[1]).status == 200, 10 * SLOW, "the route")
    secure = "; SameSite=None; Secure; Partitioned"
    for node in nodes:
        upgrade = shop.ask(node, headers=[("Connection", "Upgrade"), ("Upgrade", "websocket")])
        for answer, status in ((upgrade, 101), (shop.ask(node, target="/error"), 500)):
            assert answer.status == status and answer.get("set-cookie").endswith(secure if security == "tls" else "; SameSite=Lax")
        assert shop.ask(node, headers=[("X-Forwarded-Proto", "https")]).get("set-cookie").endswith(secure)
        assert shop.ask(node, headers=[("X-Forwarded-Proto", "http")]).get("set-cookie").endswith("; SameSite=Lax")


@pytest.mark.parametrize("kind", ["http", "tcp"])
def test_a_request_runs_at_most_three_times(clusters, shop, kind):
    nodes = clusters.start(3, workers=2)
    shop.add(nodes[0], 3, kind)
    shop.add(nodes[1], 2, kind)
    wait_until(lambda: shop.ask(nodes[2]).status == 200, 10 * SLOW, "the route")
    for node in nodes * 3:
        with Connection(node.proxy) as client:
            fields = [("x-piko-endpoint", shop.endpoint)]
            assert {client.request(headers=fields).status for _ in range(12)} == {200}
            shop.dropped.clear()
            answer = client.request(target="/broken", headers=fields)
        assert (answer.status, answer.get("x-piko-cause")) == (502, "service_disconnected")
        assert 1 <= len(shop.dropped) <= 3
    assert not any(node.logged("does not reach its service") for node in nodes)


def test_broken_requests_move_no_sticky_client(new_node, shop):
    node = new_node(arguments=COOKIES)
    shop.add(node, 3)
    first = [shop.ask(node) for _ in range(3)]
    for one in first:
        for _ in range(4):
            assert shop.ask(node, cookie_of(one), "/broken").status == 502
        assert shop.ask(node, cookie_of(one)).body == one.body


@pytest.mark.parametrize("affinity", ["off", "address"])
def test_services_that_drop_every_request_are_skipped(new_node, shop, affinity):
    """As a container's published port does while the container is down."""
    # A sibling doesn't say which agents it tried, so with several workers one of the three runs may be wasted.
    node = new_node(workers=1, arguments=["--proxy.affinity", affinity])
    shop.add(node, 3)
    shop.dead |= {0, 1}
    for source in range(1, 41):
        with Connection(node.proxy, source=f"127.0.0.{source}") as client:
            assert client.request(headers=[("x-piko-endpoint", shop.endpoint)]).body == b"2"
    assert node.wait_log("an agent does not reach its service")


def test_a_client_whose_agent_has_left_avoids_a_service_that_drops_every_request(new_node, shop):
    node = new_node(workers=1, arguments=COOKIES)
    shop.add(node, 1)
    cookie = cookie_of(shop.ask(node))
    shop.add(node, 2)
    assert shop.agents[0].stop() == 0
    shop.dead.add(1)

    def is_spared():
        shop.dropped.clear()
        assert [shop.ask(node, cookie).body for _ in range(6)] == [b"2"] * 6
        return not shop.dropped

    wait_until(is_spared, 20 * SLOW, "requests that avoid the failing service")


@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("transport", ["mux"])
def test_relayed_requests_that_queue_up_keep_their_agents(new_node, shop):
    node = new_node(arguments=COOKIES)
    shop.add(node, 6)
    first = [shop.ask(node) for _ in range(6)][::-1] * 2
    for worker in node.workers():
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Connection(node.proxy)) for _ in first]
            os.kill(worker, signal.SIGSTOP)
            for client, one in zip(clients, first):
                client.send(f"GET / HTTP/1.1\r\nHost: {shop.endpoint}.example.com\r\nCookie: {cookie_of(one)}\r\n\r\n")
            readable([client.socket for client in clients], 0.1)
            os.kill(worker, signal.SIGCONT)
            assert [client.read_response().body for client in clients] == [one.body for one in first]
