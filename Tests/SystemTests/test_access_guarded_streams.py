"""A TCP stream, as `piko connect` opens it, leads around no guard."""

# ruff: noqa: F811

from concurrent.futures import ThreadPoolExecutor

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from support.domain import DEADLINE
from support.ports import free_port
from support.rules import RAW, ask, rules
from support.staff import WEB, as_client, echoes, new_vendor, vendor, wait_closed  # noqa: F401
from support.tenants import KEYS, of
from support.tokens import SECRET, bearer, token
from support.users import team  # noqa: F401

ONLY_HTTP = (403, "wrong_kind")


def connects(vendor, endpoint, headers=()):
    """The statuses and causes at all nodes."""
    fields = [*RAW, *headers, *of("acme")]
    answers = [vendor.get("forward.localhost", fields, f"/_piko/v1/tcp/{endpoint}", node=node) for node in vendor.nodes * 4]
    return {(answer.status, answer.get("x-piko-cause")) for answer in answers}


def connect_way(vendor, endpoint):
    return next(way for way in vendor.call("GET", f"explain?endpoint=acme/{endpoint}")["ways"] if way["way"] == "connect")


@pytest.mark.parametrize("way", ["mux", "direct"])
def test_token_or_user_keeps_streams_from_web_services(vendor, way):
    backend = vendor.customer("acme")
    for name, kind in ("web", "http"), ("ssh", "tcp"):
        vendor.serve("acme", name, kind, "--connect.transport", way)
    ada = as_client(vendor.user("ada", reach=["acme/*"]))
    pages, shells = (vendor.streams("acme", name, ada) + vendor.streams("acme", name, ada) for name in ("web", "ssh"))

    vendor.succeeds("rules", "add", "acme/*", "--token-or-user")
    assert all(page.ends(DEADLINE) for page in pages)
    assert all(map(echoes, shells))
    for headers in ada, backend:
        wait_until(lambda headers=headers: connects(vendor, "web", headers) == {ONLY_HTTP}, DEADLINE, "the refusal")
        assert connects(vendor, "ssh", headers) == {(101, None)}
        vendor.expect(200, WEB, headers)
    assert "only HTTP" in connect_way(vendor, "web")["summary"]
    assert connect_way(vendor, "ssh")["summary"] == "A visitor needs a token."
    assert {status for status, _ in connects(vendor, "offline", ada)} == {502}


def test_under_token_or_user_a_stream_waits_for_its_agent_and_passes_over_web_agents(vendor):
    backend = vendor.customer("acme")
    assert vendor.apply({"proxy": {"reconnect_wait": "1m"}}).returncode == 0
    vendor.succeeds("rules", "add", "acme/*", "--token-or-user")
    first = vendor.serve("acme", "ssh", "tcp")
    shells = vendor.streams("acme", "ssh", backend)
    first.kill()
    wait_closed(shells)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(connects, vendor, "ssh", backend)
        vendor.serve("acme", "ssh", "tcp")
        assert waiting.result() == {(101, None)}
    vendor.serve("acme", "ssh", "http")
    for _ in range(4):
        assert all(map(echoes, vendor.streams("acme", "ssh", backend)))


def test_a_public_tenants_streams_need_an_invite_with_reach(vendor):
    vendor.customer("acme", public=True)
    vendor.serve("acme", "web")
    vendor.serve("acme", "db", "tcp")
    ada, bob = as_client(vendor.user("ada", reach=["acme/*"])), as_client(vendor.user("bob", reach=["*"]))
    vendor.expect(200, WEB)
    streams = vendor.streams("acme", "db", ada)
    for endpoint in "db", "web":
        for headers in [], bob:
            assert {status for status, _ in connects(vendor, endpoint, headers)} == {401}
    assert connect_way(vendor, "db")["needs_token"]
    vendor.expect(403, "db.acme.localhost")
    vendor.succeeds("rules", "add", "acme/db", "--allow-ip", "127.0.0.1")
    assert all(map(echoes, streams))
    vendor.succeeds("users", "change", "ada", "--reach", "acme/web")
    wait_closed(streams)


@pytest.mark.parametrize("transport", ["direct"])
@pytest.mark.parametrize("has_key", [True, False])
def test_without_a_domain_a_public_tenants_streams_need_the_ports_token_if_it_has_a_key(new_node, real_agent, service, has_key):
    number = free_port()
    port = {"ports": [{"bind_addr": f"127.0.0.1:{number}", "endpoint_id": "acme/db"}]}
    if has_key:
        port["auth"] = {"hmac_secret_key": SECRET}
    tenants = [{"id": "acme", "auth": {"hmac_secret_key": KEYS["acme"]}, "public": True}]
    node = new_node(workers=1, config=rules(proxy=port, upstream={"tenants": tenants}))
    real_agent(node.upstream, "tcp", "db", service(agents.echo).port, "--connect.token", token(KEYS["acme"]), "--connect.tenant-id", "acme")

    def connect(*headers):
        return ask(node, "forward", "GET", "/_piko/v1/tcp/db", [*RAW, *of("acme"), *headers]).status

    assert connect(*bearer(token(endpoints=["acme/db"]))) == 101
    assert connect() == connect(*bearer(token(endpoints=["db"]))) == (401 if has_key else 101)
    with Connection(("127.0.0.1", number), DEADLINE) as client:
        assert echoes(client)
    if has_key:
        assert ask(node, "db", headers=of("acme")).get("x-piko-cause") == "wrong_kind"
