"""The inspector's API: capturing, replay, search, limits and access rules. Also passwords for visitors."""
# ruff: noqa: F811

import asyncio
import base64
import contextlib
import json
import random
import signal
import socket
import subprocess
import threading

import pytest

from agent_life import agent_file, listeners  # noqa: F401
from peer import agent as agents
from peer.http1 import Connection, chunk, read_message, request, response, wait_until
from peer import http2
from programs import BIN, SLOW
from support.grpc_calls import call, tool  # noqa: F401
from support.inspected import INSPECT, REQUESTS, Inspector, basic, echo, start  # noqa: F401
from support.ports import closed_port
from support.tenants import KEYS, TENANTS
from support.tokens import token as signed_token


def body_of(message):
    return base64.b64decode(message["raw"]).split(b"\r\n\r\n", 1)[1]


def test_replay_repeats_the_request_exactly(start, node, host, echo, transport, endpoint):
    inspector = start("--connect.transport", transport)
    headers = [("z-last", "caf\xe9"), ("Authorization", "Bearer hidden"), ("X-Twice", "1"), ("X-Twice", "2")]
    request(node.proxy, "POST", "/hook?a=1", headers, bytes(range(256)), host=host)
    entry = inspector.finished(1)
    assert (entry["tunnel_name"], entry["remote_addr"], entry["request"]["uri"]) == (endpoint, "127.0.0.1", "/hook?a=1")
    assert entry["request"]["headers"]["X-Twice"] == ["1", "2"]
    for side in ("request", "response"):
        assert body_of(entry[side]) == bytes(range(256))
        assert b"hidden" not in base64.b64decode(entry[side]["raw"]) + json.dumps(entry).encode()
    assert inspector.call("POST", REQUESTS, {"id": "1"}).status == 204
    assert inspector.finished(2)["replay_of"] == "1"
    first, second = echo.requests
    assert second.head_bytes.replace(b"x-piko-replay: 1\r\n", b"") == first.head_bytes != second.head_bytes
    assert second.body == first.body
    inspector.replay(1, method="PUT", header_list=entry["request"]["header_list"], body="aGk=")
    assert (echo.requests[2].method, echo.requests[2].body, echo.requests[2].get("authorization")) == ("PUT", b"hi", "Bearer hidden")


def test_large_bodies_pass_whole_and_are_reported_as_truncated(start, node, host, echo, transport):
    inspector = start("--connect.transport", transport)
    data = random.randbytes(1 << 20)
    for number in range(1, 5):
        assert request(node.proxy, "POST", body=data, host=host).body == data
        entry = inspector.finished(number)
        for message in (entry["request"], entry["response"]):
            assert (message["truncated"], message["body_size"], body_of(message)) == (True, len(data), data[:65536])
    assert inspector.call("POST", REQUESTS, {"id": "1"}).status == 409
    assert len(echo.requests) == 4
    assert inspector.replay(1, allow_truncated=True)["response"]["body_size"] == 65536


def test_chunks_and_trailers(start, node, host, echo):
    inspector = start()
    with Connection(node.proxy) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n".encode() + chunk(b"ab") + chunk(b"cd") + b"0\r\nX-Sum: 7\r\n\r\n")
        client.read_response()
    inspector.replay(1)
    assert [(seen.chunked, seen.body, seen.trailer("x-sum")) for seen in echo.requests] == [(True, b"abcd", "7")] * 2


