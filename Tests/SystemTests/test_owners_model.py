"""A few seeded histories of the model test. `script/soak owners` plays hundreds, also on three nodes with faults."""

import contextlib

import pytest

from owners import histories
from owners.agents import Listener, enrol
from owners.changes import PATIENCE, claims_of
from owners.machine import OneNode
from owners.model import EMAILS, Credential, Effect, Kind, Probe
from peer.http1 import wait_until
from programs import SLOW
from support.domain import piko, succeeds


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("seed", [1, 2, 4, 5])
def test_the_seven_rules_hold(seed):
    histories.play(OneNode, histories.draw(OneNode, seed, length=14))


def add(kind, name):
    return "add", {"kind": kind, "name": name, "is_public": True}


def rule(pattern, effect=Effect.HEADER):
    return "apply_rule", {"pattern": pattern, "effect": effect, "keeps_others": False}


def reach(pattern):
    return "grant_reach", {"who": 0, "reach": [pattern]}


def replace_first(kind):
    return "end", {"who": 0, "successor": kind}


def share_url(who):
    return "give_hosts", {"who": who, "host": "web.shop.test", "key": "url", "method": "PATCH"}


def claim_in_wildcard(host):
    return "grant_and_claim", {"who": 0, "host": host, "port": 0, "is_wide": True}


def remove_unseen(is_broken, successor):
    removal = "remove_file_unseen", {"who": 0, "is_broken": is_broken, "successor": successor}
    return [add(Kind.FILE_TENANT, "acme"), rule("acme/*"), removal]


FOUND = {
    "names of absent owners": [
        add(Kind.TENANT, "acme"),
        add(Kind.FILE_TENANT, "ada"),
        add(Kind.FLEET, "adam"),
        *((name, {"who": 0}) for name in ("take_from_blocked_tenant", "take_from_broken_file", "take_from_paused_fleet")),
    ],
    "roles of a file": [add(Kind.FILE_TENANT, "acme"), ("enrol_at_tenants_domain", {"who": 0}), ("replace_auth_service", {"who": 0})],
    "device of two owners": [add(Kind.TENANT, "acme"), ("revoke_device_of_two_owners", {"who": 0})],
    "user at an inferred host": [add(Kind.TENANT, "acme"), ("infer_tenants", {"infers": True}), add(Kind.USER, "ada")],
    "names within a range": [
        add(Kind.USER, "ada"),
        claim_in_wildcard("web.shop.test"),
        ("take_claimed_ports", {}),
        ("take_from_wildcard_route", {"who": 0}),
    ],
    "file goes while stopped": remove_unseen(False, Kind.FILE_TENANT),
    "broken file goes": remove_unseen(True, Kind.TENANT),
    "key returns": [add(Kind.FILE_TENANT, "acme"), ("restore_with_wrong_key", {"who": 0}), replace_first(Kind.FILE_TENANT)],
    "claim of hidden tenant": [
        add(Kind.TENANT, "acme"),
        claim_in_wildcard("web.shop.test"),
        ("go_offline_or_return", {"who": 0}),
        add(Kind.FILE_TENANT, "acme"),
        claim_in_wildcard("other.shop.test"),
    ],
    "exemptions": [add(Kind.USER, "ada"), add(Kind.TENANT, "acme"), *[("end_exempted", {"who": 0, "successor": None})] * 2],
    "claims of other subjects": [add(Kind.TENANT, "acme"), ("claim_with_changing_tokens", {"who": 0})],
    "domain over wildcard": [
        add(Kind.USER, "ada"),
        ("go_offline_or_return", {"who": 0}),
        claim_in_wildcard("web.shop.test"),
        add(Kind.TENANT, "acme"),
        ("give_hosts", {"who": 0, "host": "shop.test", "key": "domain", "method": "PATCH"}),
    ],
    "fleet after user": [add(Kind.USER, "ada"), rule("ada*"), replace_first(Kind.FLEET), add(Kind.FLEET, "adam")],
    "user after fleet": [add(Kind.FLEET, "acme"), add(Kind.USER, "ada"), reach("acme*"), replace_first(Kind.USER)],
    "tenants after file": [
        add(Kind.FILE_TENANT, "acme"),
        rule("acme/*"),
        replace_first(Kind.TENANT),
        add(Kind.FILE_TENANT, "acme"),
        ("restart", {}),
        rule("acme/*"),
    ],
    "file over tenant": [add(Kind.TENANT, "acme"), rule("acme/*"), add(Kind.FILE_TENANT, "acme")],
    "reach to all": [add(Kind.USER, "ada"), add(Kind.TENANT, "acme"), reach("*"), rule("acme/*", Effect.TOKEN)],
    "shared url": [add(Kind.TENANT, "acme"), add(Kind.TENANT, "ada"), share_url(1), share_url(0)],
    "lifted login": [
        add(Kind.USER, "ada"),
        ("give_email", {"who": 0, "email": EMAILS[0], "method": "PATCH"}),
        *(
            ("apply_rule", {"pattern": "ada-web", "effect": effect, "keeps_others": False})
            for effect in (Effect.TOKEN_OR_USER, Effect.TIMEOUT, Effect.TOKEN_OR_USER, Effect.TOKEN)
        ),
    ],
    "shut ports": [
        add(Kind.USER, "ada"),
        ("grant_and_claim", {"who": 0, "host": "shop.test", "port": 0, "is_wide": False}),
        *(("shut_ports", {"which": which, "reopens": True}) for which in ("proxy", "tcp")),
    ],
}


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("name", FOUND)
def test_a_history_that_once_broke_a_rule(name):
    histories.play(OneNode, FOUND[name])


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("step, arguments", [
    ("end", {"who": 0, "successor": None}),
    ("end", {"who": 1, "successor": None}),
    ("suspend", {"who": 0, "resumes": False}),
    ("give_email", {"who": 0, "email": "", "method": "PUT"}),
    ("grant_reach", {"who": 0, "reach": ["*"]}),
    ("apply_rule", {"pattern": "web", "effect": Effect.TOKEN, "keeps_others": False}),
])
def test_the_model_sees_a_login_of_staff_begin_and_end(step, arguments):
    browser = Probe("web.shop.test", email=EMAILS[0])
    with contextlib.closing(OneNode(histories.fail)) as world:
        world.add(Kind.USER, "ada", False)
        world.add(Kind.TENANT, "acme", False)
        world.hire(0, 0, browser.email, browser.place, False)
        world.check()
        assert [probe for probe in world.visitors.streams if probe.email] == [browser]
        getattr(world, step)(**arguments)
        world.check()
        assert browser not in world.answers


