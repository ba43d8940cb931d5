"""Visitors stay below the path of the service's URL, and its redirects and cookies lose that path."""

import pytest

from peer import agent as agents
from peer.http1 import request, response

CLIMBING = [
    "/..", "/../x", "/..?a", "/a/../../x", "/%2e%2E/x", "/..%2fx", "/a%2f..%2f..%2fx", "/a%5c..%5cx", "/..;a/x", "/..%00a/x", "/..%20/x",
    "/%20../x", "/.../x", "/%252e%252e/x", "/a%252f..%252fx", "/%25u002e%25U002e/x", "/%c0%ae%c0%ae/x", "/.%09./x", "/.%ff./x",
    "/%ef%bc%8e%ef%bc%8e/x", "/a%ef%bc%8f../x", "/.%e2%80%8b./x", "/%e3%85%a4../x", "/%25252525252e./x",
    "/..%e3%85%a4/x", "/..;%D0%B8/x", "/../%D0%B8",
]
HARMLESS = [
    "/", "/wiki/Wait...", "/wiki/%E7%AD%89...", "/v1..v2", "/1../x", "//", "/a//b", "/./a", "/.well-known/a", "/%5B...slug%5D.js", "/..a",
    "/a%2Fb%20c", "/a%5Cb", "/100%25", "/a%2520b", "/caf%e9", "/%25u", "/a;b", "/a?back=/../x", "/...And", "/...%D0%B8",
]


def test_only_paths_that_could_climb_out_are_refused(node, real_agent, service, endpoint, host):
    recorder = agents.Recorder()
    real_agent(node.upstream, "http", endpoint, f"http://127.0.0.1:{service(recorder).port}/public/")
    for path in [*CLIMBING, f"http://{host}/../x"]:
        assert request(node.proxy, target=path, host=host).status == 400, path
    for path in HARMLESS:
        assert request(node.proxy, target=path, host=host).status == 200, path
    assert [seen.target for seen in recorder.requests] == ["/public" + path for path in HARMLESS]


@pytest.mark.parametrize("prefix", ["", "/"])
def test_a_whole_service_gets_every_path(node, real_agent, service, endpoint, host, prefix):
    recorder = agents.Recorder()
    real_agent(node.upstream, "http", endpoint, f"http://127.0.0.1:{service(recorder).port}{prefix}")
    for path in CLIMBING:
        request(node.proxy, target=path, host=host)
    assert [seen.target for seen in recorder.requests] == CLIMBING


@pytest.mark.parametrize("flags", [[], ["--host-header", "rewrite"]], ids=["as sent", "rewritten"])
def test_webdav_cannot_write_outside(node, real_agent, service, endpoint, host, flags):
    real_agent(node.upstream, "http", endpoint, f"http://127.0.0.1:{service().port}/public/", *flags)
    outside = ["/private/a", "/public2/a", "/public/%2e%2e/a", f"http://{host}/../a", "http://localhost/a", "http://localhost?/public/a"]
    statuses = dict.fromkeys(outside, 400) | {"/public/a": 200, f"http://{host}/public/a": 200, f"http://{host}/a": 200 if flags else 400}
    for destination, status in statuses.items():
        for method in "COPY", "MOVE":
            assert request(node.proxy, method, headers=[("Destination", destination)], host=host).status == status, destination
    assert request(node.proxy, headers=[("Destination", "Paris")], host=host).status == 200


@pytest.mark.parametrize("flags", [[], ["--host-header", "rewrite"]], ids=["as sent", "rewritten"])
def test_redirects_and_cookies_lose_the_path(node, real_agent, service, endpoint, host, flags):
    def redirect(seen):
        location = seen.get("x-to").replace("HOST", seen.get("host"))
        return response(302, "Found", [("Location", location), ("Refresh", f"0; url={location}"), ("Set-Cookie", "a=b; Path=/app")])

    recorder = agents.Recorder(redirect)
    real_agent(node.upstream, "http", endpoint, f"http://127.0.0.1:{service(recorder).port}/app", *flags)
    moved = {"/app/account": "/account", "/app": "/", "http://HOST/app/a?b": f"{'' if flags else 'http:'}//{host}/a?b"}
    kept = ["/apple", "account", "http://other.test/app/a", "http://localhost:1/app/callback", "/app//other.test", "/app/\\other.test"]
    for sent in [*moved, *kept]:
        answer = request(node.proxy, headers=[("X-To", sent), ("x-piko-prefix", "/forged")], host=host)
        seen = moved.get(sent, sent)
        assert [answer.get(name) for name in ("location", "refresh", "set-cookie")] == [seen, f"0; url={seen}", "a=b; Path=/"]
    assert {(seen.target, seen.has("x-piko-prefix")) for seen in recorder.requests} == {("/app/", False)}
