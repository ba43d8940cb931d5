"""Rules for endpoints on every way in, and forward auth."""

import asyncio
import subprocess

import pytest

from clusters import endpoints
from peer import agent as agents
from peer import http1, http2
from peer.hello import client_hello
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric
from support.claims import KEY as AGENT_KEY, setup  # noqa: F401
from support.login_site import provider  # noqa: F401
from support.logins import CLUSTER_KEY, OK, PAGE, STAFF, WEBSOCKET, settings, verdict
from support.ports import free_port
from support.reload import changed, configure
from support.rules import NEAR, RAW, ask, rules
from support.tcp_ports import answer_to, entry, is_served
from support.tenants import agent, folder  # noqa: F401
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.parametrize("transport", ["direct"])
UNPROVEN = (503, "rules_unproven")


def test_each_rule_holds_on_each_way_in(clusters, tunnel, provider):  # noqa: F811
    cases = {
        "login": ({"login": STAFF}, (401, "login_required")),
        "auth": ({"forward_auth": {"endpoint_id": "checker", "path": "/"}}, (403, "auth_refused")),
        "address": ({"access": {"deny": ["127.0.0.0/8"]}}, (403, "address_denied")),
        "token": ({"token": "required"}, (401, None)),
        "body": ({"max_body_bytes": 1}, (413, "body_limit")),
    }
    nodes, ports = [], []
    for _ in range(2):
        ports.append({name: free_port() for name in cases})
        proxy = {"routes": [f"{name}.routed.test=Has-{name}" for name in cases],
                 "ports": [entry(port, endpoint_id=f"Has-{name}") for name, port in ports[-1].items()]}
        config = settings(provider, *({"match": f"h*-{name}", **rule} for name, (rule, _) in cases.items()), proxy=proxy)
        nodes.append(clusters.node(join=nodes[:1], workers=2, arguments=CLUSTER_KEY, config=config))
    recorder = agents.Recorder()
    tunnel(nodes[0], agents.Recorder(lambda _: http1.response(403)), name="checker")
    for name in cases:
        tunnel(nodes[0], recorder, name=f"Has-{name}")
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id) or ()) == len(cases) + 1, 10 * SLOW)
    for node, own in zip(nodes, ports, strict=True):
        for name, (_, expected) in cases.items():
            for host, headers in ((f"Has-{name}.piko.test", []), (f"has-{name}.piko.test", []), (f"{name}.routed.test", []),
                                  ("127.0.0.1", [("x-piko-endpoint", f"Has-{name}")]),
                                  (f"Has-{name}.piko.test", [("Connection", "Upgrade, HTTP2-Settings"), ("Upgrade", "h2c")])):
                wanted = (403, "misdirected") if (name, host) == ("auth", "127.0.0.1") else expected
                assert verdict(request(node.proxy, "POST", "/", headers, b"ab", host=host)) == wanted, (name, host)
            with http2.Peer(node.proxy) as peer:
                fields = http2.head(f"Has-{name}.piko.test", method="POST", fields=[("content-length", "2")])
                assert peer.request(fields, b"ab").status == expected[0]
            for upgrade in (RAW, WEBSOCKET):
                assert request(node.proxy, "GET", f"/_piko/v1/tcp/Has-{name}", upgrade).status in (401, 403)
            assert not is_served(own[name], b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        wait_until(lambda node=node: metric(node, "piko_failures_total", cause="body_limit", port="proxy") == 6, 10 * SLOW)
    assert recorder.requests == []


def test_claims_and_passed_through_tls_lead_around_no_login(new_node, setup, provider, tmp_path):  # noqa: F811
    port = free_port()
    node = new_node(workers=1, config=settings(
        provider, {"match": "app*", "login": STAFF}, proxy={"ports": [entry(port, route="sni")]}, login={"host": "login.sso.test"},
        upstream={"auth": {"hmac_secret_key": AGENT_KEY}}, server={"state_dir": str(tmp_path)}))
    assert setup.offer(node, "thief", "host=login.sso.test").startswith("403")
    assert setup.offer(node, "app", "host=app.evil.test") == "accepted"
    assert verdict(request(node.proxy, headers=PAGE, host="app.evil.test")) == (403, "login_failed")
    assert setup.offer(node, "app-tls", "kind=tls") == "kind=tls"
    assert answer_to(port, client_hello("app-tls.piko.test")) == b""
    wait_until(lambda: metric(node, "piko_failures_total", cause="wrong_kind") == 1, 10 * SLOW)


def test_what_passes_is_changed_once_through_siblings_and_nodes(clusters, tunnel):
    web = {"match": "web", "access": NEAR, "max_body_bytes": 10, "request_headers": {"set": {"X-Env": "a, b&c"}, "remove": ["X-Debug"]},
           "response_headers": {"set": {"X-Frame-Options": "DENY"}, "remove": ["Server"]}}
    entries = [web, {"match": "db", "access": NEAR}, {"match": "slow", "timeout": "50ms"}, {"match": "rare", "max_request_rate": 1}]
    port = free_port()
    first = clusters.node(workers=2, arguments=CLUSTER_KEY, config=rules(*entries))
    second = clusters.node(join=[first], workers=2, arguments=CLUSTER_KEY, config=rules(*entries, proxy={"ports": [entry(port, endpoint_id="db")]}))
    recorder = agents.Recorder(lambda _: http1.response(headers=[("Server", "a"), ("x-frame-options", "ALLOW")]))

    async def silent(stream):
        while await stream.read():
            await asyncio.sleep(0)
    for name, handler in (("web", recorder), ("db", agents.echo), ("slow", silent), ("rare", None)):
        tunnel(first, handler, name=name, judged=name != "web")
    wait_until(lambda: len(endpoints(second, first.id) or ()) == 4, 10 * SLOW)
    for node in (first, second):
        node.expected_errors.append('"request"')
        for _ in range(4):
            answer = ask(node, "web", "POST", "/", [("X_Env", "x"), ("x-debug", "1"), ("Connection", "X-Env")], b"0123456789")
            assert (answer.status, answer.all("x-frame-options"), answer.all("server")) == (200, ["DENY"], [])
            assert [pair for pair in recorder.requests[-1].headers if pair[0].lower()[2:] in ("env", "debug")] == [("X-Env", "a, b&c")]
        assert verdict(ask(node, "web", headers=[("X-Forwarded-For", "127.0.0.1")], source="127.0.0.2")) == (403, "address_denied")
        with Connection(node.proxy, timeout=30 * SLOW) as client:
            client.send(b"POST / HTTP/1.1\r\nHost: web.a\r\nTransfer-Encoding: chunked\r\n\r\n" + http1.chunk(b"123456") * 2 + b"0\r\n\r\n")
            assert verdict(client.read_response()) == (413, "body_limit")
        with Connection(node.proxy, timeout=30 * SLOW) as client:
            client.send(b"POST / HTTP/1.1\r\nHost: web.a\r\nTransfer-Encoding: chunked\r\n\r\n" + http1.chunk(b"12345") * 2 + b"0\r\n\r\n")
            assert (client.read_response().status, recorder.requests[-1].body) == (200, b"1234512345")
        assert ask(node, "db", "GET", "/_piko/v1/tcp/db", RAW).status == 101
        assert verdict(ask(node, "slow")) == (504, "service_timeout")
        assert verdict(ask(node, "rare")) == OK
        assert verdict(ask(node, "rare", "GET", "/_piko/v1/tcp/rare", RAW)) == (403, "wrong_kind")
        wait_until(lambda node=node: verdict(ask(node, "rare")) == (429, "request_limit"), 20 * SLOW)
    assert len(recorder.requests) == 10
    assert all(is_served(port) for _ in range(4)) and not is_served(port, source="127.0.0.2")

    for other in ([], [{"match": "web", "access": {"allow": ["0.0.0.0/0"]}}]):
        configure(second, rules(*other))
        changed(second, "reload")
        assert verdict(ask(second, "web")) == UNPROVEN
    assert len(recorder.requests) == 10


def test_a_nodes_proof_cannot_be_changed_or_left_out(clusters, tunnel, service, provider):  # noqa: F811
    """The first node advertises a recorder as its proxy port, so the test sees what the second node sends."""
    config = settings(provider, {"match": "web", "access": NEAR})
    wire, recorder = agents.Recorder(), agents.Recorder()
    first = clusters.node(arguments=[*CLUSTER_KEY, "--proxy.advertise-addr", f"127.0.0.1:{service(wire).port}"], config=config)
    second = clusters.node(join=[first], arguments=CLUSTER_KEY, config=config)
    first.expected_errors.append('"request"')
    tunnel(first, recorder, name="web")
    wait_until(lambda: endpoints(second, first.id), 10 * SLOW)

    def resend(old=b"", new=b""):
        assert verdict(ask(second, "web")) == OK
        with Connection(first.proxy) as client:
            client.send(wire.requests[-1].head_bytes.replace(old, new))
            return verdict(client.read_response())
    assert resend() == OK
    for old, new in ((b"x-piko-credential", b"x-other"), (b"web.piko.test", b"web.evil.test"), (b" 127.0.0.1 ", b" 127.0.0.9 "),
                     (b"127.0.0.1    ", b"127.0.0.1 root   ")):
        assert resend(old, new) == UNPROVEN, old
    assert len(recorder.requests) == 1


def test_the_operators_and_the_tenants_rules_both_apply(new_node, agent, folder):  # noqa: F811
    folder.write("acme", "endpoints: [{match: web, request_headers: {set: {X-A: tenant, X-B: tenant}}}, {match: api, token: required},"
                         " {match: spy, forward_auth: {endpoint_id: web, path: /}}]")
    folder.write("beta")
    node = new_node(config=rules({"match": "acme/web", "access": NEAR, "request_headers": {"set": {"X-A": "operator"}}},
                                 upstream={"tenants_dir": str(folder.path)}, proxy={"auth": {"hmac_secret_key": SECRET}}))
    node.expected_errors += ['"request"', "file rejected"]
    acme, beta = ([("x-piko-tenant-id", name)] for name in ("acme", "beta"))
    recorder = agent(node, "acme", name="web")
    for tenant, name in (("acme", "api"), ("acme", "spy"), ("beta", "web")):
        agent(node, tenant, name=name)
    assert verdict(ask(node, "web", headers=acme)) == OK
    assert [recorder.requests[0].all(name) for name in ("x-a", "x-b")] == [["operator"], ["tenant"]]
    assert [ask(node, "web", headers=tenant, source="127.0.0.2").status for tenant in (acme, beta)] == [403, 200]
    assert [ask(node, "api", headers=acme + more).status for more in ([], bearer(token()))] == [401, 200]
    assert verdict(ask(node, "spy", headers=acme)) == (503, "auth_unavailable") and len(recorder.requests) == 1
    folder.write("beta", "endpoints: [{match: '*', access: {deny: [127.0.0.1]}}]")
    wait_until(lambda: ask(node, "web", headers=beta).status == 403, 20 * SLOW, every=0.1)
    folder.write("beta", "endpoints: [{match: '*', login: {provider: none, groups: [a]}}]")
    node.wait_log("file rejected")
    assert ask(node, "web", headers=beta).status == 403


def test_forward_auth(clusters, tunnel):
    rule = {"endpoint_id": "checker", "path": "/check?a=b", "copy_headers": ["Remote-User", "Remote-Groups"]}
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=rules(
        {"match": "app", "forward_auth": rule}, {"match": "orphan", "forward_auth": {**rule, "endpoint_id": "nobody"}},
        # This rule covers the checker. The questions must skip it, or each would cause another question.
        {"match": "*", "access": {"deny": ["0.0.0.0/0"]}, "forward_auth": rule}, proxy={"public_url": "https://*.piko.test"}))
    answers = {"good": http1.response(202, headers=[("Remote-User", "ada"), ("X-Other", "1"), ("Set-Cookie", "new=1")]),
               "broken": http1.response(500),
               None: http1.response(302, headers=[("Location", "https://auth.test/"), ("Set-Cookie", "a=b"), ("Content-Type", "a/b")], body=b"go")}
    checker, app = agents.Recorder(lambda asked: answers[asked.get("cookie")]), agents.Recorder()
    tunnel(nodes[0], checker, name="checker")
    tunnel(nodes[1], app, name="app")
    tunnel(nodes[1], app, name="orphan")
    wait_until(lambda: endpoints(nodes[0], nodes[1].id) and endpoints(nodes[1], nodes[0].id), 10 * SLOW)
    forged = [("Remote-Groups", "admin"), ("Remote_User", "root"), ("X-Forwarded-Uri", "/public"), ("X_Forwarded_Method", "GET"),
              ("X-Forwarded-Host", "public.test"), ("X-Forwarded-For", "192.0.2.1"), ("Connection", "Remote-User")]
    for node in nodes * 2:
        node.expected_errors.append('"request"')
        body = b"x" * 200_000
        answer = ask(node, "app", "PUT", "/a?b", [("Cookie", "good"), *forged], body)
        assert (answer.status, answer.all("set-cookie")) == (200, ["new=1"])
        asked, seen = checker.requests.pop(), app.requests.pop()
        assert (asked.method, asked.target, asked.body, checker.requests) == ("GET", "/check?a=b", b"", [])
        assert [asked.all(f"x-forwarded-{name}") for name in ("method", "proto", "host", "uri", "for")] == [
            ["PUT"], ["http"], ["app.piko.test"], ["/a?b"], ["127.0.0.1"]]
        assert (seen.all("remote-user"), seen.body) == (["ada"], body) and not seen.has("x-other")
        assert not any(word in one.head_bytes for one in (asked, seen) for word in (b"admin", b"root"))
        refused = ask(node, "app")
        assert (*verdict(refused), refused.body, refused.all("content-type")) == (302, "auth_refused", b"go", ["a/b"])
        assert (refused.get("location"), refused.get("set-cookie")) == ("https://auth.test/", "a=b")
        assert verdict(ask(node, "app", headers=[("Cookie", "broken")])) == verdict(ask(node, "orphan")) == (503, "auth_unavailable")
        for host, headers in (("public.piko.test", [("x-piko-endpoint", "app")]), ("app.public.test", [])):
            assert verdict(request(node.proxy, headers=[("Cookie", "good"), *headers], host=host)) == (403, "misdirected")
        assert app.requests == []
        checker.requests.clear()


def test_forward_auth_costs_none_of_the_visitors_rate(new_node, tunnel):
    rule = {"match": "app", "forward_auth": {"endpoint_id": "checker", "path": "/check"}}
    node = new_node(workers=1, config=rules(rule, proxy={"public_url": "https://*.piko.test", "limits": {"max_request_rate_per_ip": 1}}))
    for name in "checker", "app":
        tunnel(node, name=name)
    assert verdict(ask(node, "app")) == OK
    wait_until(lambda: verdict(ask(node, "app")) == (429, "request_limit"), 20 * SLOW, "the limit")


def test_check_prints_rules_that_it_can_read_again(provider, tmp_path, transport):  # noqa: F811
    def check(text):
        (tmp_path / "server.yaml").write_text(text)
        done = subprocess.run([BIN / "piko", "server", "check", "--config.path", tmp_path / "server.yaml"], capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout
    assert not any(secret in check(settings(provider, {"match": "a", "login": STAFF})) for secret in ("the secret", "key of logins"))
    printed = check(rules({"match": "a*", "access": NEAR, "max_body_bytes": 5, "timeout": "1s", "request_headers": {"remove": ["X-A"]}}))
    assert "X-A" in printed and check(printed) == printed
