"""An agent's guard holds beside other agents of its endpoint, and beside other owners' ports."""
# ruff: noqa: F811

import json
import ssl

import pytest

from peer.http1 import Connection, wait_until
from support.domain import DEADLINE, Laptop, certificate, succeeds
from support.ports import free_port
from support.users import team  # noqa: F401

REFUSAL = "another agent protects it"


@pytest.mark.parametrize(("guard", "status"), [(["--secret-link", "1h"], 403), (["--basic-auth", "ada:a-long-password"], 401)])
def test_forgotten_agents_let_no_stranger_in(team, program, service, tmp_path, guard, status):
    first, second = nodes = [team.add(), team.add()]
    invite = first.invite("ada")
    share = ["http", "ada-web", service().port]
    laptop = Laptop(tmp_path / "home", program)
    assert laptop.log_in(first, invite).returncode == 0

    def statuses():
        return {node.get("ada-web").status for node in nodes for _ in range(6)}

    def assert_turned_away(*agents):
        wait_until(lambda: all(REFUSAL in agent.log for agent in agents), DEADLINE, agents[-1].tail)
        assert statuses() == {status}

    forgotten = [laptop.share(*share, "--connect.transport", "direct"), second.agent(program, invite, *share)]
    assert statuses() == {200}
    guarded = [laptop.share(*share, *guard), laptop.share(*share, *guard)]
    assert_turned_away(*forgotten)
    for agent in forgotten:
        agent.stop()

    succeeds("server", "upgrade", *first.control)
    late = laptop.start(*share)
    assert_turned_away(late)
    for agent in guarded:
        assert REFUSAL not in agent.log
        agent.stop()
    late.wait_log("^connected")
    second.agent(program, invite, *share)
    assert statuses() == {200}


def test_a_claimed_port_gets_no_browser_of_another_owner(team, program, service, tmp_path):
    port = free_port()
    tls = {name: str(certificate() / name) for name in ("cert", "key")}
    routes = [{"host": "wiki.test", "endpoint_id": "wiki"}, {"host": "paths.test", "path": "/api", "endpoint_id": "api"}]
    proxy = {"ports": [{"bind_addr": f"127.0.0.1:{port}", "route": "agents", "tls": tls}], "routes": routes}
    (tmp_path / "server.yaml").write_text(json.dumps({"proxy": proxy}))
    node = team.add("--config.path", tmp_path / "server.yaml")
    succeeds("tenants", "put", "bob", "--domain", "tenant.test", *node.control)
    node.agent(program, node.invite("ada", "--host", "shop.test"), "http", "ada", service().port, "--host", "shop.test")
    node.agent(program, node.invite("bob", "--port", "any"), "tcp", "bob-game", service().port, "--port", "any")

    def reaches_bob(host, protocols):
        context = ssl.create_default_context(cafile=tls["cert"])
        context.check_hostname = False
        context.set_alpn_protocols(protocols)
        with Connection(("127.0.0.1", port), DEADLINE) as client:
            try:
                client.socket = context.wrap_socket(client.socket, server_hostname=host)
            except ssl.SSLError:
                return False
            return client.request().status == 200

    permitted = [None, "localhost", "bob.localhost", "bob-game.localhost", "unused.test"]
    foreign = ["ada.localhost", "ADA-offline.localhost.", "bobby.localhost", "shop.test", "bob.tenant.test", "wiki.test", "paths.test"]
    for protocols in ["h2", "http/1.1"], ["other", "http/1.1"]:
        assert [host for host in permitted + foreign if reaches_bob(host, protocols)] == permitted
    assert reaches_bob("db.localhost", [])
