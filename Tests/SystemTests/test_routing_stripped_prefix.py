"""An application behind `strip_path` stays inside its route, whichever worker or node has its agent."""

import json

import pytest

from clusters import wait_all_active
from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import SLOW, metric
from support.logins import CLUSTER_KEY, PAGE

HOST = "shop.test"
REFRESH = "5; url=next;path=/new"
CONFIG = json.dumps({
    "trusted_proxies": ["none"],
    "proxy": {"routes": [f"{HOST}/app=web/", f"{HOST}/whole=web", f"{HOST}/ruled=ruled/", f"{HOST}/told=told/",
                         "both.test=front", "both.test/api=web/", "both.test/auth=auth"]},
    "endpoints": [{"match": "told", "request_headers": {"set": {"X-Forwarded-Prefix": "/own"}}},
                  {"match": "ruled", "response_headers": {"remove": ["Set-Cookie"]}}],
})


def redirect(seen):
    location = seen.get("x-to") or f"http://{seen.get('host')}/new"
    return response(303, "See Other", [("Location", location), ("Set-Cookie", "a=b; Path=/new"), ("Refresh", REFRESH)])


@pytest.mark.parametrize("security, transport", [("tls", "mux")])
def test_the_prefix_is_restored_once_on_every_way(clusters, real_agent, service):
    entry = clusters.node(config=CONFIG, arguments=CLUSTER_KEY)
    holder = clusters.node(join=[entry], config=CONFIG, arguments=CLUSTER_KEY)
    wait_all_active([entry, holder])
    recorder = agents.Recorder(redirect)
    real_agent(holder.upstream, "http", "web", service(recorder).port, "--host-header", "rewrite")
    for name in "ruled", "told":
        real_agent(holder.upstream, "http", name, service(recorder).port)

    def ask(node, target, headers=(("X-Forwarded-Prefix", "/forged"),), method="GET"):
        return request(node.proxy, method, target, headers, host=HOST)
    wait_until(lambda: all(ask(entry, path).status == 303 for path in ("/app/", "/ruled/", "/told/")), 15 * SLOW, "gossip")
    rows = [
        ("/app/old", ["/app"], f"//{HOST}/app/new", "a=b; Path=/app/new"),
        ("/app", ["/app"], f"//{HOST}/app/new", "a=b; Path=/app/new"),
        ("/whole/old", [], f"//{HOST}/new", "a=b; Path=/new"),
        ("/ruled/old", ["/ruled"], f"http://{HOST}/ruled/new", None),
        ("/told/old", ["/own"], f"http://{HOST}/new", "a=b; Path=/new"),
    ]
    for target, *wanted in rows:
        def is_relayed(target=target, wanted=wanted):
            before = metric(holder, "piko_requests_relayed_total")
            for node in (entry, holder, holder):
                answer = ask(node, target)
                assert [recorder.requests[-1].all("x-forwarded-prefix"), answer.get("location"), answer.get("set-cookie")] == wanted
            return metric(holder, "piko_requests_relayed_total") > before
        wait_until(is_relayed, 20 * SLOW, "a request through a sibling")
    # A service may send its visitors to another route of the host.
    kept = ["https://both.test/welcome", "https://both.test", "/auth/in?a", "/auth", "/api/new"]
    moved = {"/new": "/api/new", "/author": "/api/author", "https://both.test/old/": "https://both.test/api/old/"}
    for sent in [*kept, *moved]:
        assert request(entry.proxy, "GET", "/api/old", [("X-To", sent)], host="both.test").get("location") == moved.get(sent, sent)
    # A URL that resembles a cookie's attribute stays as it is.
    assert ask(entry, "/app/old").get("refresh") == REFRESH
    # Relative links need the final slash.
    assert [ask(entry, target, PAGE).get("location") for target in ("/app", "/app?a=/b")] == ["/app/", "/app/?a=/b"]
    assert {ask(entry, "/app/", PAGE).status, ask(entry, "/whole", PAGE).status, ask(entry, "/app", PAGE, "POST").status} == {303}
    # The prefix is copied into headers, so no odd spelling may count as one.
    assert {ask(entry, target, PAGE).status for target in ("//app", "/app;Domain=test/x", "/\\app", "/x/../app")} <= {400, 404}
