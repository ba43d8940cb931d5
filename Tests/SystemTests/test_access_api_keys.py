"""USER:PASSWORD as an API key, at the password guard of both agents (docs/visitors.md)."""

import base64
import json

import pytest

from peer import agent as agents
from peer.http1 import Connection, request
from support import inspected, python_client
from support.inspected import REQUESTS, basic

PASSWORD = "four plain: wörds"
# A header's bytes are UTF-8, which the test's client writes as Latin-1.
KEY = f"guest:{PASSWORD}".encode().decode("latin-1")
WRONG = ["", ":", "guest", "guest:", "guest:other", KEY[5:], KEY[6:], f"other{KEY[5:]}", KEY + "x", KEY.upper(), "guest:" + "x" * 6_000]
laptop = python_client.laptop
start = inspected.start
echo = inspected.echo


@pytest.fixture(params=["swift", "python"])
def guarded(request, node, program, laptop, service, endpoint):
    """The agent, and what its service has seen."""
    recorder = agents.Recorder()
    words = ["http", endpoint, service(recorder).port, "--basic-auth", f"guest:{PASSWORD}", "--connect.url", node.upstream_url]
    if request.param == "python":
        return laptop.start(*words), recorder.requests
    agent = program("agent", *words)
    agent.wait_log("^connected$")
    return agent, recorder.requests


def test_a_key_admits_and_stays_with_the_agent(node, host, guarded):
    agent, seen = guarded
    [password] = basic(f"guest:{PASSWORD}").items()
    own = ("Authorization", "Bearer own")
    rows = [
        ([("Authorization", f"Bearer {KEY}")], None),
        ([("authorization", f"bEARER  {KEY}")], None),
        ([("X-Piko-Password", KEY)], None),
        ([("x-piko-password", KEY), own], own[1]),
        ([("x-piko-password", KEY), ("Authorization", f"Bearer {KEY}")], None),
        ([("x-piko-password", "guest:former"), password], password[1]),
        ([password], password[1]),
    ]
    with Connection(node.proxy) as client:
        for headers, passed in rows:
            assert client.request("POST", headers=headers, body=b"x", host=host).status == 200, headers
            assert (seen[-1].get("authorization"), seen[-1].has("x-piko-password")) == (passed, False)
            assert client.request(host=host).status == 401
    assert "four plain" not in agent.log + agent.output + node.log


@pytest.mark.parametrize("transport", ["direct"])
def test_a_key_undoes_no_other_change_to_the_headers(node, real_agent, service, endpoint, host, tmp_path):
    recorder = agents.Recorder()
    flags = ["--basic-auth", f"guest:{PASSWORD}", "--secret-link", "1d", "--host-header", "rewrite"]
    real_agent(node.upstream, "http", endpoint, service(recorder).port, *flags, environment={"STATE_DIRECTORY": str(tmp_path)})
    (file,) = tmp_path.glob("links/*.json")
    link = json.loads(file.read_text())["key"]
    headers = [("x-piko-password", KEY), ("Cookie", f"__Host-secret-link-new={link}"), ("Origin", f"http://{host}")]
    assert request(node.proxy, host=host, headers=headers).status == 200
    [seen] = recorder.requests
    assert (seen.all("x-piko-password"), seen.all("cookie"), len(seen.all("origin"))) == ([], [], 1)


def test_a_wrong_key_is_a_wrong_password(node, host, guarded):
    _, seen = guarded
    usual = request(node.proxy, host=host, headers=list(basic("guest:other").items()))
    assert usual.status == 401 and b"API key" in usual.body
    tries = [[("Authorization", f"Bearer {key}")] for key in WRONG] + [[("x-piko-password", key)] for key in WRONG]
    tries += [[("Authorization", f"{scheme}{KEY}")] for scheme in ("", "Bearer", "Basic ", "Token ")]
    tries += [[("x-piko-password", "guest:other"), ("x-piko-password", KEY)]]
    for headers in tries:
        answer = request(node.proxy, host=host, headers=headers)
        assert (answer.status, answer.body, answer.get("www-authenticate")) == (401, usual.body, usual.get("www-authenticate")), headers
    assert seen == []


@pytest.mark.parametrize("header", [("Authorization", f"Bearer {KEY}"), ("x-piko-password", KEY)], ids=["bearer", "header"])
def test_the_inspector_masks_a_key_and_replays_it(node, host, start, echo, header):
    inspector = start("--basic-auth", f"guest:{PASSWORD}", "--allow-preflight")
    assert request(node.proxy, host=host, headers=[header]).status == 200
    first = inspector.finished(inspector.get(REQUESTS)["requests"][0]["id"])
    for entry in first, inspector.replay(first["id"]), inspector.replay(first["id"], header_list=first["request"]["header_list"]):
        assert entry["status_code"] == 200
        assert "plain" not in json.dumps(entry["request"]) + base64.b64decode(entry["request"]["raw"]).decode("latin-1")
    preflight = [("Origin", "https://example.com"), ("Access-Control-Request-Method", "PUT"), header]
    assert request(node.proxy, "OPTIONS", host=host, headers=preflight).status == 200
    assert len(echo.requests) == 4 and not any(seen.has(header[0]) for seen in echo.requests)
