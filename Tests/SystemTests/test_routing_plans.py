"""Routes that split, choose by a header, rewrite and answer, on three nodes with TLS (docs/routes.md)."""
# ruff: noqa: F811

import json
import shutil
import threading
from collections import Counter

import pytest

from peer.agent import echo
from peer.hello import client_hello
from peer.http1 import Connection, wait_until
from programs import BIN, address_of, scaled
from support import releases
from support.api import Api, new_key
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.routes import Gateway, gateway, shared_gateway  # noqa: F401

HOST = "api.example.org"
OFFICE = {"allow": ["127.0.0.0/24"]}
STRANGER = "127.0.9.9"
RAW = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]


def route(endpoint, **keys):
    return {"host": HOST, "endpoint_id": endpoint, **keys}


def visit(gateway, node, source, target="/", headers=()):
    with Connection(node.address, DEADLINE, source=source) as client:
        client.socket = gateway.cluster.context.wrap_socket(client.socket, server_hostname=HOST)
        return client.request(target=target, host=HOST, headers=headers)


def test_a_share_holds_at_every_node(gateway):
    gateway.site("ada-share", 0)
    gateway.site("ada-share", 0)
    gateway.site("ada-share-next", 1)
    gateway.apply(route("ada-share", split={"ada-share-next": 10}), rules=[])
    gateway.expect(HOST, "ada-share", "ada-share-next")
    count, margin = scaled(5_000, 1_000), scaled(0.02, 0.05)
    for node in gateway.nodes:
        found = gateway.tally(node, HOST, count)
        assert set(found) == {"ada-share", "ada-share-next"} and abs(found["ada-share-next"] / count - 0.1) <= margin, found


@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_a_growing_share_fails_no_request_and_moves_no_sticky_visitor_back(gateway, affinity):
    old, new = f"ada-{affinity}", f"ada-{affinity}-next"
    gateway.site(old, 0)
    gateway.site(new, 1)
    rules = [{"match": f"{old}*", "affinity": affinity}]
    gateway.apply(route(old, split={new: 0}), rules=rules)
    gateway.expect(HOST, old)
    jars = {f"127.0.1.{number}": {} for number in range(1, 25)}

    def ask(node, source):
        cookies = [("Cookie", "; ".join(jars[source].values()))] if jars[source] else []
        answer = visit(gateway, node, source, headers=cookies)
        for line in answer.all("set-cookie"):
            assert "private" in answer.get("cache-control")
            jars[source][line.split("=")[0]] = line.split(";")[0]
        return answer.get("site", answer.status)

    def movers():
        """The visitors that have the new version, if all nodes agree."""
        sides = {source: {ask(node, source) for node in gateway.nodes} for source in jars}
        assert set().union(*sides.values()) <= {old, new}
        return all(len(side) == 1 for side in sides.values()) and [{source for source, side in sides.items() if side == {new}}]

    load, done = Counter(), threading.Event()

    def send_load():
        while not done.wait(0.01):
            for node in gateway.nodes:
                load.update(gateway.tally(node, HOST, 5, method="POST", body=b"order"))

    loader = threading.Thread(target=send_load)
    loader.start()
    try:
        steps = [set()]
        for share in 20, 60, 100:
            gateway.apply(route(old, split={new: share}), rules=rules)
            steps += wait_until(movers, DEADLINE, "the same sides at all nodes")
            assert steps[-2] <= steps[-1]
        assert loader.is_alive()
    finally:
        done.set()
        loader.join()
    assert steps[2] and steps[1] != steps[-1] == set(jars) and set(load) <= {old, new}, (steps, load)


def test_a_header_chooses_exactly_and_never_falls_back(gateway):
    gateway.site("ada-beta", 0)
    beta = gateway.site("ada-beta-next", 1)
    choice = {"name": "X-Beta", "values": {"a: b": "ada-beta-next", "off": "ada-beta"}}
    gateway.apply(route("ada-beta", by_header=choice, split={"ada-beta-next": 0}), rules=[])
    gateway.expect(HOST, "ada-beta-next", headers=[("x-beta", "a: b"), ("X-Beta", "off")])
    for headers in [("X-Beta", "off"), ("X-Beta", "a: b")], [("X_Beta", "a: b")], [("X-Beta", "A: B")]:
        answer = gateway.first.get(HOST, headers=[*headers, ("X-Set", "Vary: Accept")])
        assert (answer.get("site"), answer.all("vary")) == ("ada-beta", ["Accept, X-Beta"])
    beta.agent.kill()
    gateway.expect(HOST, 502, headers=[("X-Beta", "a: b")])
    assert gateway.first.get(HOST, headers=[("X-Beta", "a: b")]).get("vary") == "X-Beta"


