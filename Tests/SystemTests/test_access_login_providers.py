"""Logins at providers with the manners of real ones, and with every failure at every step."""
# ruff: noqa: F811

import pytest

from programs import metric
from support.login_site import APP, DENIED, FAILED, HOST, UNAVAILABLE, logged_in, provider, providers, site  # noqa: F401
from support.logins import ADA, LOGIN_HOST, OK, STAFF, Browser, Manners, entry, settings, verdict

pytestmark = pytest.mark.parametrize("transport", ["direct"])
OPS = {"groups": ["ops"]}
MANY = {"groups": [*(f"example-company:platform-team-{number}" for number in range(3_000)), "ops"]}
THIN = Manners(only_at_userinfo=("email", "email_verified", "groups"))
UNVERIFIED = {**OPS, "email_verified": False}
# Each provider's manners, its claims, and the settings that the manual gives for it.
PROVIDERS = {
    "auth0": (Manners(issuer_path="/"), {"https://example.com/roles": ["ops"]}, {"groups_claim": "https://example.com/roles"}),
    "authelia": (Manners("needed", THIN.only_at_userinfo, names_itself=True), OPS, {}),
    "authentik": (Manners(issuer_path="/application/o/piko/"), UNVERIFIED, {"trust_unverified_email": True}),
    "cognito": (Manners(), {"email_verified": "true", "cognito:groups": ["ops"]}, {"groups_claim": "cognito:groups"}),
    "dex": (Manners("needed"), MANY, {}),
    "entra": (Manners(issuer_path="/tenant/v2.0"), {"email_verified": None, "xms_edov": "1", "roles": ["ops"]}, {"groups_claim": "roles"}),
    "keycloak": (Manners("denied", names_itself=True, issuer_path="/realms/work"), MANY, {}),
    "okta": (Manners("needed", ("email_verified", "groups")), OPS, {}),
    "pocket-id": (Manners("needed"), UNVERIFIED, {"trust_unverified_email": True}),
    "form-only": (Manners(secret_in_form=True), OPS, {}),
}
STEPS = ("discovery", "token_endpoint", "jwks_uri", "userinfo_endpoint")
# What the log must say, and how the provider answers.
FAILURES = {
    "status 400 (invalid_request: *** is wrong  [2J)": lambda asked: asked.answer(
        400, {"error": "invalid_request", "error_description": "the secret is wrong\n\x1b[2J"}),
    "status 200 (bad_code)": lambda asked: asked.answer(200, {"error": "bad_code"}),
    "insufficient_scope": lambda asked: asked.answer(403, b"", {"WWW-Authenticate": 'Bearer error="insufficient_scope"'}),
    "Too many calls": lambda asked: asked.answer(429, {"errorSummary": "Too many calls"}),
    "status 503 (down for repairs": lambda asked: asked.answer(503, b"down for repairs" + b'"' * 100_000),
    "status 302": lambda asked: asked.answer(302, b"", {"Location": "/"}),
    "cut short": lambda asked: asked.answer(200, b"{", {"Content-Length": "9"}),
    "the answer is cut": lambda asked: None,
    "not HTTP": lambda asked: asked.wfile.write(b"SSH-2.0\r\n\r\n"),
    "too large": lambda asked: asked.answer(200, b" " * 1_100_000),
}


def attempt(provider, node, message="a login failed at the provider", url=f"{APP}/"):
    """The verdict of a new browser's login, and the reason in the log."""
    browser, before = Browser(provider, node), len(node.lines)
    found = verdict(browser.follow(url))
    if found in (FAILED, UNAVAILABLE):
        assert not any("session" in name for name in browser.jar[HOST])
    return found, node.wait_log(message, after=before)["err"]


def test_each_provider_admits_by_address_and_by_group(new_node, tunnel, providers):
    made = {name: providers(manners) for name, (manners, _, _) in PROVIDERS.items()}
    kinds = {"address": STAFF, "group": OPS}
    rules = [{"match": f"{name}-{kind}", "login": {**rule, "provider": name}} for name in made for kind, rule in kinds.items()]
    entries = [entry(one, name, **PROVIDERS[name][2]) for name, one in made.items()]
    node = new_node(workers=1, config=settings(made["dex"], *rules, login={"providers": entries}))
    for name, one in made.items():
        one.claims = {**ADA, **PROVIDERS[name][1]}
        for kind in kinds:
            tunnel(node, name=f"{name}-{kind}")
            assert verdict(Browser(one, node).follow(f"https://{name}-{kind}.piko.test/")) == OK, (name, kind, node.tail())
        assert one.asked[0]["scope"] == "openid email profile"
        assert len(one.asked) == 2 + (one.manners.groups_scope == "denied")


