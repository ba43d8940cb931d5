"""Responses for visitors whom a token, or an endpoint's or a tenant's guard, has admitted stay out of shared caches."""
# ruff: noqa: F811

import base64
import json

import pytest

from clusters import endpoints
from peer import agent as agents
from peer import http1, http2
from peer.http1 import wait_until
from programs import SLOW
from support.login_site import APP, logged_in, provider, site  # noqa: F401
from support.logins import CLUSTER_KEY, STAFF, Browser
from support.python_client import PythonLaptop
from support.rules import NEAR, ask, rules
from support.tenants import KEYS, agent, of  # noqa: F401
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.parametrize("transport", ["direct"])
# Some caches prefer these to Cache-Control.
OVERRIDES = ["X-Accel-Expires", "surrogate-control", "Edge-Control", "CDN-Cache-Control", "Cloudflare-CDN-CACHE-CONTROL"]
SHARED = ["public, max-age=60", *OVERRIDES]
PRIVATE = [SHARED[0], "private"]


def cacheable():
    headers = [("Cache-Control", SHARED[0]), *((name, "60") for name in OVERRIDES), ("X-Accel-Buffering", "no")]
    return agents.Recorder(lambda _: http1.response(headers=headers))


def caching(answer):
    """The values of Cache-Control, and then the names of the overrides."""
    assert (answer.status, answer.get("x-accel-buffering")) == (200, "no"), answer
    return answer.all("cache-control") + [name for name in OVERRIDES if answer.has(name.lower())]


def test_each_rule_at_each_node(clusters, tunnel):
    cases = {
        "token": ({"token": "required"}, PRIVATE),
        "office": ({"access": NEAR}, PRIVATE),
        "asked": ({"forward_auth": {"endpoint_id": "plain", "path": "/"}}, PRIVATE),
        "plain": ({"timeout": "1m"}, SHARED),
        "denying": ({"access": {"deny": ["192.0.2.1"]}}, SHARED),
        "everybody": ({"access": {"allow": ["0.0.0.0/0", "::/0"]}}, SHARED),
        "chosen": ({"access": NEAR, "response_headers": {"set": {"cache-control": "max-age=5"}}}, ["max-age=5", *OVERRIDES]),
    }
    port = {"auth": {"hmac_secret_key": SECRET}, "public_http": True, "access": {"allow": ["127.0.0.0/8"]}}
    port["public_url"] = "https://*.piko.test"
    config = rules(*({"match": name, **rule} for name, (rule, _) in cases.items()), proxy=port)
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=config)
    for name in cases:
        tunnel(nodes[0], cacheable(), name=name)
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id) or ()) == len(cases), 20 * SLOW)
    for node in nodes * 2:
        for name, (_, expected) in cases.items():
            assert caching(ask(node, name, headers=bearer(token()))) == expected, name


def test_the_ports_token(new_node, tunnel):
    chosen = {"match": "chosen", "response_headers": {"set": {"cache-control": "max-age=5"}}}
    node = new_node(workers=2, config=rules(chosen, proxy={"auth": {"hmac_secret_key": SECRET}}))
    for name, expected in ("web", PRIVATE), ("chosen", ["max-age=5", *OVERRIDES]):
        tunnel(node, cacheable(), name=name)
        for field in "Authorization", "x-piko-authorization":
            assert caching(ask(node, name, headers=bearer(token(), field))) == expected, name


def test_a_page_varies_with_the_headers_that_chose_its_endpoint(clusters, tunnel):
    ours = "x-piko-endpoint, x-piko-tenant-id"
    cases = {
        "none": ([], ours),
        "two": (["Accept", "Cookie, Origin"], f"Accept, Cookie, Origin, {ours}"),
        "empty": ([""], ours),
        "all": (["*"], "*"),
        "removed": (["*"], ours),
    }
    config = rules({"match": "removed", "response_headers": {"remove": ["Vary", "X-Last"]}}, proxy={"routes": ["routed.piko.test=none"]})
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=config)
    for name, (values, _) in cases.items():
        headers = [("Cache-Control", SHARED[0]), *(("vary", value) for value in values), ("X-Last", "1")]
        tunnel(nodes[0], agents.Recorder(lambda _, headers=headers: http1.response(headers=headers)), name=name)
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id) or ()) == len(cases), 20 * SLOW)
    for node in nodes * 2:
        for name, (_, expected) in cases.items():
            answer = ask(node, "gateway", headers=[("x-piko-endpoint", name)])
            assert (answer.all("vary"), answer.all("cache-control")) == ([expected], SHARED[:1]), name
        assert ask(node, "two").all("vary") == cases["two"][0]
        assert not ask(node, "routed", headers=[("x-piko-endpoint", "two")]).has("vary")


