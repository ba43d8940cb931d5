"""One invite and one login take a vendor's staff to the customers that they may reach, and one revocation ends it all."""

# ruff: noqa: F811

import json
import time

import pytest

from peer.http1 import wait_until
from programs import SLOW
from support.domain import DEADLINE, Laptop
from support.logins import OK, PAGE, STAFF, verdict
from support.rules import RAW
from support.staff import WEB, as_client, echoes, new_vendor, vendor, wait_closed  # noqa: F401
from support.users import team  # noqa: F401

ADA = "ada@example.com"
DENIED = (403, "login_denied")
STRANGER = "127.0.0.9"


def log_in(vendor, email=ADA, host=WEB, **options):
    """Returns the verdict, and the session's cookie."""
    browser = vendor.browser(email, **options)
    return verdict(browser.follow(f"https://{host}/")), browser.cookies(host)


def admitted(vendor, email=ADA, host=WEB, **options):
    vendor.expect(302, host, PAGE)
    result, session = log_in(vendor, email, host, **options)
    assert result == OK
    return session


def test_an_invite_reaches_the_granted_tenants_and_no_service_sees_it(vendor):
    backend = vendor.customer("acme")
    vendor.customer("beta")
    for tenant, name in ("acme", "web"), ("acme", "box-1"), ("beta", "web"), ("beta", "box-2"):
        vendor.serve(tenant, name)
    invite = vendor.user("ada", reach=["acme/*"])
    ada, bob, eve = as_client(invite), as_client(vendor.user("bob", reach=["*"])), as_client(vendor.user("eve", reach=["*/box-*"]))

    vendor.expect(200, WEB, ada)
    vendor.expect(200, WEB, [("x-piko-authorization", ada[0][1])])
    vendor.expect(200, "WEB.acme.localhost", ada)
    assert not any(invite.rsplit(".", 1)[1] in str(request.headers) for request in vendor.device.requests)
    vendor.expect(200, WEB, backend)
    vendor.expect(401, WEB, PAGE)
    vendor.expect(401, WEB, bob)
    vendor.expect(401, WEB, [("Authorization", "Bearer " + invite.split("~")[0])])
    vendor.expect(401, "web.beta.localhost", ada)
    for host, status in ("box-1.acme", 200), ("box-2.beta", 200), ("web.acme", 401):
        vendor.expect(status, f"{host}.localhost", eve)

    vendor.succeeds("rules", "add", "*/*", "--token-or-user")
    for headers in ada, PAGE, [*ada, *PAGE]:
        answers = [vendor.get("forward.localhost", [*headers, ("x-piko-endpoint", "web"), ("x-piko-tenant-id", t)]) for t in ("beta", "no")]
        assert [answer.status for answer in answers] == [401, 401]
        assert all(b"not permitted" not in answer.body for answer in answers)
        assert headers is not ada or answers[0].body == answers[1].body


def test_a_tenants_addresses_limits_and_suspension_bind_staff_but_its_audience_does_not(vendor):
    backend = vendor.customer("acme")
    vendor.serve("acme", "web")
    vendor.serve("acme", "ssh", "tcp")
    ada = as_client(vendor.user("ada", reach=["acme/*"], email=ADA))
    vendor.succeeds("rules", "add", "acme/web", "--token-or-user")
    session = admitted(vendor)
    hers, backends = vendor.streams("acme", "ssh", ada) + vendor.websockets(WEB, session), vendor.streams("acme", "ssh", backend)

    vendor.call("PATCH", "tenants/acme", {"proxy_auth": {"audience": "backend"}, "proxy_access": {"allow": ["127.0.0.1"]}})
    wait_closed(backends)
    assert all(map(echoes, hers))
    for headers in ada, session:
        vendor.expect(200, WEB, headers)
        vendor.expect(403, WEB, headers, source=STRANGER)
    assert json.loads(vendor.get("forward.localhost", ada, "/_piko/v1/status", source=STRANGER).body)["online"] == []

    vendor.call("PATCH", "tenants/acme", {"limits": {"max_streams": 1}})
    held = vendor.streams("acme", "ssh", ada)
    vendor.expect(429, WEB, ada)
    vendor.succeeds("tenants", "suspend", "acme")
    wait_closed(hers + held)
    vendor.expect(403, WEB, ada)


