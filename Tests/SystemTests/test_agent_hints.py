"""The agent names the flag that a user has left out."""

import json
import socketserver

import pytest

from peer.http1 import request
from support.poor_link import Threads
from support.ports import free_port

UNRECOGNIZED_NAME, INTERNAL_ERROR, HANDSHAKE_FAILURE = 112, 80, 40


@pytest.mark.parametrize("alert", [UNRECOGNIZED_NAME, INTERNAL_ERROR, HANDSHAKE_FAILURE])
@pytest.mark.parametrize("transport", ["mux"])
def test_a_service_that_wants_sni(node, real_agent, endpoint, host, alert):
    class Refuses(socketserver.BaseRequestHandler):
        def handle(self):
            self.request.recv(65536)
            self.request.sendall(bytes([21, 3, 3, 0, 2, 2, alert]))

    with Threads("127.0.0.1", Refuses) as server:
        agent = real_agent(node.upstream, "http", endpoint, f"https://127.0.0.1:{server.server_address[1]}")
        assert request(node.proxy, host=host).status == 502
        assert "--tls.server-name" in agent.wait_log("service unreachable")["hint"]


@pytest.mark.parametrize("has_login, flags, is_hinted", [
    (True, [], True),
    (False, [], False),
    (True, ["--profile", "default"], False),
    (True, ["--connect.token", "own"], False),
])
def test_an_unused_login(program, tmp_path, has_login, flags, is_hinted):
    server = {"url": f"http://127.0.0.1:{free_port()}"}
    if has_login:
        (profile := tmp_path / "piko/profiles/default").mkdir(parents=True)
        (profile / "login.json").write_text(json.dumps(server))
    (file := tmp_path / "agent.yaml").write_text(json.dumps({"connect": server, "listeners": [{"endpoint_id": "web", "addr": 1}]}))
    agent = program("agent", "start", "--config.path", file, *flags, environment={"XDG_CONFIG_HOME": str(tmp_path)})
    agent.wait_log("connect failed")
    assert agent.stop() == 0
    assert ("--profile default" in agent.log) == is_hinted
