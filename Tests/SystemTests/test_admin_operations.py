"""Every entrance of a change gives the same state, the same refusal and one audit line. The page calls the admin port."""
# ruff: noqa: F811

import csv
import json
import signal
import socket

import pytest

from peer.http1 import wait_until
from support.api import Api, admin_of, new_key
from support.domain import DEADLINE, piko, succeeds
from support.ports import free_port
from support.terminal import Terminal
from support.users import Member, Team, team  # noqa: F401

NAME = "NAME"


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    team = Team(tmp_path_factory.mktemp("operations"))
    (team.folder / "fleet.key").write_text(succeeds("token", "key"))
    yield [team.add("--fleet.key-file", team.folder / "fleet.key") for _ in range(2)]
    team.stop()


@pytest.fixture(scope="module")
def api(nodes):
    return admin_of(nodes[0])


def entrances(node, api, route, *commands):
    """For each way to make a change, a function that takes a name and returns the refusal or None."""

    def named(name):
        return json.loads(json.dumps(route).replace(NAME, name))

    def admin_port(name):
        return json.loads(api.send(*named(name)).body).get("error")

    def control_socket(name):
        method, path, body = named(name)
        return node.ask(command="api", method=method, target=f"/api/v1/{path}", body=body)["body"].get("error")

    def command(line, *flags):
        def run(name):
            done = piko(*line.replace(NAME, name).split(), *flags, environment={"PIKO_ADMIN_KEY": api.credential})
            return done.stderr.strip().removeprefix("piko: ").removeprefix(f"{node.control[1]}: ") if done.returncode else None

        return run

    found = [admin_port, control_socket]
    for line in commands:
        found.append(command(line, *node.control))
        if line.startswith(("users", "tenants", "rules", "nodes", "token")):
            found.append(command(line, "--server.url", api.url))
    return found


def audited(node, change, *arguments):
    """The change's result and audit lines. Two changes without effect mark their start and end in the log."""

    def fence():
        count = len(node.server.logged("^audit$", action="node.drain"))
        node.ask(command="drain", off=True)
        wait_until(lambda: len(node.server.logged("^audit$", action="node.drain")) > count, DEADLINE)
        return node.server.logged("^audit")

    start = len(fence())
    return change(*arguments), fence()[start:-1]


def state(api, name):
    found = [json.loads(api.send("GET", path).body) for path in (f"users/{name}", f"tenants/t{name}")]
    found += [one for one in api("GET", f"revocations?search=t{name}")["items"] if one["sub"]]
    found += api("GET", f"rules?search={name}")["items"]
    varying = ("id", "created", "expires", "revision")
    return json.dumps([{key: value for key, value in one.items() if key not in varying} for one in found]).replace(name, NAME)


INVITE = "invite NAME --host b.NAME.test --reach db --max-endpoints 3"
GRANTS = {"hosts": ["b.NAME.test"], "reach": ["db"], "max_endpoints": 3}
CHANGES = [
    ("user.invite", ("POST", "users/NAME/invites", GRANTS), f"users {INVITE}"),
    ("user.change", ("PATCH", "users/NAME", {"hosts": [], "note": "n"}), "users change NAME --host= --note n"),
    ("user.change", ("PATCH", "users/NAME", {"suspended": True}), "users suspend NAME"),
    ("user.put", ("PUT", "users/NAME", {"note": "n"})),
    ("user.reset", ("POST", "users/NAME/reset", {}), "users reset NAME"),
    ("rule.add", ("POST", "rules", {"match": "NAME", "allow_ip": ["192.0.2.0/24"]}), "rules add NAME --allow-ip 192.0.2.0/24"),
    ("rule.set", ("PUT", "rules/NAME", {"allow_ip": ["192.0.2.0/24"]}), "rules set NAME --allow-ip 192.0.2.0/24"),
    ("rule.remove", ("DELETE", "rules/NAME", None), "rules remove NAME"),
    ("user.revoke", ("DELETE", "users/NAME", None), "users revoke NAME"),
    ("tenant.change", ("PATCH", "tenants/tNAME", {"domains": ["tNAME.test"]}), "tenants put tNAME --domain tNAME.test"),
    ("tenant.change", ("PATCH", "tenants/tNAME", {"suspended": True}), "tenants suspend tNAME"),
    ("tenant.put", ("PUT", "tenants/tNAME", {"note": "n"}), "tenants put tNAME --note n"),
    ("tenant.token", ("POST", "tenants/tNAME/tokens", {"role": "client"}), "tenants token tNAME --client"),
    ("tenant.new-keys", ("POST", "tenants/tNAME/new-keys", None), "tenants new-keys tNAME --yes"),
    ("token.revoke", ("POST", "revocations", {"sub": "a", "tenant": "tNAME"}), "tenants revoke tNAME --sub a", "token revoke --tenant-id tNAME --sub a"),
    ("tenant.remove", ("DELETE", "tenants/tNAME", None), "tenants remove tNAME"),
]


