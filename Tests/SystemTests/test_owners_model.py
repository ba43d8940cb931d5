"""A few seeded histories of the model test. `script/soak owners` plays hundreds, also on three nodes with faults."""

import pytest

from owners import histories
from owners.machine import OneNode
from owners.model import Effect, Kind
from programs import SLOW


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


FOUND = {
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
    "reach to all": [add(Kind.USER, "ada"), add(Kind.TENANT, "acme"), reach("*"), rule("acme/*", Effect.TOKEN)],
    "shared url": [add(Kind.TENANT, "acme"), add(Kind.TENANT, "ada"), share_url(1), share_url(0)],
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
