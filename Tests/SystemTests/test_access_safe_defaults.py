"""A slip in the settings opens nothing: it is refused with its line and the cure, or a start closes what it would have opened."""
# ruff: noqa: F811

import json
import signal

import pytest

from peer.http1 import Connection, wait_until
from programs import SLOW
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.joined import DEADLINE, joined  # noqa: F401
from support.reload import changed, command, configure
from support.rules import NEAR, ask, rules
from support.tenants import KEYS, folder  # noqa: F401

EMPTY = "is empty; add an entry, or delete the key"
FAR = {"allow": ["192.0.2.1"]}
EVERYONE = {"allow": ["0.0.0.0/0", "::/0"]}
SLOW_ENTRY = {"match": "ada-model", "timeout": "10m"}
GUARD = {"match": "*", "access": FAR}
INHERITING = "endpoints:\n  - {match: ada-model, timeout: 10m}\n  - {match: '*', access: {allow: [192.0.2.1]}}\n"


def refusal(done):
    assert done.returncode == 1, done
    return done.stdout + done.stderr


def refused_change(node, name):
    node.expected_errors += ["not reloaded", "not upgraded"]
    status, text = command(node, name)
    assert status == 1, text
    return text


def status_or_closed(address):
    try:
        with Connection(address, timeout=10 * SLOW) as client:
            return client.request(host="web.piko.test").status
    except (ConnectionError, EOFError):
        return "closed"


@pytest.mark.parametrize("text", ["", "\n"])
def test_an_empty_file_starts_no_server(tmp_path, text):
    (tmp_path / "server.yaml").write_text(text)
    for words in ["server"], ["server", "check"]:
        assert "write {}" in refusal(piko(*words, "--config.path", tmp_path / "server.yaml"))


@pytest.mark.parametrize("is_named", [True, False])
def test_a_lost_domain_closes_the_ports(new_node, tmp_path, is_named):
    state = tmp_path / "piko"
    state.mkdir()
    (state / "invite-terms").write_text("url=https://piko.test\n")
    environment = {"XDG_STATE_HOME": str(tmp_path)}
    flags = ["--server.state-dir", state] * is_named
    node = new_node(workers=1, config="{}", arguments=flags, environment=environment)
    node.expected_errors.append("denying all access")
    assert ask(node, "web").status == 401
    check = ["server", "check", "--config.path", node.control_socket.parent / "server.yaml", *flags]
    for text in refused_change(node, "reload"), refused_change(node, "upgrade"), refusal(piko(*check, environment=environment)):
        assert "server.domain: is missing" in text and f"delete {state}/invite-terms" in text
    (state / "invite-terms").unlink()
    changed(node, "reload")
    assert ask(node, "web").status == 502


def test_an_empty_allow_list_is_refused_and_a_start_closes_its_port(new_node):
    emptied = "proxy:\n  access:\n    allow:\n      # - 127.0.0.1\n"
    node = new_node(workers=1, config=emptied)
    node.expected_errors.append("denying all access")
    assert status_or_closed(node.proxy) == "closed"
    for name in "reload", "upgrade":
        assert f"server.yaml:3:5: proxy.access.allow: {EMPTY}" in refused_change(node, name)
    configure(node, "{}")
    changed(node, "reload")
    assert status_or_closed(node.proxy) == 502


def test_a_tenants_file_keeps_its_last_good_version(new_node, folder):
    folder.write("acme", f"proxy_access: {json.dumps(FAR)}")
    node = new_node(workers=1, arguments=["--upstream.tenants-dir", folder.path])
    node.expected_errors.append("tenant")
    for text, message in (INHERITING, "acme.yaml:4:5: endpoints.0"), ("proxy_access: {allow: []}", "acme.yaml:3:16: proxy_access.allow"):
        folder.write("acme", text)
        wait_until(lambda message=message: message in node.log, DEADLINE, node.tail)
        assert ask(node, "web", headers=[("x-piko-tenant-id", "acme")]).status == 403
    assert EMPTY in refused_change(node, "upgrade")


