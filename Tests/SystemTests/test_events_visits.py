"""The history of access: who was connected, and who changed what."""
# ruff: noqa: F811

import contextlib
import csv
import json
import re
import signal
import time

import pytest

import programs
from peer.http1 import request, wait_until
from programs import BIN, SLOW
from support import releases
from support.api import Api, admin_of, admin_port
from support.domain import DEADLINE, piko, succeeds
from support.events import Gateway, call, events, gateway, problems, wait_event  # noqa: F401
from support.services import demo  # noqa: F401
from support.tokens import bearer, token
from support.users import Member
from support.visits import FILE_BYTES, STORE_BYTES, fill_store, invent_holders, join, measured, serve_tenants, visits, wait_visit

IDLE_SECONDS = 60
REPORT_SECONDS = 5


def start_office(gateway, count, *flags):
    """Ada may reach the private tenant acme, whose endpoint web has an agent at the last node. Returns her invite."""
    nodes = gateway.grow(count, *flags)
    call(nodes[0], "PUT", "tenants/acme", {"domains": ["acme.localhost"]})
    gateway.connect(nodes[-1])
    nodes[-1].agent(gateway.program, nodes[0].invite("bob"), "tcp", "bob-ssh", gateway.service.port)
    return call(nodes[0], "POST", "users/ada/invites", {"reach": ["acme/*", "bob-*"]})["token"]


def holder_token(node, holder):
    return call(node, "POST", "tenants/acme/tokens", {"role": "client", "sub": holder})["token"]


def visit(node, credential, status=200):
    headers = bearer(credential.split("~")[-1], "x-piko-authorization")
    wait_until(lambda: node.get("web.acme", headers=headers).status == status, DEADLINE, every=0.1)


def open_session(node, invite):
    return wait_until(lambda: node.stream(invite, "bob-ssh"), DEADLINE, "a stream", 0.1)


def wait_for_length(node, seconds):
    """Returns the length of Ada's open session."""

    def lengths():
        return [one["seconds"] for one in visits(node, "bob-ssh", open="true") if one["seconds"] >= seconds]

    return wait_until(lengths, seconds + DEADLINE, lambda: visits(node, open="true"), 0.5)[0]


def stored(node, folder="visits"):
    return "".join(file.read_text() for file in (node.state / folder).glob("log1-*") if file.suffix != ".new")


@pytest.fixture(scope="module")
def office(tmp_path_factory):
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("office"))) as one:
        one.ada = start_office(one, 2)
        yield one


def test_each_admitted_visitor_is_one_visit_at_every_node(office):
    first, second = office.nodes
    visit(first, holder_token(first, "ada"))
    for _ in range(20):
        visit(first, office.ada)
    eve = first.invite("eve")
    visit(first, eve, 401)
    found = wait_visit(second, "user ada")
    assert (found["subject"], found["address"], found["node"], found["seconds"]) == ("acme/web", "127.0.0.1", "node0", None)
    assert [one["visitor"] for one in visits(second, "ada") if one["subject"] == "acme/web"] == ["token ada", "user ada"]
    assert wait_until(lambda: visits(second, "eve", refused="true"), DEADLINE)[0]["visitor"] == "refused eve"
    assert visits(second, "ac") == visits(second, "acme/we") == visits(second, "eve", open="true") == []
    assert all(found["id"] in [one["id"] for one in visits(second, name)] for name in ("acme", "acme/web"))
    wait_until(lambda: "user ada" in stored(second), DEADLINE)
    table = succeeds("events", "--visits", "acme", "--since", "1h", "--output", "table", *second.control)
    assert re.search(r"open +acme/web +user ada +127.0.0.1", table) and re.search(r"refused +acme/web +user eve", table)