def test_a_login_but_not_its_public_paths(site, provider):
    node, _ = site({**STAFF, "public_paths": ["/static/*"]}, cacheable())
    ada = logged_in(provider, node)
    assert caching(ada.ask(f"{APP}/photo")) == PRIVATE
    assert caching(ada.ask(f"{APP}/static/../photo")) == PRIVATE
    assert caching(ada.ask(f"{APP}/static/logo")) == PRIVATE
    assert caching(Browser(provider, node).ask(f"{APP}/static/logo")) == SHARED


@pytest.mark.parametrize("is_port_public", [False, True])
def test_a_tenants_guards(new_node, agent, is_port_public):
    cases = {
        "keyed": ({"proxy_auth": {"hmac_secret_key": SECRET}}, PRIVATE),
        "office": ({"public": True, "proxy_access": NEAR}, PRIVATE),
        "open": ({"public": True, "proxy_access": {"deny": ["192.0.2.1"]}}, SHARED),
        "keyless": ({}, PRIVATE),
    }
    tenants = [{"id": name, "auth": {"hmac_secret_key": KEYS["acme"] + name}, **keys} for name, (keys, _) in cases.items()]
    port = {"auth": {"hmac_secret_key": SECRET}, "public_http": is_port_public}
    node = new_node(workers=1, config=rules(upstream={"tenants": tenants}, proxy=port))
    for name, (_, expected) in cases.items():
        agent(node, name, cacheable(), name="web", key=KEYS["acme"] + name)
        answer = ask(node, "web", headers=of(name) + bearer(token()))
        assert caching(answer) == expected and "x-piko-tenant-id" in answer.get("vary"), name


def test_an_agents_guards(new_node, program, service, tmp_path, transport):
    password = {"basic_auth": "ada:a-long-password"}
    cases = {
        "password": (password, PRIVATE),
        "office": ({"allow_ip": ["127.0.0.1"]}, PRIVATE),
        "both": (password, PRIVATE),
        "chosen": (password, ["public"]),
        "open": ({}, SHARED),
    }
    override = {"match": "chosen", "response_headers": {"set": {"Cache-Control": "public"}}}
    node = new_node(workers=1, config=rules({"match": "both", "access": NEAR}, override))
    port = service(cacheable()).port
    listeners = [{"endpoint_id": name, "addr": port, **keys} for name, (keys, _) in cases.items()]
    (tmp_path / "agent.yaml").write_text(json.dumps({"listeners": listeners}))
    one = program("agent", "start", "--config.path", tmp_path / "agent.yaml", "--connect.url", node.upstream_url)
    headers = [("Authorization", "Basic " + base64.b64encode(password["basic_auth"].encode()).decode())]
    for name, (_, expected) in cases.items():
        one.wait_log("^connected", **{"endpoint-id": name})
        assert caching(ask(node, name, headers=headers)) == expected, name


def test_the_python_clients_password(new_node, service, tmp_path, transport):
    node, port = new_node(workers=1), service(cacheable()).port
    with PythonLaptop(tmp_path) as laptop:
        laptop.start("http", "guarded", port, "--basic-auth", "ada:a-long-password", "--connect.url", node.upstream_url)
        laptop.start("http", "open", port, "--connect.url", node.upstream_url)
        assert caching(ask(node, "guarded", headers=bearer("ada:a-long-password"))) == PRIVATE
        assert caching(ask(node, "open")) == SHARED


def test_each_response_of_a_connection_is_judged_alone(new_node, tunnel):
    """The agent of "marked" says private itself, but leaves the overrides in."""
    node = new_node(workers=1, config=rules({"match": "office", "access": NEAR}, {"match": "marked", "access": NEAR}))
    tunnel(node, cacheable(), name="office")
    tunnel(node, cacheable(), name="open")
    tunnel(node, agents.Recorder(lambda _: http1.response(headers=[("Cache-Control", "private"), (OVERRIDES[0], "60")])), name="marked")
    with http1.Connection(node.proxy, timeout=30 * SLOW) as client, http2.Peer(node.proxy) as peer:
        for name, has_overrides in ("office", False), ("open", True), ("marked", False), ("open", True):
            assert client.request(host=f"{name}.piko.test").has("x-accel-expires") == has_overrides, name
            assert (peer.request(http2.head(f"{name}.piko.test")).get("x-accel-expires") is not None) == has_overrides, name
