"""Configuration, secrets and keys as people save them: what a variable leaves empty opens no port, a file means the same whatever it was
saved as, and what can't be used is named with its place."""

import codecs

import pytest

from peer.http1 import request
from programs import SLOW
from support.commands import run
from support.tokens import RSA, SECRET, bearer, pem, token


def check(path, *arguments, environment=None):
    return run("server", "check", "--config.path", path, *arguments, environment=environment)


# ---- Empty secrets and access lists ----

@pytest.mark.parametrize("key, text", [
    ("proxy.auth.hmac_secret_key", "proxy:\n  auth:\n    hmac_secret_key: ${NOT_SET_ANYWHERE}\n"),
    ("proxy.access.allow", "proxy:\n  access:\n    allow: [$NOT_SET_ANYWHERE]\n"),
])
def test_a_port_without_its_secret_lets_nobody_in(new_node, key, text):
    """The node comes up, as it did before; whoever asks gets 401, and the log names the key."""
    node = new_node(config=text, arguments=["--config.expand-env"])
    node.expected_errors = [key]
    assert request(node.proxy, host="web.example.com").status == 401
    assert request(node.proxy, host="web.example.com", headers=bearer(token())).status == 401
    assert request(node.admin, target="/ready", host="admin").status == 200
    line = node.wait_log("a security setting is empty; denying all access")
    assert line["level"] == "error" and line["key"] == key and "server.yaml:3:" in line["err"]


def test_an_empty_flag_closes_the_admin_port(new_node):
    node = new_node(arguments=["--admin.auth.hmac-secret-key="])
    node.expected_errors = ["admin.auth.hmac_secret_key"]
    assert request(node.admin, target="/metrics", host="admin").status == 401
    assert request(node.admin, target="/health", host="admin").status == 200


# ---- Files that the server can't use ----

@pytest.mark.parametrize("key", ["proxy.auth.rsa_public_key_file", "upstream.auth.ecdsa_public_key_file"])
def test_check_refuses_what_the_server_refuses(tmp_path, key):
    path = tmp_path / "key.pem"
    path.write_text("not a key\n")
    flag = f"--{key.replace('_', '-')}"
    expected = f"{key}: {path}: no public key"
    found = run("server", "check", flag, path)
    assert found.returncode == 1 and found.stderr.strip() == f"config: {expected}"
    started = run("server", flag, path)
    assert started.returncode == 1 and expected in started.stderr


# ---- What editors make of files ----

ENCODINGS = {
    "mark": codecs.BOM_UTF8 + b"%s\r\n", "blank": b"\r\n \t%s \n\n", "cr": b"%s\r",
}


@pytest.mark.parametrize("form", [*ENCODINGS, "utf-16"])
def test_secrets_and_keys_in_any_form(new_node, tunnel, host, tmp_path, form):
    secret, key, config = tmp_path / "secret", tmp_path / "key.pem", tmp_path / "server.yaml"
    text = f"proxy:\n  auth:\n    hmac_secret_key_file: {secret}\n    rsa_public_key_file: {key}\n"
    for path, content in ((secret, SECRET), (key, pem(RSA)), (config, text)):
        if form == "utf-16":
            path.write_bytes(content.replace("\n", "\r\n").encode("utf-16"))
        elif path == config:
            path.write_bytes(codecs.BOM_UTF8 * (form == "mark") + content.encode().replace(b"\n", b"\r" if form == "cr" else b"\r\n"))
        else:
            path.write_bytes(ENCODINGS[form] % (content.replace("\n", "\r") if form == "cr" else content).encode())
    found = check(config)
    assert found.returncode == 0, found.stderr
    node = new_node(arguments=["--config.path", config])
    tunnel(node)
    for good in (token(), token(RSA, "RS256")):
        answer = request(node.proxy, host=host, headers=bearer(good), timeout=10 * SLOW)
        assert answer.status == 200, answer.body


def test_messages_show_no_control_characters(tmp_path):
    path = tmp_path / "server.yaml"
    path.write_text('log: {level: "a\\x1b[31m\\r\\nb"}\n')
    found = check(path)
    assert found.stderr == f'config: {path}:1:14: log.level: "a\\u{{1B}}[31m\\r\\nb" is not one of debug, info, warn and error\n'


def test_check_refuses_a_key_set_that_is_none(tmp_path):
    path = tmp_path / "keys.json"
    path.write_text('{"keys": []}')
    found = run("server", "check", "--admin.auth.jwks.endpoint", f"file://{path}")
    assert found.returncode == 1 and found.stderr == f"config: admin.auth.jwks.endpoint: {path}: it has no keys\n"


def test_a_reload_refuses_an_empty_secret(new_node):
    """The variable is gone from the file's second version: everything goes on as before."""
    node = new_node(config="proxy: {timeout: 5s}\n", arguments=["--config.expand-env"])
    (node.control_socket.parent / "server.yaml").write_text("proxy:\n  auth:\n    hmac_secret_key: $NOT_SET_ANYWHERE\n")
    node.expected_errors = ["not reloaded"]
    found = run("server", "reload", "--server.control-socket", node.control_socket)
    assert found.returncode == 1 and "proxy.auth.hmac_secret_key: is empty" in found.stdout + found.stderr
    assert request(node.proxy, host="web.example.com").status == 502


def test_a_reload_refuses_a_file_that_lost_its_text(new_node):
    """A full disk or an editor may leave an empty file: the port stays closed."""
    node = new_node(config=f"proxy:\n  auth:\n    hmac_secret_key: {SECRET}\n")
    path = node.control_socket.parent / "server.yaml"
    node.expected_errors = ["not reloaded"]
    for text in ("", "# nothing left\n\n"):
        path.write_text(text)
        found = run("server", "reload", "--server.control-socket", node.control_socket)
        assert found.returncode == 1 and "has no settings" in found.stdout + found.stderr
        assert request(node.proxy, host="web.example.com").status == 401
    path.write_text("{}\n")
    assert run("server", "reload", "--server.control-socket", node.control_socket).returncode == 0


@pytest.mark.parametrize("words, text", [
    (("agent", "check"), "listeners:\n  - {endpoint_id: web, addr: 3000}\n"), (("forward", "check"), "ports:\n  - {addr: 3000, endpoint_id: web}\n"),
])
def test_agent_and_forward_check(tmp_path, words, text):
    """They read the files that are named, and name the one that can't be used."""
    config, bad = tmp_path / "config.yaml", tmp_path / "bad"
    config.write_text(text)
    bad.write_text("no certificate")
    good = run(*words, "--config.path", config)
    assert good.returncode == 0 and "endpoint_id: web" in good.stdout, good.stderr
    for flags in (["--connect.token-file", tmp_path / "missing"], ["--connect.url", "https://localhost:1", "--connect.tls.root-cas", bad]):
        found = run(*words, "--config.path", config, *flags)
        assert found.returncode == 1 and str(flags[-1]) in found.stderr, found
    assert run(*words, "--config.path", config, "--connect.token=").returncode == 1
