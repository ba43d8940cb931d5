"""The history of endpoints and changes, its store, and what status says about outages and tokens."""
# ruff: noqa: F811

import contextlib
import json
import shutil

import pytest

from peer.http1 import Connection, wait_until
from programs import BIN, SLOW
from support import releases
from support.api import Api, admin_of, admin_port
from support.domain import DEADLINE, piko, succeeds
from support.events import SECRET, Gateway, WebServer, call, events, gateway, have_a_bad_day, problems, wait_event  # noqa: F401


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("pair"))) as one:
        (one.folder / "fleet.key").write_text(succeeds("token", "key"))
        one.grow(2, "--fleet.key-file", one.folder / "fleet.key")
        yield one


def verdict(node, endpoint):
    return next((one for one in node.status("cluster/health")["verdicts"] if one["endpoint"] == endpoint), {})


def test_an_outage_has_its_cause_and_count_at_every_node(pair):
    first, second = pair.nodes
    before = call(first, "GET", "tenants/acme/usage")["no_agent"]
    agent = pair.connect(second)
    wait_event(first, "acme/web", "online")
    agent.stop()
    wait_event(first, "acme/web", "offline", "agent_stopped")
    assert pair.visit(5) == {502}
    pair.connect(second)
    assert wait_event(second, "acme/web", "online", "agent_stopped")["failed_requests"] == 5
    assert call(first, "GET", "tenants/acme/usage")["no_agent"] == before + 5
    assert [one["event"] for one in events(second, "acme/web")] == ["online", "offline", "online"]
    table = succeeds("events", "acme", "--since", "1h", "--output", "table", *second.control)
    assert table.split()[:4] == ["TIME", "SUBJECT", "EVENT", "DETAIL"] and "5 requests failed" in table and "tenant.put" in table


def test_changes_are_paged_and_only_for_admins(pair):
    for number in range(5):
        call(pair.nodes[number % 2], "PUT", "tenants/paged", {"note": f"n{number}"})
    admin = admin_of(pair.nodes[0])
    found, after = [], ""
    while after is not None:
        page = admin("GET", f"events?subject=paged&limit=2&after={after}")
        found += page["items"]
        after = page["next"]
    assert found[::-1] == events(pair.nodes[1], "paged") and len(found) == 5
    assert Api(admin.address)("GET", "events?subject=paged")["items"] == []
    assert admin("GET", "events?since=2999-01-01T00:00:00Z")["items"] == []
    assert admin("GET", "events?since=yesterday", status=400)["field"] == "since"


@pytest.mark.parametrize("change, cause", [(("PATCH", {"suspended": True}), "suspended"), (("DELETE", None), "token_revoked")])
def test_a_locked_out_owner_is_no_problem(pair, change, cause):
    first, second = pair.nodes
    method, body = change
    tenant = method.lower()
    call(first, "PUT", f"tenants/{tenant}", {})
    pair.connect(second, tenant=tenant)
    wait_event(first, tenant, "online")
    call(first, method, f"tenants/{tenant}", body)
    wait_event(first, tenant, "offline", cause)
    assert verdict(first, f"{tenant}/web")["severity"] is None
    assert wait_event(second, tenant, "changed")["detail"].startswith("suspended by" if body else "tenant.remove by")


def test_a_repeated_invite_names_the_token_in_use(pair):
    first, second = pair.nodes
    invite = call(first, "POST", "users/ada/invites", {"expires_in": 3_600})
    second.agent(pair.program, invite["token"], "http", "ada", pair.service.port)
    wait_until(lambda: call(first, "GET", "users/ada")["token_expires"], DEADLINE)
    assert invite["expires"] in piko("users", "invite", "ada", *first.control).stderr
    user = call(first, "GET", "users/ada")
    assert user["token_expires"] == invite["expires"] < user["expires"]