def test_a_stand_in_with_a_rule_of_its_own_is_left_out_and_says_so_everywhere(gateway):
    gateway.site("ada-open", 0)
    secret = gateway.site("ada-open-secret", 1)
    gateway.site("ada-open-db", 1, kind="tcp")
    gateway.site("bob-open", 2)
    plan = route("ada-open", split={"ada-open-secret": 40, "ada-open-db": 20, "bob-open": 20})
    plan["by_header"] = {"name": "X-Beta", "values": {"1": "ada-open-secret"}}
    gateway.apply(plan, rules=[])
    gateway.expect(HOST, "ada-open", "ada-open-secret")
    with gateway.nodes[2].connect(HOST) as running:
        before = len(secret.recorder.requests)
        running.send(f"GET / HTTP/1.1\r\nHost: {HOST}\r\nX-Beta: 1\r\nX-Wait: 600\r\n\r\n".encode())
        wait_until(lambda: len(secret.recorder.requests) > before, DEADLINE, "the request at the stand-in")
        report = gateway.apply(plan, rules=[{"match": "ada-open-secret", "access": OFFICE}])
        assert running.read_until(b"\r\n").startswith(b"HTTP/1.1 403")
    reason = 'its rule for "ada-open-secret" does not apply to ada-open'
    assert reason in " ".join(report.split())
    gateway.expect(HOST, "ada-open")
    gateway.expect(HOST, 502, headers=[("X-Beta", "1")])
    wait_until(lambda: gateway.problems().count(f"route {HOST} leaves") == 3, DEADLINE, gateway.problems)
    (listed,) = gateway.first.status("routes")
    causes = {one["endpoint"]: one.get("left_out", "") for one in listed["endpoints"]}
    assert [one["share"] for one in listed["endpoints"]][0] == 100 and not causes["ada-open"]
    assert reason in causes["ada-open-secret"] and "not serve HTTP" in causes["ada-open-db"] and "another owner" in causes["bob-open"]
    for question in f"https://{HOST}/", "ada-open", "ada-open-secret":
        assert f"Route {HOST}: {listed['plan']}" in gateway.explain(question)["notes"]
    assert [way["state"] for way in gateway.explain("ada-open-secret")["ways"] if HOST in way["address"]] == ["closed"]
    assert "bob-open is left out" in " ".join(succeeds("server", "status", "routes", "-o", "table", *gateway.first.control).split())


def test_a_stand_in_has_the_routes_guards_and_its_own_timeout(gateway):
    gateway.site("ada-slow-next", 1)
    plan = route("ada-slow", fallback=["ada-slow-next"])
    timeout = {"match": "ada-slow-next", "timeout": "300ms"}
    gateway.apply(plan, rules=[timeout])
    gateway.expect(HOST, "ada-slow-next")
    assert {node.get(HOST, headers=[("X-Wait", "20")]).status for node in gateway.nodes} == {504}

    report = gateway.apply(plan, rules=[{"match": "ada-slow", "access": OFFICE, "timeout": "300ms"}])
    assert 'but not at its own addresses. To cover both, let that rule match "ada-slow*"' in " ".join(report.split())
    gateway.expect(HOST, "ada-slow-next")
    for node in gateway.nodes:
        assert node.get(HOST, headers=[("X-Wait", "0.5")]).status == 200
        assert visit(gateway, node, STRANGER).status == 403
    states = {way["address"].split(":")[1]: way["state"] for way in gateway.explain("ada-slow-next")["ways"] if "//" in way["address"]}
    assert states == {f"//{HOST}": "guarded", f"//ada-slow-next.{DOMAIN}": "open"}
    assert "own addresses" not in gateway.apply(plan, route("ada-slow", path="/more"))


