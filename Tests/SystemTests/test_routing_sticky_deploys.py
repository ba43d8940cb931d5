"""Sticky sessions while replicas stop, start and upgrade, and behind shared caches (docs/load-sharing.md)."""

import contextlib
import json
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import agent_life
import support.library
import support.sticky
from agent_life import listeners
from clusters import counter, status, wait_all_active
from peer import agent as agents
from peer.http1 import Connection, request, response, wait_until
from peer.secure import connect_flags, like
from programs import BIN, SLOW
from support import haproxy, releases
from support.own_faults import frozen
from support.python_client import PythonLaptop
from support.reload import command, wait_for_generations
from support.sticky import DEADLINE, ENDPOINT, answers, clients_of, listener_notes

agent_file = agent_life.agent_file
library = support.library.start
replicas = support.sticky.replicas
site = support.sticky.site

# A request that waited this long would fail its test.
LONG_WAIT = f"{3 * DEADLINE}s"
USUAL_WAIT = 2
GUARD = ["--allow-ip", "198.51.100.0/24"]


def waits(nodes):
    return sum(counter(node, "piko_proxy_reconnect_waits_total") for node in nodes)


def connect_replica(site, peers, name, node):
    """An agent that keeps its listener's name, and never says that it stops."""
    handler = agents.Recorder(body=name.encode())
    agent = peers.call(agents.Agent.connect(node.upstream, ENDPOINT, handler, headers=[("x-piko-listener", name)]))
    site.callback(lambda: peers.call(agent.close()))
    return agent


def client_of(name, clients):
    return next(client for client in clients if clients[client] == name)


@contextlib.contextmanager
def visiting(clients, address):
    """Each client keeps asking. The dictionary has each client's answers, without repetitions."""
    seen = {client: [name] for client, name in clients.items()}
    stop = threading.Event()

    def visit(client, method):
        while not stop.wait(0.03):
            if (answer := client.ask(address, method)) != seen[client][-1]:
                seen[client].append(answer)

    with ThreadPoolExecutor(len(clients)) as pool:
        visits = [pool.submit(visit, client, ("GET", "POST")[index % 2]) for index, client in enumerate(clients)]
        try:
            yield seen
        finally:
            stop.set()
    for done in visits:
        done.result()


@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_nobody_waits_for_an_agent_that_stops(site, replicas, affinity):
    site = site(affinity, reconnect_wait=LONG_WAIT)
    running = {name: site.agent(replicas.port(name), at=node) for name, node in zip("abc", site.nodes, strict=True)}
    site.wait_listeners(3)
    clients = clients_of("abc", site)
    for name, left in ("a", "bc"), ("b", "c"):
        before = waits(site.nodes)
        running[name].send_signal(signal.SIGTERM)
        site.wait_listeners(len(left))
        assert answers(client_of(name, clients), site.nodes) <= set(left)
        assert waits(site.nodes) == before
    wait_until(lambda: not any(listener_notes(node, node, "stopped") for node in site.nodes), DEADLINE, "the notes to expire")


def test_a_listener_that_a_reload_removes_says_that_it_stops(site, replicas, agent_file):
    site = site("cookie", reconnect_wait=LONG_WAIT)
    other = ("other", replicas.port("other"))
    agent = agent_file(site.nodes[0].upstream, listeners((ENDPOINT, replicas.port("a")), other))
    site.agent(replicas.port("b"))
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    before = waits(site.nodes)
    agent.reload(listeners(other))
    site.wait_listeners(1)
    assert answers(client, site.nodes) == {"b"}
    assert waits(site.nodes) == before


@pytest.mark.parametrize("kind", ["python", "swift"])
def test_the_libraries_say_that_they_stop(clusters, library, replicas, tmp_path, kind):
    node = clusters.node(arguments=["--proxy.affinity", "cookie"])
    with PythonLaptop(tmp_path) as laptop:
        if kind == "python":
            application = laptop.start("http", ENDPOINT, replicas.port("a"), "--connect.url", node.upstream_url)
        else:
            application = library("serve", node.upstream_url)
        wait_until(lambda: listener_notes(node, node), DEADLINE, "the listener")
        # The note comes before the client has its answer, and so before it has a session to stop.
        if kind == "python":
            assert request(node.proxy, host=f"{ENDPOINT}.example.com").status == 200
            application.send_signal(signal.SIGTERM)
        else:
            application.tell("cancel")
        wait_until(lambda: listener_notes(node, node, "stopped"), DEADLINE, "its stop")
        if kind == "python":
            assert application.wait() == 0
        else:
            application.expect("ok")


@pytest.mark.parametrize("loss", ["connection", "node"])
@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_clients_wait_for_a_lost_replica_as_long_as_reconnect_wait_says(site, peers, affinity, loss):
    site = site(affinity, reconnect_wait=LONG_WAIT, timeout=LONG_WAIT)
    first, second, third = site.nodes
    lost = connect_replica(site, peers, "a", first)
    connect_replica(site, peers, "b", second)
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    if loss == "node":
        first.kill()
        wait_until(lambda: "unreachable" in str(status(second, "cluster/nodes")), DEADLINE, "the node's loss")
    else:
        peers.call(lost.close())
        site.wait_listeners(1)
    entries = site.nodes[1:] if loss == "node" else site.nodes
    with ThreadPoolExecutor(len(entries)) as pool:
        held = [pool.submit(client.ask, node.proxy) for node in entries]
        assert not wait(held, USUAL_WAIT + 1).done
        connect_replica(site, peers, "a", third)
        assert {one.result() for one in held} == {"a"}


