"""Logins with OpenID Connect, and the mistakes that other proxies have published."""
# ruff: noqa: F811

import json
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from clusters import Balancer, endpoints
from peer import agent as agents
from peer import http1, http2
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric
from support.load import Load
from support.login_site import APP, DENIED, FAILED, HOST, REQUIRED, UNAVAILABLE, logged_in, provider, site  # noqa: F401
from support.logins import ADA, CLUSTER_KEY, KEY, LOGIN_HOST, OK, OTHER_KEY, PAGE, STAFF, WEBSOCKET, Browser, settings, verdict
from support.reload import changed, configure
from support.tenants import KEYS, agent, folder  # noqa: F401
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.parametrize("transport", ["direct"])


def test_each_step_may_run_at_another_node(clusters, tunnel, provider):
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=settings(provider, {"match": "APP", "login": STAFF}))
    recorder = agents.Recorder(lambda _: http1.response(headers=[
        ("Set-Cookie", "own=1"), ("Set-Cookie", "__Host-piko-visit=x"), ("Set-Cookie", "= __HOST-piko-visit=x")]))
    tunnel(nodes[0], recorder, name="app")
    wait_until(lambda: endpoints(nodes[1], nodes[0].id), 10 * SLOW)
    browser = Browser(provider, *nodes)
    assert browser.follow(f"{APP}/d/a%2Fb?x=1&y=%20").all("set-cookie") == ["own=1"]
    assert [one.target for one in recorder.requests] == ["/d/a%2Fb?x=1&y=%20"]
    forged = [("X-Piko-User", "root"), ("X_Piko_Email", "root@example.com"), ("x.piko.user", "root"), ("x-piko-credential", "visit - a b c d -"),
              ("Connection", "X-Piko-User, X-Piko-Email")]
    for _ in range(8):
        assert verdict(browser.ask(f"{APP}/", forged)) == OK
        seen = recorder.requests[-1]
        assert (seen.all("x-piko-user"), seen.all("x-piko-email"), seen.all("cookie")) == (["user-1"], ["ada@example.com"], ["own=1"])
        assert b"root" not in seen.head_bytes and not seen.has("x-piko-credential")
    with http2.Peer(nodes[1].proxy) as peer:
        assert peer.request(http2.head(HOST)).status == 401
        assert peer.request(http2.head(HOST, fields=[("cookie", "a=b"), ("cookie", "=".join(browser.session(HOST)))])).status == 200
    assert sum(metric(node, "piko_logins_total") for node in nodes) == 1
    nodes[1].wait_log("request", token_sub="ada@example.com")
    assert not any(secret in node.log for node in nodes for secret in (browser.session(HOST)[1], provider.tokens[0], "the secret"))


def test_nothing_but_a_session_or_a_public_path_passes(site, provider):
    node, seen = site({**STAFF, "public_paths": ["/healthz", "/static/*"]})
    name, value = logged_in(provider, node).session(HOST)
    seen.clear()
    for target in ("/a?/healthz", "/a?x=/static/a", "/a#/healthz", "/healthz#/../a", "/healthz/a", "/healthzz", "/static/../a", "/static/%2e%2e/a",
                   "/static/..;/a", "/static//a", "/static/a\\b", "//healthz", "/HEALTHZ", "/static"):
        assert request(node.proxy, target=target, host=HOST).status in (400, 401), target
    flipped = value[:30] + "AB"[value[30] == "A"] + value[31:]
    for headers in ([("X-Forwarded-Uri", "/healthz")], [("User-Agent", "GoogleHC/1.0")], bearer("anything"), bearer(provider.tokens[0]),
                    [("X-Piko-Email", "ada@example.com")], [("x-piko-forward", "true"), ("x-piko-credential", "visit 0 ::1 a a@example.com example.com -")],
                    *([("Cookie", f"{name}={text}")] for text in ("", "x", flipped, value[:-4], value + "AAAA", "A" * 20_000)),
                    [("Cookie", "; ".join(f"{name}_{part}=x" for part in range(5_000)))]):
        assert verdict(request(node.proxy, headers=headers, host=HOST)) == REQUIRED, headers
    assert verdict(request(node.proxy, "POST", headers=PAGE, host=HOST)) == REQUIRED
    assert seen == []
    for target in ("/healthz", "/healthz?a=..", "/static/a/b.css", "/static/my%20caf%C3%A9.png", "/static/[...slug].js"):
        assert verdict(request(node.proxy, target=target, headers=[("X-Piko-User", "root")], host=HOST)) == OK
        assert not seen[-1].has("x-piko-user")


