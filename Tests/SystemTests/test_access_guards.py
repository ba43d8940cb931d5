"""Guards hold behind an earlier entry, in any spelling and against trailers, and the values of header rules reach no log."""

import json

import pytest

from clusters import endpoints, status
from peer import agent as agents
from peer import http1, http2
from peer.http1 import Connection, wait_until
from programs import SLOW
from support.inspected import INSPECT, Inspector
from support.login_site import APP, DENIED, HOST, logged_in, provider, site  # noqa: F401
from support.logins import CLUSTER_KEY, OK, WEBSOCKET, verdict
from support.reload import command, configure
from support.rules import NEAR, RAW, ask, rules
from support.tenants import agent, folder  # noqa: F401
from support.webhooks import hooks, signed  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["direct"])
HSTS = {"match": "*", "response_headers": {"set": {"Strict-Transport-Security": "max-age=1"}}}
OUTSIDE = (403, "address_denied")
RESERVED = ["X-Piko-User", "x_piko_email", "X-Piko-Anything", "X-Forwarded-For", "X-Forwarded-Uri", "X.Forwarded.Host", "X.Real.IP",
            "X-Request-Id", "traceparent", "Authorization", "Cookie"]


def chunked(host, trailers, headers=()):
    head = "".join(f"{name}: {value}\r\n" for name, value in [("Host", host), ("Transfer-Encoding", "chunked"), *headers])
    end = "".join(f"{name}: {value}\r\n" for name, value in trailers)
    return f"POST / HTTP/1.1\r\n{head}\r\n4\r\nbody\r\n0\r\n{end}\r\n".encode()


def forged(names):
    return [*((name, "forged") for name in names), ("x-sum", "1")]


def problems(node):
    return str(status(node, "problems")["problems"])


def test_a_hidden_guard_applies_but_its_list_cannot_change(clusters, tunnel):
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=rules(HSTS, {"match": "admin", "access": NEAR}))
    for name in ("admin", "web"):
        tunnel(nodes[0], name=name)
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id) or ()) == 2, 10 * SLOW)
    for node in nodes:
        assert ask(node, "admin").get("strict-transport-security") == "max-age=1"
        assert [verdict(ask(node, name, source="127.0.0.2")) for name in ("admin", "web")] == [OUTSIDE, OK]
    configure(nodes[0], rules(HSTS, {"match": "web", "access": NEAR}))
    nodes[0].expected_errors.append("overlap")
    code, said = command(nodes[0], "reload")
    assert code == 1 and "overlap" in said


def test_a_tenants_file_with_a_hidden_guard_applies_with_it(new_node, agent, folder):  # noqa: F811
    def write(*entries, key="endpoints"):
        folder.write("acme", f"domains: [acme.test]\n{key}: {json.dumps(entries)}")

    def stranger(name):
        return verdict(ask(node, name, headers=[("x-piko-tenant-id", "acme")], source="127.0.0.2"))
    write(HSTS, {"match": "admin", "access": NEAR})
    node = new_node(workers=1, config=json.dumps({"upstream": {"tenants_dir": str(folder.path)}}))
    node.expected_errors += ["overlap", "is a host"]
    for name in ("admin", "web"):
        agent(node, "acme", name=name)
    assert [stranger("admin"), stranger("web")] == [OUTSIDE, OK]
    assert "overlap" in command(node, "check", "--upstream.tenants-dir", folder.path)[1]
    mistakes = {"is a host": [{"match": "web.acme.test", "access": NEAR}], "overlap": [HSTS, {"match": "web", "access": NEAR}]}
    for problem, entries in mistakes.items():
        write(*entries)
        wait_until(lambda problem=problem: problem in problems(node), 20 * SLOW, every=0.2)
        assert stranger("admin") == OUTSIDE, "the last good version stays"
    write(HSTS, {"match": "web", "access": NEAR}, key="rules")
    wait_until(lambda: stranger("web") == OUTSIDE, 20 * SLOW, every=0.1)


def test_an_empty_list_of_rules_admits_nobody(new_node, tunnel):
    node = new_node(workers=1, arguments=["--endpoints", ""])
    node.expected_errors.append("--endpoints: is empty")
    tunnel(node, name="admin")
    assert verdict(ask(node, "admin")) == OUTSIDE