def test_clients_wait_as_long_for_a_silent_replica(site, replicas):
    site = site("cookie", reconnect_wait=LONG_WAIT, timeout=LONG_WAIT)
    node = site.nodes[0]
    running = {name: site.agent(replicas.port(name), at=node) for name in "ab"}
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    with ThreadPoolExecutor(2) as pool:
        with frozen([running["a"].pid]):
            held = [pool.submit(client.ask, node.proxy)]
            node.wait_log("^an agent does not answer")
            held.append(pool.submit(client.ask, node.proxy))
            assert not wait(held, USUAL_WAIT + 1).done
        assert {one.result() for one in held} == {"a"}


def test_the_wait_for_a_crashed_agent_ends_before_the_timeout_unless_it_was_the_last(site, replicas):
    site = site("cookie", reconnect_wait=LONG_WAIT, timeout=f"{2 * SLOW}s")
    running = {name: site.agent(replicas.port(name), at=node) for name, node in zip("ab", site.nodes, strict=False)}
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    running["a"].kill()
    assert answers(client, site.nodes) == {"b"}

    assert running["b"].stop() == 0
    site.wait_listeners(0)
    before = waits(site.nodes)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(client.ask, site.nodes[2].proxy)
        wait_until(lambda: waits(site.nodes) > before, DEADLINE, "the request to wait")
        site.agent(replicas.port("c"))
        assert held.result() == "c"


def test_a_starting_replica_takes_no_waiting_client(site, peers):
    site = site("cookie")
    first, second, third = site.nodes
    connect_replica(site, peers, "a", first)
    connect_replica(site, peers, "b", second)
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    assert command(first, "drain")[0] == 0
    site.wait_listeners(1)
    before = waits(site.nodes)
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(client.ask, second.proxy)
        wait_until(lambda: waits(site.nodes) > before, DEADLINE, "the request to wait")
        connect_replica(site, peers, "c", second)
        site.wait_listeners(2)
        connect_replica(site, peers, "a", third)
        assert held.result() == "a"


@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_clients_stay_through_an_agents_reload_and_upgrade(site, replicas, agent_file, affinity):
    site = site(affinity)
    port = replicas.port("a")
    agent = agent_file(site.back.address, listeners((ENDPOINT, port)))
    site.agent(replicas.port("b"))
    site.wait_listeners(2)
    clients = clients_of("ab", site)
    with visiting(clients, site.front.address) as seen:
        for seconds in 20, 30:
            mark = agent.mark()
            agent.reload(listeners((ENDPOINT, port, f"timeout: {seconds}s")))
            agent.wait_line("^listener ended$", after=mark)
            assert not any(listener_notes(node, node, "stopped") for node in site.nodes)
            agent.wait_gone(agent.upgrade())
            assert not any(listener_notes(node, node, "stopped") for node in site.nodes)
    assert seen == {client: [name] for client, name in clients.items()}


@pytest.mark.also_tls
@pytest.mark.parametrize("transport", ["direct"])
def test_a_request_that_outwaits_the_routing_timeout_is_served(new_node, real_agent, replicas):
    timeout = 2 * SLOW
    node = new_node(arguments=["--proxy.timeout", f"{timeout}s", "--proxy.reconnect-wait", LONG_WAIT])
    assert real_agent(node.upstream, "http", ENDPOINT, replicas.port("a")).stop() == 0
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(Connection(node.proxy, timeout=DEADLINE)) for _ in range(8)]
        for client in held:
            client.send(f"GET / HTTP/1.1\r\nHost: {ENDPOINT}.example.com\r\n\r\n")
        assert held[-1].silent(timeout + 0.5)
        real_agent(node.upstream, "http", ENDPOINT, replicas.port("b"))
        assert {client.read_response().body for client in held} == {b"b"}


def test_every_wait_ends(site, replicas):
    site = site("cookie", reconnect_wait="3s", timeout="1s")
    running = [site.agent(replicas.port(name)) for name in "ab"]
    site.wait_listeners(2)
    client = client_of("a", clients_of("ab", site))
    for agent in running:
        agent.kill()
    site.wait_listeners(0)
    assert all(answer.startswith("502 ") for answer in answers(client, site.nodes))


def listener_numbers(node, other):
    return {re.findall(r"//listener \w+ (\w+)", json.dumps(note))[0] for note in listener_notes(node, other)}


