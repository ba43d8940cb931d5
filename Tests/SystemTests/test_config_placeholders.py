"""A variable never becomes a guessable password, and an unattended program still starts."""

import base64
import json
import signal

from peer.http1 import request
from support.domain import piko
from support.tokens import SECRET, token


def status(node, endpoint, password):
    credentials = base64.b64encode(f"admin:{password}".encode()).decode()
    return request(node.proxy, host=f"{endpoint}.example.com", headers=[("Authorization", f"Basic {credentials}")]).status


def test_an_agent_closes_only_the_listener_whose_password_is_shortened(node, program, service, endpoint, tmp_path):
    passwords = {f"{endpoint}-cut": "k$Tr0ng9fjq2", endpoint: "k$$Tr0ng9fjq2"}
    listeners = [{"endpoint_id": name, "addr": service().port, "basic_auth": f"admin:{text}"} for name, text in passwords.items()]
    (file := tmp_path / "agent.yaml").write_text(json.dumps({"listeners": listeners}))
    flags = ["--config.path", file, "--config.expand-env", "--connect.url", node.upstream_url]
    checked = piko("agent", "check", *flags)
    assert checked.returncode == 1 and "$$" in checked.stderr

    agent = program("agent", "start", *flags)
    agent.expected_errors.append("has lost a part")
    assert agent.wait_log("a setting is wrong")["key"] == "listeners.0.basic_auth"
    for name in passwords:
        agent.wait_log("^connected", **{"endpoint-id": name})
    agent.process.send_signal(signal.SIGHUP)
    assert "$$" in agent.wait_log("reload failed")["err"]
    assert status(node, f"{endpoint}-cut", "k") == 401
    assert status(node, endpoint, "k$Tr0ng9fjq2") == 200
    assert "Tr0ng" not in agent.log


def test_a_placeholder_in_a_flag_admits_nobody(node, real_agent, service, endpoint):
    agent = real_agent(node.upstream, "http", endpoint, service().port, "--basic-auth", "admin:${PW}")
    agent.expected_errors.append("placeholder")
    assert "--basic-auth" in agent.wait_log("a setting is wrong")["err"]
    assert status(node, endpoint, "${PW}") == 401


def test_nodes_that_shorten_their_keys_alike_still_serve(clusters, real_agent, service, endpoint):
    key = SECRET + "$Tr0ng9fjq2"
    config = json.dumps({"upstream": {"auth": {"hmac_secret_key": key}}, "cluster": {"gossip": {"secret_keys": [f"other-{key}"]}}})
    nodes = clusters.start(2, config=config, arguments=["--config.expand-env"])
    for node in nodes:
        node.expected_errors.append("has lost a part")
        assert node.wait_log("", key="cluster.gossip.secret_keys")["level"] == "error"
    real_agent(nodes[0].upstream, "http", endpoint, service().port, "--connect.token", token())
    assert status(nodes[0], endpoint, "") == 200
