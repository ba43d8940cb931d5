"""Endpoints that are asked for by a name which is not exactly theirs: hosts have no case, and a client may know nothing of tenants."""

import itertools

import pytest

import abilities
from clusters import status
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.forward import TcpTunnel
from support.own_faults import frozen
from support.tenants import KEYS, TENANTS, agent, of  # noqa: F401
from support.tokens import SECRET, bearer, token

pytestmark = [pytest.mark.parametrize("backend", abilities.backends()[:1], indirect=True, scope="session")]
INFERRED = TENANTS + "proxy:\n  infer_tenant: true\n"
once = pytest.mark.parametrize("transport", ["direct"])


def named(name):
    return agents.Recorder(body=name.encode())


def ask(node, name, headers=(), method="GET"):
    """Who answers a client that is at some worker, or the status."""
    answer = request(node.proxy, method, host=f"{name}.example.com", headers=headers)
    return answer.body.decode() if answer.status == 200 else answer.status


def every(node, name, count=9, **options):
    return {ask(node, name, **options) for _ in range(count)}


def test_hosts_have_no_case(new_node, tunnel, endpoint, transport):
    """Wherever the client and the agent are. The header says exactly which endpoint is meant."""
    node = new_node(workers=3)
    tunnel(node, named("capital"), name=f"My-{endpoint}")
    tunnel(node, named("small"), name=endpoint)
    for name in (f"my-{endpoint}", f"MY-{endpoint}", f"My-{endpoint}"):
        assert every(node, name) == {"capital"}
    assert every(node, endpoint.upper()) == {"small"}
    assert every(node, "x", headers=[("x-piko-endpoint", f"my-{endpoint}")], count=3) == {502}
    assert every(node, "x", headers=[("x-piko-endpoint", f"My-{endpoint}")], count=3) == {"capital"}
    with Connection(node.proxy) as client:
        for name in (f"my-{endpoint}", endpoint, f"my-{endpoint}", f"MY-{endpoint}") * 3:
            answer = client.request("POST", host=f"{name}.example.com", body=b"x" * 100_000)
            assert answer.body == (b"small" if name == endpoint else b"capital")


@once
def test_exactly_the_name_comes_first(new_node, tunnel, peers, endpoint, transport):
    """While endpoints whose names differ only in case come and go."""
    node = new_node(workers=3, arguments=["--proxy.reconnect-wait", "500ms"])
    names = [f"shop-{endpoint}", f"Shop-{endpoint}", f"SHOP-{endpoint}"]
    open_agents = {}
    for order in itertools.permutations(names):
        for name in order:
            open_agents[name] = tunnel(node, named(name), name=name)
            assert all(every(node, one, count=4) == {one} for one in open_agents)
            # In a letter that none of them has: all workers choose the same, small letters first.
            assert every(node, f"sHOP-{endpoint}") == {max(open_agents)}
        for name in order:
            peers.call(open_agents.pop(name).close())
            if open_agents:
                wait_until(lambda: every(node, name, count=4) == {max(open_agents)}, 10 * SLOW, "another one answers")  # noqa: B023
        # Until the node has noticed the last one's end, that name may win over those of the next round.
        wait_until(lambda: status(node, "upstream/endpoints") == {}, 10 * SLOW, "no endpoint left")


@once
def test_requests_wait_for_an_agent_of_another_case(new_node, tunnel, peers, endpoint, transport):
    node = new_node(workers=2, arguments=["--proxy.reconnect-wait", "20s"])
    first = tunnel(node, named("first"), name=f"My-{endpoint}")
    assert every(node, f"my-{endpoint}") == {"first"}
    peers.call(first.close())
    with Connection(node.proxy, timeout=30 * SLOW) as client:
        client.send(f"GET / HTTP/1.1\r\nHost: my-{endpoint}.example.com\r\n\r\n")
        tunnel(node, named("second"), name=f"My-{endpoint}")
        assert client.read_response().body == b"second"