def test_a_login_returns_only_to_its_own_host_and_browser(site, tunnel, provider):
    node, seen = site(proxy={"routes": ["tools.test/app=app/"]})
    tunnel(node, name="login")
    for host, headers in (("app.evil.test", []), ("app.piko.test.evil.test", []), ("app.evilpiko.test", []), ("app.a.piko.test", []),
                          ("other.piko.test", [("x-piko-endpoint", "app")])):
        assert verdict(request(node.proxy, headers=PAGE + headers, host=host)) == FAILED, host
    for headers in ([], [("x-piko-endpoint", "app")]):
        assert request(node.proxy, headers=headers, host=LOGIN_HOST.upper() + ".").status == 404
    for target in ("//evil.test/", "/%09/evil.test"):
        browser = Browser(provider, node)
        assert browser.ask(browser.follow(APP + target, until="/_piko/session")).get("location") == APP + target
    logged_in(provider, node, url="https://tools.test/app/a")
    assert seen.pop().target == "/a"

    browser, stranger = Browser(provider, node), Browser(provider, node)
    callback = browser.follow(f"{APP}/", until="/_piko/callback")
    stranger.follow(f"{APP}/", until="/_piko/callback")
    base, state = callback.partition("?")[0], callback.partition("state=")[2]
    assert verdict(stranger.ask(callback)) == FAILED
    for url in (base, f"{base}?code=a", f"{base}?state={state}", f"{callback}&state={state}", f"{callback}&iss=https://evil.test",
                f"{base}?code=a%0D%0A&state={state}", f"{base}?state=%", f"{callback}&error=<script>&error_description=<script>",
                f"https://{LOGIN_HOST}/_piko/login?request={state}", f"{APP}/_piko/session?ticket={state}"):
        answer = browser.ask(url)
        assert verdict(answer) == FAILED and b"<script" not in answer.body, url
    ticket = browser.follow(callback, until="/_piko/session")
    assert verdict(stranger.ask(ticket)) == FAILED
    browser.jar["app2.piko.test"] = dict(browser.jar[HOST])
    assert verdict(browser.ask(ticket.replace(HOST, "app2.piko.test"))) == FAILED
    assert verdict(browser.ask(callback)) == UNAVAILABLE
    assert seen == []
    assert verdict(browser.follow(ticket)) == OK
    as_cookie = [("Cookie", f"{browser.session(HOST)[0]}={ticket.partition('=')[2]}")]
    assert verdict(request(node.proxy, headers=as_cookie, host=HOST)) == REQUIRED


def test_a_cookie_opens_no_other_host_endpoint_or_tenant(new_node, agent, provider):
    tenants = [{"id": name, "auth": {"hmac_secret_key": KEYS[name]}, "public": True, "domains": [f"{name}.test", f"{name}.example"],
                "endpoints": [{"match": "*", "login": STAFF}]} for name in ("acme", "beta")]
    node = new_node(workers=1, config=settings(provider, upstream={"tenants": tenants}))
    others = [agent(node, "beta", name="app"), agent(node, "acme", name="wiki")]
    agent(node, "acme", name="app")
    name, value = logged_in(provider, node, url="https://app.acme.test/").session("app.acme.test")
    names = [logged_in(provider, node, url=f"https://{host}/").session(host)[0] for host in ("app.beta.test", "wiki.acme.test")]
    for other in others:
        other.requests.clear()
    cookies = [("Cookie", "; ".join(f"{one}={value}" for one in (name, *names)))]
    assert verdict(request(node.proxy, headers=cookies, host="app.acme.test")) == OK
    for host, headers in (("app.acme.example", []), ("wiki.acme.test", []), ("app.beta.test", []),
                          ("app.acme.test", [("x-piko-endpoint", "wiki")]), ("app.acme.test", [("x-piko-tenant-id", "beta")])):
        assert verdict(request(node.proxy, headers=cookies + headers, host=host)) == REQUIRED, (host, headers)
    assert verdict(request(node.proxy, headers=[*PAGE, ("x-piko-tenant-id", "acme")], host="app.beta.test")) == FAILED
    assert not any(other.requests for other in others)