def test_each_entrance_gives_the_same_state_and_one_audit_line(nodes, api):
    far = admin_of(nodes[1])
    for row, (action, *ways) in enumerate(CHANGES):
        states = set()
        for number, change in enumerate(entrances(nodes[0], api, *ways)):
            name = f"row{row}way{number}"
            if action.startswith("user"):
                api("PUT", f"users/{name}", {"hosts": [f"a.{name}.test"]})
            elif action.startswith("rule"):
                api("POST", "rules", {"match": name, "require_token": True})
            elif action != "tenant.put":
                api("PUT", f"tenants/t{name}", {})
            before = state(far, name)
            refusal, lines = audited(nodes[0], change, name)
            assert (refusal, [line["action"] for line in lines]) == (None, [action]), (ways, number)
            assert name in lines[0].get("object", "") + lines[0].get("detail", "")
            assert state(far, name) != before or action in ("tenant.token", "tenant.new-keys", "user.reset")
            states.add(state(far, name))
        assert len(states) == 1, states
    assert far("GET", "users/row0way0")["hosts"] == ["a.row0way0.test", "b.row0way0.test"]


def test_each_entrance_releases_a_claim_and_forgets_a_device(nodes, api, program, service):
    node = nodes[0]
    releases = entrances(node, api, ("DELETE", "claims/NAME.test", None), "server release --host NAME.test")
    forgets = entrances(node, api, ("DELETE", "devices/NAME@127.0.0.1", None), "fleet forget NAME@127.0.0.1")
    for number, (release, forget) in enumerate(zip(releases, forgets, strict=True)):
        name = f"claimant{number}"
        invite = api("PUT", f"users/{name}", {"hosts": [f"{name}.test"]})["invite"]["token"]
        agent = node.agent(program, invite, "http", name, service().port, "--host", f"{name}.test")
        wait_until(lambda: api.names("devices?search=claimant"), DEADLINE)
        agent.stop()
        wait_until(lambda: api.names("devices?state=offline&search=claimant"), DEADLINE)
        for change, expected in (release, ("claim.release", f"{name}.test")), (forget, ("device.forget", f"{name}@127.0.0.1")):
            refusal, lines = audited(node, change, name)
            assert (refusal, [(line["action"], line["object"]) for line in lines]) == (None, [expected])
        assert api.names("claims?search=claimant") == api.names("devices?search=claimant") == []
    assert len({release("nobody") for release in releases}) == 1