def test_apply_and_the_api_refuse_and_change_nothing(joined, tmp_path):
    (node,) = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    assert node.apply({"endpoints": [GUARD], "proxy": {"access": {"allow": ["127.0.0.0/8"]}}}).returncode == 0
    stored = (node.state / "shared.yaml").read_text()
    file = tmp_path / "change.yaml"
    for text, message in (INHERITING, "change.yaml:2:5: endpoints.0"), ("proxy:\n  access:\n    allow:\n", "change.yaml:3:5: "):
        file.write_text(text)
        assert message in refusal(node.run("apply", file))
    assert (node.state / "shared.yaml").read_text() == stored
    assert node.get("ada-model").status == 403

    assert node.apply({"proxy": {"access": {"allow": None}}}).returncode == 0
    assert "lose a guard: ada-model" in node.apply({"rules": [SLOW_ENTRY, GUARD | {"except": ["ada-model"]}]}).stdout
    assert (node.get("ada-model").status, node.get("ada-web").status) == (502, 403)

    null = '{"access": {"allow": null}}', EMPTY
    revision = api("PUT", "tenants/acme", {"access": NEAR})["revision"]
    for text, message in ("access: {allow: []}", EMPTY), ("access:\n  allow:\n", EMPTY), (INHERITING, "overlap"), null:
        file.write_text(text)
        assert message in refusal(piko("tenants", "put", "acme", file, *node.control))
    api("PATCH", "tenants/acme", {"proxy_access": {"allow": []}}, status=400)
    assert api("GET", "tenants/acme")["revision"] == revision
    api("PATCH", "tenants/acme", {"access": {"allow": None}})


def test_a_ban_of_one_address_lifts_no_later_guard(new_node):
    ban = {"match": "ada-model", "access": {"deny": ["203.0.113.9"]}}
    node = new_node(workers=1, config=rules(ban, GUARD))
    assert ask(node, "ada-model").status == 403
    configure(node, rules(ban | {"timeout": "1m"}, GUARD))
    assert "overlap" in refused_change(node, "reload")
    configure(node, json.dumps({"rules": [ban, GUARD | {"except": ["ada-model"]}]}))
    changed(node, "reload")
    assert ask(node, "ada-model").status == 502


def test_a_list_in_use_gets_the_later_guard_but_cannot_change(new_node):
    node = new_node(workers=1, config=INHERITING)
    assert ask(node, "ada-model").status == 403
    assert "Note: endpoints.0: " in succeeds("server", "check", "--config.path", node.control_socket.parent / "server.yaml")
    changed(node, "reload")
    configure(node, INHERITING.replace("10m", "20m"))
    assert "server.yaml:2:5: endpoints.0" in refused_change(node, "reload")
    configure(node, json.dumps({"rules": [SLOW_ENTRY, GUARD | {"except": ["ada-model"]}]}))
    changed(node, "reload")
    assert ask(node, "ada-model").status == 502


@pytest.mark.parametrize("flags, status", [([], 403), (["--proxy.refuse-http-to-tcp=false"], 200)])
def test_public_http_does_not_reach_a_tcp_endpoint(new_node, real_agent, service, flags, status):
    node = new_node(workers=1, arguments=["--proxy.auth.hmac-secret-key", KEYS["acme"], "--proxy.public-http", *flags])
    real_agent(node.upstream, "tcp", "db", service().port)
    wait_until(lambda: ask(node, "db").status == status, DEADLINE)


def test_an_agents_empty_allow_list(node, program, service, endpoint, tmp_path):
    file = tmp_path / "agent.yaml"
    port = service().port

    def write(allowed):
        listeners = [{"endpoint_id": endpoint, "addr": port, "allow_ip": allowed}, {"endpoint_id": f"{endpoint}-open", "addr": port}]
        file.write_text(json.dumps({"listeners": listeners}))

    def start():
        agent = program("agent", "start", "--config.path", file, "--connect.url", node.upstream_url)
        agent.expected_errors += ["reload failed", "upgrade failed", "a setting is wrong", EMPTY]
        for name in endpoint, f"{endpoint}-open":
            agent.wait_log("^connected", **{"endpoint-id": name})
        return agent

    write(["127.0.0.1"])
    agent = start()
    write([])
    assert EMPTY in refusal(piko("agent", "check", "--config.path", file))
    for number, outcome in (signal.SIGHUP, "reload failed"), (signal.SIGUSR2, "upgrade failed"):
        agent.send_signal(number)
        assert EMPTY in agent.wait_log(outcome)["err"]
        assert ask(node, endpoint).status == 200
    agent.kill()
    start()
    wait_until(lambda: (ask(node, endpoint).status, ask(node, f"{endpoint}-open").status) == (403, 200), DEADLINE)
