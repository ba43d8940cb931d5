"""What applications need behind a login or forward auth: path routes, tabs, forms, a portal's cookie and the client's credentials."""
# ruff: noqa: F811

import base64
import hashlib
import hmac
import os
import time

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

import programs
from clusters import endpoints, wait_all_active
from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from programs import SLOW
from support.login_site import APP, DENIED, FAILED, HOST, REQUIRED, logged_in, provider, site  # noqa: F401
from support.logins import ADA, CLUSTER_KEY, KEY, OK, PAGE, STAFF, Browser, entry, settings, verdict
from support.releases import PREVIOUS, built
from support.reload import changed, configure
from support.tenants import KEYS, agent  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["direct"])
SHOP = "https://shop.test"


def tenant(name, *rules):
    return {"id": name, "auth": {"hmac_secret_key": KEYS[name]}, "public": True, "domains": [f"{name}.test"],
            **({"endpoints": rules} if rules else {})}


def test_one_login_opens_the_routes_whose_rules_admit_the_visitor(clusters, agent, provider):
    provider.claims = {**ADA, "groups": ["ops"]}
    ops = {"provider": "work", "groups": ["ops"]}
    # Each route's endpoint, its rule, and what a script of the page gets there.
    table = {"acme/web": (ops, OK), "acme/api": (ops, OK), "acme/staff": (STAFF, OK), "acme/open": (None, OK),
             "acme/admin": ({**ops, "groups": ["root"]}, REQUIRED), "acme/partner": ({**ops, "provider": "other"}, REQUIRED),
             "acme/strict": (ops, REQUIRED), "beta/api": (ops, REQUIRED)}
    strict = {"match": "strict", "login": {"provider": "work", "emails": ["bob@example.com"]}}
    nodes = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=settings(
        provider, *({"match": name, "login": rule} for name, (rule, _) in table.items() if rule),
        login={"providers": [entry(provider), entry(provider, "other")]}, upstream={"tenants": [tenant("acme", strict), tenant("beta")]},
        proxy={"routes": [f"shop.test/{name}={name}" for name in table] + ["mall.test=acme/api"]}))
    seen = {name: agent(nodes[0], name[:4], name=name[5:]).requests for name in table}
    wait_until(lambda: len(endpoints(nodes[1], nodes[0].id)) == len(table), 10 * SLOW)
    browser = logged_in(provider, *nodes, url=f"{SHOP}/acme/web")
    for name, (rule, expected) in table.items():
        assert {verdict(browser.ask(f"{SHOP}/{name}", [("Origin", SHOP)], "POST")) for _ in range(4)} == {expected}, name
        assert {one.get("x-piko-email") for one in seen[name]} == ({rule and ADA["email"]} if expected == OK else set()), name
    assert verdict(browser.ask(f"{SHOP}/acme/api", [("Origin", "https://mall.test")], "POST")) == (403, "cross_origin")
    for host in ("mall.test", "api.acme.test"):
        assert verdict(request(nodes[0].proxy, headers=browser.cookies("shop.test"), host=host)) == REQUIRED
    assert verdict(browser.follow(f"{SHOP}/acme/admin")) == DENIED
    assert verdict(browser.ask(f"{SHOP}/acme/api", [])) == OK
    browser.ask(f"{SHOP}/_piko/logout")
    assert verdict(browser.ask(f"{SHOP}/acme/api", [])) == REQUIRED


def test_a_routes_own_session_counts_only_while_its_rule_admits_it(site, tunnel, provider):
    options = {"login": {"providers": [entry(provider), entry(provider, "other")]},
               "proxy": {"routes": ["shop.test=app", "shop.test/api=api"]}}
    node, _ = site()
    tunnel(node, name="api")

    def reload(login):
        configure(node, settings(provider, {"match": "app", "login": login}, {"match": "api", "login": STAFF}, **options))
        changed(node, "reload")
    reload(STAFF)
    ada = logged_in(provider, node, url=f"{SHOP}/").cookies("shop.test")
    provider.claims = {**ADA, "sub": "user-2", "email": "bob@example.com"}
    bob = logged_in(provider, node, url=f"{SHOP}/api").cookies("shop.test")
    assert verdict(request(node.proxy, headers=ada, host="shop.test")) == OK

    # The same address at another provider may be another person.
    reload({**STAFF, "provider": "other"})
    assert verdict(request(node.proxy, headers=ada, host="shop.test")) == REQUIRED

    # A refused session does not hide another route's session that the rule admits.
    reload({"provider": "work", "emails": ["bob@example.com"]})
    assert verdict(request(node.proxy, headers=ada, host="shop.test")) == DENIED
    assert verdict(request(node.proxy, headers=[*ada, *bob], host="shop.test")) == OK