def test_a_revoked_device_is_listed_as_revoked(pair, tmp_path):
    first, second = pair.nodes
    (tmp_path / "token").write_text(call(first, "POST", "tenants/acme/tokens", {"role": "enrolment"})["token"])
    flags = ["--connect.tenant-id", "acme", "--enrol.token-file", tmp_path / "token", "--state-dir", tmp_path / "device"]
    name = pair.program("agent", "http", "{device}", pair.service.port, *second.agent_flags(), *flags).wait_log("^connected")["endpoint-id"]
    api = Api(admin_port(first))
    wait_until(lambda: name in api.names("devices"), DEADLINE)
    call(first, "POST", f"devices/{name}/revocation?tenant=acme")
    wait_until(lambda: api.names("devices?state=revoked") == [name], DEADLINE)
    assert name in succeeds("fleet", "list", "--status", "revoked", *second.control)
    call(first, "DELETE", f"devices/{name}?tenant=acme")


def test_a_bad_webhook_changes_nothing_and_a_good_one_stays_secret(pair):
    second = pair.nodes[1]
    assert "no webhook is set" in piko("events", "--test", *second.control).stderr
    assert "events.secret" in pair.apply(url=pair.receiver.url).stderr
    pair.set_webhook()
    for key, value in ("url", "ftp://127.0.0.1/hush-hush"), ("secret", "whsec_hush-hush"), ("secret", "whsec_c2hvcnQ="):
        done = pair.apply(**{key: value})
        assert done.returncode == 1 and f"events.{key}" in done.stderr and "hush" not in done.stderr
    succeeds("events", "--test", *second.control)
    assert "test" in [one["type"] for one in pair.receiver.messages]
    pair.receiver.status = 500
    assert "status 500" in piko("events", "--test", *second.control).stderr
    written = json.dumps(events(second)) + "".join(node.server.log for node in pair.nodes)
    assert "hush" not in written and SECRET not in written
    assert pair.apply().returncode == 0


def test_a_chat_gets_only_text_and_bad_options_are_refused(pair):
    for key, value in ("format", "html"), ("ignore", ["a/b/c"]), ("ignore", [f"e{number}" for number in range(101)]):
        done = pair.apply(**{key: value})
        assert done.returncode == 1 and f"events.{key}" in done.stderr
    assert pair.apply(url=pair.receiver.url + "?tpl=1&m=%7B%7B.text%7D%7D", secret=SECRET).returncode == 0
    pair.receiver.status = 400
    assert "events.format: text" in piko("events", "--test", *pair.nodes[1].control).stderr
    pair.receiver.status = 204
    assert pair.apply(format="text").returncode == 0
    succeeds("events", "--test", *pair.nodes[1].control)
    assert {"text": "Piko: this is a test message (localhost)."} in pair.receiver.messages
    assert pair.apply().returncode == 0
    pair.receiver.messages.clear()


def test_status_is_critical_from_one_error_in_a_hundred(pair):
    first, second = pair.nodes
    service = WebServer()
    token = call(first, "POST", "tenants/acme/tokens", {})["token"]
    second.agent(pair.program, token, "http", "busy", service.port, "--connect.tenant-id", "acme")
    wait_event(first, "acme/busy", "online")

    def visit(node, status, count):
        service.status = status
        with Connection(node.address, DEADLINE) as client:
            assert {client.request(host="busy.acme.localhost").status for _ in range(count)} == {status}

    def counted():
        return sum(one["count"] for node in pair.nodes for one in node.status("failures")["failures"] if one["endpoint"] == "busy")

    visit(second, 200, 350)
    visit(first, 500, 3)
    wait_until(lambda: counted() == 3, DEADLINE, counted)
    assert verdict(first, "acme/busy")["severity"] == "warning"
    visit(first, 500, 1)
    wait_until(lambda: verdict(first, "acme/busy")["severity"] == "critical", DEADLINE)
    service.stop()