def test_an_agents_own_guard_that_misses_a_stand_in_is_a_problem(gateway):
    gateway.site("ada-locked", 1, "--basic-auth", "ada:a long password")
    gateway.apply(route("ada-locked", fallback=["ada-locked-west"]), rules=[])
    gateway.expect(HOST, 401)
    wait_until(lambda: "which does not cover ada-locked-west" in gateway.problems(gateway.nodes[1]), DEADLINE, gateway.problems)
    gateway.apply(route("ada-locked"))
    wait_until(lambda: "does not cover" not in gateway.problems(gateway.nodes[1]), DEADLINE, gateway.problems)


def test_answers_need_no_agent_and_pass_the_endpoints_guards(gateway):
    site = gateway.site("ada-answer", 0)
    routes = [
        route("ada-answer", respond="<p>Café\nclosed</p>\n", status=503, split={"ada-answer-next": 100}),
        route("ada-answer", path="/a.json", respond='\n{"a": 1}'),
        route("ada-answer", path="/robots.txt", respond="User-agent: *", strip_path=True),
        route("ada-answer", path="/old", redirect="/"),
        route("ada-answer", path="/fixed", redirect="https://example.net/a?b#c", status=308),
        route("ada-answer-guarded", path="/inside", respond="secret"),
    ]
    gateway.apply(*routes, rules=[{"match": "ada-answer-guarded", "access": OFFICE}])
    gateway.expect(HOST, 503)
    node = gateway.nodes[1]

    def page(target, **options):
        answer = node.get(HOST, target, **options)
        return answer.status, answer.get("content-type"), answer.get("cache-control"), answer.body.decode()

    assert page("/cart", method="POST", body=b"x" * 1_000) == (503, "text/html; charset=utf-8", "no-store", "<p>Café\nclosed</p>\n")
    assert page("/a.json") == (200, "application/json", None, '\n{"a": 1}')
    assert page("/robots.txt", headers=[("Accept", "text/html")]) == (200, "text/plain; charset=utf-8", None, "User-agent: *")
    assert page("/inside") == (200, "text/plain; charset=utf-8", "private", "secret")
    assert visit(gateway, node, STRANGER, "/inside").status == 403
    leads = {"/old": "/", "/old?a": "/?a", "/old/": "/", "/old//other.test/a": "/other.test/a", "/old/\\other.test": "/other.test"}
    for target, location in {**leads, "/fixed/more?d": "https://example.net/a?b#c"}.items():
        assert node.get(HOST, target).get("location") == location, target
    token = [("Authorization", f"Bearer {gateway.tokens['ada'].split('~')[1]}")]
    assert node.get(HOST, "/_piko/v1/tcp/ada-answer", headers=RAW + token).status == 404
    assert not site.recorder.requests and "invalid_request" not in json.dumps([one for one in node.status("failures")["failures"] if one["endpoint"] == "ada-answer"])
    assert node.get("ada-answer").get("site") == "ada-answer"


def test_a_rewrite_keeps_visitors_below_the_services_path(gateway):
    site = gateway.site("ada-app", 1)
    gateway.apply(route("ada-app", rewrite="/app/"), route("ada-app", path="/v1", rewrite="/api/legacy"), rules=[])
    gateway.expect(HOST, "ada-app")
    token = [("Authorization", f"Bearer {gateway.tokens['ada'].split('~')[1]}")]
    for node in gateway.nodes:
        for target, sent in {"/": "/app/", "/a?b": "/app/a?b", "/v1?a": "/api/legacy?a", "/v1/_piko/a": "/api/legacy/_piko/a"}.items():
            assert node.get(HOST, target).status == 200
            seen = site.recorder.requests[-1]
            assert (seen.target, seen.get("x-forwarded-prefix"), seen.get("x-piko-prefix")) == (sent, None, None)
        before = len(site.recorder.requests)
        for target in "/../admin", "/%2e%2e/admin", "/a/..;/../admin", "/%252e%252e/admin":
            assert node.get(HOST, target).status == 400, target
        assert node.get(HOST, "/a", method="MOVE", headers=[("Destination", f"https://{HOST}/admin")]).status == 400
        assert node.get(HOST, "/_piko/v1/tcp/ada-app", headers=RAW + token).status == 404
        assert len(site.recorder.requests) == before
    rows = [
        ("/a", "Location: /app", "/"),
        ("/a", "Location: /app//other.test", "/app//other.test"),
        ("/a", "Location: /apple", "/apple"),
        ("/a", "Set-Cookie: a=b; Path=/app", "a=b; Path=/"),
        ("/v1", "Location: legacy/", "/v1/"),
        ("/v1/a", "Set-Cookie: a=b; Path=/api/", "a=b; Path=/v1"),
        ("/v1/a", "Set-Cookie: a=b; Path=/other", "a=b; Path=/other"),
    ]
    for target, line, expected in rows:
        assert gateway.first.get(HOST, target, headers=[("X-Set", line)]).get(line.split(":")[0].lower()) == expected, line
    assert "The service gets the path /api/legacy/a." in gateway.explain(f"https://{HOST}/v1/a")["notes"]


