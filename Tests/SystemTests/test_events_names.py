"""`piko events` tells a mistyped name from a customer to whom nothing has happened."""
# ruff: noqa: F811

import time

import pytest

from peer.http1 import wait_until
from support.domain import DEADLINE, piko
from support.events import gateway, wait_event  # noqa: F401

HINT = "TENANT/ENDPOINT"
SHORTEST_LISTED_DOWNTIME = 15


def table(node, *words):
    done = piko("events", *words, "--output", "table", *node.control)
    assert done.returncode == 0, done.stderr
    return done.stdout + done.stderr


def test_only_an_unknown_name_gets_a_hint(gateway):
    (node,) = gateway.grow(1)
    wait_event(node, "acme", "changed")
    assert HINT in table(node, "acne")
    wait_until(lambda: table(node, "acme", "--since", "1s") == "No events.\n", DEADLINE)


@pytest.mark.soak
def test_downtime_does_not_hide_the_hint(gateway):
    (node,) = gateway.grow(1)
    gateway.connect(node)
    wait_event(node, "acme/web", "online")
    node.stop()
    time.sleep(SHORTEST_LISTED_DOWNTIME + 2)
    node.start()
    text = table(node, "acne")
    assert "unwatched" in text and HINT in text
