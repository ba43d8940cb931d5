"""Whom a service sees as its client."""

import contextlib

import pytest

from clusters import Balancer
from peer.agent import Recorder
from peer.http1 import Connection, request, response, wait_until
from peer.http2 import Peer, head
from peer.secure import connect_flags
from programs import Program, metric
from support import releases
from support.domain import DEADLINE
from support.fleets import CLUSTER_KEY
from support.inspected import INSPECT, Inspector
from support.load import Load
from support.ports import free_port
from support.reload import changed, wait_for_generations

JUDGED = ["--trusted-proxies", "none"]
FORGED = [("X-Real-IP", "192.0.2.6"), ("Forwarded", "for=192.0.2.6"), ("x-piko-credential", f"visitor {'0' * 32} 192.0.2.6    -")]


@pytest.fixture
def transport():
    return "direct"


@pytest.fixture
def recorder():
    return Recorder(lambda _: response())


def told(seen):
    return seen.all("x-forwarded-for"), seen.all("x-real-ip")


def named(visitor):
    return [f"{visitor}, {visitor}"], [visitor]


@pytest.mark.parametrize("transport", ["direct", "mux"])
@pytest.mark.parametrize("key", [CLUSTER_KEY, []], ids=["keyed", "keyless"])
def test_the_visitor_is_named_by_default_at_any_worker_and_node(clusters, real_agent, service, recorder, endpoint, host, key, transport):
    first, second = clusters.start(2, arguments=[*JUDGED, *key], workers=2)
    real_agent(first.upstream, "http", endpoint, service(recorder).port)
    wait_until(lambda: request(second.proxy, host=host).status == 200, DEADLINE, second.tail)
    with contextlib.ExitStack() as stack:
        sources = [f"127.0.1.{number}" for number in (1, 2, 10, 200)]
        clients = [(source, stack.enter_context(Connection(node.proxy, DEADLINE, source=source))) for node in (first, second) for source in sources]
        for method in "GET", "GET", "POST":
            for source, client in clients:
                assert client.request(method, "/", [*FORGED, ("X-Forwarded-For", "192.0.2.6")], host=host).status == 200
                seen = recorder.requests[-1]
                assert told(seen) == named(source)
                assert seen.get("forwarded").startswith(f"for={source};") and not seen.has("x-piko-credential")
    for node in first, second:
        with Peer(node.proxy) as peer:
            assert peer.request(head(host)).status == 200
            assert told(recorder.requests[-1]) == named("127.0.0.1")


@pytest.mark.parametrize("server_flags, agent_flags", [([], []), (["--proxy.affinity", "address"], []), ([], ["--allow-ip", "::/0", "--allow-ip", "0.0.0.0/0"])])
def test_a_trusted_proxys_list_keeps_its_length(new_node, real_agent, service, recorder, endpoint, host, server_flags, agent_flags):
    node = new_node(arguments=["--trusted-proxies", "127.0.0.1", *server_flags])
    inspector = Inspector(real_agent(node.upstream, "http", endpoint, service(recorder).port, *agent_flags, *INSPECT))
    with Connection(node.proxy, DEADLINE) as proxy:
        for visitor in "203.0.113.7", "2001:db8::7":
            assert proxy.request("GET", "/", [*FORGED, ("X-Forwarded-For", f"192.0.2.6, {visitor}")], host=host).status == 200
            assert told(recorder.requests[-1]) == ([f"192.0.2.6, {visitor}, 127.0.0.1, {visitor}"], [visitor])
    inspector.finished(1)
    inspector.replay(1)
    assert told(recorder.requests[-1]) == told(recorder.requests[0])


@pytest.mark.parametrize("server_flags", [[], ["--proxy.affinity", "address"]])
def test_a_proxy_that_names_its_visitor_only_in_real_ip_is_not_taken_for_the_visitor(new_node, real_agent, service, recorder, endpoint, host, server_flags):
    node = new_node(arguments=["--trusted-proxies", "127.0.0.1", *server_flags])
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    for source, expected in ("127.0.0.1", "203.0.113.7"), ("127.0.1.2", "127.0.1.2"):
        with Connection(node.proxy, DEADLINE, source=source) as client:
            for headers, real_ip in ([("X-Real-IP", "203.0.113.7")], expected), ([], source):
                assert client.request("GET", "/", headers, host=host).status == 200
                assert recorder.requests[-1].all("x-real-ip") == [real_ip]


@pytest.mark.parametrize("server_flags, agent_flags", [([], []), (["--proxy.affinity", "address"], []), (JUDGED, ["--forwarded-for", "server"])])
def test_the_server_is_named_on_request_or_if_it_judges_no_proxies(new_node, real_agent, service, recorder, endpoint, host, server_flags, agent_flags):
    node = new_node(arguments=server_flags)
    real_agent(node.upstream, "http", endpoint, service(recorder).port, *agent_flags)
    with Connection(node.proxy, DEADLINE, source="127.0.1.1") as client:
        assert client.request(host=host).status == 200
    assert told(recorder.requests[-1]) == (["127.0.1.1, 127.0.0.1"], [])


def test_a_stream_still_reaches_pages_and_cannot_name_a_visitor(new_node, real_agent, real_forward, service, recorder, endpoint, host):
    node = new_node(arguments=JUDGED)
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    key = "0" * 32
    statements = [f"client {key}", f"balance 192.0.2.6 any {key}", f"visitor {key} 192.0.2.6    -", "client", "balance", "visitor", "visitor  x"]
    with Connection(real_forward(node.proxy, endpoint).address, DEADLINE) as stream:
        for statement in statements:
            assert stream.request("GET", "/", [("X-Forwarded-For", "192.0.2.6"), ("x-piko-credential", statement)], host=host).status == 200
            assert told(recorder.requests[-1]) == (["192.0.2.6, 127.0.0.1"], [])


