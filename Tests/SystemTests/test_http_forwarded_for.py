"""Whom a service sees as its client."""

import pytest

from peer.agent import Recorder
from peer.http1 import Connection, request, response, wait_until
from support.domain import DEADLINE
from support.inspected import INSPECT, Inspector

FORGED = [("X-Real-IP", "192.0.2.6"), ("Forwarded", "for=192.0.2.6"), ("x-piko-credential", f"visitor {'0' * 32} 192.0.2.6    -")]


@pytest.fixture
def transport():
    return "direct"


@pytest.fixture
def recorder():
    return Recorder(lambda _: response())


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