def test_a_grant_ends_with_its_tenant(vendor):
    vendor.customer("acme")
    vendor.serve("acme", "ssh", "tcp")
    ada = as_client(vendor.user("ada", reach=["acme/*", "bob-db"]))
    streams = vendor.streams("acme", "ssh", ada)
    vendor.succeeds("users", "change", "ada", "--reach", "acme/web,bob-db")
    wait_closed(streams)

    vendor.succeeds("tenants", "remove", "acme")
    backend = vendor.customer("acme")
    vendor.serve("acme", "web")
    vendor.expect(200, WEB, backend)
    vendor.expect(401, WEB, ada)
    assert vendor.call("GET", "users/ada")["reach"] == ["bob-db"]
    vendor.succeeds("users", "change", "ada", "--reach", "acme/web")
    vendor.expect(200, WEB, ada)


def test_wrong_tenants_addresses_and_patterns_change_nothing(vendor):
    vendor.customer("acme")
    vendor.user("ada", email="Ada@Example.com")
    vendor.user("bob")
    before = vendor.call("GET", "users")["items"]
    assert [user["email"] for user in before] == [ADA, ""]
    wrong_reach = ["acme/", "/web", "ac*/web", "acme/*-db", "acme/a/b", "*/", "acme/<b>", "*/*/*"]
    cases = [("reach", [item], 400, "is not TENANT/NAME") for item in wrong_reach]
    cases += [("reach", ["acme/*", f"{name}/*"], 400, f"no tenant called {name}") for name in ("nobody", "Acme")]
    cases += [("email", text, 400, "is not an email address") for text in ("bob", "*@example.com", "a@b@c.com", "a b@c.com")]
    cases += [("email", "ADA@example.com", 409, "ada has the address")]
    for field, value, status, words in cases:
        for method, path in ("PATCH", "users/bob"), ("POST", "users/new/invites"):
            answer = vendor.attempt(method, path, {field: value, "note": "changed"})
            assert (answer["status"], answer["body"]["field"]) == (status, field) and words in answer["body"]["error"], (value, answer)
    assert vendor.call("GET", "users")["items"] == before

    vendor.succeeds("users", "change", "ada", "--email", "")
    vendor.succeeds("users", "change", "bob", "--email", ADA)
    assert [user["name"] for user in json.loads(vendor.succeeds("users", "list", "--search", "example.com"))] == ["bob"]


def test_connect_and_status_name_a_tenants_endpoints(vendor, program, tmp_path):
    for tenant in "acme", "beta":
        vendor.customer(tenant)
        vendor.serve(tenant, "box-ssh", "tcp")
    vendor.serve("acme", "web")
    invite = vendor.user("ada", reach=["acme/*"])
    laptop = Laptop(tmp_path, program)
    assert laptop.log_in(vendor.first, invite).returncode == 0
    vendor.expect(200, WEB, as_client(invite))

    for words in ["acme/box-ssh"], ["box-ssh", "--connect.tenant-id", "acme"]:
        assert laptop.run("connect", *words, "--stdio", stdin="ping").stdout == "ping"
    for tenant in "beta", "nobody":
        said = laptop.run("connect", f"{tenant}/box-ssh", "--stdio").stderr
        assert f"you may not reach this endpoint of {tenant}" in said and "--reach" in said and "new one" not in said
    for words in ["/web"], ["acme/"], ["acme/a/b"], ["a b/web"], ["acme/web", "--connect.tenant-id", "beta"]:
        assert laptop.run("connect", *words, "--stdio").returncode == 2

    def online(*words):
        return [row["name"] for row in json.loads(laptop.run("status", *words, "--output", "json").stdout)["reach"]["online"]]

    assert "piko connect acme/box-ssh PORT" in laptop.run("status").stdout
    assert online() == ["acme/box-ssh", "acme/web"]
    assert online("ME/BOX") == ["acme/box-ssh"]
    assert 'Nothing is online with "beta"' in laptop.run("status", "beta").stdout
    assert laptop.run("status", "acme/*").returncode == 2
    assert vendor.get("forward.localhost", as_client(invite), "/_piko/v1/status?search=a%20*").status == 400
    vendor.succeeds("users", "change", "ada", "--reach", "*/box-*")
    wait_until(lambda: online() == ["acme/box-ssh", "beta/box-ssh"], DEADLINE, online, 0.2)

    vendor.succeeds("rules", "add", "acme/web", "--allow-domain", "example.com")
    vendor.succeeds("users", "change", "ada", "--reach", "acme/web")
    assert "works only for HTTP" in laptop.run("connect", "acme/web", "--stdio").stderr
    wait_until(lambda: "the rules allow only HTTP" in str(vendor.first.status("failures")), DEADLINE, "the failure's cause")