def test_a_tenants_routes_take_the_same_keys(gateway):
    plan = {"host": "shop.acme.test", "endpoint_id": "web", "split": {"web-next": 50}, "fallback": ["west"], "unavailable": "Soon"}
    plan["by_header"] = {"name": "X-Beta", "values": {"1": "web-next"}}
    gateway.api("PUT", "tenants/acme", {"public": True, "routes": [plan]})
    assert gateway.api("GET", "tenants/acme")["settings"]["routes"] == [plan]
    gateway.tokens["acme"] = gateway.api.token("acme")
    gateway.expect("shop.acme.test", 503)
    gateway.site("acme/west", 2)
    gateway.expect("shop.acme.test", "acme/west")
    gateway.site("acme/web", 0)
    gateway.site("acme/web-next", 1)
    gateway.expect("shop.acme.test", "acme/web", "acme/web-next")
    for foreign in "other/web", "acme/web-next":
        answer = gateway.api.send("PUT", "tenants/acme", {"public": True, "routes": [{**plan, "fallback": [foreign]}]})
        assert answer.status in (400, 422) and foreign.encode() in answer.body
    gateway.api("PUT", "tenants/acme", {"public": True})


def test_a_stand_in_keeps_a_new_user_from_its_name(gateway):
    gateway.apply(route("ada-named", fallback=["west-1"]), rules=[])
    answer = gateway.api.send("PUT", "users/west", {})
    assert answer.status >= 400 and b"west-1" in answer.body


def test_a_header_and_an_origin_share_one_line_of_vary(gateway):
    gateway.site("ada-vary", 1)
    plan = route("ada-vary", by_header={"name": "X-Beta", "values": {"1": "ada-vary-next"}})
    gateway.apply(plan, rules=[{"match": "ada-vary", "cors_origins": ["*"]}])
    gateway.expect(HOST, "ada-vary")
    assert gateway.first.get(HOST, headers=[("X-Set", "Vary: Accept")]).all("vary") == ["Accept, Origin, X-Beta"]


def test_rules_judge_the_rewritten_path(gateway):
    gateway.site("ada-hooks", 1)
    rule = {"match": "ada-hooks", "token": "required", "except_paths": ["/app/hook"]}
    gateway.apply(route("ada-hooks", path="/v1", rewrite="/app"), route("ada-hooks", path="/app", rewrite="/admin"), rules=[rule])
    gateway.expect(HOST, "ada-hooks", target="/v1/hook")
    gateway.expect(HOST, 401, target="/app/hook")


def routes_that_avoid(endpoint, other):
    """For each key, a host at which it keeps HTTP requests from the endpoint or changes them."""
    plans = {
        "split": {other: 100},
        "fallback": [other],
        "rewrite": "/elsewhere",
        "redirect": "https://example.net",
        "respond": "Closed",
    }
    return [{"host": f"{key}.example.org", "endpoint_id": endpoint, key: value} for key, value in plans.items()]