@pytest.mark.parametrize("keys", [[], ["--cluster.gossip.secret-keys", "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="]], ids=["no keys", "keys"])
@once
def test_hosts_have_no_case_across_nodes(clusters, tunnel, peers, endpoint, transport, keys):
    first, second = clusters.start(2, workers=2, arguments=keys)
    mine = tunnel(second, named("second"), name=f"My-{endpoint}")
    wait_until(lambda: every(first, f"my-{endpoint}") == {"second"}, 10 * SLOW, "the other node's endpoint")
    exact = tunnel(second, named("exact"), name=f"my-{endpoint}")
    wait_until(lambda: every(first, f"my-{endpoint}") == {"exact"}, 10 * SLOW, "the other node's endpoint of exactly that name")
    assert every(second, f"mY-{endpoint}") == every(first, f"mY-{endpoint}") == {"exact"}
    peers.call(exact.close())
    wait_until(lambda: every(first, f"my-{endpoint}") == {"second"}, 10 * SLOW, "the one that is left")
    peers.call(mine.close())


@once
def test_tokens_are_for_the_real_name(new_node, tunnel, endpoint, transport):
    node = new_node(workers=3, config=f'proxy:\n  auth:\n    hmac_secret_key: "{SECRET}"\n')
    tunnel(node, named("capital"), name=f"My-{endpoint}")
    good, other = (bearer(token(endpoints=[name])) for name in (f"My-{endpoint}", f"my-{endpoint}"))
    assert every(node, f"my-{endpoint}", headers=good) == {"capital"}
    assert every(node, f"my-{endpoint}", headers=other) == {401}
    assert every(node, f"my-{endpoint}") == {401}
    # A request without a token starts no search, so it costs the supervisor nothing.
    with Connection(node.proxy, 10 * SLOW) as stranger:
        assert stranger.request(host="first.example.com").status == 401
        with frozen([node.process.pid]):
            assert stranger.request(host="second.example.com").status == 401


@once
def test_the_only_tenant_that_has_it(new_node, agent, endpoint, transport):  # noqa: F811
    """Without a tenant's name, by host, header and path; with two such tenants nobody is served, and the log says why."""
    node = new_node(workers=3, config=INFERRED)
    agent(node, "acme")
    agent(node, "acme", named("capital"), name=f"My-{endpoint}")
    assert every(node, endpoint) == every(node, "x", headers=[("x-piko-endpoint", endpoint)]) == {"acme"}
    assert every(node, f"my-{endpoint}") == {"capital"}
    assert every(node, f"none-{endpoint}", count=2) == {502}
    assert every(node, endpoint, headers=of("beta"), count=2) == {502}
    agent(node, "beta")
    assert every(node, endpoint) == {502}
    assert every(node, endpoint, headers=of("acme")) == {"acme"} and every(node, endpoint, headers=of("beta")) == {"beta"}
    node.wait_log("^several tenants have the endpoint", **{"endpoint-id": endpoint})
    assert wait_until(lambda: node.logged("^request$", reason="several tenants have the endpoint, and the request names none"), what="the reason")


@once
def test_tcp_to_the_only_tenant_that_has_it(new_node, peers, endpoint, transport):
    node = new_node(workers=3, config=INFERRED)
    headers = [*of("acme"), *bearer(token(KEYS["acme"]))]
    echo = peers.call(agents.Agent.connect(node.upstream, endpoint, agents.echo, headers=headers, transport=transport))
    for _ in range(6):
        client = TcpTunnel(node, endpoint)
        client.send(b"hello")
        assert client.read_exactly(5) == b"hello"
        client.connection.close()
    peers.call(echo.close())


@once
def test_tokens_of_a_tenant_that_was_not_named(clusters, agent, endpoint, transport):  # noqa: F811
    """They are judged as that tenant's, also when another node has it."""
    config = INFERRED.replace("public: true", f'proxy_auth: {{hmac_secret_key: "{SECRET}"}}', 1)
    first, second = clusters.start(2, workers=2, config=config)
    agent(second, "acme")
    good = bearer(token())
    wait_until(lambda: every(first, endpoint, headers=good) == {"acme"}, 10 * SLOW, "the other node's endpoint")
    assert every(second, endpoint, headers=good) == {"acme"}
    for node in (first, second):
        assert every(node, endpoint) == every(node, endpoint, headers=bearer(token(KEYS["acme"]))) == {401}


@once
def test_tenants_are_named_by_default(new_node, agent, endpoint, transport):  # noqa: F811
    node = new_node(config=TENANTS)
    agent(node, "acme")
    assert every(node, endpoint, count=3) == {502}
