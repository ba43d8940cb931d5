"""Reports, `piko explain` and `piko status` leave out no open port and no agent's guard."""
# ruff: noqa: F811

import json

from peer.http1 import wait_until
from support.api import Api, new_key
from support.domain import DEADLINE, Laptop, new_site, succeeds  # noqa: F401
from support.joined import DOMAIN, joined  # noqa: F401
from support.ports import free_port


def test_explain_names_the_guards_that_all_agents_have(joined, program, service):
    nodes = joined(2, workers=2).nodes
    token, port = nodes[0].invite("ada"), service().port

    def share(node, *flags):
        program("agent", "http", "ada-wiki", port, *flags, *node.agent_flags(token)).wait_log("^connected")

    def explain(node, target="ada-wiki"):
        return json.loads(succeeds("explain", target, "--output", "json", *node.control))

    def expect(agents, guards):
        wait_until(lambda: all((said["agents"], said["agent_guards"]) == (agents, guards) for said in map(explain, nodes)), DEADLINE)

    expect(0, [])
    share(nodes[0], "--basic-auth", "a:b", "--allow-ip", "127.0.0.0/8")
    expect(1, ["password", "allow-list"])
    share(nodes[1], "--basic-auth", "a:b")
    expect(2, ["password"])
    for target in "ada-wiki", f"https://ada-wiki.{DOMAIN}/":
        said = explain(nodes[1], target)
        assert said["summary"] == "The agent protects it with a password."
        assert {way["state"] for way in said["ways"]} == {"guarded"}
    share(nodes[1])
    expect(3, [])
    assert explain(nodes[0])["summary"].startswith("Anyone has access")


def test_a_report_names_the_port_that_stays_open(joined, program, service):
    (node,), port = joined(1).nodes, free_port()
    succeeds("tenants", "put", "acme", "--public", *node.control)
    assert node.apply({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{port}", "endpoint_id": "acme/db"}]}}).returncode == 0
    flags = node.agent_flags(Api(node.admin, new_key(node.control[1]), host=node.host).token("acme"))
    program("agent", "tcp", "db", service().port, "--connect.tenant-id", "acme", *flags).wait_log("^connected")

    def report(*words):
        return succeeds(*words, "--dry-run", "--output", "table", *node.control)

    said = report("tenants", "put", "acme", "--public=false")
    assert "Still public:\n  acme/db, by tcp://" in said and f":{port}\n" in said
    assert "Still public" not in report("rules", "add", "acme/db", "--require-token")


def test_status_shows_the_owner_a_port_that_the_operator_has_opened(new_site, program, service, tmp_path):
    port, config = free_port(), tmp_path / "server.yaml"
    site = new_site()
    ada, bob = Laptop(tmp_path / "ada", program), Laptop(tmp_path / "bob", program)
    assert ada.log_in(site, site.invite("ada")).returncode == 0
    assert bob.log_in(site, site.invite("bob", "--reach", "ada-db")).returncode == 0
    config.write_text(json.dumps({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{port}", "endpoint_id": "ada-db"}]}}))
    succeeds("server", "apply", config, *site.control)
    ada.share("tcp", "ada-db", service().port)
    assert f"the public port tcp://ada-db.localhost:{port}" in ada.run("status").stdout
    assert "piko connect ada-db PORT\n" in bob.run("status").stdout
    succeeds("rules", "add", "ada-db", "--require-token", *site.control)
    wait_until(lambda: "piko connect ada-db PORT\n" in ada.run("status").stdout, DEADLINE)