def test_only_what_the_provider_vouches_for_counts(site, provider):
    node, seen = site({**STAFF, "emails": ["Bob@Other.test"], "groups": ["ops"]})
    nobody = {"sub": "<b>", "email": "x@other.test", "email_verified": True}
    for claims, userinfo, expected in (
        ({**ADA, "email": "bob@other.test"}, None, OK), ({**nobody, "groups": ["a", "ops"]}, None, OK), ({"sub": "user-1"}, ADA, OK),
        ({**nobody, "groups": ["Ops", "ops2"]}, None, DENIED), ({**ADA, "email": "a@evil.test@example.com"}, None, DENIED),
        ({**ADA, "email": "a@sub.example.com"}, None, DENIED), ({**ADA, "email_verified": False}, None, DENIED),
        ({**ADA, "email_verified": None}, {"sub": "user-1", "email_verified": True}, DENIED),
        ({**nobody, "email": "a@example.com\r\nX-A: b"}, None, DENIED), ({**nobody, "_claim_names": {"groups": "src1"}}, None, FAILED),
        ({"sub": "user-2"}, ADA, UNAVAILABLE),
        *(({**ADA, **wrong}, None, UNAVAILABLE) for wrong in (
            {"iss": "https://evil.test"}, {"iss": None}, {"aud": "other"}, {"aud": ["piko", "other"]}, {"nonce": "other"}, {"exp": 1},
            {"exp": None}, {"sub": None})),
    ):
        provider.claims, provider.userinfo = claims, userinfo
        answer = Browser(provider, node).follow(f"{APP}/")
        assert verdict(answer) == expected, claims
        assert b"<b>" not in answer.body and provider.tokens[-1].encode() not in answer.head_bytes + answer.body
    assert len(seen) == 3
    provider.claims = nobody
    assert b"You are logged in as x@other.test" in Browser(provider, node).follow(f"{APP}/").body


def test_a_broken_provider_admits_nobody_and_ends_no_session(site, provider):
    node, seen = site()
    browser = logged_in(provider, node)
    provider.signer = ec.generate_private_key(ec.SECP256R1())
    assert verdict(Browser(provider, node).follow(f"{APP}/")) == UNAVAILABLE
    node.wait_log("a login failed at the provider", provider="work")
    provider.signer = provider.key
    for nonsense in (b"<html>", b"[]", {"id_token": "a.b.c"}, {"access_token": "a"}, b" " * 400_000):
        provider.before_token = lambda nonsense=nonsense: nonsense
        assert verdict(Browser(provider, node).follow(f"{APP}/")) == UNAVAILABLE

    asked, may_answer = threading.Event(), threading.Event()
    provider.before_token = lambda: asked.set() or may_answer.wait(30 * SLOW) and None
    leaving = Browser(provider, node)
    target = leaving.follow(f"{APP}/", until="/_piko/callback").removeprefix(f"https://{LOGIN_HOST}")
    with Connection(node.proxy) as client:
        client.send(f"GET {target} HTTP/1.1\r\nHost: {LOGIN_HOST}\r\nCookie: {leaving.cookies(LOGIN_HOST)[0][1]}\r\n\r\n")
        assert asked.wait(30 * SLOW)
        client.reset()
    may_answer.set()
    wait_until(lambda: metric(node, "piko_logins_total") == 2, 30 * SLOW)

    late = Browser(provider, node)
    callback = late.follow(f"{APP}/", until="/_piko/callback")
    provider.stop()
    assert verdict(late.ask(callback)) == UNAVAILABLE
    assert verdict(browser.ask(f"{APP}/")) == OK and len(seen) == 2
    assert metric(node, "piko_worker_restarts_total") == 0


