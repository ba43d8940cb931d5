"""Workers that stay after an upgrade or a rollback follow the other release's rules for staff."""

# ruff: noqa: F811

import pytest

from programs import BIN
from support.domain import succeeds
from support.logins import OK, PAGE, verdict
from support.releases import PREVIOUS, built
from support.staff import WEB, as_client, echoes, new_vendor, wait_closed  # noqa: F401
from support.users import team  # noqa: F401

pytestmark = pytest.mark.soak


@pytest.fixture(params=["upgrade", "rollback"])
def builds(request):
    pair = [built(PREVIOUS), BIN]
    return pair if request.param == "upgrade" else pair[::-1]


@pytest.fixture
def vendor(new_vendor, builds, monkeypatch):
    """Two nodes of the first build, with the customer acme and the user ada."""
    with monkeypatch.context() as patch:
        patch.setattr("support.domain.BIN", builds[0])
        new_vendor.start()
        new_vendor.backend = new_vendor.customer("acme")
    new_vendor.ada = as_client(new_vendor.user("ada"))
    return new_vendor


def switch_all(vendor, programs):
    for node in vendor.nodes:
        succeeds("server", "upgrade", "--binary", programs / "piko", *node.control)


def test_old_workers_keep_their_streams_and_end_a_revoked_users_websockets(vendor, builds):
    vendor.customer("open", public=True)
    vendor.serve("acme", "ssh", "tcp")
    vendor.serve("open", "wiki")
    wiki = "wiki.open.localhost"
    vendor.call("POST", "rules", {"match": "open/wiki", "allow_domain": ["example.com"]})
    vendor.expect(302, wiki, PAGE)
    browser = vendor.browser("Ada@example.com")
    assert verdict(browser.follow(f"https://{wiki}/")) == OK
    streams, sockets = vendor.streams("acme", "ssh", vendor.backend), vendor.websockets(wiki, browser.cookies(wiki))

    switch_all(vendor, builds[1])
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