def test_a_damaged_or_blocked_store_is_a_problem_and_stops_nothing(gateway):
    (node,) = gateway.grow(1)
    call(node, "PUT", "tenants/kept", {})
    node.stop()
    folder = node.state / "events"
    (file,) = folder.glob("log1-*")
    file.write_bytes(file.read_bytes().replace(b"acme", b"ac\0e") + b"half a li")
    (folder / "conditions1").write_bytes(bytes(100))
    node.start()
    gateway.settle()
    assert [one["subject"] for one in events(node) if one["event"] == "changed"] == ["kept"]
    assert "damaged" in problems(node, "events")[0]["text"]

    node.stop()
    shutil.rmtree(folder)
    folder.touch()
    node.start()
    gateway.settle()
    call(node, "PUT", "tenants/late", {})
    assert events(node, "late") and "can't store" in problems(node, "events")[0]["text"]
    folder.unlink()
    assert events(node, "late")
    wait_until(lambda: problems(node, "events") == [], DEADLINE)
    assert b"late" in file.read_bytes()


def test_events_need_no_state_folder(node, real_agent, service, endpoint):
    real_agent(node.upstream, "http", endpoint, service().port)
    found = wait_until(lambda: Api(node.admin)("GET", f"events?subject={endpoint}")["items"], DEADLINE)
    assert [one["event"] for one in found] == ["online"]


@pytest.mark.soak
def test_a_token_is_a_problem_before_it_expires_also_after_an_upgrade(gateway):
    first, second = gateway.grow(2)
    agent = gateway.connect(second, expires_in=60)
    wait_event(first, "acme/web", "online")
    gateway.upgrade()
    assert problems(second, "token_expiring") == []
    detail = wait_event(first, "acme/web", "problem", "token_expiring", 60)["detail"]
    assert "berlin" in detail and "piko tenants token acme" in detail
    wait_event(first, "acme/web", "offline", "token_expired", 30)
    agent.kill()
    gateway.upgrade()
    assert verdict(first, "acme/web")["cause"] == "token_expired"


@pytest.mark.soak
@pytest.mark.timeout(600 * SLOW)
def test_four_troubles_are_told_apart_after_an_upgrade_and_a_restart(gateway):
    have_a_bad_day(gateway)
    for node in gateway.nodes:
        listed = json.loads(succeeds("events", "acme/web", *node.control))
        assert [(one["event"], one["cause"]) for one in listed if one["event"] not in ("problem", "solved")] == [
            ("online", ""),
            ("slow", "slow"),
            ("recovered", "slow"),
            ("offline", "link_silent"),
            ("online", "link_silent"),
            ("failing", "service_unreachable"),
            ("recovered", "service_unreachable"),
            ("offline", "token_expired"),
        ]
        counts = {one["cause"]: one["failed_requests"] for one in listed}
        assert (counts["link_silent"], counts["service_unreachable"]) == (7, 5)
    print(succeeds("events", "--output", "table", *node.control))


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_the_events_of_the_previous_release_outlast_an_upgrade_and_a_rollback(gateway, monkeypatch):
    released = releases.built(releases.PREVIOUS)
    monkeypatch.setattr("support.domain.BIN", released)
    nodes = gateway.grow(3)
    agent = gateway.connect(nodes[0])
    wait_event(nodes[0], "acme/web", "online")
    agent.stop()
    outage = wait_event(nodes[0], "acme/web", "offline")

    def switch(build):
        stored = events(nodes[0], "acme/web")
        for node in nodes:
            succeeds("server", "upgrade", "--binary", build / "piko", *node.control)
            # The API answers 503 until the node has caught up with the cluster.
            wait_until(lambda node=node: piko("events", *node.control).returncode == 0, DEADLINE)
            wait_until(lambda: all(events(one, "acme/web") == stored for one in nodes), DEADLINE)

    switch(BIN)
    gateway.connect(nodes[1])
    assert wait_event(nodes[0], "acme/web", "online", outage["cause"])
    switch(released)