def test_a_refusal_never_looks_like_access_and_names_no_invented_endpoint(office):
    node = office.nodes[0]
    headers = [("x-piko-authorization", "Bearer " + node.invite("mal").rsplit("~", maxsplit=1)[-1]), ("x-piko-tenant-id", "acme")]
    for name in "web", "invented":
        assert node.get(name, headers=headers).status == 401
    wait_until(lambda: len(visits(node, "mal", refused="true")) == 2, DEADLINE, lambda: visits(node, refused="true"))
    assert sorted(one["subject"] for one in visits(node, "mal", refused="true")) == ["*", "acme/web"]
    assert visits(node, "mal") == visits(node, "mal", open="true", idle="true") == []
    assert "refused" not in succeeds("events", "--visits", "acme", "--output", "json", *node.control)
    exported = succeeds("events", "--visits", "acme", "--output", "csv", *node.control)
    assert "refused,acme/web,,user mal" in exported and "invented" not in exported


def test_one_time_tokens_count_as_one_visitor(office, demo):
    node = office.nodes[0]
    serve_tenants(node, office.program, demo[0], ["once"])
    invent_holders(node, "once", 1_020, "jti")
    assert wait_visit(node, "token #*")["subject"] == "once/*"


def test_no_holder_passes_for_a_tenant_or_a_user(office):
    node = office.nodes[0]
    call(node, "PUT", "tenants/beta", {})
    for holder in "beta", "beta/", "user mallory":
        visit(node, holder_token(node, holder))
        wait_until(lambda holder=holder: visits(node, f"token {holder}"), DEADLINE)
        assert visits(node, holder) == []


def test_only_admins_read_visits_and_plain_events_have_none(office):
    node = office.nodes[0]
    for holder in "one", "two", "three":
        visit(node, holder_token(node, f"paged-{holder}"))
    wait_visit(node, "token paged-three")
    admin = admin_of(node)
    found, after = [], ""
    while after is not None:
        page = admin("GET", f"visits?limit=2&after={after}")
        found += page["items"]
        after = page["next"]
    assert [one["visitor"] for one in found if "paged" in one["visitor"]] == ["token paged-three", "token paged-two", "token paged-one"]
    assert "admin key" in Api(admin.address)("GET", "visits", status=403)["error"]
    assert "token paged" not in json.dumps(admin("GET", "events?limit=1000"))
    assert admin("GET", "visits?open=maybe", status=400)["field"] == "open"
    assert admin("GET", "visits?since=2999-01-01T00:00:00Z")["items"] == []
    assert "listVisits" in json.dumps(admin("GET", "openapi.json")["paths"])


def test_a_holder_stays_text(tmp_path, program, demo):
    node = Member(tmp_path / "node")
    with contextlib.ExitStack() as stack:
        stack.callback(node.stop)
        serve_tenants(node, program, demo[0], ["acme"])
        for holder in None, '=1+1\t"x",\nuser ada\x1b[2J', "é" * 500:
            headers = [("x-piko-tenant-id", "acme"), *bearer(token(**({"sub": holder} if holder else {})), "x-piko-authorization")]
            assert node.get("web", headers=headers).status == 200
        wait_until(lambda: len(visits(node)) == 2, DEADLINE, lambda: visits(node))
        rows = list(csv.DictReader(succeeds("events", "--visits", "--output", "csv", *node.control).splitlines()))
        assert sorted(row["visitor"][:40] for row in rows) == ['token =1+1\\t"x",\\nuser ada\\u{1B}[2J', "token " + "é" * 34]
        assert visits(node, "ada") == []


def test_a_change_names_its_author(office, tmp_path):
    first, second = office.nodes

    def last_change(subject):
        return [one["detail"] for one in events(second, subject) if one["event"] == "changed"][-1]

    succeeds("users", "change", "bob", "--note", "x", *first.control, environment={"SUDO_USER": "carol", "USER": "root"})
    assert last_change("bob").startswith("user.change by carol")
    succeeds("users", "change", "bob", "--note", "y", *first.control, environment={"SUDO_USER": "", "USER": "a\nb"})
    assert last_change("bob").startswith("user.change by a\\nb")
    succeeds("users", "change", "bob", "--note", "z", *first.control, environment={"SUDO_USER": "", "USER": ""})
    assert last_change("bob").startswith("user.change by control socket")
    succeeds("users", "change", "bob", "--note", "d", *first.control, environment={"SUDO_USER": "", "DOAS_USER": "erin", "USER": "root"})
    assert last_change("bob").startswith("user.change by erin")

    as_dave = {"environment": {"SUDO_USER": "dave"}}
    key = succeeds("server", "admin-key", "billing", *first.control, **as_dave).strip()
    Api(admin_port(second), key)("PATCH", "users/bob", {"note": "k"})
    assert "(made by dave) from 127.0.0.1" in last_change("bob")
    second.server.wait_log("^audit$", action="user.change", key_created_by="dave")

    (tmp_path / "settings.yaml").write_text("events: {ignore: [kiosk]}")
    succeeds("server", "apply", tmp_path / "settings.yaml", *first.control, **as_dave)
    first.server.wait_log("^audit$", action="settings.apply", author="dave")
    succeeds("server", "reload", *first.control, **as_dave)
    first.server.wait_log("^audit$", action="node.reload", author="dave")