def test_passed_through_tls_ignores_the_keys(gateway):
    gateway.agent("ada-sealed", gateway.service(echo).port, gateway.first, kind="tls")
    other = gateway.site("ada-sealed-next", 1)
    routes = routes_that_avoid("ada-sealed", other.name)
    gateway.apply(*routes, rules=[])

    def is_passed(node, host):
        """The service echoes the ClientHello."""
        hello = client_hello(host)
        with Connection(node.address, DEADLINE) as client:
            client.send(hello)
            return client.read_exactly(6) == hello[:6]

    def passed():
        return {is_passed(node, one["host"]) for node in gateway.nodes for one in routes}

    wait_until(lambda: passed() == {True}, DEADLINE, "each host's ClientHello at the service")
    assert other.recorder.connections == 0


def test_a_claimed_host_ignores_the_keys(gateway):
    succeeds("users", "change", "ada", "--host", "claimed.example.org", *gateway.first.control)
    main = gateway.site("ada-claimed", 0, "--host", "claimed.example.org")
    other = gateway.site("ada-claimed-next", 1)
    gateway.apply(*routes_that_avoid(main.name, other.name), rules=[])
    gateway.expect("split.example.org", other.name)
    gateway.expect("claimed.example.org", main.name, target="/page")
    assert main.recorder.requests[-1].target == "/page"
    main.agent.kill()
    gateway.expect("fallback.example.org", other.name)
    gateway.expect("claimed.example.org", 502)


def test_piko_connect_ignores_the_keys(gateway, program):
    main = gateway.site("ada-stream", 0)
    other = gateway.site("ada-stream-next", 1)
    gateway.apply(*routes_that_avoid(main.name, other.name), rules=[])
    gateway.expect("split.example.org", other.name)
    far, token = gateway.nodes[2], gateway.tokens["ada"].split("~")[1]
    flags = ["--connect.url", f"https://{far.host}:{gateway.cluster.port}", "--connect.tls.server-name", f"forward.{DOMAIN}"]
    flags += ["--connect.tls.root-cas", gateway.cluster.ca.file, "--connect.token", token]
    address = address_of(program("connect", main.name, "127.0.0.1:0", *flags).wait_log("listening")["addr"])

    def through_connect(host):
        with Connection(address, DEADLINE) as client:
            return client.request(target="/page", host=host).get("site")

    def at_the_routes_host(host):
        with far.connect(host) as client:
            headers = [*RAW, ("Authorization", f"Bearer {token}")]
            status = client.request(target=f"/_piko/v1/tcp/{main.name}", host=host, headers=headers).status
            return client.request(host=host).get("site") if status == 101 else status

    for key in "split", "fallback", "rewrite", "redirect", "respond":
        assert through_connect(f"{key}.example.org") == main.name and main.recorder.requests[-1].target == "/page"
    assert at_the_routes_host("split.example.org") == at_the_routes_host("fallback.example.org") == main.name
    main.agent.kill()
    gateway.expect("fallback.example.org", other.name)
    assert at_the_routes_host("fallback.example.org") == 502
    with pytest.raises((EOFError, ConnectionError)):
        through_connect("fallback.example.org")