def test_one_endpoint_admits_a_users_browser_and_the_backends_token(vendor):
    backend = vendor.customer("acme")
    vendor.customer("beta")
    for tenant, name, kind in ("acme", "web", "http"), ("acme", "ssh", "tcp"), ("beta", "web", "http"):
        vendor.serve(tenant, name, kind)
    ada = as_client(vendor.user("ada", reach=["acme/*"], email=ADA))
    vendor.expect(200, WEB, backend)
    vendor.succeeds("rules", "add", "*", "--token-or-user")
    vendor.expect(401, WEB, PAGE)

    report = vendor.succeeds("rules", "add", "*/*", "--token-or-user", "--dry-run", "-o", "table")
    assert "Now admit more visitors" in report and "beta/web" in report
    vendor.succeeds("rules", "add", "*/*", "--token-or-user")
    ways = {way["way"]: way["summary"] for way in vendor.call("GET", "explain?endpoint=acme/web")["ways"]}
    assert ways["name"] == "A visitor needs a token or a user's login." and "only HTTP" in ways["connect"]

    session = admitted(vendor, "Ada@Example.com")
    answer = vendor.get(WEB, [*session, ("Authorization", "Basic YTpi"), ("X-Piko-Email", "boss@example.com")])
    assert answer.status == 200 and "private" in answer.get("cache-control")
    seen = vendor.device.requests[-1]
    assert (seen.get("authorization"), seen.all("x-piko-email"), seen.get("cookie")) == ("Basic YTpi", ["Ada@Example.com"], None)
    assert seen.get("x-piko-user")
    vendor.expect(200, WEB, backend)
    assert all(map(echoes, vendor.streams("acme", "ssh", ada)))
    assert b"missing authorization" in vendor.get(WEB).body
    # A session counts only in Cookie, and no other field hides it.
    [(_, cookie)] = session
    assert vendor.get(WEB, [("X-Note", cookie)]).status == 401
    assert vendor.get(WEB, [("X-Note", cookie.partition("=")[0] + "=stale"), *session]).status == 200
    assert vendor.get(WEB, [*RAW, *session], "/_piko/v1/tcp/web").status == 401
    assert verdict(vendor.get(WEB, [*session, ("Origin", "https://web.beta.localhost")], body=b"x")) == (403, "cross_origin")
    assert log_in(vendor, "eve@example.com")[0] == DENIED
    assert log_in(vendor, email_verified=False)[0] == DENIED
    assert log_in(vendor, host="web.beta.localhost")[0] == DENIED

    browsers, backends = vendor.websockets(WEB, session), vendor.websockets(WEB, backend)
    vendor.succeeds("rules", "add", "acme/web", "--require-token")
    wait_closed(browsers)
    assert all(map(echoes, backends))
    vendor.expect(401, WEB, session)
    assert "admits only tokens" in vendor.refuses("rules", "add", "acme/web", "--token-or-user")


