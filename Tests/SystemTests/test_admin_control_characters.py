"""No command prints a stranger's control characters, and JSON and YAML still decode to them."""

import csv
import io
import json
import os
import pty
import re
import subprocess

import pytest
import yaml

from peer import agent as agents
from peer import http1
from peer.http1 import Connection, readable, wait_until
from programs import BIN, DIES_WITH_US, SLOW
from support.commands import run
from support.tokens import SECRET, token

IN_HEADER = "mark\x85\x9b2J\u061c\u200e\u200f\u202a\u202e\u2066\u2069\u2028é"
TEXT = IN_HEADER + "\x1b]0;title\x07\x08\x00\x7f\rend"
CONTROL = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]|\r(?!\n)")


def checked(output):
    text = output.decode()
    assert not CONTROL.search(text), ascii(text)
    return text


def piko(*words, stdin=""):
    """Standard output and standard error, which must show the stranger's text in some harmless form."""
    done = subprocess.run([BIN / "piko", *map(str, words)], capture_output=True, input=stdin.encode(), timeout=60 * SLOW)
    assert b"mark" in (done.stdout + done.stderr).lower(), (words, done)
    return checked(done.stdout), checked(done.stderr)


@pytest.fixture
def stranger(service):
    """A factory: the URL of a server that gives one answer to everything."""
    def make(value, status=200):
        answer = http1.response(status, headers=[("Content-Type", "application/json")], body=json.dumps(value).encode())
        return f"http://127.0.0.1:{service(agents.Recorder(lambda _: answer)).port}"
    return make


@pytest.mark.parametrize("value", [[{"id": TEXT, TEXT: 1}], {TEXT: 2}, {TEXT: {TEXT: [TEXT]}, "name": TEXT}])
def test_each_format_of_a_status(stranger, value):
    url = stranger(value)
    shown = {form: piko("server", "status", "gossip", "nodes", "--output", form, "--server.url", url)[0]
             for form in ("json", "yaml", "original", "table", "csv")}
    assert json.loads(shown["json"]) == yaml.safe_load(shown["yaml"]) == value
    assert {len(row) for row in csv.reader(io.StringIO(shown["csv"], newline=""))} == {2} and "\\u001b]0;title" in shown["csv"]


def test_errors_that_quote_a_server(stranger):
    url = stranger({"error": TEXT + "\nforged", "msg": TEXT + "\nforged"}, 403)
    for words in (("server", "status", "node", "--server.url", url), ("server", "usage", "--server.url", url),
                  ("fleet", "list", "--server.url", url), ("agent", "requests", "--inspect.addr", url.removeprefix("http://"))):
        assert "\nforged" not in piko(*words)[1]
    for form in ([], ["--output", "json"]):
        piko("agent", "diagnose", "http", "web", url, "--connect.url", url, *form)


def test_the_inspectors_list(stranger):
    url = stranger({"requests": [{"id": TEXT, "method": TEXT, "uri": TEXT, "error": TEXT}], "revision": 1})
    piko("agent", "requests", "--inspect.addr", url.removeprefix("http://"))


def test_watch_clears_the_terminal_and_does_nothing_else(stranger):
    ours, theirs = pty.openpty()
    watch = subprocess.Popen([*DIES_WITH_US, BIN / "piko", "server", "status", "node", "--watch", "1s", "--output", "csv",
                              "--server.url", stranger({"name": TEXT})], stdout=theirs)
    seen = bytearray()

    def has_frame():
        seen.extend(os.read(ours, 65536) if readable([ours], 0) else b"")
        return b"end" in seen
    try:
        wait_until(has_frame, 20 * SLOW)
    finally:
        watch.kill()
        watch.wait()
        os.close(ours)
        os.close(theirs)
    first, *frames = bytes(seen).replace(b"\r\n", b"\n").split(b"\x1b[H\x1b[2J")
    assert first == b"" and "mark" in checked(frames[0])


def test_files_tokens_and_arguments(tmp_path):
    piko("token", "inspect", stdin=token(sub=TEXT))
    path = tmp_path / ("mark\x1b[2J\u202e" + os.fsdecode(b"\x9b"))
    piko("agent", "http", "name", path)
    for program in ("server", "agent", "forward"):
        piko(program, "check", "--config.path", path)
        piko(program, "check", TEXT.replace("\0", ""))
    (tmp_path / "agent.yaml").write_text(yaml.safe_dump({"label": [f"note={IN_HEADER}"], "listeners": [{"endpoint_id": "a", "addr": "1"}]}))
    piko("agent", "check", "--config.path", tmp_path / "agent.yaml")


@pytest.mark.parametrize("transport", ["direct"])
def test_an_agents_name_in_the_fleets_list(new_node, real_agent, service, endpoint):
    node = new_node(workers=1, config=f'upstream: {{auth: {{hmac_secret_key: "{SECRET}"}}}}')
    real_agent(node.upstream, "http", endpoint, service().port, "--connect.token", token(sub=IN_HEADER))
    listing = ["fleet", "list", "--server.url", f"http://127.0.0.1:{node.admin[1]}"]
    wait_until(lambda: endpoint in run(*listing, "--output", "json").stdout, 15 * SLOW, "the agent in the inventory")
    for form in ("json", "yaml", "table", "csv"):
        piko(*listing, "--output", form)
    checked(node.log.encode())


@pytest.mark.parametrize("form", ["json", "text", "plain"])
def test_a_visitors_request_in_each_log(new_node, service, endpoint, host, tmp_path, form):
    node = new_node(workers=1)
    log = tmp_path / "log"
    with log.open("wb") as file:
        agent = subprocess.Popen([*DIES_WITH_US, BIN / "piko", "agent", "http", endpoint, str(service().port), "--log.format", form,
                                  "--connect.url", node.upstream_url], stderr=file)
    try:
        wait_until(lambda: re.search(b"connected|online", log.read_bytes()), 20 * SLOW, log.read_bytes)
        raw = IN_HEADER.encode() + b"\x9b\xff"
        with Connection(node.proxy) as client:
            client.send(b"GET /%s HTTP/1.1\r\nHost: %s\r\nUser-Agent: %s\r\n\r\n" % (raw, host.encode(), raw))
            assert client.read_response().status == 200
        wait_until(lambda: b"mark" in log.read_bytes() and "mark" in node.log, 20 * SLOW, log.read_bytes)
    finally:
        agent.kill()
        agent.wait()
    checked(log.read_bytes() + node.log.encode())
    assert node.logged("request")[0]["request"]["path"] == f"/{IN_HEADER}\ufffd\ufffd"