@pytest.mark.parametrize("transport", ["mux"])
def test_many_replicas_with_guards_are_told_apart_and_too_many_are_a_problem(clusters, agent_file, replicas):
    node = clusters.node(workers=2, arguments=["--proxy.affinity", "address"])
    row = (ENDPOINT, replicas.port("a"), "allow_ip: [127.0.0.0/8]")

    def problems():
        return [one for one in status(node, "problems")["problems"] if "more than 256 tunnels" in one["text"]]

    agent_file(node.upstream, listeners(*256 * [row]))
    wait_until(lambda: len(listener_notes(node, node)) == 256, DEADLINE, "the listeners", 0.1)
    # One collision has a chance of 0.8 %. With eight bits, there would be about ninety.
    assert len(listener_numbers(node, node)) > 250
    assert request(node.proxy, host=f"{ENDPOINT}.example.com").body == b"a"
    assert not problems()

    surplus = agent_file(node.upstream, listeners(row))
    assert [one["endpoint"] for one in wait_until(problems, DEADLINE, "the problem")] == [ENDPOINT]
    assert surplus.stop() == 0
    wait_until(lambda: not problems(), DEADLINE, "the problem's end")


@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("transport", ["mux"])
def test_only_a_response_with_the_cookie_is_private(clusters, tunnel):
    shared = "public, max-age=60"
    rules = [
        {"match": "service", "affinity": "cookie"},
        {"match": "rule", "affinity": "cookie", "response_headers": {"set": {"cache-control": shared}}},
        {"match": "address", "affinity": "address"},
    ]
    nodes = clusters.start(2, config=json.dumps({"endpoints": rules, "cluster.gossip.secret_keys": ["the key of the cluster"]}))
    for rule in rules:
        tunnel(nodes[0], agents.Recorder(lambda _: response(headers=[("Cache-Control", shared)])), name=rule["match"])
    wait_until(lambda: len(listener_notes(nodes[1], nodes[0])) == len(rules), DEADLINE, "the listeners")

    def ask(node, name, cookie=""):
        answer = request(node.proxy, host=f"{name}.example.com", headers=[("Cookie", cookie)])
        return answer.get("set-cookie"), sorted(answer.all("cache-control"))

    for node in 4 * nodes:
        assert ask(node, "address") == (None, [shared])
        for name in "service", "rule":
            cookie, caching = ask(node, name)
            assert caching == ["private", shared]
            assert ask(node, name, cookie.split(";")[0]) == (None, [shared])


@pytest.mark.soak
@pytest.mark.skipif(haproxy.PROGRAM is None, reason="haproxy is not installed (script/soak installs it)")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("affinity, proxy", [("cookie", {}), ("cookie", {"reconnect_wait": "45s"}), ("address", {"reconnect_wait": "45s"})])
def test_ten_rolling_deploys_behind_haproxy_fail_no_request(site, replicas, program, affinity, proxy):
    site = site(affinity, **proxy)
    balancer = haproxy.Haproxy(site.nodes)
    site.callback(balancer.stop)
    front, back = (like(site.nodes[0].proxy, balancer.addresses[name, "tcp"]) for name in ("clients", "agents"))

    def start(name):
        agent = program("agent", "http", ENDPOINT, replicas.port(name), *connect_flags(back))
        agent.wait_log("^connected$")
        return agent

    running = {name: start(name) for name in ("a0", "b0", "c0")}
    site.wait_listeners(3)
    with visiting(clients_of(list(running), site), front) as seen:
        for deploy in range(1, 11):
            for old in list(running):
                running[f"{old[0]}{deploy}"] = start(f"{old[0]}{deploy}")
                staying = {client: len(names) for client, names in seen.items() if names[-1] != old}
                assert running.pop(old).stop() == 0
                wait_until(lambda: all(names[-1] in running for names in seen.values()), DEADLINE, lambda: str([*seen.values()]))
                # A new replica takes its share of the addresses.
                assert affinity == "address" or staying == {client: len(seen[client]) for client in staying}
    assert [name for names in seen.values() for name in names if not re.fullmatch(r"[abc]\d+", name)] == []


@pytest.mark.soak
@pytest.mark.also_tls
@pytest.mark.timeout(1_800)
def test_guarded_replicas_keep_their_clients_through_an_upgrade_from_the_previous_release(site, replicas):
    old = releases.built(releases.PREVIOUS)
    site = site("cookie", programs=old)

    def switch(node, programs):
        code, text = command(node, "upgrade", "--binary", programs / "piko")
        assert code == 0, text
        wait_for_generations(node, 1)
        wait_all_active(site.nodes)

    def reconnect_all():
        for node in site.nodes:
            site.drain(node)
            site.wait_listeners(2)

    for name in "ab":
        site.agent(replicas.port(name), *GUARD)
    site.wait_listeners(2)
    clients = clients_of("ab", site)
    with visiting(clients, site.front.address) as seen:
        for nodes in site.nodes[:2], site.nodes[2:]:
            for node in nodes:
                switch(node, BIN)
            reconnect_all()
    assert seen == {client: [name] for client, name in clients.items()}

    # An agent refuses every request of a worker that does not know about its guard.
    for node in site.nodes:
        switch(node, old)
    assert {answer for client in clients for answer in answers(client, site.nodes)} <= {"a", "b"}