def test_each_entrance_revokes_a_device(nodes, api, program, service, tmp_path):
    api("PUT", "tenants/pumps", {})
    made = api("POST", "tenants/pumps/tokens", {"role": "enrolment"})
    (tmp_path / "token").write_text(made["token"])
    flags = [*nodes[1].agent_flags(), "--connect.tenant-id", "pumps", "--enrol.token-file", tmp_path / "token"]
    ways = entrances(nodes[0], api, ("POST", "devices/NAME/revocation?tenant=pumps", None), "fleet revoke NAME --tenant-id pumps")
    for number, revoke in enumerate(ways):
        device = program("agent", "http", "{device}", service().port, *flags, "--state-dir", tmp_path / str(number))
        device.expected_errors.append("revoked")
        (name,) = wait_until(lambda: api.names("devices?tenant=pumps&state=online"), DEADLINE)
        assert audited(nodes[0], revoke, "typo") == ("no device is called pumps/typo", [])
        refusal, lines = audited(nodes[0], revoke, name)
        assert (refusal, [(line["action"], line["object"]) for line in lines]) == (None, [("device.revoke", name)])
        wait_until(lambda: not api.names("devices?tenant=pumps&state=online"), DEADLINE)
        device.kill()
    for token_id, warns in (made["jti"], False), ("typo", True):
        assert ("warning" in piko("fleet", "stop-enrolment", token_id, "--tenant-id=pumps", *nodes[0].control).stderr) == warns


def test_each_entrance_removes_a_node(team):
    node = team.add()
    api = admin_of(node)

    def listed(query=""):
        return [one["id"] for one in api("GET", f"nodes{query}")["items"]]

    ways = entrances(node, api, ("DELETE", "nodes/NAME", None), "nodes remove NAME")
    for _ in ways:
        team.add()
    assert audited(node, lambda: {remove("node1") for remove in ways}) == ({"node1 is running; stop it first"}, [])
    for remove in ways:
        team.nodes.pop().stop()
        name = f"node{len(team.nodes)}"
        wait_until(lambda name=name: listed("?state=stopped") == [name], DEADLINE)
        refusal, lines = audited(node, remove, name)
        assert (refusal, [(line["action"], line["object"]) for line in lines]) == (None, [("node.remove", name)])
        assert name not in listed()


def test_changes_of_keys_and_settings_have_an_audit_line(tmp_path):
    (tmp_path / "shared.yaml").write_text("proxy: {timeout: 7s}")
    node = Member(tmp_path)
    try:
        for command, action in [
            ("admin-key billing", "admin_key.create"),
            ("admin-key --revoke billing", "admin_key.revoke"),
            ("invite-node --address 127.0.0.1", "node.invite"),
            ("records-key", "keys.share"),
            (f"apply {tmp_path}/shared.yaml", "settings.apply"),
            ("new-keys --yes", "keys.replace"),
        ]:
            _, lines = audited(node, succeeds, "server", *command.split(), *node.control)
            assert [line["action"] for line in lines] == [action]
    finally:
        node.stop()


@pytest.mark.parametrize(
    ("action", "command", "text"),
    [
        ("rule.set", "rules set repeated-site --require-token", ""),
        ("tenant.put", "tenants put repeated -", "limits: {max_tunnels: 3}"),
        ("user.put", "users put repeater --max-endpoints 3", ""),
        ("settings.apply", "server apply -", "proxy: {timeout: 77s}"),
    ],
)
def test_a_repeated_change_is_no_event(nodes, action, command, text):
    def events(*causes):
        rows = csv.DictReader(succeeds("events", "--limit", 1000, "--output", "csv", *nodes[0].control).splitlines())
        return sum(row["detail"].startswith(causes) for row in rows)

    before, drains = events(action, "node.reload"), events("node.drain")
    for _ in range(2):
        succeeds(*command.split(), *nodes[0].control, stdin=text)
    succeeds("server", "reload", *nodes[0].control)
    nodes[0].ask(command="drain", off=True)
    wait_until(lambda: events("node.drain") > drains, DEADLINE)
    assert events(action, "node.reload") == before + 1