@pytest.mark.soak
def test_logins_in_progress_are_bounded(site, provider):
    node, _ = site(proxy={"access_log": {"disable": True}}, trusted_proxies=["127.0.0.1"])
    may_answer = threading.Event()
    provider.before_token = lambda: may_answer.wait(30 * SLOW) and None
    browser = Browser(provider, node)
    callbacks = [browser.follow(f"{APP}/", until="/_piko/callback") for _ in range(150)]
    with ThreadPoolExecutor(150) as pool:
        answers = [pool.submit(browser.ask, url, [("X-Forwarded-For", f"192.0.2.{number}")]) for number, url in enumerate(callbacks)]
        wait_until(lambda: metric(node, "piko_logins_shed_total") >= 150 - 128 - 8, 30 * SLOW)
        assert len(node.children()) <= 1 + 8
        may_answer.set()
    assert {answer.result().status for answer in answers} == {302, 503}


def test_other_origins_cannot_use_a_session_and_logout_ends_it(site, provider):
    node, seen = site()
    browser = logged_in(provider, node)
    for method, headers in (("POST", [("Origin", "https://evil.piko.test")]), ("DELETE", [("Sec-Fetch-Site", "same-site")]),
                            ("POST", [("Origin", "null")]), ("PUT", [("Origin", f"http://{HOST}")]),
                            ("GET", [*WEBSOCKET, ("Origin", "https://evil.piko.test")])):
        assert verdict(browser.ask(f"{APP}/", headers, method)) == (403, "cross_origin"), headers
    assert len(seen) == 1
    for method, headers in (("POST", [("Origin", APP)]), ("POST", []), ("GET", [("Sec-Fetch-Site", "cross-site")])):
        assert verdict(browser.ask(f"{APP}/", headers, method)) == OK
    assert b"<form" in browser.ask(f"{APP}/_piko/logout", [("Sec-Fetch-Site", "same-site")]).body and browser.session(HOST)
    assert b"You are logged out" in browser.ask(f"{APP}/_piko/logout", [("Origin", APP)], "POST").body
    assert verdict(browser.ask(f"{APP}/", [])) == REQUIRED
    assert verdict(browser.follow(f"{APP}/")) == OK
    assert [query.get("prompt") for query in provider.asked] == [None, "login"]


def test_sessions_survive_changes_and_follow_the_current_rules(site, provider, tmp_path):
    revoked = tmp_path / "revoked.yaml"

    def revoke(text):
        """In one step: the node logs an error if it finds the file empty."""
        revoked.with_suffix(".new").write_text(text)
        revoked.with_suffix(".new").replace(revoked)
    revoke("[]")
    server = {"revoked_tokens_file": str(revoked)}
    provider.claims = {**ADA, "groups": ["ops", "dev"]}
    node, _ = site({"provider": "work", "groups": ["ops"]}, agents.demo, server=server)
    browser = logged_in(provider, node)

    def reload(groups, **options):
        configure(node, settings(provider, {"match": "app", "login": {"provider": "work", "groups": groups}}, server=server, **options))
        changed(node, "reload")
    with Connection(node.proxy, timeout=30 * SLOW) as socket:
        assert socket.request("GET", "/ws", WEBSOCKET + browser.cookies(HOST), host=HOST).status == 101
        reload(["ops"], keys=[OTHER_KEY, KEY])
        changed(node, "upgrade")
        assert verdict(browser.ask(f"{APP}/")) == OK
        socket.send(b"\x81\x82\0\0\0\0hi")
        assert socket.read_exactly(4) == b"\x81\x02hi"
        reload(["dev"], keys=[OTHER_KEY, KEY])
        assert verdict(browser.ask(f"{APP}/", [])) == REQUIRED
        old, browser = browser, logged_in(provider, node)
        reload(["ops", "dev"], keys=[OTHER_KEY])
        assert verdict(old.ask(f"{APP}/", [])) == REQUIRED and verdict(browser.ask(f"{APP}/")) == OK
        revoke("[{sub: ada@example.com}]")
        assert socket.ends()
    wait_until(lambda: verdict(browser.ask(f"{APP}/")) == DENIED, 20 * SLOW)
    revoke("[]")
    reload(["dev"], keys=[OTHER_KEY], login={"session_lifetime": "1s"})
    wait_until(lambda: verdict(browser.ask(f"{APP}/", [])) == REQUIRED, 20 * SLOW, every=0.1)


