"""Each way to empty an allow list says that everyone now gets in."""
# ruff: noqa: F811

import json
import signal

from support.api import Api, new_key
from support.joined import joined  # noqa: F401
from support.ports import free_port
from support.reload import changed, configure
from support.rules import NEAR, rules
from support.tcp_ports import entry
from support.tenants import KEYS, folder  # noqa: F401

WARNING = "lets everyone in"


def test_the_api_and_apply(joined):
    (node,) = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    guarded = {"access": NEAR, "proxy_access": NEAR}
    for method, body, keys in [
        ("PUT", {}, ["access.allow", "proxy_access.allow"]),
        ("PUT", {**guarded, "proxy_access": {"allow": None}}, ["proxy_access.allow"]),
        ("PATCH", {"access": {"allow": []}}, ["access.allow"]),
        ("PATCH", {"proxy_access": None}, ["proxy_access.allow"]),
        ("PATCH", {"proxy_access": {"allow": ["192.0.2.1"]}}, []),
    ]:
        assert "warnings" not in api("PUT", "tenants/acme", guarded)
        warnings = api(method, "tenants/acme", body).get("warnings", [])
        assert [text.split(":")[0] for text in warnings if WARNING in text] == keys, body
    assert WARNING not in node.apply({"proxy": {"access": NEAR}}).stderr
    assert WARNING in node.apply({"proxy": {"access": {"allow": []}}}).stderr


def test_a_reload_and_a_tenants_file(new_node, folder):
    port = free_port()

    def config(**access):
        tenant = {"id": "beta", "auth": {"hmac_secret_key": KEYS["beta"]}, "public": True, **access}
        return rules(
            {"match": "web", "timeout": "1m", **access}, proxy={"ports": [entry(port, endpoint_id="beta/db", **access)], **access},
            upstream={"tenants_dir": str(folder.path), "tenants": [tenant], **access}, admin=access)

    folder.write("acme", "proxy_access: {allow: [127.0.0.1]}")
    node = new_node(workers=1, config=config(access=NEAR))
    configure(node, config())
    said = changed(node, "reload")
    for place in ("proxy", "upstream", "admin", "endpoints[web]", f"proxy.ports[{port}]", "upstream.tenants.beta"):
        assert f"{place}.access.allow: is now empty" in said
        assert WARNING in node.wait_log("insecure setting", key=f"{place}.access.allow")["err"]
    assert WARNING not in changed(node, "reload")
    folder.write("acme", "proxy_access:\n  allow:\n    # - 127.0.0.1\n")
    assert WARNING in node.wait_log("insecure setting", key="upstream.tenants.acme.proxy_access.allow")["err"]


def test_an_agents_reload(node, program, service, endpoint, tmp_path):
    file = tmp_path / "agent.yaml"
    listener = {"endpoint_id": endpoint, "addr": service().port}
    file.write_text(json.dumps({"listeners": [{**listener, "allow_ip": ["192.0.2.1"]}]}))
    agent = program("agent", "start", "--config.path", file, "--connect.url", node.upstream_url)
    agent.wait_log("^connected")
    file.write_text(json.dumps({"listeners": [listener]}))
    agent.send_signal(signal.SIGHUP)
    assert agent.wait_log(WARNING)["endpoint-id"] == endpoint
