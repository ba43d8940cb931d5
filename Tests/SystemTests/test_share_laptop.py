"""Sharing a service from a laptop: generated names, hints, visitors' passwords, and the inspector's API for scripts."""

import base64
import hashlib
import hmac
import subprocess
import time

import pytest

from peer.http1 import request, wait_until
from programs import BIN, SLOW
from support.inspected import REQUESTS, basic, echo, start  # noqa: F401
from support.tokens import SECRET, bearer, token

PREFLIGHT = [("Origin", "https://app.example.com"), ("Access-Control-Request-Method", "PUT")]


def test_tokens_names_and_hints(new_node, program, service, tmp_path):
    keys = [f"--{port}.auth.hmac-secret-key={SECRET}" for port in ("upstream", "proxy")]
    node = new_node(workers=1, arguments=[*keys, "--proxy.public-url", "https://*.piko.example.com"])
    # The issuer's clock is ahead.
    fresh = token(endpoints=["web", "bob-*"], nbf=time.time() + 50, iat=time.time() + 50)
    (tmp_path / "token").write_text(fresh)
    home = {"HOME": str(tmp_path), "XDG_STATE_HOME": str(tmp_path)}
    connect = ["--connect.url", node.upstream_url, "--connect.token-file=~/token"]
    name = program("agent", "http", service().port, *connect, environment=home).wait_log("^connected")["endpoint-id"]
    assert name.startswith("bob-") and request(node.proxy, host=f"{name}.piko.example.com", headers=bearer(fresh)).status == 200
    tcp = program("agent", "tcp", "bob-pi", 22, *connect, "--log.format", "plain", environment=home)
    wait_until(lambda: "piko connect bob-pi 9000 --connect.url https://bob-pi.piko.example.com\n" in tcp.tail() + "\n", 20 * SLOW, tcp.tail)
    (tmp_path / "token").write_text(token(endpoints=["web"]))
    done = subprocess.run([BIN / "piko", "agent", "http", "3000", *connect], env=home, capture_output=True, text=True, timeout=20 * SLOW)
    assert done.returncode == 1 and "the token permits only web" in done.stderr


@pytest.mark.parametrize("flags, status", [([], 401), (["--allow-preflight"], 200)])
def test_preflights_pass_only_on_request(start, node, host, echo, flags, status):  # noqa: F811
    start("--basic-auth", "ann:secret", *flags)
    for method, headers, body in (("GET", PREFLIGHT, b""), ("OPTIONS", PREFLIGHT[:1], b""), ("OPTIONS", PREFLIGHT, b"x")):
        assert request(node.proxy, method, headers=headers, body=body, host=host).status == 401
    assert echo.requests == []
    assert request(node.proxy, "OPTIONS", headers=PREFLIGHT, host=host).status == status


def test_ten_thousand_visitors(start, node, host, tmp_path):  # noqa: F811
    def line(number):
        return f"user-{number}@example.com:hmac-sha256:salt:{hmac.new(b'salt', b'word-%d' % number, hashlib.sha256).hexdigest()}\n"
    (tmp_path / "visitors").write_text("".join(map(line, range(10_000))))
    start("--basic-auth-file", tmp_path / "visitors")
    for given, status in (("user-0@example.com:word-0", 200), ("user-9999@example.com:word-9999", 200), ("user-1@example.com:word-0", 401)):
        assert request(node.proxy, host=host, headers=basic(given).items()).status == status


def test_scripts_that_use_fetch_need_no_token(start, node, host):  # noqa: F811
    inspector = start()
    request(node.proxy, host=host)
    inspector.finished(1)
    fetch = {"Sec-Fetch-Mode": "cors", "User-Agent": "node"}
    assert [inspector.call(method, REQUESTS, {"id": "1"}, fetch).status for method in ("POST", "DELETE")] == [204, 204]


def test_asking_for_gzip(start, node, host, echo):  # noqa: F811
    def offered(*values):
        request(node.proxy, "POST", headers=[("Accept-Encoding", value) for value in values], body=b"br", host=host)
        assert echo.requests[-1].body == b"br"
        return echo.requests[-1].all("accept-encoding")
    inspector = start()
    assert offered("gzip, br") == ["gzip, br"]
    assert [inspector.call("POST", "/api/settings", {"ask_for_gzip": value}).status for value in ("yes", True)] == [400, 204]
    replay = inspector.replay(1)
    assert echo.requests[-1].get("accept-encoding") == "gzip" and b"gzip, br" in base64.b64decode(replay["request"]["raw"])
    rows = {"br,zstd , GZIP ; q=0.5": "GZIP;q=0.5", "gzip": "gzip", "br": "", "*": "", "br, identity;q=0": "", "gzip2": "", "": ""}
    assert {value: offered(value)[0] for value in rows} == rows
    assert offered() == [] and offered("br", "gzip") == ["", "gzip"]
    inspector.call("POST", "/api/settings", {"ask_for_gzip": False})
    assert offered("br") == ["br"]