def test_other_agents_get_no_statement(new_node, tunnel, real_agent, service, recorder, endpoint, host):
    node = new_node(arguments=JUDGED)
    original = tunnel(node).handler
    real_agent(node.upstream, "tcp", "raw", service(recorder).port)
    for name, requests in (host, original.requests), ("raw.example.com", recorder.requests):
        assert request(node.proxy, host=name).status == 200
        assert not requests[-1].has("x-piko-credential")


def test_the_visitor_is_named_at_a_node_without_the_session(clusters, peers, program, service, recorder, endpoint, host):
    home, other = clusters.start(2, arguments=[*JUDGED, *CLUSTER_KEY], workers=2)
    with contextlib.closing(Balancer(peers, [home.upstream])) as front:
        program("agent", "http", endpoint, service(recorder).port, *connect_flags(front.address)).wait_log("^connected$")
        front.targets = [other.upstream]
        wait_until(lambda: request(other.proxy, host=host).status == 200, DEADLINE, other.tail)
        with Load(other.proxy, host, clients=4):
            wait_until(lambda: metric(other, "piko_direct_streams_total") >= 8, 3 * DEADLINE, "requests on data connections")
            # The upgrade gives the idle data connections to new workers.
            changed(other, "upgrade")
            wait_for_generations(other, 1)
            served = len(recorder.requests)
            wait_until(lambda: len(recorder.requests) > served + 50, DEADLINE, "more requests")
    assert [seen.head_bytes for seen in recorder.requests if told(seen) != named("127.0.0.1")] == []


@pytest.mark.parametrize("transport", ["direct", "mux"])
def test_the_visitor_is_named_after_a_restart_of_the_server(new_node, real_agent, service, recorder, endpoint, host, transport):
    ports = (free_port(), free_port(), 0)
    node = new_node(ports=ports, arguments=JUDGED)
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    assert request(node.proxy, host=host).status == 200
    node.stop()
    node = new_node(ports=ports, arguments=JUDGED)
    wait_until(lambda: request(node.proxy, host=host).status == 200, DEADLINE, node.tail)
    assert [told(seen) for seen in recorder.requests] == [named("127.0.0.1")] * 2


@pytest.mark.soak
def test_an_agent_of_the_previous_release_names_the_server(new_node, service, recorder, endpoint, host):
    node = new_node(arguments=JUDGED)
    previous = releases.built(releases.PREVIOUS) / "piko"
    agent = Program([previous, "agent", "http", endpoint, service(recorder).port, *connect_flags(node.upstream)])
    try:
        agent.wait_log("^connected$")
        assert request(node.proxy, host=host).status == 200
    finally:
        agent.stop()
    assert told(recorder.requests[-1]) == (["127.0.0.1, 127.0.0.1"], []) and not recorder.requests[-1].has("x-piko-credential")


@pytest.mark.parametrize("choice, expected", [("server", "192.0.2.6, 127.0.0.1, 127.0.0.1"), ("visitor", "127.0.0.1")])
def test_the_service_and_the_inspector_agree(node, real_agent, service, recorder, endpoint, host, choice, expected):
    flags = ["--forwarded-for", choice, "--host-header", "rewrite", *INSPECT]
    inspector = Inspector(real_agent(node.upstream, "http", endpoint, service(recorder).port, *flags))
    headers = [*FORGED, ("X-Forwarded-For", "192.0.2.6"), ("Origin", f"http://{host}")]
    assert request(node.proxy, "GET", "/", headers, host=host).status == 200
    entries = [inspector.finished(1), inspector.replay(1)]
    for entry, seen in zip(entries, recorder.requests, strict=True):
        assert entry["request"]["headers"]["X-Forwarded-For"] == [seen.get("x-forwarded-for")] == [expected]
        assert [": ".join(pair) for pair in entry["request"]["sent"]["header_list"]] == seen.head_bytes.decode().strip().splitlines()[1:]
        assert (b"192.0.2.6" in seen.head_bytes) == (choice == "server")


def test_each_visitor_behind_a_proxy_is_named_at_any_node(clusters, real_agent, service, recorder, endpoint, host):
    flags = ["--trusted-proxies", "127.0.0.1", "--cluster.gossip.secret-keys", "a key for the nodes of the test 0123456789"]
    first = clusters.node([], "a", flags)
    second = clusters.node([first], "b", flags)
    real_agent(first.upstream, "http", endpoint, service(recorder).port, "--forwarded-for", "visitor")
    wait_until(lambda: request(second.proxy, host=host).status == 200, DEADLINE, second.tail)
    for node in first, second:
        with Connection(node.proxy, DEADLINE) as proxy:
            for visitor in "203.0.113.7", "2001:db8::7":
                assert proxy.request("GET", "/", [*FORGED, ("X-Forwarded-For", f"192.0.2.6, {visitor}")], host=host).status == 200
                seen = recorder.requests[-1]
                assert [seen.get(name) for name in ("x-forwarded-for", "x-real-ip", "forwarded")] == [visitor, visitor, None]
        assert request(node.proxy, host=host).status == 200
        assert recorder.requests[-1].all("x-real-ip") == ["127.0.0.1"]


@pytest.mark.parametrize("address, flags, warns", [
    ("6379", [], True), ("[::1]:6379", [], True), ("db.invalid:6379", [], False), ("6379", ["--proxy-protocol", "v2"], False)])
def test_a_public_port_for_a_loopback_service_gets_a_warning(node, real_agent, endpoint, address, flags, warns):
    agent = real_agent(node.upstream, "tcp", endpoint, address, "--port", "any", *flags, wait=False)
    agent.wait_log("^started")
    assert bool(agent.logged("will look local", level="warn")) == warns