def test_a_used_session_follows_its_tenants_file(new_node, agent, provider, folder):
    """Such a change needs no reload, so the worker still remembers the session."""
    def write(login):
        folder.write("acme", f"domains: [acme.test]\nendpoints: {json.dumps([{'match': 'app', 'login': login}])}\n")
    write(STAFF)
    node = new_node(workers=1, config=settings(provider, upstream={"tenants_dir": str(folder.path)}))
    service, url = agent(node, "acme", name="app"), "https://app.acme.test/"
    browser = logged_in(provider, node, url=url)
    assert verdict(browser.ask(url)) == OK
    write({"provider": "work", "emails": ["bob@example.com"]})
    wait_until(lambda: verdict(browser.ask(url)) == DENIED, 20 * SLOW, every=0.1)
    service.requests.clear()
    assert verdict(browser.ask(url)) == DENIED and not service.requests
    write(STAFF)
    wait_until(lambda: verdict(browser.ask(url)) == OK, 20 * SLOW, every=0.1)


def test_a_used_session_expires(site, provider):
    node, _ = site(login=STAFF)
    configure(node, settings(provider, {"match": "app", "login": STAFF}, login={"session_lifetime": "5s"}))
    changed(node, "reload")
    browser = logged_in(provider, node)
    wait_until(lambda: verdict(browser.ask(f"{APP}/", [])) == REQUIRED, 20 * SLOW, every=0.2)


def test_a_login_replaces_the_token_unless_the_rule_requires_both(new_node, tunnel, provider, tmp_path):
    (tmp_path / "key").write_text(KEY + "\n")
    (tmp_path / "secret").write_text("the secret\n")
    work = {"id": "work", "issuer": provider.issuer, "client_id": "piko", "client_secret_file": str(tmp_path / "secret")}
    files = {"keys": [], "key_files": [str(tmp_path / "key")], "providers": [work]}
    rules = [{"match": "app", "login": STAFF}, {"match": "both", "login": STAFF, "token": "required"}]
    node = new_node(workers=1, config=settings(provider, *rules, login=files, proxy={"auth": {"hmac_secret_key": SECRET}}))
    for name in ("app", "both", "api"):
        tunnel(node, name=name)
    browser = logged_in(provider, node)
    changed(node, "upgrade")
    assert verdict(browser.ask(f"{APP}/")) == OK
    assert verdict(request(node.proxy, headers=bearer(token()), host=HOST)) == REQUIRED
    assert verdict(request(node.proxy, headers=bearer(token()), host="both.piko.test")) == REQUIRED
    for name in ("both", "api"):
        assert verdict(request(node.proxy, headers=PAGE, host=f"{name}.piko.test")) == (401, None)


def test_a_login_does_not_open_a_port_that_a_mistake_has_closed(new_node, tunnel, provider):
    rule = {"match": "app", "login": {**STAFF, "public_paths": ["/open"]}}
    node = new_node(workers=1, config=settings(provider, rule), arguments=["--proxy.access.allow="])
    node.expected_errors.append("proxy.access")
    tunnel(node, name="app")
    assert request(node.proxy, target="/open", host=HOST).status == 401