def test_the_keys_survive_a_backup_and_its_restore(tmp_path, service):
    gateway = Gateway(tmp_path, 1)
    gateway.service = service
    node, file, page = gateway.first, tmp_path / "piko.backup", "<p>Café & *co*,\nback @ 10%</p>"
    plans = [
        {"endpoint_id": "ada-web", "split": {"ada-next": 100}, "by_header": {"name": "X-Beta", "values": {"a: b": "ada-west"}}},
        {"path": "/standby", "endpoint_id": "ada-gone", "fallback": ["ada-absent", "ada-west"], "rewrite": "/legacy"},
        {"path": "/outage", "endpoint_id": "ada-gone", "unavailable": page},
        {"path": "/old", "endpoint_id": "ada-web", "redirect": "https://example.net/new", "status": 308},
        {"path": "/closed", "endpoint_id": "ada-web", "respond": page, "status": 410},
    ]
    tenants = [{"host": "shop.acme.test", "endpoint_id": "web", "split": {"next": 5}, "fallback": ["west"], "unavailable": page}]
    try:
        gateway.apply(*({"host": HOST, **plan} for plan in plans))
        gateway.api("PUT", "tenants/acme", {"public": True, "routes": tenants})
        listed = node.status("routes")
        succeeds("server", "backup", file, *node.control)
        node.server.kill()
        shutil.rmtree(node.state)

        node.start("restore", file, *node.flags)
        assert node.status("routes") == listed
        assert gateway.api("GET", "tenants/acme")["settings"]["routes"] == tenants
        _, _, west = (gateway.site(name) for name in ("ada-web", "ada-next", "ada-west"))
        gateway.expect(HOST, "ada-next")
        gateway.expect(HOST, "ada-west", headers=[("X-Beta", "a: b")])
        gateway.expect(HOST, "ada-west", target="/standby/a")
        assert west.recorder.requests[-1].target == "/legacy/a"
        pages = [node.get(HOST, "/outage"), node.get(HOST, "/closed"), node.get("shop.acme.test")]
        assert [(one.status, one.body.decode()) for one in pages] == [(503, page), (410, page), (503, page)]
        moved = node.get(HOST, "/old/a?b")
        assert (moved.status, moved.get("location")) == (308, "https://example.net/new/a?b")
    finally:
        gateway.end_agents()
        gateway.cluster.close()


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_beside_the_previous_release(joined, monkeypatch, tmp_path):
    """The second node runs whichever programs `link` leads to."""
    previous = releases.built(releases.PREVIOUS)
    link = tmp_path / "programs"

    def switch(programs):
        link.unlink()
        link.symlink_to(programs)
        return other.run("upgrade")

    cluster = joined(1)
    cluster.context.check_hostname = False
    link.symlink_to(previous)
    monkeypatch.setattr("support.joined.BIN", link)
    first, other = cluster.nodes[0], cluster.join()
    api = Api(first.admin, new_key(first.control[1]))
    plain, answering = route("web"), route("web", respond="Closed")
    tenant = {"public": True, "routes": [{**answering, "host": "acme.example.org"}]}
    assert first.apply({"proxy.routes": [plain]}).returncode == 0
    assert "proxy.routes.respond: node" in first.apply({"proxy.routes": [answering]}).stderr
    assert "upgrade it first" in json.dumps(api("PUT", "tenants/acme", tenant, status=409))
    cluster.config.write_text(json.dumps({"proxy.routes": [answering]}))
    first.server.expected_errors.append("not reloaded")
    other.server.expected_errors.append("not upgraded")
    assert "upgrade it first" in first.run("reload").stderr
    cluster.config.write_text("{}")

    with other.connect(HOST) as kept:
        kept.send(f"POST / HTTP/1.1\r\nHost: {HOST}\r\n".encode())  # keeps a worker of the previous release
        assert switch(BIN).returncode == 0
        wait_until(lambda: first.apply({"proxy.routes": [answering]}).returncode == 0, DEADLINE, "the upgrade's news", 0.2)
        api("PUT", "tenants/acme", tenant)
        other.wait_status("acme.example.org")
        kept.send(b"\r\n")
        assert kept.read_until(b"\r\n").startswith(b"HTTP/1.1 502")
    assert other.get(HOST).body == b"Closed"
    refusal = switch(previous).stderr
    assert "can't read proxy.routes.respond;" in refusal and "also can't read routes.respond of the tenant acme" in refusal, refusal
    assert first.apply({"proxy.routes": [plain]}).returncode == 0
    assert "can't read routes.respond" in switch(previous).stderr
    api("PUT", "tenants/acme", {"public": True})
    wait_until(lambda: switch(previous).returncode == 0, DEADLINE, "the rollback", 0.5)
    other.wait_status(HOST, 502)


def test_the_longest_routes_survive_new_workers(new_node):
    page = "é" * 4_096
    routes = [{"host": f"{number}.test", "endpoint_id": "web", "respond": page, "unavailable": page} for number in range(12)]
    node = new_node(config=json.dumps({"proxy": {"routes": routes}}))
    succeeds("server", "upgrade", "--binary", BIN / "piko", "--server.control-socket", node.control_socket)
    for route in routes:
        with Connection(node.proxy) as client:
            assert client.request(host=route["host"]).body.decode() == page
