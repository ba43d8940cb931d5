"""A sticky client keeps its replica, whichever node it enters at (docs/load-sharing.md)."""

import contextlib
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import support.joined
import support.sticky
from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW
from support.domain import piko, succeeds
from support.joined import joined  # noqa: F401
from support.own_faults import frozen
from support.reload import command, configure
from support.sticky import DEADLINE, ENDPOINT, Client, answers, clients_of, listener_notes

MODES = ["cookie", "address"]
replicas = support.sticky.replicas
site = support.sticky.site


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "affinity, tenant, security",
    [
        ("cookie", "acme", "tls"),
        ("address", None, "plain"),
        pytest.param("cookie", None, "plain", marks=pytest.mark.soak),
        pytest.param("address", "acme", "tls", marks=pytest.mark.soak),
    ],
)
def test_no_client_changes_its_replica_when_nodes_upgrade_drain_and_restart(site, replicas, affinity, tenant):
    site = site(affinity, tenant)
    for name in "ab":
        site.agent(replicas.port(name), "--connect.transport", "direct")
    site.wait_listeners(2)
    clients = clients_of("ab", site)
    stop = threading.Event()

    def visit(client):
        seen = set()
        while not stop.wait(0.05):
            # A node that stops may close a connection that the balancer has just opened.
            with contextlib.suppress(ConnectionError, EOFError):
                seen.add(client.ask(site.front.address))
        return seen

    def check():
        assert {client: answers(client, site.nodes) for client in clients} == {client: {name} for client, name in clients.items()}

    with ThreadPoolExecutor(len(clients)) as pool:
        visits = [pool.submit(visit, client) for client in clients]
        try:
            site.disturb(check)
        finally:
            stop.set()
    assert [visit.result() for visit in visits] == [{name} for name in clients.values()]


@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("transport", ["direct", "mux"])
def test_sticky_requests_during_a_handover_starve_no_replica(site, replicas, transport):
    site = site("cookie")
    node = site.nodes[0]
    for name in "ab":
        site.agent(replicas.port(name), "--connect.transport", transport, at=node)
    site.wait_listeners(2)
    clients = clients_of("ab", site)

    def new_visitors():
        return {Client(1, site.headers).ask(node.proxy) for _ in range(8)}

    for _ in range(4):
        assert command(node, "reload", "--new-workers")[0] == 0
        # A crowd finds no idle data connections, so workers relay its requests.
        with ThreadPoolExecutor(16) as pool:
            assert list(pool.map(lambda client: client.ask(node.proxy), 40 * [*clients])) == 40 * [*clients.values()]
        wait_until(lambda: new_visitors() == {"a", "b"}, 10 * SLOW, "new visitors at both replicas")


@pytest.mark.parametrize("affinity", MODES)
def test_only_the_clients_of_a_failed_replica_move(site, replicas, affinity):
    site = site(affinity)
    health = ["--health.path", "/health", "--health.interval", "200ms", "--health.fall", "1", "--health.rise", "1"]
    first, second, _ = site.nodes
    running = {name: site.agent(replicas.port(name), *health, at=node) for name, node in zip("abc", (first, first, second), strict=True)}
    site.wait_listeners(3)
    clients = clients_of("abc", site)

    def check(failed):
        for client, name in clients.items():
            [now] = answers(client, site.nodes)
            assert now in set("abc") - set(failed) if name in failed else now == name
            clients[client] = now

    replicas.sick.add("c")
    second.wait_log("an agent's service is not healthy")
    check("c")
    assert running["a"].stop() == 0
    check("ac")
    replicas.sick.add("b")
    first.wait_log("an agent's service is not healthy")
    assert answers(next(iter(clients)), site.nodes) == {"503 service_unhealthy"}


@pytest.mark.parametrize("affinity", MODES)
def test_the_clients_of_a_killed_node_fail_over(site, replicas, affinity):
    site = site(affinity)
    for name, node in zip("ab", site.nodes, strict=False):
        site.agent(replicas.port(name), at=node)
    site.wait_listeners(2)
    clients = clients_of("ab", site)
    site.nodes[0].kill()
    assert {answer for client in clients for answer in answers(client, site.nodes[1:])} == {"b"}


def test_other_nodes_wait_longer_for_a_replica_whose_node_drains(site, replicas):
    site = site("cookie")
    draining, other, _ = site.nodes
    leaving = site.agent(replicas.port("a"), at=draining)
    site.agent(replicas.port("b"), at=other)
    site.wait_listeners(2)
    client = next(client for client, name in clients_of("ab", site).items() if name == "a")
    assert command(draining, "drain")[0] == 0
    leaving.kill()
    wait_until(lambda: not listener_notes(other, draining), DEADLINE, "the replica to be gone")
    # The wait is 10 s after a drain, and otherwise 2 s.
    with pytest.raises(TimeoutError):
        request(other.proxy, headers=list(client.headers.items()), timeout=3)