def test_every_failure_at_every_step_is_logged_and_starts_no_session(site, provider):
    provider.manners = THIN
    node, seen = site({**STAFF, **OPS})
    # Discovery runs before the visit to the provider, and again after it.
    for step in (*STEPS, "discovery"):
        for expected, failure in FAILURES.items():
            provider.failures = {step: failure}
            found, reason = attempt(provider, node)
            assert found == UNAVAILABLE and expected in reason and step.replace("discovery", "openid-configuration") in reason, (step, reason)
    for parameters, expected in (({"error": "access_denied", "error_description": "not assigned\n"}, "access_denied: not assigned "),
                                 ({}, "the callback has no valid code"), ({"code": "a", "iss": "b"}, "the callback names another issuer: b"),
                                 ({"error": "invalid_scope"}, "invalid_scope")):
        provider.failures = {"authorization_endpoint": parameters}
        assert attempt(provider, node) == (FAILED, expected)
    assert seen == [] and "the secret" not in node.log and metric(node, "piko_worker_restarts_total") == 0
    provider.failures = {}
    logged_in(provider, node)


@pytest.mark.soak
@pytest.mark.parametrize("step", STEPS)
def test_a_silent_step_times_out(site, provider, step):
    provider.manners, provider.failures = THIN, {step: lambda asked: asked.rfile.read()}
    found, reason = attempt(provider, site()[0])
    assert found == UNAVAILABLE and "timed out" in reason


def test_userinfo_may_fail_if_the_rule_does_not_need_it(site, provider):
    provider.userinfo = ADA
    provider.failures = {"userinfo_endpoint": lambda asked: asked.answer(401, {"error": asked.headers["Authorization"]})}
    found, reason = attempt(provider, site()[0], "without userinfo")
    assert found == OK and reason.endswith("(Bearer ***)")


def test_the_log_names_the_setting_for_a_missing_claim(new_node, tunnel, provider):
    provider.manners = Manners("needed")
    entries = [entry(provider), entry(provider, "trusting", trust_email=True, scopes=["email"])]
    cases = [(STAFF, {"email_verified": None}, "set trust_email"), (STAFF, {"email": None}, "no usable email"),
             ({**STAFF, "provider": "trusting"}, UNVERIFIED, "set trust_unverified_email"),
             ({**STAFF, "provider": "trusting"}, {"email_verified": None, "xms_edov": "0"}, "xms_edov"),
             ({**OPS, "provider": "trusting"}, OPS, "scopes and groups_claim"),
             ({**OPS, "provider": "trusting"}, UNVERIFIED, "scopes and groups_claim")]
    rules = [{"match": f"app{number}", "login": case[0]} for number, case in enumerate(cases)]
    node = new_node(workers=1, config=settings(provider, *rules, login={"providers": entries}))
    for number, (_, claims, expected) in enumerate(cases):
        provider.claims = {**ADA, **claims}
        found, reason = attempt(provider, node, "lacks a claim", f"https://app{number}.piko.test/")
        assert found == DENIED and expected in reason
    # The last rule asks only for a group, so trusting the address would not help.
    assert "email" not in reason
    visitors = {line["endpoint-id"]: line.get("visitor") for line in node.logged("lacks a claim")}
    assert (visitors["app1"], visitors["app4"]) == (ADA["sub"], ADA["email"])


def test_state_stays_short_and_long_targets_come_back(site, provider):
    node, seen = site()
    for length in (4, 64, 65, 2_048, 2_049):
        target = "/a?".ljust(length, "x")
        browser = logged_in(provider, node, url=APP + target)
        assert seen.pop().target == (target if length <= 2_048 else "/a")
        assert len(provider.asked[-1]["state"]) < 500
        assert not any("return" in name for name in browser.jar[LOGIN_HOST])
    browser = Browser(provider, node)
    for _ in range(8):
        browser.follow(f"{APP}/?{'x' * 2_000}", until="/_piko/callback")
    assert len(browser.cookies(LOGIN_HOST)[0][1]) < 7_000