@pytest.mark.timeout(600 * SLOW)
def test_a_file_that_hides_a_tenant_from_the_start_gets_none_of_its_values():
    with contextlib.closing(OneNode(histories.fail)) as world:
        node = world.node
        world.add(Kind.TENANT, "acme", True)
        world.apply_rule("acme/*", Effect.HEADER, False)
        world.stop(node)
        world.changes.add(node, Kind.FILE_TENANT, "acme", True)
        world.site.start(node)
        world.check()
        assert not world.answers


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("is_forgotten", [False, True])
def test_a_file_with_new_keys_gets_no_device_claim_or_total_of_a_removed_one(is_forgotten):
    with contextlib.closing(OneNode(histories.fail)) as world:
        site, node = world.site, world.node
        world.add(Kind.FILE_TENANT, "acme", True)
        world.grant_and_claim(0, "shop.test", 0, False)
        old = world.model.owners[0]
        key = succeeds("fleet", "key", "--key-file", site.fleet_key, "--prefix", "pump", "--jti", "image", "--tenant-id", "acme",
                       "--server.control-socket", f"{site.fleet_key}.no-server")
        token = enrol(node, key.strip(), "acme")
        device = Listener(old, claims_of(token)["sub"])
        world.agents.peers.call(device.connect(node, Credential(old, 0, token, "")))
        wait_until(lambda: device.endpoint in site.ask(node, "GET", "devices").text, PATIENCE)
        world.agents.disconnect(device)
        if is_forgotten:
            wait_until(lambda: site.command(node, "fleet", "forget", device.endpoint, "--tenant-id", "acme"), PATIENCE, every=0.5)
        world.end(0, Kind.FILE_TENANT)
        assert "shop.test" not in site.ask(node, "GET", "claims").text
        assert device.endpoint not in site.ask(node, "GET", "devices").text
        world.agents.reconnect()
        assert not world.visitors.visit_all(node)
        wait_until(lambda: "revoke the jti" in str(node.status("problems")), PATIENCE)
        assert site.change(node, "POST", "revocations", {"jti": "image", "tenant": "acme"})
        world.check()
        assert world.answers


@pytest.mark.timeout(600 * SLOW)
def test_a_stopped_server_gives_no_user_the_reach_to_an_ended_fleet():
    with contextlib.closing(OneNode(histories.fail)) as world:
        node = world.node
        world.add(Kind.FLEET, "acme", True)
        world.add(Kind.USER, "ada", True)
        world.grant_reach(0, ["acme-*"])
        world.check()
        world.changes.end(node, world.model.owners[0])
        done = piko("users", "invite", "acme", *node.control)
        assert done.returncode == 1 and "has reach" in done.stderr
