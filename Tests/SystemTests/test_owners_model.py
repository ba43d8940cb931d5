"""A few seeded histories of the model test. `script/soak owners` plays hundreds, also on three nodes with faults."""

import contextlib

import pytest

from owners import histories
from owners.machine import OneNode
from owners.model import EMAILS, Effect, Kind, Probe
from programs import SLOW
from support.domain import piko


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


FOUND = {
    "name of a paused fleet": [add(Kind.FLEET, "adam"), ("take_from_paused_fleet", {"who": 0})],
    "roles of a tenant": [add(Kind.TENANT, "acme"), ("enrol_at_tenants_domain", {"who": 0}), ("replace_auth_service", {"who": 0})],
    "device of two owners": [add(Kind.TENANT, "acme"), ("revoke_device_of_two_owners", {"who": 0})],
    "user at an inferred host": [add(Kind.TENANT, "acme"), ("infer_tenants", {"infers": True}), add(Kind.USER, "ada")],
    "names within a range": [
        add(Kind.USER, "ada"),
        claim_in_wildcard("web.shop.test"),
        ("take_claimed_ports", {}),
        ("take_from_wildcard_route", {"who": 0}),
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
