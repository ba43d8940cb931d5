"""Reach into tenants, addresses and the new keys of rules wait for the last node of the previous release, and block a rollback."""

# ruff: noqa: F811

import pytest

from peer.http1 import wait_until
from programs import BIN
from support.domain import DEADLINE
from support.logins import OK, PAGE, verdict
from support.releases import PREVIOUS, build_of, built
from support.staff import WEB, as_client, echoes, new_vendor, wait_closed  # noqa: F401
from support.users import team  # noqa: F401

pytestmark = pytest.mark.soak

OR_USER = [{"match": "web", "token": "or_user"}]
RULE_KEYS = {"token_or_user": True, "allow_group": ["staff"], "timeout": "1m", "max_body_bytes": 5, "max_request_rate": 5}


@pytest.fixture
def vendor(new_vendor, monkeypatch):
    """Two nodes of the previous release, with the customer acme and the user ada."""
    with monkeypatch.context() as patch:
        patch.setattr("support.domain.BIN", built(PREVIOUS))
        new_vendor.start()
        new_vendor.backend = new_vendor.customer("acme")
    new_vendor.ada = as_client(new_vendor.user("ada"))
    return new_vendor


def switch(vendor, node, programs):
    vendor.first = node
    return vendor.run("server", "upgrade", "--binary", programs / "piko")


def upgrade_all(vendor):
    """Returns once the last node knows that all have been upgraded."""
    for node in vendor.nodes:
        if build_of(node.server) != BIN.resolve():
            assert switch(vendor, node, BIN).returncode == 0
    wait_until(lambda: vendor.attempt("POST", "rules/dry-run", {"match": "a", "timeout": "1m"})["status"] == 200, DEADLINE)


def test_they_are_refused_in_a_mixed_cluster_and_block_a_rollback(vendor):
    assert switch(vendor, vendor.first, BIN).returncode == 0
    changes = [("POST", "rules", {"match": "web", key: value}) for key, value in RULE_KEYS.items()]
    changes += [("PATCH", "users/ada", fields) for fields in ({"reach": ["acme/*"]}, {"reach": ["*/web"]}, {"email": "ada@example.com"})]
    changes += [("PATCH", "tenants/acme", {"endpoints": OR_USER})]
    for change in changes:
        answer = vendor.attempt(*change)
        assert answer["status"] == 409 and "upgrade it first" in answer["body"]["error"], (change, answer)
    done = vendor.apply({"endpoints": OR_USER})
    assert done.returncode == 1 and "upgrade it first" in done.stdout + done.stderr
    vendor.call("PATCH", "users/ada", {"reach": ["bob-db"], "email": ""})
    vendor.succeeds("rules", "add", "other", "--require-token", "--affinity", "cookie")

    def assert_blocked(reason="keep this version installed"):
        done = switch(vendor, vendor.first, built(PREVIOUS))
        assert done.returncode == 1 and reason in done.stdout + done.stderr, done

    upgrade_all(vendor)
    for method, path, body in changes:
        vendor.call(method, path, body)
        assert_blocked()
        if path == "rules":
            vendor.call("DELETE", "rules/web")
        else:
            vendor.call(method, path, {key: "" if key == "email" else [] for key in body})
    assert vendor.apply({"endpoints": OR_USER}).returncode == 0
    assert_blocked("the rule with match=web")
    assert vendor.apply({"endpoints": []}).returncode == 0
    done = switch(vendor, vendor.first, built(PREVIOUS))
    assert done.returncode == 0, done


def test_its_workers_keep_their_streams_and_end_a_revoked_users_websockets(vendor):
    vendor.customer("open", public=True)
    vendor.serve("acme", "ssh", "tcp")
    vendor.serve("open", "wiki")
    wiki = "wiki.open.localhost"
    vendor.call("POST", "rules", {"match": "open/wiki", "allow_domain": ["example.com"]})
    vendor.expect(302, wiki, PAGE)
    browser = vendor.browser("Ada@example.com")
    assert verdict(browser.follow(f"https://{wiki}/")) == OK
    streams, sockets = vendor.streams("acme", "ssh", vendor.backend), vendor.websockets(wiki, browser.cookies(wiki))

    upgrade_all(vendor)
    vendor.succeeds("rules", "add", "acme/*", "--token-or-user", "--timeout", "1m")
    vendor.call("PATCH", "tenants/acme", {"endpoints": [{"match": "ssh", "token": "or_user"}]})
    assert vendor.apply({"endpoints": [{"match": "acme/s*", "token": "or_user"}]}).returncode == 0
    vendor.call("PATCH", "users/ada", {"reach": ["acme/*"], "email": "ada@example.com"})
    vendor.expect(302, WEB, PAGE)
    streams += vendor.streams("acme", "ssh", vendor.backend)
    assert all(map(echoes, streams + sockets + vendor.streams("acme", "ssh", vendor.ada)))

    vendor.succeeds("users", "revoke", "ada")
    wait_closed(sockets)
    assert all(map(echoes, streams))
