"""Piko's own HTTP requests (health checks, diagnosis, key sets) understand every response that the proxy understands."""

import json
import subprocess

import pytest

from peer import http1
from peer.http1 import request, wait_until
from programs import BIN, SLOW, Program
from support.certificates import certificates  # noqa: F401
from support.ports import listening_port
from support.service_answers import CHUNKED, OK, TAKEN
from support.tokens import RSA, bearer, jwk, token

pytestmark = pytest.mark.parametrize("transport", ["direct"])
HELLO = "Content-Length: 5\r\n\r\nhello"
ANSWERS = TAKEN | {
    "interim responses": "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 102 Processing\r\n\r\n" + OK + HELLO,
    "ends with the connection": "HTTP/1.0 200 OK\r\n\r\nhello",
    "many fields": OK + "Set-Cookie: c=1\r\n" * 5000 + HELLO,
    "a head above the default limit": OK + f"X: {'a' * 2_200_000}\r\n" + HELLO,
}


@pytest.fixture
def serve(service):
    """A factory of services that answer /NUMBER with that entry of the list, and close."""
    def make(answers):
        async def handler(stream):
            asked = await http1.read_message(stream)
            await stream.write(answers[int(asked.target.strip("/"))].encode("latin-1"))
            await stream.finish()
        return service(handler).port
    return make


def test_health_checks_and_diagnosis(node, program, serve, endpoint, tmp_path, transport):
    port, path = serve(list(ANSWERS.values())), tmp_path / "agent.yaml"
    listeners = [
        {"endpoint_id": f"{endpoint}-{number}", "addr": f"http://127.0.0.1:{port}/{number}", "health": {"path": f"/{number}", "timeout": "30s", "interval": "1m"}}
        for number in range(len(ANSWERS))
    ]
    path.write_text(json.dumps({"connect": {"url": node.upstream_url}, "listeners": listeners}))
    agent = program("agent", "start", "--config.path", path)
    wait_until(lambda: len(agent.logged("^service is .*healthy")) == len(ANSWERS), 30 * SLOW, agent.tail)
    assert agent.logged("not healthy") == []
    words = [BIN / "piko", "agent", "diagnose", "--config.path", path, "--no-register"]
    said = subprocess.run(words, capture_output=True, text=True, timeout=60 * SLOW).stdout
    assert said.count("status 200") == len(ANSWERS), said


def test_health_check_of_an_https_service_without_http1(node, real_agent, endpoint, certificates, tmp_path):  # noqa: F811
    (tmp_path / "up").write_text("yes")
    origin = Program(["/usr/sbin/nghttpd", "--address=127.0.0.1", "-d", tmp_path, 0, certificates / "server.key", certificates / "server.pem"])
    try:
        address = f"https://127.0.0.1:{wait_until(lambda: listening_port(origin.pid), 10 * SLOW, origin.tail)}"
        agent = real_agent(node.upstream, "http", endpoint, address, "--tls.root-cas", certificates / "authority.pem", "--health.path", "/up", wait=False)
        assert agent.wait_log("^service is .*healthy")["msg"] == "service is healthy"
    finally:
        origin.kill()


def test_key_sets(new_node, serve, host, transport):
    keys = json.dumps({"keys": [jwk(RSA)]})
    sized = f"Content-Length: {len(keys)}\r\n\r\n{keys}"
    padded = keys.ljust(262_144)
    answers = [
        "HTTP/1.1 103 Early Hints\nLink: a\n\nHTTP/1.1 200\nX: a\n b\n" + sized,
        "HTTP/1.0 200 OK\r\n\r\n" + keys,
        OK + f"X: {'a' * 500_000}\r\n" + sized,
        CHUNKED + "".join(f"10 \r\n{padded[at:at + 16]}\r\n" for at in range(0, len(padded), 16)) + "0\r\nX: 1\r\n\r\n",
    ]
    port = serve(answers)
    tenants = [
        {"id": f"t{number}", "auth": {"hmac_secret_key": "k" * 32}, "proxy_auth": {"jwks": {"endpoint": f"http://127.0.0.1:{port}/{number}", "timeout": "30s"}}}
        for number in range(len(answers))
    ]
    node = new_node(workers=1, config=json.dumps({"upstream": {"tenants": tenants}}))
    for number in range(len(answers)):
        headers = [("x-piko-tenant-id", f"t{number}"), *bearer(token(RSA, "RS256"))]
        wait_until(lambda: request(node.proxy, headers=headers, host=host).status == 502, 20 * SLOW, node.tail)  # noqa: B023