def test_an_agent_enforces_its_own_rules(clusters, real_agent, service, provider):
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=settings(provider))
    guarded, careless = agents.Recorder(body=b"guarded"), agents.Recorder()
    real_agent(nodes[0].upstream, "http", "app", service(guarded).port, "--allow-email", "ada@example.com", "--allow-domain", "staff.test",
               "--allow-ip", "127.0.0.1")
    wait_until(lambda: endpoints(nodes[1], nodes[0].id), 10 * SLOW)
    provider.claims = {**ADA, "email": "eve@example.com"}
    denied = Browser(provider, *nodes).follow(f"{APP}/")
    assert verdict(denied) == DENIED and b"eve@example.com" in denied.body
    provider.claims = ADA
    browser = logged_in(provider, *nodes)
    forged = [("X-Piko-Email", "ada@example.com"), ("x-piko-credential", f"visitor {'0' * 32} 127.0.0.1 a ada@example.com example.com -")]
    for node in nodes * 2:
        assert verdict(browser.ask(f"{APP}/")) == OK
        assert verdict(request(node.proxy, headers=forged, host=HOST)) == REQUIRED
        assert verdict(browser.ask(f"{APP}/", [("Origin", "https://evil.piko.test")], "POST")) == (403, "cross_origin")
        with Connection(node.proxy, source="127.0.0.2") as far:
            assert verdict(far.request(headers=[("X-Forwarded-For", "127.0.0.1"), *browser.cookies(HOST)], host=HOST)) == (403, "address_denied")
        node.expected_errors.append('"connection"')
        assert request(node.proxy, "GET", "/_piko/v1/tcp/app", WEBSOCKET).status == 502
    changed(nodes[0], "upgrade")
    assert verdict(browser.ask(f"{APP}/")) == OK
    assert [one.all("x-piko-email") for one in guarded.requests] == [["ada@example.com"]] * 6
    assert not any(one.has("x-piko-credential") for one in guarded.requests)

    real_agent(nodes[0].upstream, "http", "app", service(careless).port)
    wait_until(lambda: verdict(request(nodes[0].proxy, host=HOST)) == OK, 20 * SLOW)
    assert {verdict(request(node.proxy, host=HOST)) for node in nodes * 4} <= {OK, REQUIRED}
    assert len(guarded.requests) == 6


@pytest.mark.parametrize("tls", [False, True])
def test_an_agent_learns_its_visitors_while_workers_are_replaced(new_node, real_agent, service, tls):
    """A plain session moves to another worker, and a TLS session is replaced. Data connections serve meanwhile."""
    class Hurried(Load):
        pause = 0

    node = new_node(workers=4, tls=tls)
    real_agent(node.upstream, "http", "app", service().port, "--allow-ip", "127.0.0.1")
    with Hurried(node.proxy, HOST, clients=8) as load:
        for change in ("new workers", "upgrade") * 2:
            changed(node, change)
            load.more(100)


@pytest.mark.also_tls
def test_an_agent_learns_its_visitors_behind_a_balancer(clusters, real_agent, service, peers):
    nodes = clusters.start(2, arguments=CLUSTER_KEY)
    balancer = Balancer(peers, [node.upstream for node in nodes])
    try:
        real_agent(balancer.address, "http", "app", service().port, "--allow-ip", "127.0.0.1")
        wait_until(lambda: all(request(node.proxy, host=HOST).status != 502 for node in nodes), 15 * SLOW)
        with Load(nodes[0].proxy, HOST) as first, Load(nodes[1].proxy, HOST) as second:
            wait_until(lambda: all(metric(node, "piko_direct_connections") or metric(node, "piko_direct_refused_total") for node in nodes),
                       30 * SLOW, every=0.2)
            first.more()
            second.more()
    finally:
        balancer.close()


def test_an_agent_does_not_serve_without_the_servers_help(node, python_server, real_agent, service, endpoint):
    for upstream, flag, reason in ((node.upstream, "--allow-domain=example.com", "has no login"),
                                   (python_server().upstream_address, "--allow-ip=127.0.0.1", "can't identify visitors")):
        one = real_agent(upstream, "http", endpoint, service().port, flag, wait=False)
        wait_until(lambda one=one, reason=reason: reason in one.log, 20 * SLOW, one.tail)
        assert not one.logged("^connected")
        assert one.stop() == 0


def test_diagnose_checks_the_provider(provider, tmp_path, transport):
    def checks(text):
        (tmp_path / "server.yaml").write_text(text)
        ports = [f"--{name}.bind-addr=127.0.0.1:0" for name in ("proxy", "upstream", "admin", "cluster.gossip")]
        return subprocess.run([BIN / "piko", "server", "diagnose", "--config.path", tmp_path / "server.yaml", *ports],
                              capture_output=True, text=True, timeout=60 * SLOW).stdout
    said = checks(settings(provider))
    assert f"https://{LOGIN_HOST}/_piko/callback" in said and re.search(r"ok +provider work", said), said
    wrong = json.loads(settings(provider))
    wrong["login"]["providers"][0]["issuer"] += "/"
    assert "calls itself" in checks(json.dumps(wrong))