def test_a_revocation_for_all_tenants_is_filed_under_its_holder(office):
    call(office.nodes[0], "POST", "revocations", {"sub": "mallory", "tenant": "*"})
    assert [one["cause"] for one in events(office.nodes[1], "mallory")] == ["token.revoke"]


def test_a_devices_name_and_alias_find_all_its_endpoints(gateway, tmp_path):
    (tmp_path / "fleet.key").write_text(succeeds("token", "key"))
    (node,) = gateway.grow(1, "--fleet.key-file", tmp_path / "fleet.key")
    (tmp_path / "token").write_text(call(node, "POST", "tenants/acme/tokens", {"role": "enrolment"})["token"])
    flags = ["--connect.tenant-id", "acme", "--enrol.token-file", tmp_path / "token", "--state-dir", tmp_path / "device"]
    agent = gateway.program("agent", "http", "{device}-web", gateway.service.port, *node.agent_flags(), *flags)
    endpoint = agent.wait_log("^connected")["endpoint-id"]
    device = endpoint.removesuffix("-web")
    wait_event(node, f"acme/{device}", "online")
    call(node, "PUT", "tenants/acme", {"domains": ["acme.localhost"]})
    assert node.get(f"{endpoint}.acme", headers=bearer(holder_token(node, "nightshift"))).status == 200
    wait_visit(node, "token nightshift")
    succeeds("fleet", "name", device, "berlin-1", "--tenant-id", "acme", *node.control)
    for name in device, "berlin-1", "berlin-1-web":
        of_endpoint = [(f"acme/{endpoint}", "acme/berlin-1-web")]
        # The change of the alias is an event of the device itself.
        of_device = [] if name.endswith("-web") else [(f"acme/{device}", "acme/berlin-1")]
        assert [(one["subject"], one["alias"]) for one in visits(node, f"acme/{name}")] == of_endpoint
        assert [(one["subject"], one["alias"]) for one in events(node, f"acme/{name}")] == of_endpoint + of_device
    for flags in [], ["--visits"], ["--open"]:
        for name in "acme/berlin-1", "berlin-1", device:
            assert f"acme/{endpoint} (acme/berlin-1-web)" in succeeds("events", name, *flags, "--output", "table", *node.control)
    assert call(node, "GET", "aliases") == {"aliases": {f"acme/{device}": "acme/berlin-1"}}

    (tmp_path / "own").write_text(succeeds("fleet", "key", *node.control))
    flags = ["--enrol.token-file", tmp_path / "own", "--state-dir", tmp_path / "other"]
    own = gateway.program("agent", "http", "{device}", gateway.service.port, *node.agent_flags(), *flags).wait_log("^connected")
    wait_until(lambda: piko("fleet", "name", own["endpoint-id"], "berlin-1", *node.control).returncode == 0, DEADLINE)
    done = piko("events", "berlin-1", *node.control)
    assert done.returncode == 1 and "several devices" in done.stderr and f"acme/{device}" in done.stderr


def test_a_backup_holds_visits_and_changes_but_no_outages(office, tmp_path):
    node = office.nodes[0]
    visit(node, holder_token(node, "archived"))
    wait_until(lambda: "token archived" in stored(node) and '"online"' in stored(node, "events"), DEADLINE)
    succeeds("server", "backup", tmp_path / "backup", *node.control)
    saved = (tmp_path / "backup").read_bytes()
    assert b"state/visits/log1-1" in saved and b"token archived" in saved and b"tenant.put by" in saved
    assert b'"event":"online"' not in saved and b"open1" not in saved