def test_routes_share_a_login_that_their_agents_demand(new_node, real_agent, service, provider):
    people = {"web": ADA["email"], "api": ADA["email"], "admin": "bob@example.com"}
    node = new_node(workers=1, config=settings(provider, proxy={"routes": [f"shop.test/{name}={name}" for name in people]}))
    for name, email in people.items():
        real_agent(node.upstream, "http", name, service(agents.Recorder()).port, "--allow-email", email)
    browser = logged_in(provider, node, url=f"{SHOP}/web")
    assert [verdict(browser.ask(f"{SHOP}/{name}", [])) for name in people] == [OK, OK, DENIED]


def released_cookie(provider, host, endpoint):
    """Ada's session, as version 0.3.0 seals it."""
    def digest(*lines):
        return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:16]
    now, salt = int(time.time()), os.urandom(16)
    fields = [str(now + 600), digest("work", provider.issuer, "piko"), host, endpoint, str(now), digest(), "user-1", ADA["email"], "example.com"]
    key = hmac.digest(hmac.digest(KEY.encode(), b"piko login session 1", "sha256"), salt, "sha256")
    sealed = AESGCM(key).encrypt(bytes(12), b"".join(len(one).to_bytes(2, "big") + one.encode() for one in fields), None)
    return [("Cookie", f"__Host-piko-session-{digest(endpoint)}={base64.urlsafe_b64encode(salt + sealed).decode().rstrip('=')}")]


def test_a_released_session_opens_both_routes_until_it_is_revoked(site, tunnel, provider, tmp_path):
    proxy = {"routes": ["shop.test=app", "shop.test/api=app-api"]}
    node, _ = site(proxy=proxy)
    tunnel(node, name="app-api")
    cookie = released_cookie(provider, "shop.test", "app")

    def verdicts():
        return {verdict(request(node.proxy, target=target, headers=cookie, host="shop.test")) for target in ("/", "/api")}
    assert verdicts() == {OK}
    revoked = tmp_path / "revoked.yaml"
    revoked.write_text("[{sub: ada@example.com}]")
    configure(node, settings(provider, {"match": "app*", "login": STAFF}, proxy=proxy, server={"revoked_tokens_file": str(revoked)}))
    changed(node, "reload")
    wait_until(lambda: verdicts() == {DENIED}, 20 * SLOW)


@pytest.mark.soak
def test_each_step_may_run_at_a_released_node(clusters, tunnel, provider, monkeypatch):
    options = {"workers": 1, "arguments": CLUSTER_KEY, "config": settings(provider, {"match": "app", "login": STAFF})}
    with monkeypatch.context() as patch:
        patch.setattr(programs, "BIN", built(PREVIOUS))
        old = clusters.node(**options)
    nodes = [old, clusters.node(join=[old], **options)]
    wait_all_active(nodes)
    for node in nodes:
        tunnel(node, name="app")
    for choice in range(32):
        logged_in(provider, *(nodes[choice >> step & 1] for step in range(5)), url=f"{APP}/?{'x' * 100}")


def test_tabs_that_start_together_each_reach_their_page(site, provider):
    node, seen = site(workers=2)
    targets = [f"/{number}?{'x' * 40 * number}" for number in range(5)]
    browser, callbacks = Browser(provider, node), []
    for target in targets:
        # No tab has seen another's cookies, at either host.
        tab = Browser(provider, node)
        callbacks.append(tab.follow(APP + target, until="/_piko/callback"))
        for host, cookies in tab.jar.items():
            browser.jar.setdefault(host, {}).update(cookies)
    tickets = [browser.follow(url, until="/_piko/session") for url in callbacks]
    assert {verdict(browser.follow(url)) for url in tickets} == {OK}
    assert [one.target for one in seen] == targets and not any(one.has("cookie") for one in seen)
    browser.ask(f"{APP}/_piko/logout")
    assert {verdict(browser.ask(url)) for url in tickets} == {FAILED}


