"""Settings that the original Piko accepts."""

import json

from support.domain import piko, succeeds


def test_a_websocket_url_reaches_the_server(node, program, endpoint):
    program("agent", "http", endpoint, 1, "--connect.url", node.upstream_url.replace("http", "ws")).wait_log("^connected")


def test_unused_client_certificates_are_not_read(new_node):
    values = ["cert=/missing", "key=/missing", "root-cas=/missing", "server-name=node", "insecure-skip-verify"]
    new_node(workers=1, arguments=[f"--{port}.tls.client.{value}" for port in ("admin", "upstream") for value in values])


def test_json_may_escape_any_character(tmp_path):
    path = tmp_path / "agent.json"
    socket = "unix:/run/caf\u00e9\U0001f600.sock"
    path.write_text(json.dumps({"listeners": [{"endpoint_id": "web", "addr": socket}]}, indent="\t"))
    assert socket in succeeds("agent", "check", "--config.path", path)
    path.write_text(path.read_text().replace("\\ude00", "\\u0041"))
    assert "the escape names no character" in piko("agent", "check", "--config.path", path).stderr