@pytest.mark.soak
@pytest.mark.parametrize("affinity", MODES)
def test_a_node_passes_no_request_to_a_replica_that_it_knows_to_be_silent(site, replicas, affinity):
    site = site(affinity)
    running = {name: site.agent(replicas.port(name), at=node) for name, node in zip("ab", site.nodes, strict=False)}
    site.wait_listeners(2)
    client = next(client for client, name in clients_of("ab", site).items() if name == "a")

    def ask(node, timeout):
        with contextlib.suppress(TimeoutError):
            return request(node.proxy, headers=list(client.headers.items()), timeout=timeout).body

    with frozen([running["a"].pid]):
        wait_until(lambda: ask(site.nodes[0], 1) == b"b", DEADLINE, "the replica's own node to fail over")
        assert [ask(node, 3) for node in site.nodes[1:]] == [b"b", b"b"]


def test_malformed_cookies_are_ignored_and_original_agents_are_sticky(site, replicas, peers):
    site = site("cookie")
    for name, node in zip("ab", site.nodes, strict=False):
        agent = peers.call(agents.Agent.connect(node.upstream, ENDPOINT, agents.Recorder(body=name.encode())))
        site.callback(lambda agent=agent: peers.call(agent.close()))
    site.wait_listeners(2)
    for client, name in clients_of("ab", site).items():
        assert answers(client, site.nodes) == {name}
    key = client.headers["Cookie"].split("=")[0]
    for value in "", "-", "zz-1", "1" * 5_000, "0-0", "ffffffff-ffffffff", "\xff":
        client.headers["Cookie"] = f"{key}={value}"
        assert answers(client, site.nodes) in ({"a"}, {"b"})


def test_endpoints_without_affinity_cost_no_gossip(clusters, program, replicas):
    rules = [{"match": "off-*", "affinity": "off"}]
    config = {"endpoints": rules, "proxy": {"affinity": "cookie"}}
    node = clusters.node(config=json.dumps(config))
    for name in "off-one", "on":
        program("agent", "http", name, replicas.port(name), "--connect.url", node.upstream_url).wait_log("^connected$")
        assert request(node.proxy, host=f"{name}.example.com").has("set-cookie") == (name == "on")
    assert len(listener_notes(node, node)) == 1
    configure(node, json.dumps({**config, "proxy": {}}))
    assert command(node, "reload")[0] == 0
    assert listener_notes(node, node) == []
    configure(node, json.dumps({"endpoints": [{"match": "on", "affinity": "sticky"}]}))
    code, text = command(node, "reload")
    assert code == 1 and "is not off, address or cookie" in text
    node.expected_errors.append("is not off, address or cookie")


def share(program, replicas, places):
    token = places[0].invite("ada")
    for name, node in zip("ab", places, strict=True):
        program("agent", "http", "ada-web", replicas.port(name), *node.agent_flags(token)).wait_log("^connected$")


def roam(client, nodes):
    return {client.take(node.get("ada-web", headers=list(client.headers.items()))) for node in nodes for _ in range(3)}


def test_piko_rules_sets_affinity_beside_the_guards(joined, program, replicas):  # noqa: F811
    nodes = joined(2).nodes
    share(program, replicas, nodes)
    control = nodes[0].control

    def is_sticky():
        return len(roam(Client(1, {}), nodes)) == 1

    assert "is now: no guard (affinity: cookie)" in succeeds("rules", "add", "ada-web", "--affinity", "cookie", "-o", "table", *control)
    wait_until(is_sticky, DEADLINE, "affinity")
    succeeds("rules", "add", "ada-*", "--affinity", "off", *control)
    succeeds("rules", "add", "ada-web", "--allow-ip", "127.0.0.0/8", *control)
    assert "an address in 127.0.0.0/8 (affinity: cookie)" in succeeds("rules", "list", *control)
    wait_until(is_sticky, DEADLINE, "the longer pattern to win")
    assert "must be off, address or cookie" in piko("rules", "add", "ada-web", "--affinity", "sticky", *control).stderr
    assert "would lose all its guards" in piko("rules", "set", "ada-web", "--affinity", "address", *control).stderr
    assert "an address in 127.0.0.0/8 (affinity: cookie)" in succeeds("rules", "list", *control)
    replaced = piko("rules", "set", "ada-web", "--allow-ip", "127.0.0.0/9", "-o", "table", *control)
    assert replaced.returncode == 0 and "to keep it, give --affinity cookie" in replaced.stderr
    succeeds("rules", "remove", "ada-web", *control)
    wait_until(lambda: roam(Client(1, {}), nodes) == {"a", "b"}, DEADLINE, "no affinity")
