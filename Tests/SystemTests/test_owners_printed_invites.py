"""An invite works as it was printed, and its use shows in the list of users."""
# ruff: noqa: F811

import json

from peer.http1 import wait_until
from support.api import Api, admin_port
from support.domain import DEADLINE, Laptop, succeeds
from support.tokens import bearer
from support.users import team  # noqa: F401


def test_a_whole_invite_works_in_both_roles_and_a_client_is_seen_at_all_nodes(team, program, service, tmp_path):
    (tmp_path / "server.yaml").write_text('endpoints: [{match: "*", token: required}]')
    first, second = (team.add("--config.path", tmp_path / "server.yaml") for _ in range(2))
    (tmp_path / "ada").write_text(first.invite("ada"))
    bob = first.invite("bob", "--reach", "ada-*")
    eve = first.invite("eve")
    agent = program("agent", "http", service().port, *first.agent_flags(), "--connect.token-file", tmp_path / "ada")
    endpoint = agent.wait_log("^connected")["endpoint-id"]
    assert endpoint.startswith("ada-")
    assert "sub: ada" in succeeds("token", "inspect", "--token-file", tmp_path / "ada")

    def seen(node):
        return {user["name"] for user in Api(admin_port(node))("GET", "users")["items"] if user["last_seen"]}

    def status(token):
        return first.get(endpoint, headers=bearer(token, "x-piko-authorization")).status

    as_agent, as_client = bob.split("~")
    for wrong in eve, f"{as_client}~{as_agent}", f"{as_client}~", f"{bob}~{as_client}", "~":
        assert status(wrong) == 401
    assert seen(first) == {"ada"}
    assert status(bob) == 200
    wait_until(lambda: seen(first) == seen(second) == {"ada", "bob"}, DEADLINE)
    second.revoke("bob")
    wait_until(lambda: status(bob) == 401, DEADLINE)


def test_a_diagnosis_uses_the_stored_login_only_for_its_server(team, program, service, tmp_path):
    node = team.add()
    invite = node.invite("ada")
    laptop = Laptop(tmp_path / "home", program)
    assert laptop.log_in(node, invite).returncode == 0
    listener = ["http", "ada-web", service().port]
    for words in [], listener, [*listener, *node.agent_flags(), "--connect.token", invite]:
        done = laptop.run("agent", "diagnose", *words)
        assert done.returncode == 0 and node.url in done.stdout and "ada-*" in done.stdout, done.stdout + done.stderr

    config = {"connect": {"url": node.url}, "listeners": [{"endpoint_id": "ada-web", "addr": listener[2]}]}
    (tmp_path / "agent.yaml").write_text(json.dumps(config))
    for words in [*listener, *node.agent_flags()], ["--config.path", tmp_path / "agent.yaml"]:
        done = laptop.run("agent", "diagnose", *words)
        assert done.returncode == 1 and "none is configured" in done.stdout, done.stdout + done.stderr

    node.revoke("ada")
    wait_until(lambda: not node.admits(invite, "ada"), DEADLINE, "the revocation")
    done = laptop.run("agent", "diagnose")
    assert done.returncode == 1 and "revoked" in done.stdout, done.stdout