def test_changes_of_the_node_have_an_audit_line(nodes):
    node = nodes[0]
    for request, actions in [
        ({"command": "reload"}, ["node.reload"]),
        ({"command": "disconnect", "sub": "nobody"}, ["connections.close"]),
        ({"command": "disconnect", "sub": 1}, []),
        ({"command": "certificates", "retry": True}, ["certificates.renew"]),
        ({"command": "certificates"}, []),
        ({"command": "backup"}, ["node.backup"]),
    ]:
        assert [line["action"] for line in audited(node, lambda members: node.ask(**members), request)[1]] == actions
    node.server.send_signal(signal.SIGHUP)
    node.server.wait_log("^audit$", action="node.reload", author="signal")


@pytest.mark.parametrize(
    "name, field, value, flag",
    [
        ("kept", "hosts", ["a_b!"], "--host a_b!"),
        ("kept", "hosts", ["taken.test"], "--host taken.test"),
        ("kept", "ports", ["0"], "--port 0"),
        ("kept", "reach", ["acme/db"], "--reach acme/db"),
        ("kept", "max_endpoints", 0, "--max-endpoints 0"),
        ("list", "name", None, ""),
        ("www", "name", None, ""),
    ],
)
def test_bad_input_gets_the_same_refusal(nodes, api, name, field, value, flag):
    api("PUT", "users/kept", {})
    api("PUT", "users/taker", {"hosts": ["taken.test"]})
    before = state(api, name)
    route = ("POST", "users/NAME/invites", {field: value} if flag else {})
    ways = entrances(nodes[0], api, route, f"users invite NAME {flag}")
    refusals, lines = audited(nodes[0], lambda: {change(name) for change in ways})
    assert len(refusals) == 1, refusals
    assert refusals.pop().startswith(f"{field}: ")
    assert (lines, state(api, name)) == ([], before)


def test_a_change_without_effect_is_refused_or_warns(nodes, api, program, service):
    api("PUT", "tenants/acme", {})
    assert api("POST", "revocations", {"sub": "berlin", "tenant": "ACME"}, status=404)["field"] == "tenant"
    made = api("POST", "tenants/acme/tokens", {"sub": "berlin"})
    agent = nodes[1].agent(program, made["token"], "http", "web", service().port, "--connect.tenant-id", "acme")
    wait_until(lambda: api.names("devices?tenant=acme"), DEADLINE)
    agent.stop()
    api("POST", "devices/berlin@127.0.0.1/revocation?tenant=acme", status=409)
    assert "warning: no known user or agent has the sub berlim" in piko("tenants", "revoke", "acme", "--sub=berlim", *nodes[0].control).stderr
    for entry in {"sub": "berlin"}, {"jti": made["jti"]}:
        assert "warnings" not in api("POST", "revocations", {**entry, "tenant": "acme"})
    assert api("POST", "tenants/acme/tokens", {"sub": "berlin"}, status=409)["field"] == "sub"
    assert "warnings" not in api("POST", "users/alex/invites", {"reach": ["db"], "hosts": []})
    assert api("POST", "users/alex/invites", {"reach": []}, status=400)["field"] == "reach"
    assert "expires_in" in api("PUT", "users/alex", {"reach": ["db"], "expires_in": 60})["warnings"][0]
    assert "no tenant called elsewhere" in api("POST", "revocations", {"sub": "berlin", "tenant": "elsewhere"})["warnings"][0]
    for done in piko("users", "invite", "alex", *nodes[0].control), nodes[1].run_invite("alex"):
        assert done.returncode == 0 and "alex already exists" in done.stderr


def test_a_change_says_what_it_removes_from_a_list(nodes, api):
    path = "users/lister"
    api("PUT", path, {"reach": ["a", "b", "c"], "hosts": ["lister.test"]})
    done = piko("users", "change", "lister", "--reach", "b,d", *nodes[0].control)
    assert done.returncode == 0 and "warning: removed from reach: a, c\n" in done.stderr, done
    for change in {"note": "n"}, {"reach": ["d", "b", "e"]}, {"hosts": ["LISTER.test"]}:
        assert "warnings" not in api("PATCH", path, change)
    # A caller who names the revision has seen the list.
    seen = [("If-Match", api.send("GET", path).get("etag"))]
    assert "warnings" not in api("PATCH", path, {"reach": ["b"]}, seen)
    assert api("PUT", path, {"note": "n"})["warnings"] == ["removed from hosts: lister.test", "removed from reach: b"]