@pytest.mark.timeout(240 * SLOW)
def test_a_session_keeps_its_length_after_a_killed_worker_and_on_new_nodes(gateway):
    ada = start_office(gateway, 2, "--proxy.access-log.disable=false")
    first, second = gateway.nodes
    with open_session(first, ada):
        began = time.monotonic()
        first.server.wait_log("^stream opened$", client_addr="127.0.0.1", **{"endpoint-id": "bob-ssh"})
        wait_for_length(second, REPORT_SECONDS + 1)
        assert [len(node.server.logged("^stream opened$")) for node in gateway.nodes] == [1, 1]
        for pid in programs.children_of(first.server.pid):
            if "piko-worker" in str(programs.command_of(pid)):
                programs.kill(pid, signal.SIGKILL)
        held = time.monotonic() - began
    first.server.expected_errors.append("worker")
    wait_until(lambda: visits(second, open="true") == [], 2 * DEADLINE, every=0.5)
    ended = wait_visit(second, "user ada", "disconnected", IDLE_SECONDS + DEADLINE)
    assert held - REPORT_SECONDS - 2 * SLOW <= ended["seconds"] <= held + 1
    history, changes = visits(second), events(second, "ada")
    assert [one["event"] for one in history] == ["connected", "disconnected"] and changes

    for _ in range(2):
        new = join(gateway)
        wait_until(lambda new=new: ended["id"] in stored(new) and changes[0]["id"] in stored(new, "events"), DEADLINE)
        gateway.nodes.pop(0).stop()
    assert visits(new) == history and events(new, "ada") == changes
    assert stored(new).count("\n") == len(history)


def test_a_visit_outlasts_an_upgrade_and_ends_with_its_node(gateway):
    ada = start_office(gateway, 2)
    first, second = gateway.nodes
    with open_session(first, ada):
        wait_visit(second, "user ada")
        succeeds("server", "upgrade", "--binary", BIN / "piko", *first.control)
        length = wait_for_length(second, visits(second, open="true")[0]["seconds"] + REPORT_SECONDS + 1)
        gateway.nodes.pop(0).stop()
    assert [one["event"] for one in visits(second)] == ["connected", "disconnected"]
    assert visits(second)[1]["seconds"] >= length


def test_a_node_fetches_what_it_has_missed(gateway):
    ada = start_office(gateway, 2)
    first, second = gateway.nodes
    visit(second, ada)
    wait_until(lambda: "user ada" in stored(first), DEADLINE)
    first.stop()
    visit(second, holder_token(second, "meanwhile"))
    first.start()
    wait_until(lambda: "token meanwhile" in stored(first) and "meanwhile" in stored(first, "events"), DEADLINE)
    assert stored(first).count('"connected"') == 2


def test_a_new_node_fetches_many_pages_once(gateway):
    (gateway.folder / "node0").mkdir()
    count = fill_store(gateway.folder / "node0/state", lambda number: (f"user u{number}", "acme/ssh"), 3 * FILE_BYTES)
    first, *others = gateway.grow(3)
    assert 2 * count > 4_000
    for node in others:
        wait_until(lambda node=node: len(stored(node)) >= len(stored(first)), 2 * DEADLINE, every=0.5)
        assert sorted(stored(node).splitlines()) == sorted(stored(first).splitlines())


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGKILL])
def test_a_node_that_leaves_waits_for_its_reader_or_is_missed(gateway, end):
    (gateway.folder / "node0").mkdir()
    fill_store(gateway.folder / "node0/state", lambda number: (f"user u{number}", "acme/ssh"), 12 * FILE_BYTES)
    first = gateway.add("--grace-period", "60s")
    succeeds("server", "records-key", *first.control)
    second = join(gateway)
    wait_until(lambda: stored(second), DEADLINE, every=0.01)
    gateway.nodes.pop(0).server.send_signal(end)
    was_complete = len(stored(second)) == len(stored(first))
    first.server.process.wait(3 * DEADLINE)
    first.server.kill()
    if end == signal.SIGTERM:
        wait_until(lambda: len(stored(second)) == len(stored(first)), DEADLINE)
        assert problems(second, "events") == []
    elif not was_complete:
        wait_until(lambda: "left before" in str(problems(second, "events")) or stored(second) == stored(first), 2 * DEADLINE)


