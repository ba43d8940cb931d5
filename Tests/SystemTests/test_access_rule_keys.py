"""`piko rules` takes a timeout, limits, groups and public paths. Whatever refuses adds up, and one rule wins the timeout."""

# ruff: noqa: F811

import json

from peer.http1 import wait_until
from support.domain import DEADLINE
from support.logins import OK, verdict
from support.ports import free_port
from support.staff import WEB, new_vendor, vendor  # noqa: F401
from support.tcp_ports import entry, ports
from support.users import team  # noqa: F401

MODEL = "model.acme.localhost"


def stored(vendor):
    return {rule["match"]: rule for rule in vendor.call("GET", "rules")["items"] if rule["source"] == "rule"}


def test_an_exact_name_wins_then_the_most_literal_pattern_then_the_alphabet_then_the_file(vendor):
    vendor.customer("acme", public=True)
    vendor.serve("acme", "model")
    assert vendor.apply({"endpoints": [{"match": "acme/*", "timeout": "200ms", "access": {"allow": ["127.0.0.1"]}}]}).returncode == 0
    vendor.expect(504, MODEL, target="/slow")

    ascending = ["*m*o*d*e*l*", "acme/m*", "acme/*l", "acme/model*", "model", "acme/model"]
    for minutes, pattern in enumerate(ascending, 1):
        vendor.succeeds("rules", "add", pattern, "--timeout", f"{minutes}m")
        assert f"Its rules set timeout: {minutes}m0s." in vendor.call("GET", "explain?endpoint=acme/model")["notes"]
    vendor.expect(200, MODEL, target="/slow")
    vendor.expect(403, MODEL, source="127.0.0.9")

    vendor.succeeds("rules", "add", "acme/model*", "--affinity", "off")
    vendor.succeeds("rules", "add", "acme/model", "--affinity", "cookie")
    wait_until(lambda: vendor.get(MODEL).get("set-cookie"), DEADLINE, "the affinity's cookie")


def test_the_lowest_limit_applies(vendor):
    vendor.customer("acme", public=True, endpoints=[{"match": "model", "max_body_bytes": 1000}])
    for name in "web", "model":
        vendor.serve("acme", name)
    vendor.succeeds("rules", "add", "model", "--max-body-bytes", "100000")
    vendor.succeeds("rules", "add", "acme/web", "--max-body-bytes", "100")
    for host, size, status in (WEB, 101, 413), (WEB, 100, 200), (MODEL, 1001, 413), (MODEL, 1000, 200):
        vendor.expect(status, host, body=bytes(size))

    vendor.succeeds("rules", "add", "acme/*", "--max-request-rate", "100000")
    vendor.succeeds("rules", "add", "acme/web", "--max-request-rate", "1")
    vendor.expect(429, WEB)
    assert {vendor.get(MODEL).status for _ in range(10)} == {200}

    # A rule that sets only one limit does not hide the other.
    vendor.succeeds("rules", "add", "acme/w*", "--max-body-bytes", "500")
    notes = vendor.call("GET", "explain?endpoint=acme/web")["notes"]
    assert "Its rules set max_body_bytes: 100, max_request_rate: 1." in notes


def test_a_public_path_lifts_only_its_own_rules_login_and_a_group_stays_whole(vendor):
    vendor.customer("acme", public=True)
    vendor.serve("acme", "web")
    vendor.succeeds("rules", "add", "acme/web", "--allow-group", "Domain Admins", "--public-path", "/healthz")
    vendor.expect(401, WEB)
    vendor.expect(200, WEB, target="/healthz")
    for group, expected in ("Domain Admins", OK), ("Admins", (403, "login_denied")):
        assert verdict(vendor.browser("eve@example.com", groups=[group]).follow(f"https://{WEB}/")) == expected

    vendor.succeeds("rules", "add", "acme/w*", "--allow-domain", "example.com")
    vendor.expect(401, WEB, target="/healthz")