def test_no_change_ignores_a_condition(nodes, api):
    api("PUT", "users/stale", {})
    api("PUT", "tenants/stale", {})
    paths = api("GET", "openapi.json")["paths"]
    changes = [(method.upper(), path[1:].format(name="stale")) for path in paths for method in paths[path] if method != "get"]
    deployer = Api(api.address, new_key(nodes[0].control[1], "deployer", "--deploy"))
    # A request is read before its condition is judged, and this one has required fields.
    bodies = {"users/stale/reach": {"reach": ["other"], "expires_in": 60}}
    stale = [("If-Match", '"0"')]
    statuses, lines = audited(
        nodes[0], lambda: {deployer.send(method, path, bodies.get(path), headers=stale).status for method, path in changes})
    assert (statuses, lines) == ({412}, [])


@pytest.mark.parametrize(
    "line, subject",
    [("fleet revoke a --tenant-id", "--tenant-id:"), ("fleet stop-enrolment a --tenant-id", "--tenant-id:"), ("explain", '"explain"')],
)
def test_an_empty_word_is_refused(nodes, line, subject):
    done = piko(*line.split(), "", *nodes[0].control)
    assert done.returncode == 1 and f"{subject} is empty" in done.stderr


def test_the_control_socket_names_a_bad_field(nodes):
    assert nodes[0].ask(command="invite-node", address=None, milliseconds="1h")["field"] == "milliseconds"
    assert nodes[0].ask(command="fleet-key", prefix=1)["field"] == "prefix"


def test_the_audit_log_has_all_of_a_long_change(nodes, api):
    api("PUT", "users/long", {})
    change = {"note": '"\\é' * 250, "reach": [f"{number}{'x' * 250}" for number in range(64)]}
    _, lines = audited(nodes[0], api, "PATCH", "users/long", change)
    assert [line["fields"] for line in lines if line["msg"] == "audit"] == [["reach", "note"]]
    assert json.loads("".join(line["detail"] for line in lines)) == change


def test_refused_keys_are_logged_at_a_bounded_rate(nodes, api):
    for _ in range(50):
        Api(api.address, api.credential + "x")("GET", "access", status=401)
    nodes[0].server.wait_log("admin key refused", client="127.0.0.1")
    assert len(nodes[0].server.logged("admin key refused")) < 25 and api.credential not in nodes[0].server.log


@pytest.mark.parametrize(
    "rule",
    [
        {"match": "web", "request_headers": {"set": {"X-Key": "hush-hush"}}},
        {"match": "web", "response_headers": {"set": ["X-Key: hush-hush"]}},
        {"match": "web", "request_headers.set": ["X-Key: hush-hush"]},
        "match=web&request_headers.set=X-Key:%20hush-hush",
    ],
)
def test_header_values_are_masked_and_kept(nodes, api, rule):
    first = api("PUT", "tenants/ruled", {"endpoints": [rule]})
    assert "hush" not in json.dumps(first) + nodes[0].server.log
    assert api("PUT", "tenants/ruled", first["settings"])["revision"] == api("PATCH", "tenants/ruled", {})["revision"] == first["revision"]
    moved = json.loads(json.dumps(first["settings"]).replace("web", "other"))
    assert api("PUT", "tenants/ruled", moved, status=400)["field"] == "endpoints"


