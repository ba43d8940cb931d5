"""What a name and a period mean to `piko events`, and the rows that an auditor gets."""
# ruff: noqa: F811

import contextlib
import csv
import json
import time

import pytest

from peer.http1 import wait_until
from support.api import Api, admin_of
from support.domain import DEADLINE, piko, succeeds
from support.events import Gateway, call, events
from support.tenants import import_tenants
from support.tokens import SECRET, bearer
from support.visits import rfc3339, sealed, wait_visit

START = int(time.time()) - 86_400
MANY = 1_300


def lines(number, visitor, endpoint, start, seconds):
    """A visit as every release stores it. Without seconds, its node has crashed."""
    head = f"{endpoint.partition('/')[0]}/ {visitor}\t{endpoint}"
    facts = {"event": "connected", "address": "192.0.2.7", "node": "gone"}
    text = sealed(f"{(START + start) * 1_000:012x}{2 * number:012x}\t{head}\t{json.dumps(facts)}")
    if seconds is None:
        return text
    facts |= {"event": "disconnected", "seconds": seconds}
    return text + sealed(f"{(START + start + seconds) * 1_000:012x}{2 * number + 1:012x}\t{head}\t{json.dumps(facts)}")


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    """Its history is a day older than its records. The tenant acme is new, and old is imported."""
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("names"))) as gateway:
        folder = gateway.folder / "node0/state/visits"
        folder.parent.mkdir(0o700, parents=True)
        folder.mkdir(0o700)
        periods = {"before": (0, 10), "into": (50, 100), "across": (60, 500), "within": (120, 5), "lost": (130, None), "out": (190, 50)}
        past = [lines(number, f"token {name}", "old/ssh", *one) for number, (name, one) in enumerate(periods.items())]
        past += [lines(10, "token after", "old/ssh", 200, 50), lines(11, "token oldbank", "acme/pay", 0, 1)]
        past += [lines(12, "login Max@Example.com", "wiki/web", 0, 1)]
        past += [lines(100, "token busy", "many/web", 1_000 + 3 * number, 1) for number in range(MANY)]
        (folder / "log1-1").write_bytes(b"".join(past))
        (one,) = gateway.grow(1)
        import_tenants(one, {"old": {"auth": {"hmac_secret_key": SECRET}}})
        one.gateway = gateway
        yield one


def rows(node, *words):
    return list(csv.DictReader(succeeds("events", "--visits", *words, "--output", "csv", *node.control).splitlines()))


def test_a_list_has_one_row_for_each_visit_that_overlaps_the_period(node):
    found = rows(node, "old", "--since", rfc3339(START + 100), "--until", rfc3339(START + 200))
    assert [(one["visitor"], one["start"], one["seconds"], one["state"]) for one in found] == [
        ("token into", rfc3339(START + 50), "100", "ended"),
        ("token across", rfc3339(START + 60), "500", "ended"),
        ("token within", rfc3339(START + 120), "5", "ended"),
        ("token lost", rfc3339(START + 130), "", "unknown"),
        ("token out", rfc3339(START + 190), "50", "ended"),
    ]
    assert len(json.loads(succeeds("events", "--visits", "token within", *node.control))) == 2


def test_only_a_plain_list_has_a_default_limit(node):
    assert [one["state"] for one in rows(node, "many")] == ["ended"] * MANY
    assert len(json.loads(succeeds("events", "--visits", "many", "--since", "48h", *node.control))) == 2 * MANY
    done = piko("events", "--visits", "many", *node.control)
    assert len(json.loads(done.stdout)) == 200 and "raise --limit" in done.stderr
    assert [one["start"] for one in rows(node, "many", "--limit", 2)] == [rfc3339(START + 1_000 + 3 * (MANY - back)) for back in (2, 1)]


def test_a_name_means_its_present_owner(node):
    for name in "acme", "acme/pay":
        done = piko("events", "--visits", name, "--output", "csv", *node.control)
        assert done.returncode == 0 and "oldbank" not in done.stdout and name in done.stderr
        until = done.stderr.split("--until ")[1].strip(".\n")
        assert [one["visitor"] for one in rows(node, name, "--until", until)] == ["token oldbank"]
        assert "former owner" not in done.stderr and "former owner" in piko("events", "--visits", name, "--until", until, *node.control).stderr


def test_an_address_has_no_case_and_finds_its_user(node):
    assert [one["subject"] for one in rows(node, "max@example.COM")] == ["wiki/web"]
    call(node, "PUT", "users/max", {"email": "max@example.com"})
    assert "Searched for the user max" in piko("events", "MAX@example.com", *node.control).stderr
    assert [one["subject"] for one in rows(node, "max", "--until", "1h")] == ["wiki/web"]


def test_mistakes_get_a_clear_error(node):
    for words, text in [
        (["acne"], "TENANT/ENDPOINT"),
        (["--visits", "acme/nothing"], "has nothing with that name"),
        (["--since", "2027-02-30"], "a date such as"),
        (["--until", "yesterday"], "a date such as"),
        (["--since", "2999-01-01"], "in the future"),
        (["--since", "1h", "--until", "2h"], "later than"),
    ]:
        done = piko("events", *words, *node.control)
        assert (done.returncode, done.stdout) == (1, "") and text in done.stderr, done
    for name in "oldbank", "node0":
        assert piko("events", name, "--since", "1s", *node.control).returncode == 0
    admin = admin_of(node)
    assert admin("GET", "visits?until=soon", status=400)["field"] == "until"
    # Only admins may learn a visitor's name.
    assert [api("GET", "events?subject=oldbank")["searched"]["known"] for api in (admin, Api(admin.address))] == [True, False]


def test_a_token_without_a_holder_is_named_by_its_id(node):
    call(node, "PUT", "tenants/shop", {"domains": ["shop.localhost"]})
    node.gateway.connect(node, tenant="shop")
    made = call(node, "POST", "tenants/shop/tokens", {"role": "client"})
    wait_until(lambda: node.get("web.shop", headers=bearer(made["token"])).status == 200, DEADLINE)
    assert wait_visit(node, f"token #{made['jti']}")["subject"] == "shop/web"


def test_a_change_of_reach_is_filed_under_each_tenant_and_names_no_other(node):
    for tenant in "north", "south":
        call(node, "PUT", f"tenants/{tenant}", {})
    call(node, "POST", "users/dana/invites", {"reach": ["north/*", "south/db"]})
    call(node, "PATCH", "users/dana", {"reach": ["south/db", "*/wiki"]})
    call(node, "DELETE", "users/dana")

    def changes(tenant):
        return sorted(one["detail"].split(": ")[1] for one in events(node, tenant) if one["cause"].startswith("reach."))

    for tenant, item in ("north", "north/*"), ("south", "south/db"):
        assert changes(tenant) == sorted(f"dana may {how}reach {one}" for how in ("", "no longer ") for one in (item, "*/wiki"))
