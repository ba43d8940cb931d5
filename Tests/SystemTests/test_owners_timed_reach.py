"""Reach that ends: at a set time, or with the user's last invite."""
# ruff: noqa: F811

import contextlib
import json
import select
import time
from datetime import datetime

import pytest

from peer.http1 import wait_until
from programs import SLOW
from support.domain import DEADLINE, piko, succeeds
from support.events import Gateway, call
from support.visits import open_stream, serve_streams


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("reach"))) as gateway:
        (one,) = gateway.grow(1)
        serve_streams(gateway, one, "plant", "ssh", "db")
        yield one


def invite(node, name, **fields):
    return call(node, "POST", f"users/{name}/invites", fields)["token"]


def connect(node, credential, endpoint):
    return wait_until(lambda: open_stream(node, credential, endpoint), DEADLINE, every=0.1)


def is_closed(stream, within):
    return bool(select.select([stream], [], [], within)[0])


def test_only_the_connections_whose_reach_has_ended_close(node):
    seconds = int(4 * SLOW)
    dana = invite(node, "dana", reach=["plant/db"])
    tim, renewed = (invite(node, name, reach=["plant/db"], expires_in=seconds) for name in ("tim", "ron"))
    invite(node, "ron")
    backend = call(node, "POST", "tenants/plant/tokens", {"role": "client", "expires_in": seconds})["token"]
    shown = json.loads(succeeds("users", "change", "dana", "--reach", "plant/ssh", "--for", f"{seconds}s", *node.control))
    assert shown["reach"] == ["plant/db"] and [one["reach"] for one in shown["timed_reach"]] == ["plant/ssh"]
    end = datetime.fromisoformat(shown["timed_reach"][0]["expires"]).timestamp()
    with contextlib.ExitStack() as stack:
        ways = [(dana, "plant/ssh"), (tim, "plant/db"), (dana, "plant/db"), (renewed, "plant/db"), (backend, "plant/db")]
        timed, expired, *lasting = (stack.enter_context(connect(node, *way)) for way in ways)
        wait_until(lambda: call(node, "GET", "users/dana")["state"] == "online", DEADLINE)
        assert is_closed(timed, seconds + DEADLINE) and end <= time.time() <= end + 2 * SLOW
        assert is_closed(expired, 2 * SLOW)
        assert not any(is_closed(one, 0.2) for one in lasting)
    assert open_stream(node, dana, "plant/ssh") is None
    assert "timed_reach" not in call(node, "GET", "users/dana") and call(node, "GET", "users/tim")["suspended"] is False


def test_a_playbook_leaves_timed_reach_and_a_plain_change_removes_it(node):
    eve = invite(node, "eve")
    for length in "1h", "2h":
        timed = json.loads(succeeds("users", "change", "eve", "--reach", "plant/ssh", "--for", length, *node.control))["timed_reach"]
    assert len(timed) == 1
    assert {"user": "eve", **timed[0]} in call(node, "GET", "tenants/plant")["reached_by"]
    assert f"plant/ssh (until {timed[0]['expires']})" in succeeds("users", "list", "--output", "table", *node.control)
    with connect(node, eve, "plant/ssh") as stream:
        for reach in "", "plant/db":
            done = piko("users", "put", "eve", "--reach", reach, *node.control)
            assert done.returncode == 0 and f"eve keeps the reach to plant/ssh until {timed[0]['expires']}" in done.stderr
        call(node, "PUT", "users/eve", call(node, "GET", "users/eve"))
        assert call(node, "PATCH", "users/eve", {"note": "n"})["timed_reach"] == timed
        done = piko("users", "change", "eve", "--reach", "plant/db", *node.control)
        assert "removed from reach: plant/ssh" in done.stderr and is_closed(stream, DEADLINE)


def test_mistakes_are_refused(node):
    invite(node, "max", reach=["plant/db"])
    for words, status, text in [
        (["--for", "1h"], 2, "--reach"),
        (["--reach", "plant/ssh", "--note", "n", "--for", "1h"], 2, "no other setting"),
        (["--reach", "plant/ssh", "--for", "0"], 1, "between 1s"),
        (["--reach", "plant/db", "--for", "1h"], 1, "without an end"),
        (["--reach", "nobody/db", "--for", "1h"], 1, "no tenant called nobody"),
    ]:
        done = piko("users", "change", "max", *words, *node.control)
        assert done.returncode == status and text in done.stderr, done


def test_timed_reach_ends_with_the_owner_that_it_was_meant_for(node):
    call(node, "PUT", "tenants/brief", {})
    for name in "kim", "lee":
        invite(node, name)
    assert len(call(node, "POST", "users/kim/reach", {"reach": ["brief/*", "lee-db"], "expires_in": 3_600})["timed_reach"]) == 2
    call(node, "DELETE", "tenants/brief")
    call(node, "DELETE", "users/lee")
    call(node, "PUT", "tenants/brief", {})
    assert "timed_reach" not in call(node, "GET", "users/kim") and "reached_by" not in call(node, "GET", "tenants/brief")