def test_a_form_without_a_session_gets_a_page_with_a_link(site):
    node, seen = site()
    for referrer, link in ((f"{APP}/edit?id=1", f"{APP}/edit?id=1"), (f"{APP}.evil.test/", '/"'), ("javascript:a()", '/"'), (f'{APP}/"><b>', f"{APP}/&")):
        answer = request(node.proxy, "POST", "/save", [*PAGE, ("Referer", referrer)], b"a=b", host=HOST)
        assert verdict(answer) == REQUIRED and f'<a href="{link}'.encode() in answer.body and b"<b>" not in answer.body
    for foreign in (("Origin", "https://evil.test"), ("Sec-Fetch-Site", "cross-site")):
        answer = request(node.proxy, "POST", "/save", [*PAGE, foreign], b"a=b", host=HOST)
        assert verdict(answer) == REQUIRED and b"Your form" not in answer.body
    assert b"<a" not in request(node.proxy, "POST", host=HOST).body and seen == []


def test_only_the_operators_portal_sets_a_cookie_for_all(new_node, agent, provider):
    tenants = [{**tenant(name, {"match": "app", "forward_auth": {"endpoint_id": "auth", "path": "/"}}), "domains": [f"{name}.piko.test"]} for name in ("acme", "beta")]
    node = new_node(workers=2, config=settings(provider, {"match": "wiki", "forward_auth": {"endpoint_id": "acme/auth", "path": "/"}},
                                               proxy={"drop_shared_cookies": True}, upstream={"tenants": tenants}))
    cookie = "session=ada; Domain=piko.test"
    portal = agents.Recorder(lambda _: http1.response(headers=[("Set-Cookie", cookie), ("Set-Cookie", "__Host-piko-visit=x")]))
    for owner, name, expected in (("acme", "auth", [cookie]), ("acme", "blog", []), ("beta", "auth", [])):
        agent(node, owner, portal, name=name)
        answer = request(node.proxy, host=f"{name}.{owner}.piko.test")
        assert (answer.status, answer.all("set-cookie")) == (200, expected)


def test_a_check_sees_the_clients_credentials_unless_an_earlier_check_supplies_them(new_node, agent, provider):
    names = ["Authorization", "X-User", "Cookie", "Proxy-Authorization", "X-API-Key"]
    first = {"match": "app", "forward_auth": {"endpoint_id": "beta/gate", "path": "/", "copy_headers": names[:4]}, "request_headers": {"remove": [names[3]]}}
    second = {"match": "app", "forward_auth": {"endpoint_id": "gate", "path": "/", "copy_headers": names}}
    node = new_node(workers=2, config=settings(provider, first, upstream={"tenants": [tenant("acme", second), tenant("beta")]}))
    gate = agents.Recorder(lambda _: http1.response(headers=[("Authorization", "inner")]))
    hops = [agent(node, "beta", gate, name="gate"), agent(node, "acme", name="gate"), agent(node, "acme", name="app")]
    headers = [("Cookie", "__Host-piko-visit=x"), *((name, "own") for name in names)]
    assert verdict(request(node.proxy, headers=headers, host="app.acme.test")) == OK
    assert [[",".join(hop.requests[0].all(name.lower())) for name in names] for hop in hops] == [
        ["own", "", "own", "", "own"], ["inner", "", "", "", "own"], ["inner", "", "", "", ""]]


def test_a_check_that_echoes_headers_forges_no_identity(new_node, tunnel, provider):
    rule = {"match": "app", "forward_auth": {"endpoint_id": "gate", "path": "/", "copy_headers": ["Remote-User"]}}
    node, app = new_node(workers=1, config=settings(provider, rule)), agents.Recorder()
    tunnel(node, agents.Recorder(lambda asked: http1.response(headers=[("Remote-User", one) for one in asked.all("remote-user")])), name="gate")
    tunnel(node, app, name="app")
    assert verdict(request(node.proxy, headers=[("Remote-User", "admin")], host=HOST)) == OK
    assert not app.requests[0].has("remote-user")