@pytest.mark.soak
@pytest.mark.timeout(900 * SLOW)
@pytest.mark.parametrize("place", ["disk", "memory"])
def test_invented_holders_displace_nobody_else(tmp_path, program, demo, place):
    state = tmp_path / "node/state"
    if place == "memory":
        state.mkdir(0o700, parents=True)
        (state / "visits").write_text("not a folder")
    elif BIN.resolve().name == "debug":
        pytest.skip("a debug build takes too long to search a full store; set PIKO_BIN to a release build")
    else:
        fill_store(state, lambda number: ("user bob" if number == 0 else f"token old-{number}", "acme/web"))
    node = Member(tmp_path / "node")

    def visit_as(name):
        user = node.invite(name, "--reach", "*/*").split("~")[1]
        for tenant, credential in ("acme", user), ("beta", token(sub=name)):
            headers = [("x-piko-tenant-id", tenant), *bearer(credential, "x-piko-authorization")]
            assert request(node.address, headers=headers, host="web.localhost", timeout=DEADLINE).status == 200

    with contextlib.ExitStack() as stack:
        stack.callback(node.stop)
        serve_tenants(node, program, demo[0], ["acme", "beta"])
        visit_as("early")
        invent_holders(node, "acme", 100_000)
        visit_as("late")
        for visitor in "user early", "token early", "user late", "token late":
            assert wait_visit(node, visitor)["address"] == "127.0.0.1"
        assert measured(node, "piko_visits_dropped_bytes_total") > 0
        if place == "disk":
            assert len(visits(node, "bob")) == 2 and visits(node, "old-1") == []
            assert measured(node, "piko_visits_stored_bytes") <= STORE_BYTES + (1 << 20)
            assert "visits is full, so it has dropped the oldest of acme" in str(problems(node, "events"))


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_visits_beside_the_previous_release_and_through_a_rollback(gateway, monkeypatch):
    released = releases.built(releases.PREVIOUS)
    monkeypatch.setattr("support.domain.BIN", released)
    first, second = gateway.grow(2)
    second.agent(gateway.program, first.invite("bob"), "tcp", "bob-ssh", gateway.service.port)
    ada = call(first, "POST", "users/ada/invites", {"reach": ["bob-*"]})["token"]

    def switch(node, build):
        succeeds("server", "upgrade", "--binary", build / "piko", *node.control)
        wait_until(lambda: piko("events", *node.control).returncode == 0, DEADLINE)

    switch(first, BIN)
    monkeypatch.undo()
    open_session(first, ada).close()
    found = wait_visit(first, "user ada")
    wait_until(lambda: found["id"] in stored(second), DEADLINE)
    with open_session(second, ada):
        for node in first, second:
            wait_until(lambda node=node: {one["node"] for one in visits(node, "ada")} == {"node0", "node1"}, DEADLINE)
        table = succeeds("events", "ada", "--visits", "--since", "1s", "--output", "table", *first.control)
        assert re.search(r"open +bob-ssh +user ada .* node1", table)
    assert "user ada" in succeeds("events", "--visits", "--output", "csv", *second.control)

    # The previous release ignores reach with an end, so it never admits her for ever.
    tim = call(first, "POST", "users/tim/invites", {})["token"]
    succeeds("users", "change", "tim", "--reach", "bob-ssh", "--for", "1h", *first.control)
    open_session(first, tim).close()
    assert second.stream(tim, "bob-ssh") is None
    switch(first, released)
    wait_until(lambda: first.stream(tim, "bob-ssh") is None, DEADLINE)
    assert visits(first, "ada")
    open_session(first, ada).close()
    for node in first, second:
        switch(node, BIN)
    wait_until(lambda: found["id"] in stored(second), DEADLINE)
    open_session(second, tim).close()