def test_a_login_counts_only_from_the_first_provider_and_at_the_endpoints_own_host(vendor):
    backend = vendor.customer("acme", claims={"hosts": ["*"]}, endpoints=[{"match": "wiki", "login": STAFF | {"provider": "other"}}])
    for words in ["web"], ["wiki"], ["shop", "http", "--host", "shop.example"]:
        vendor.serve("acme", *words)
    vendor.user("ada", reach=["acme/*"], email=ADA)
    wiki = "wiki.acme.localhost"
    foreign_session = admitted(vendor, host=wiki, provider=vendor.other_provider)
    vendor.succeeds("rules", "add", "*/*", "--token-or-user")

    vendor.expect(401, wiki, [*foreign_session, *PAGE])
    vendor.expect(200, wiki, [*foreign_session, *backend])
    vendor.expect(200, "shop.example", backend)
    vendor.expect(401, "shop.example", PAGE)
    assert not vendor.call("GET", "explain?url=https://shop.example/")["token_or_user"]

    session = admitted(vendor)
    sockets = vendor.websockets(WEB, session)
    done = vendor.apply({"login": {"providers": vendor.providers()[::-1]}})
    assert "other is now the first" in done.stdout + done.stderr
    wait_closed(sockets)
    vendor.expect(401, WEB, session)


def test_files_take_or_user_and_a_login_with_a_required_token_demands_both(vendor):
    backend = vendor.customer("acme")
    vendor.customer("open", public=True)
    for tenant, name in ("acme", "web"), ("acme", "both"), ("open", "web"):
        vendor.serve(tenant, name)
    ada = as_client(vendor.user("ada", reach=["*/web"], email=ADA))
    entries = [{"match": "*/web", "token": "or_user"}, {"match": "acme/both", "login": STAFF}]
    assert vendor.apply({"endpoints": entries}).returncode == 0
    for host in WEB, "web.open.localhost":
        vendor.expect(200, host, admitted(vendor, host=host))
        vendor.expect(200, host, ada)
        vendor.expect(401, host)

    both = "both.acme.localhost"
    session = admitted(vendor, host=both)
    assert vendor.apply({"endpoints": [entries[1] | {"token": "required"}]}).returncode == 0
    vendor.expect(401, both, session)
    vendor.expect(401, both, backend)
    vendor.expect(200, both, [*session, *backend])


def test_a_login_does_not_open_a_port_that_a_mistake_has_closed(new_vendor):
    vendor, host = new_vendor.start(1), "wiki.localhost"
    vendor.user("ada", reach=["wiki"], email=ADA)
    vendor.succeeds("rules", "add", "wiki", "--token-or-user")
    vendor.expect(302, host, PAGE)
    _, session = log_in(vendor, host=host)
    # The visitor is admitted, and finds no agent.
    vendor.expect(502, host, session)
    vendor.first.stop()
    vendor.first.flags += ["--proxy.auth.audience", ""]
    vendor.first.start()
    vendor.first.server.expected_errors += ['"request"', "proxy.auth.audience"]
    vendor.expect(401, host, session)
    vendor.expect(401, host, PAGE)


def test_the_log_misses_a_users_address_though_the_login_asks_only_for_a_group(new_vendor):
    vendor = new_vendor.start(1)
    vendor.customer("acme")
    vendor.user("ada", reach=["acme/*"], email=ADA)
    vendor.succeeds("rules", "add", "acme/web", "--token-or-user", "--allow-group", "staff")
    vendor.expect(302, WEB, PAGE)
    assert log_in(vendor, groups=["staff"], email_verified=None)[0] == DENIED
    assert "set trust_email" in vendor.first.server.wait_log("^a login lacks a claim")["err"]