def test_upgraded_connection_continues_beyond_the_copy(start, node, host, service, transport):
    async def upgrade(stream):
        await read_message(stream)
        await stream.write(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n")
        await agents.echo(stream)
    inspector = start("--connect.transport", transport, address=service(upgrade).port)
    data = random.randbytes(1 << 20)
    for number in range(1, 5):
        with Connection(node.proxy) as client:
            assert client.request(host=host, headers=[("Connection", "Upgrade"), ("Upgrade", "echo")]).status == 101
            assert inspector.get(f"{REQUESTS}/{number}")["duration"] is None
            sender = threading.Thread(target=client.send, args=[data])
            sender.start()
            assert client.read_exactly(len(data)) == data
            sender.join()
        entry = inspector.finished(number)
        assert [(entry[side]["body_size"], body_of(entry[side])) for side in ("request", "response")] == [(len(data), data[:65536])] * 2


def test_request_to_a_stopped_service_can_be_replayed_later(start, node, host, service, echo):
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        port = reserved.getsockname()[1]
        inspector = start(address=f"127.0.0.1:{port}")
        assert request(node.proxy, "POST", body=b"paid", host=host).status == 502
        assert "connect" in inspector.finished(1)["error"]
        again = inspector.replay(1)
        assert again["status_code"] == 502
    service(echo, port)
    assert body_of(inspector.replay(again["id"])["response"]) == b"paid"


def test_search_limits_and_paging(start, node, host):
    inspector = start("--inspect.max-bytes", 4 << 20)
    for number in range(1, 41):
        request(node.proxy, "POST", f"/p{number}/", [("X-N", f"h{number};")], b"." * 60000 + b"Body %d;" % number, host=host)
    status = inspector.get("/api/status")
    assert status["captured_bytes"] <= 4 << 20 and status["evicted"] == 40 - status["captured"] > 0
    for query, wanted in {"q=/p39/": [39], "q=H38%3B": [38], "q=body+37;": [37], "limit=2": [40, 39], "tunnel_name=x": [], "before=0": []}.items():
        assert inspector.get(f"/api/matches?{query}")["requests"] == wanted
    page = inspector.get(f"{REQUESTS}?limit=15")
    assert [int(entry["id"]) for entry in page["requests"] + inspector.get(page["next_page_uri"])["requests"]] == list(range(40, 25, -1))
    assert inspector.call("DELETE", REQUESTS).status == 204
    assert inspector.get("/api/status")["captured_bytes"] == 0


def test_stalled_readers_are_limited_and_traffic_continues(start, node, host):
    inspector = start()
    request(node.proxy, "POST", body=b"x" * 60000, host=host)
    with contextlib.ExitStack() as stack:
        for _ in range(32):
            stack.enter_context(Connection(inspector.address, receive_buffer=2048)).send(f"GET {REQUESTS} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        assert stack.enter_context(Connection(inspector.address)).ends()
        assert request(node.proxy, host=host).status == 200

    def refused():
        with contextlib.suppress(OSError, EOFError):
            return inspector.get("/api/status")["refused"]
    wait_until(refused, 20 * SLOW, "a free connection")


def test_replays_are_limited(start, node, host, service):
    released = threading.Event()

    async def respond(seen):
        while seen.has("x-piko-replay") and not released.is_set():
            await asyncio.sleep(0.05)
        return response()
    inspector = start("--timeout", "0", address=service(agents.Recorder(respond)).port)
    request(node.proxy, host=host)
    statuses = [inspector.call("POST", REQUESTS, {"id": 1}).status for _ in range(17)]
    released.set()
    assert statuses == [204] * 16 + [429]
    wait_until(lambda: inspector.get("/api/status")["running_replays"] == 0, 20 * SLOW, "the end of the replays")


def test_access_rules_and_bad_input(start, node, host, echo):
    inspector = start()
    request(node.proxy, host=host, headers=[("Cookie", "a=b")])
    token = {"x-piko-inspector-token": inspector.get("/api/session")["token"]}
    for name in ("example.com", "localhost.example.com", "127.0.0.1.example.com:4040"):
        assert inspector.call("GET", "/api/session", host=name).status == 403
    for headers in ({"Origin": inspector.url}, {"Sec-Fetch-Site": "same-origin"}, token | {"Origin": "null"}, token | {"Sec-Fetch-Site": "same-site"}, {"x-piko-forward": "true"}):
        assert [inspector.call(method, REQUESTS, {"id": "1"}, headers).status for method in ("POST", "DELETE")] == [403, 403], headers
    assert inspector.call("POST", REQUESTS, {"id": "1"}, {"Content-Type": "text/plain"}).status == 415
    for value in (b"{", [], {"id": 1, "uri": "/a b"}, {"id": 1, "method": 3}, {"id": 1, "body": "!"}, {"id": 1, "set_headers": [["A", "b\r\nC: d"]]}):
        assert [inspector.call("POST", path, value).status for path in (REQUESTS, "/api/entries")] == [400, 400], value
    for target, status in {"?limit=-1": 400, "?q=%": 200, "/-1": 404, "/" + "9" * 30: 404, "/1?reveal=true": 403}.items():
        assert inspector.call("GET", REQUESTS + target).status == status, target
    assert inspector.call("GET", REQUESTS, headers={"Content-Length": 1 << 62}).status == 413
    assert len(echo.requests) == 1
    assert inspector.get(f"{REQUESTS}/1?reveal=true", headers=token)["request"]["headers"]["Cookie"] == ["a=b"]
    assert "default-src 'none'" in inspector.call("GET", "/").get("content-security-policy")
    assert inspector.call("DELETE", REQUESTS, headers=token | {"Origin": inspector.url}).status == 204


def test_password_and_next_free_port(start):
    first = start()
    second = start("--inspect.bind-addr", first.host, "--inspect.password", "open")
    assert second.address[1] > first.address[1]
    assert [second.call("GET", "/", headers=given).status for given in ({}, basic("a:ope"), basic("a:open"))] == [401, 401, 200]


def test_visitors_need_the_password(start, node, host, echo):
    start("--basic-auth", "ann:a:b,c")
    for given in ({}, basic("ann:a"), basic("bob:a:b,c"), basic("ann:"), {"Authorization": "Basic !"}):
        answer = request(node.proxy, "POST", body=b"x", host=host, headers=given.items())
        assert (answer.status, answer.get("www-authenticate")[:5]) == (401, "Basic")
    assert echo.requests == []
    assert request(node.proxy, host=host, headers=basic("ann:a:b,c").items()).status == 200


@pytest.mark.parametrize("words, listener, message", [
    ("http e 1 --basic-auth=", "", "is empty"), ("http e 1 --basic-auth-file=", "", "is empty"), ("http e 1 --basic-auth ann", "", "USER:PASSWORD"),
    ("http e 1 --basic-auth-file agent.yaml", "", "agent.yaml:1: not a password hash"), ("start", "basic_auth: ${PIKO_UNSET}", "basic_auth"),
    ("start", "basic_auth:", "a value is missing"), ("start", "basic_auth_file:", "a value is missing"),
    ("start", "protocol: tcp\n  basic_auth: a:b", "only work for http"), ("check --inspect --inspect.bind-addr :0", "", "inspect.password"),
])
def test_unsafe_settings_are_refused(tmp_path, words, listener, message):
    (tmp_path / "agent.yaml").write_text(f"connect: {{url: 'http://127.0.0.1:1'}}\nlisteners:\n- endpoint_id: e\n  addr: 1\n  {listener}\n")
    done = subprocess.run([BIN / "piko", "agent", *words.split(), "--config.path=agent.yaml", "--config.expand-env"], cwd=tmp_path, capture_output=True, text=True, timeout=20 * SLOW)
    assert done.returncode == 1 and message in done.stderr, done.stderr


def test_reload_enables_one_listener(node, program, service, endpoint, host, tmp_path):
    path, port = tmp_path / "agent.yaml", service().port
    text = f"listeners:\n- endpoint_id: other-{endpoint}\n  addr: {port}\n  basic_auth: ''\n- endpoint_id: {endpoint}\n  addr: {port}\n"
    path.write_text(text)
    agent = program("agent", "start", "--config.path", path, "--connect.url", node.upstream_url, *INSPECT[1:])
    wait_until(lambda: len(agent.logged("connected")) == 2, 20 * SLOW, agent.tail)
    assert not agent.logged("inspector listening")
    path.write_text(text + "  inspect: {enabled: true}\n")
    agent.send_signal(signal.SIGHUP)
    agent.wait_log("listener ended")
    assert [request(node.proxy, host=name).status for name in (host, "other-" + host)] == [200, 200]
    assert [entry["tunnel_name"] for entry in Inspector(agent).get(REQUESTS)["requests"]] == [endpoint]


def test_public_address_and_tunnel_failures(new_node, program):
    node = new_node(workers=1, arguments=["--proxy.public-url", "https://*.example.com"])
    agent = program("agent", "http", "shop", 1, "--connect.url", node.upstream_url, *INSPECT)
    inspector = Inspector(agent)
    assert agent.wait_log("public address")["url"] == inspector.get("/api/tunnels")["tunnels"][0]["public_url"] == "https://shop.example.com"
    assert node.stop() == 0
    assert inspector.finished(1)["kind"] == "tunnel"
    assert inspector.get(REQUESTS)["requests"] == []
    assert inspector.call("POST", REQUESTS, {"id": 1}).status == 409


def test_tenants_get_their_own_public_address(new_node, program):
    config = TENANTS.replace("public: true", "public: true\n      public_url: https://*.acme.test", 1)
    node = new_node(workers=1, config=config, arguments=["--proxy.public-url", "https://*.example.com"])
    for tenant, name, url in (("acme", "shop", "https://shop.acme.test"), ("acme", "two.labels", ""), ("beta", "shop", "")):
        agent = program("agent", "http", name, 1, "--connect.url", node.upstream_url, "--connect.tenant-id", tenant, "--connect.token", signed_token(KEYS[tenant]), *INSPECT)
        agent.wait_log("connected")
        assert Inspector(agent).get("/api/tunnels")["tunnels"][0]["public_url"] == url


def test_inspector_returns_after_an_upgrade(node, agent_file, endpoint):
    agent = agent_file(node.upstream, listeners((endpoint, 1)), *INSPECT)
    agent.wait_log("^connected$")
    mark = agent.mark()
    agent.wait_gone(agent.upgrade())
    agent.wait_line("inspector listening", after=mark)
    assert Inspector(agent, after=mark).get("/api/status")["status"] == "online"


def test_grpc_call_is_captured_and_replayed(start, node, host, tool):
    inspector = start(address=tool("serve", "grpclib").port)
    with http2.Peer(node.proxy) as peer:
        peer.request(call(host), http2.message(b"hello"))
    for entry in (inspector.finished(1), inspector.replay(1)):
        assert body_of(entry["request"]) == body_of(entry["response"]) == http2.message(b"hello")
        assert ["grpc-status", "0"] in entry["response"]["trailers"]


def test_a_new_password_applies_before_the_new_tunnel_connects(node, program, service, endpoint, host, tmp_path):
    path = tmp_path / "agent.yaml"
    listener = f"listeners:\n- endpoint_id: {endpoint}\n  addr: {service().port}\n"
    path.write_text(f"connect: {{url: '{node.upstream_url}'}}\n{listener}")
    agent = program("agent", "start", "--config.path", path)
    agent.wait_log("^connected$")
    path.write_text(f"connect: {{url: '{node.upstream_url}/nowhere'}}\n{listener}  basic_auth: a:b\n")
    agent.send_signal(signal.SIGHUP)
    agent.wait_log("^reloaded$")
    assert [request(node.proxy, host=host, headers=given.items()).status for given in ({}, basic("a:b"))] == [401, 200]


def test_usual_credentials_are_masked_and_edited_paths_encoded(start, node, host, echo):
    inspector = start()
    names = ["X-Auth-Key", "Ocp-Apim-Subscription-Key", "Cf-Access-Jwt-Assertion", "api_key", "X-Auth", "X-Session-Id"]
    request(node.proxy, host=host, headers=[(name, "hidden") for name in names] + [("Idempotency-Key", "shown")])
    text = json.dumps(inspector.finished(1))
    assert "hidden" not in text and "shown" in text
    inspector.replay(1, uri="/é")
    assert echo.requests[1].target == "/%C3%A9"


def test_a_late_body_is_captured_while_the_service_is_down(start, node, host):
    holder, port = closed_port()
    inspector = start(address=port)
    with holder, Connection(node.proxy) as client:
        client.send(f"POST /hook HTTP/1.1\r\nHost: {host}\r\nContent-Length: 5\r\n\r\n")
        assert client.silent(0.05)
        client.send("hello")
        assert client.read_response().status == 502
    assert body_of(inspector.finished(1)["request"]) == b"hello"
