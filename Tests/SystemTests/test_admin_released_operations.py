"""The answers and rights of the previous release still hold, on every route and command. A later version may add fields.

To record a release, run this file with its programs in PIKO_BIN and with PIKO_RECORD=1.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from peer.http1 import wait_until
from programs import BIN, ROOT
from support import releases
from support.api import Api, admin_of
from support.domain import DEADLINE
from support.tokens import SECRET, token
from support.users import Member

RECORDED = ROOT / "Tests/Golden/operations.jsonl"
# These values are the same in every run. Of the others, only the type is recorded.
STABLE = {"name", "type", "field", "role", "tenant", "endpoint", "hosts", "reach", "note", "suspended", "max_endpoints", "domains", "sub"}
STATUS = """node workers ports routes endpoints failures problems history usage certificates records devices devices/0 devices/none
    upstream/endpoints upstream/tunnels upstream/tunnels/ada upstream/impaired upstream/traffic cluster/nodes cluster/nodes/local
    cluster/nodes/none gossip/nodes gossip/nodes/local metrics online/ada openapi nothing"""
ROUTES = [
    ("PUT", "users/bob", {"reach": ["ada"], "note": "n"}),
    ("PUT", "users/bob", {"max_endpoints": 3}),
    ("PATCH", "users/bob", {"suspended": True}),
    ("PATCH", "users/bob", {"max_endpoints": 0}),
    ("PATCH", "users/bob", {"hosts": ["ada.test"]}),
    ("POST", "users/bob/invites", {"expires_in": 0}),
    ("PUT", "tenants/acme", {"domains": ["acme.test"], "limits": {"max_tunnels": 2}}),
    ("PATCH", "tenants/acme", {"note": "n", "limits": None}),
    ("PATCH", "tenants/acme", {"wrong": 1}),
    ("POST", "tenants/acme/tokens", {"role": "client"}),
    ("POST", "revocations", {"sub": "a", "tenant": "acme"}),
    ("POST", "admin-keys/a", {}),
    *(("GET", path, None) for path in ("access", "users?limit=1", "users/ada", "users/none", "tenants", "tenants/acme", "admin-keys")),
    *(("GET", path, None) for path in ("tenants/acme/usage", "revocations", "claims", "devices", "devices/ada@127.0.0.1", "nothing")),
    *(("GET", f"/status/{path}", None) for path in STATUS.split()),
    *(("GET", path, None) for path in ("/health", "/ready", "/metrics", "/debug/loops", "/debug/connections", "/status/debug/loops")),
    *(("POST", path, None) for path in ("/status/node", "openapi.json", "users")),
    *(("DELETE", path, None) for path in ("users/bob", "tenants/acme", "devices/ada@127.0.0.1", "claims/none.test", "claims/ada.test")),
]
COMMANDS = [
    *({"command": name} for name in ("info", "workers", "certificates", "devices", "records-key", "reload", "apply", "nothing")),
    {},
    {"command": "info", "field_of_a_later_version": 1},
    {"command": "drain", "off": True},
    {"command": "disconnect", "sub": "nobody"},
    {"command": "disconnect", "sub": ""},
    {"command": "release", "host": "second.test"},
    {"command": "release", "port": "a"},
    {"command": "upgrade", "binary": "/nonexistent"},
    {"command": "invite", "name": "eve", "id": "eve-1", "reach": ["ada"]},
    {"command": "invite", "name": "eve", "revoke": True},
    {"command": "invite", "name": "eve", "revoke": True},
    {"command": "invite", "name": "eve", "folder": "/another"},
    {"command": "api", "method": "POST", "target": "/api/v1/admin-keys/a"},
    {"command": "api", "method": "GET", "target": "/api/v1/admin-keys?search=a"},
    {"command": "api", "method": "DELETE", "target": "/api/v1/admin-keys/a"},
]
# The previous release's own commands used these, and nothing else did.
REMOVED = [one for one in COMMANDS if one.get("command") in ("devices", "invite")]
# What they list depends on the moment.
PASSING = {"connections", "samples", "problems", "Entries"}


def shape(value, key=""):
    if key in STABLE:
        return value
    if isinstance(value, dict):
        return {name: shape(member, name) for name, member in value.items()}
    if isinstance(value, list):
        return [] if key in PASSING else [shape(item) for item in value[:1]]
    return {int: "number", float: "number", str: "text", bool: "truth"}.get(type(value))


def holds(recorded, found):
    if isinstance(recorded, dict):
        return isinstance(found, dict) and all(name in found and holds(member, found[name]) for name, member in recorded.items())
    if isinstance(recorded, list):
        return isinstance(found, list) and len(found) >= len(recorded) and all(map(holds, recorded, found))
    return recorded == found


def answers(node, program, port):
    admin = admin_of(node)
    invite = admin("PUT", "users/ada", {"hosts": ["ada.test", "second.test"]})["invite"]["token"]
    first = node.agent(program, invite, "http", "ada", port, "--host", "ada.test", "--host", "second.test")
    # An agent without claims stays connected when they are released.
    first.stop()
    node.agent(program, invite, "http", "ada", port)
    assert node.get("ada").status == 200
    wait_until(lambda: admin.names("devices?state=online"), DEADLINE)
    wait_until(lambda: len(admin.names("claims?state=held")) == 2, DEADLINE)
    others = [Api(admin.address), Api(admin.address, token()), Api(admin.address, admin.credential + "x")]
    for method, path, body in ROUTES:
        rights = [caller.send(method, path, body).status for caller in others]
        answer = admin.send(method, path, body)
        is_json = answer.body and "json" in answer.get("content-type")
        yield [method, path, body], [*rights, answer.status], shape(json.loads(answer.body)) if is_json else None
    for command in COMMANDS:
        yield command, shape(node.ask(**{"folder": str(node.state.resolve()), **command}))
    paths = others[0]("GET", "openapi.json")["paths"]
    yield "openapi", {path: {verb: one["operationId"] for verb, one in item.items() if verb != "parameters"} for path, item in paths.items()}


def test_recorded_answers_and_rights(tmp_path, program, service):
    node = Member(tmp_path, "--admin.auth.hmac-secret-key", SECRET)
    node.server.expected_errors.append("not upgraded")
    try:
        found = [list(one) for one in answers(node, program, service().port)]
    finally:
        node.stop()
    if os.environ.get("PIKO_RECORD"):
        RECORDED.write_text("".join(json.dumps(one) + "\n" for one in found))
    recorded = map(json.loads, RECORDED.read_text().splitlines())
    assert [(old, new) for old, new in zip(recorded, found, strict=True) if old[0] not in REMOVED and not holds(old, new)] == []


LOCAL = """users invite bob --reach ada; users change bob --note n; users list; users show bob; users suspend bob; users resume bob
    users revoke bob; tenants put acme --domain acme.test; tenants put acme --note n; tenants token acme --sub a; tenants list
    tenants revoke acme --sub a; tenants usage acme; tenants remove acme; server admin-key a; server admin-key --revoke a; server ui
    server info; server reload; server drain --off; server disconnect --sub nobody; server certificates
    server release --host ada.test"""
REMOTE = "server status; server status endpoints; server status problems; server status failures; server usage; fleet list; fleet show ada@127.0.0.1"


@pytest.mark.soak
@pytest.mark.parametrize("older", ["commands", "server"])
def test_commands_and_servers_of_both_versions_work_together(tmp_path, program, service, monkeypatch, older):
    released = releases.built(releases.PREVIOUS)
    commands, server = (released, BIN) if older == "commands" else (BIN, released)
    monkeypatch.setattr("support.domain.BIN", server)
    node = Member(tmp_path)

    def run(line, *flags):
        done = subprocess.run([Path(commands, "piko"), *line.split(), *flags], capture_output=True, text=True, check=False)
        assert done.returncode == 0, (line, done.stderr)
        return done.stdout

    try:
        assert releases.build_of(node.server) == server.resolve()
        invite = run("users invite ada --host ada.test", *node.control).split()[-1]
        node.agent(program, invite, "http", "ada", service().port, "--host", "ada.test")
        api = admin_of(node)
        wait_until(lambda: api.names("devices"), DEADLINE)
        assert "serving" in run("server status endpoints --server.url", api.url)
        run("users invite ada --host second.test", *node.control)
        assert api("GET", "users/ada")["hosts"] == ["ada.test", "second.test"]
        for line in REMOTE.split(";"):
            run(line, "--server.url", api.url)
        for line in LOCAL.replace("\n", ";").split(";"):
            run(line, *node.control)
        run("users revoke ada", *node.control)
        assert api.names("users") == api.names("tenants") == []
    finally:
        node.stop()