def test_a_visitors_address_counts_in_any_case(site, provider, tmp_path):  # noqa: F811
    revoked = tmp_path / "revoked.yaml"
    revoked.write_text("[]")
    node, _ = site(handler=agents.demo, server={"revoked_tokens_file": str(revoked)})
    browser = logged_in(provider, node)

    def revoke():
        (tmp_path / "new").write_text("[{sub: ADA@Example.com}]")
        (tmp_path / "new").replace(revoked)
    for end in (lambda: command(node, "disconnect", "--sub", "Ada@Example.COM"), revoke):
        with Connection(node.proxy, timeout=30 * SLOW) as socket:
            assert socket.request("GET", "/ws", WEBSOCKET + browser.cookies(HOST), host=HOST).status == 101
            end()
            assert socket.ends()
    assert verdict(browser.ask(f"{APP}/")) == DENIED


def test_rules_hold_for_trailers_and_their_values_reach_no_log(clusters, real_agent, service):
    all_headers = "access-log.request-headers.allow-list=*"
    nodes = clusters.start(2, workers=2, arguments=[*CLUSTER_KEY, f"--proxy.{all_headers}"], config=rules(
        {"match": "app", "forward_auth": {"endpoint_id": "gate", "path": "/", "copy_headers": ["X-User"]},
         "request_headers": {"set": {"X-Pass": "hush-1", "User-Agent": "hush-2"}, "remove": ["X-Debug"]},
         "response_headers": {"set": {"X-Frame": "hush-3"}, "remove": ["X-Inner"]}}, proxy={"public_url": "http://*.piko.test"}))
    answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nX-Inner: 1\r\nX-Frame: 1\r\ngrpc-status: 0\r\n\r\n"
    app, gate = agents.Recorder(lambda _: answer), agents.Recorder()
    programs = [real_agent(nodes[0].upstream, "http", "app", service(app).port, *INSPECT, "--connect.transport", "mux", f"--{all_headers}"),
                real_agent(nodes[0].upstream, "http", "gate", service(gate).port, "--access-log.format", "combined")]
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id) or ()) == 2, 10 * SLOW)
    trailers = forged([*RESERVED, "X-User", "x_user", "X-Pass", "X-Debug"])
    for node in nodes * 2:
        with Connection(node.proxy, timeout=30 * SLOW) as client:
            client.send(chunked("app.piko.test", trailers, [("x-piko-hide", "x-mark"), ("X-Mark", "shown")]))
            assert client.read_response("POST").trailers == [("grpc-status", "0")]
        with http2.Peer(node.proxy) as peer:
            number = peer.begin(http2.head("app.piko.test", method="POST"), b"body", end=False)
            peer.send(http2.headers(number, [(name.lower(), value) for name, value in trailers]))
            assert dict(peer.outcome(number).sections[-1]) == {"grpc-status": "0"}
    assert [(seen.trailers, seen.all("x-pass"), seen.has("x-piko-hide")) for seen in app.requests] == [([("x-sum", "1")], ["hush-1"], False)] * 8
    assert all(seen.get("x-pass") == "hush-1" for seen in gate.requests)
    assert "hush" not in json.dumps(Inspector(programs[0]).finished(1)["request"])
    assert verdict(ask(nodes[1], "app", headers=[("Connection", "Upgrade"), ("Upgrade", "h2c")])) == OK
    assert not app.requests[-1].has("upgrade")
    for one in (*nodes, programs[0]):
        wait_until(lambda one=one: len(one.logged("request", **{"endpoint-id": "app"})) >= 5, 10 * SLOW)
        assert '"X-Pass":["***"]' in one.log and '"X-Mark":["shown"]' in one.log
    programs[1].stop()
    assert "GET / HTTP" in programs[1].log + programs[1].output
    assert not any("hush" in one.log + one.output for one in (*nodes, *programs))


def test_an_agent_drops_trailers_that_no_node_has_seen(node, real_agent, service, endpoint):
    recorder = agents.Recorder()
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    with Connection(node.proxy, timeout=30 * SLOW) as stream:
        assert stream.request("GET", f"/_piko/v1/tcp/{endpoint}", RAW).status == 101
        stream.send(chunked("a", forged(RESERVED)))
        assert stream.read_response("POST").status == 200
    assert recorder.requests[0].trailers == [("x-sum", "1")]


def test_a_verified_webhook_has_no_trailers(node, hooks, host):  # noqa: F811
    _, seen = hooks("standard")
    with http1.Connection(node.proxy, timeout=30 * SLOW) as client:
        client.send(chunked(host, forged(["webhook-id"]), signed("standard", b"body")))
        assert client.read_response("POST").status == 200
    assert (seen[0].body, seen[0].trailers) == (b"body", [])