def test_each_request_asks_whether_the_session_is_still_a_users(vendor):
    vendor.customer("acme")
    vendor.serve("acme", "web")
    vendor.user("ada", reach=["acme/*"], email=ADA)
    vendor.succeeds("rules", "add", "acme/web", "--token-or-user")
    session = admitted(vendor)
    for field, taken, given in ("suspended", True, False), ("reach", [], ["acme/web"]), ("email", "new@example.com", ADA):
        sockets = vendor.websockets(WEB, session)
        vendor.call("PATCH", "users/ada", {field: taken})
        wait_closed(sockets)
        vendor.expect(403, WEB, session)
        vendor.call("PATCH", "users/ada", {field: given})
        vendor.expect(200, WEB, session)

    vendor.user("bob", reach=["acme/*"], email="bob@example.com", expires_in=1)
    session = log_in(vendor, "bob@example.com")[1]
    vendor.expect(403, WEB, session)
    invite = vendor.call("POST", "users/bob/invites", {})
    sockets = vendor.websockets(WEB, session)
    vendor.call("POST", "revocations", {"jti": invite["jti"], "tenant": "*"})
    wait_closed(sockets)
    vendor.expect(403, WEB, session)


@pytest.mark.parametrize("verb", ["revoke", "reset"])
def test_a_revoked_invite_is_told_so_but_not_which_tenants_exist(new_vendor, program, tmp_path, verb):
    vendor = new_vendor.start(1)
    vendor.customer("acme")
    invite = vendor.user("ada", reach=["acme/*"])
    laptop = Laptop(tmp_path, program)
    assert laptop.log_in(vendor.first, invite).returncode == 0
    vendor.expect(502, WEB, as_client(invite))
    vendor.succeeds("users", verb, "ada")
    vendor.expect(401, WEB, as_client(invite))

    forged = invite.rpartition(".")[0] + "." + "A" * 43
    for tenant in "acme", "nobody":
        said = laptop.run("connect", f"{tenant}/db", "--stdio").stderr
        assert "your invite is revoked" in said and "ask the operator for a new one" in said and "--reach" not in said
        for token, hint in (invite, "the token is revoked"), (forged, None):
            answer = vendor.get("forward.localhost", [*as_client(token), *RAW, ("x-piko-tenant-id", tenant)], "/_piko/v1/tcp/db")
            assert (answer.status, json.loads(answer.body)["error"], answer.get("x-piko-hint")) == (401, "invalid token", hint)


@pytest.mark.parametrize("verb", ["revoke", "reset"])
def test_one_command_ends_streams_websockets_and_sessions_at_all_nodes(new_vendor, verb):
    vendor = new_vendor.start(3)
    backend = vendor.customer("acme")
    vendor.customer("open", public=True)
    for tenant, name, kind in ("acme", "web", "http"), ("acme", "ssh", "tcp"), ("open", "wiki", "http"):
        vendor.serve(tenant, name, kind)
    ada = as_client(vendor.user("ada", reach=["acme/*"], email=ADA))
    vendor.succeeds("rules", "add", "acme/*", "--token-or-user")
    vendor.succeeds("rules", "add", "open/wiki", "--allow-domain", "example.com")
    wiki = "wiki.open.localhost"
    sessions = {host: admitted(vendor, host=host) for host in (WEB, wiki)}
    hers = vendor.streams("acme", "ssh", ada) + vendor.websockets(WEB, ada)
    hers += [socket for host, session in sessions.items() for socket in vendor.websockets(host, session)]
    others = vendor.streams("acme", "ssh", backend) + vendor.websockets(wiki, admitted(vendor, "eve@example.com", wiki))

    done = vendor.run("users", verb, "ada")
    ended = time.time()
    wait_closed(hers, 2 * SLOW)
    assert all(map(echoes, others))
    assert ("can log in again under the rules for open/wiki;" in done.stderr) == (verb == "revoke")
    vendor.expect(401, WEB, ada)
    for host, session in sessions.items():
        vendor.expect(401, host, session)

    wait_until(lambda: int(time.time()) > ended, what="the next second")
    assert log_in(vendor)[0] == (OK if verb == "reset" else DENIED)
    if verb == "revoke":
        vendor.user("ada2", reach=["acme/*"], email=ADA)
    vendor.nodes[-1].stop()
    vendor.nodes[-1].start()
    for host, session in sessions.items():
        vendor.expect(401, host, session)