@pytest.mark.parametrize("text", ["proxy: {auth: hush-hush}", "endpoints: [{match: web, request_headers: 'X: hush-hush'}]"])
def test_a_secret_in_the_place_of_its_section_is_not_repeated(tmp_path, text):
    (tmp_path / "server.yaml").write_text(text)
    done = piko("server", "check", "--config.path", tmp_path / "server.yaml")
    assert "must contain keys" in done.stderr and "hush" not in done.stdout + done.stderr


def test_a_mask_never_takes_the_value_of_a_removed_rule(api):
    rules = [{"match": "web", "request_headers": {"set": {"X-Key": value}}} for value in ("old", "new")]
    first = api("PUT", "tenants/twice", {"rules": rules})
    assert api("PUT", "tenants/twice", first)["revision"] == first["revision"]
    assert api("PATCH", "tenants/twice", {"rules": first["settings"]["rules"][1:]}, status=400)["field"] == "rules"


@pytest.mark.parametrize("path, settings", [("users/back", {"reach": ["db"]}), ("tenants/again", {"limits": {"max_streams": 5}})])
def test_what_get_returns_can_be_put(api, path, settings):
    api("PUT", path, settings)
    read = api("GET", path)
    assert api("PUT", path, read)["revision"] == read["revision"]
    assert api("PUT", path, {**read, "note": "edited"})["note"] == "edited"
    assert api("PUT", path, {**read, "nite": "typo"}, status=400)["field"] == "nite"
    assert api("PUT", path, read)["revision"] == read["revision"]


def test_the_page_and_the_commands_get_the_same_verdicts(nodes, api, program, service):
    """A dead service is a problem before any request. A closed share and a stranger's guess are none."""
    invite = api("PUT", "users/sharer", {})["invite"]["token"]
    port = free_port()
    nodes[1].agent(program, invite, "http", "sharer-closed", service().port).stop()
    flags = [*nodes[1].agent_flags(), "--connect.token", invite.split("~")[0], "--log.format", "plain"]
    agent = Terminal("agent", "http", "sharer-dead", port, *flags)
    assert nodes[0].get("www").status == 502
    expected = {"sharer-dead": ("failing", "critical"), "sharer-closed": ("offline", None), "www": ("unknown", None)}

    def for_page():
        verdicts = nodes[0].status("cluster/health")["verdicts"]
        return {one["endpoint"]: (one["state"], one["severity"]) for one in verdicts if one["endpoint"] in expected}

    def listed(what):
        return json.loads(succeeds("server", "status", what, "--output", "json", "--server.url", api.url))

    try:
        wait_until(lambda: for_page() == expected, DEADLINE, for_page)
        severities = {one["subject"].split()[1]: one["severity"] for one in listed("problems")}
        states = {one["endpoint"]: one["state"] for one in listed("endpoints")}
        assert {name: (states[name], severities.get(name)) for name in expected} == expected
        with socket.create_server(("127.0.0.1", port)):
            wait_until(lambda: "sharer-dead" not in for_page(), 2 * DEADLINE, "the service's return, without a request")
    finally:
        agent.process.kill()
        agent.process.wait()


def test_the_failures_of_all_nodes_add_up_to_one_verdict(nodes, api, program):
    invite = api("PUT", "users/spread", {})["invite"]["token"]
    for node in nodes:
        node.agent(program, invite, "http", "spread", free_port())
        assert [node.get("spread").status for _ in range(2)] == [502, 502]

    def severities(verdicts):
        return [one["severity"] for one in verdicts if one["endpoint"] == "spread"]

    def judged_by(node):
        health = node.status("cluster/health")
        return len(health["nodes"]), severities(health["verdicts"]), severities(node.status("health"))

    # A node reuses its workers' reports for a second.
    wait_until(lambda: all(judged_by(node) == (2, ["critical"], ["warning"]) for node in nodes), DEADLINE, lambda: [*map(judged_by, nodes)])
    problems = json.loads(succeeds("server", "status", "problems", "--output", "json", "--server.url", api.url))
    assert [one["severity"] for one in problems if one["subject"] == "endpoint spread"] == ["critical"]
