"""A route with `strip_path` leads to a service whose URL has a path. The agent learns the route's path from `x-piko-prefix`."""

import json

import pytest

from clusters import wait_all_active
from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import BIN, SLOW, Program, metric
from support import releases
from support.logins import CLUSTER_KEY

HOST = "shop.test"
ROUTES = ["=front", "/auth=auth", "/v1=web/", "/app=web/", "/hook=slash/", "/told=told/", "/tcp=tcp/", "/plain=plain/"]
CONFIG = json.dumps({
    "proxy": {"routes": [HOST + route for route in ROUTES]},
    "endpoints": [{"match": "told", "request_headers": {"set": {"X-Forwarded-Prefix": "/app"}}}],
})
FORGED = [("x-piko-prefix", "/forged"), ("Connection", "x-piko-prefix")]


def redirect(seen):
    cookies = [("Set-Cookie", "a=b; Path=/app"), ("Set-Cookie", "c=d; Path=/")]
    return response(303, "See Other", [("Location", seen.get("x-to", "/app/account")), *cookies])


class Site:
    """One service, and what it and its visitor see of a request."""

    def __init__(self, service):
        self.recorder = agents.Recorder(redirect)
        self.port = service(self.recorder).port
        self.url = f"http://127.0.0.1:{self.port}/app"

    def ask(self, node, target, headers=(), host=HOST):
        answer = request(node.proxy, "GET", target, headers, host=host)
        if answer.status != 303:
            return None
        own, root = answer.all("set-cookie")
        assert root == "c=d; Path=/"
        return self.recorder.requests[-1].target, answer.get("location"), own.removeprefix("a=b; Path=")

    @property
    def has_seen_the_field(self):
        return any(seen.has("x-piko-prefix") for seen in self.recorder.requests)


@pytest.fixture
def site(service):
    return Site(service)


@pytest.mark.parametrize("security, transport", [("tls", "mux")])
def test_the_agent_maps_the_path_on_every_way(clusters, real_agent, site):
    entry = clusters.node(config=CONFIG, arguments=CLUSTER_KEY)
    holder = clusters.node(join=[entry], config=CONFIG, arguments=CLUSTER_KEY)
    wait_all_active([entry, holder])
    for name, address in ("web", site.url), ("slash", site.url + "/"), ("told", site.url):
        real_agent(holder.upstream, "http", name, address)
    wait_until(lambda: all(site.ask(entry, path) for path in ("/v1/", "/hook/", "/told/")), 15 * SLOW, "gossip")
    rows = [
        (HOST, "/v1/a", ("/app/a", "/v1/account", "/v1")),
        (HOST, "/v1?a", ("/app?a", "/v1/account", "/v1")),
        (HOST, "/v1/", ("/app/", "/v1/account", "/v1")),
        (HOST, "/hook", ("/app/", "/hook/account", "/hook")),
        (HOST, "/app/a", ("/app/a", "/app/account", "/app")),
        (HOST, "/told/a", ("/app/a", "/told/account", "/told")),
        ("web.example.com", "/", ("/app/", "/account", "/")),
    ]
    for host, target, wanted in rows:
        def is_relayed(host=host, target=target, wanted=wanted):
            before = metric(holder, "piko_requests_relayed_total")
            for node in entry, holder, holder:
                assert site.ask(node, target, host=host) == site.ask(node, target, FORGED, host) == wanted
            return metric(holder, "piko_requests_relayed_total") > before
        wait_until(is_relayed, 20 * SLOW, "a request through a sibling")
    # If the agent only removed its path, the first two would lead to other routes.
    moved = {f"https://{HOST}/app/account": f"https://{HOST}/v1/account", "/app/auth": "/v1/auth", "app/": "/v1/"}
    kept = [f"https://{HOST}/welcome", "/auth/in", "/v1/account", "http://127.0.0.1:1/app/callback"]
    for sent in [*moved, *kept]:
        assert site.ask(entry, "/v1", [("X-To", sent)])[1] == moved.get(sent, sent)
    assert not site.has_seen_the_field


@pytest.mark.parametrize("transport", ["mux"])
def test_no_other_agent_gets_the_field(new_node, real_agent, tunnel, site):
    node = new_node(config=CONFIG)
    real_agent(node.upstream, "tcp", "tcp", site.port)
    tunnel(node, site.recorder, "plain")
    for route in "/tcp", "/plain":
        for headers in (), FORGED[:1]:
            assert site.ask(node, route, [("X-To", "/new"), *headers]) == ("/", f"{route}/new", f"{route}/app")
    assert not site.has_seen_the_field


@pytest.mark.soak
@pytest.mark.parametrize("older", ["server", "agent"])
def test_a_route_with_the_services_own_path_works_with_the_previous_release(new_node, site, older):
    previous = releases.built(releases.PREVIOUS)
    server, agent = (previous, BIN) if older == "server" else (BIN, previous)
    node = new_node(config=CONFIG, command=lambda _, *words: [server / "piko", *words])
    share = Program([agent / "piko", "agent", "http", "web", site.url, "--connect.url", f"http://127.0.0.1:{node.upstream[1]}"])
    try:
        share.wait_log("^connected$")
        assert site.ask(node, "/app/a") == ("/app/a", "/app/account", "/app")
        assert site.ask(node, "/app", [("X-To", f"https://{HOST}/app/a")]) == ("/app/", f"https://{HOST}/app/a", "/app")
    finally:
        share.stop()