def test_add_keeps_the_other_keys_and_set_warns_of_lost_ones(vendor):
    values = {"timeout": "10m0s", "max_body_bytes": 5, "max_request_rate": 6, "affinity": "address"}
    whole = {"allow_group": ["staff"], "public_paths": ["/a"], "token_or_user": True, **values}
    for key, value in whole.items():
        vendor.call("POST", "rules", {"match": "web", key: value})
    rule = stored(vendor)["web"]
    assert {key: rule[key] for key in whole} == whole and not rule["require_token"]
    assert vendor.call("PUT", "rules/web", whole)["changed"] is False

    assert "would lose all its guards" in vendor.refuses("rules", "set", "web", "--timeout", "1m")
    wrong = [("--timeout", "soon"), ("--timeout", "0s"), ("--max-body-bytes", "0"), ("--max-request-rate", "1000001")]
    wrong += [("--public-path", "/a/*/b"), ("--require-token", "--token-or-user")]
    for words in wrong:
        assert words[0].removeprefix("--").replace("-", "_") in vendor.refuses("rules", "add", "web", *words)
    assert "lifts only this rule's own login" in vendor.refuses("rules", "add", "other", "--public-path", "/a")
    assert stored(vendor) == {"web": rule}

    said = vendor.run("rules", "set", "web", "--require-token").stderr
    assert all(f"loses its {key}; to keep it, give --{key.replace('_', '-')} {value}" in said for key, value in values.items()), said


def test_a_command_reports_the_result_with_all_other_guards(vendor):
    vendor.customer("acme")
    done = vendor.run("rules", "add", "acme/web", "--allow-domain", "example.com", "-o", "table")
    assert "acme/web: A visitor needs a login as anyone at example.com, and a token." in done.stdout
    assert "add --token-or-user" in done.stderr

    done = vendor.run("rules", "add", "acme/web", "--token-or-user")
    assert json.loads(done.stdout)["result"].endswith("and a token or a user's login.")
    assert "--token-or-user" not in done.stderr

    # A name without a tenant also covers the tenants' endpoints, and a connected one is the better example.
    vendor.serve("acme", "web")

    def result(pattern):
        return vendor.call("POST", "rules/dry-run", {"match": pattern, "timeout": "1m"}).get("result") or ""

    wait_until(lambda: result("web").startswith("acme/web: A visitor needs a login"), DEADLINE, lambda: result("web"))
    assert result("nobody-*") == ""


def test_the_result_for_an_offline_endpoint_counts_its_tcp_port(team, tmp_path):
    """A rate closes the port only for an HTTP endpoint, and nobody knows yet what the agent will serve."""
    file = tmp_path / "server.yaml"
    file.write_text(ports(entry(free_port(), endpoint_id="db")))
    node = team.add("--config.path", file, "--proxy.public-http=false")
    for name, expected in ("db", "Anyone has access"), ("web", "A visitor needs a token"):
        answer = node.ask(command="api", method="POST", target="/api/v1/rules", body={"match": name, "max_request_rate": 5})
        assert answer["body"]["result"].startswith(f"{name}: {expected}"), answer


def test_a_server_without_a_login_refuses_token_or_user(team):
    node = team.add()
    logins = {"allow_group": ["staff"]}, {"allow_email": ["ada@example.com"]}, {"allow_domain": ["example.com"]}
    for fields in {"token_or_user": True}, *logins:
        answer = node.ask(command="api", method="POST", target="/api/v1/rules", body={"match": "web", **fields})
        assert (answer["status"], answer["body"]["field"]) == (409, *fields) and "login.providers" in answer["body"]["error"]
    # A provider alone demands no login, so the rule would guard less than its author thinks.
    answer = node.ask(command="api", method="POST", target="/api/v1/rules", body={"match": "web", "timeout": "1m", "provider": "work"})
    assert (answer["status"], answer["body"].get("field")) == (400, "provider") and "needs allow_email" in answer["body"]["error"]
