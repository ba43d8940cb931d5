"""`piko fleet key` asks the server to sign, so it needs no copy of the fleet's key."""
# ruff: noqa: F811

import time

import jwt

from support.domain import piko, succeeds
from support.joined import joined  # noqa: F401
from support.tokens import SECRET


def test_a_joined_node_signs_for_the_operator_and_for_tenants(joined, program, service, tmp_path):
    first, second = joined(2).nodes

    def refusal(*flags):
        done = piko("fleet", "key", *flags, *second.control)
        assert (done.returncode, done.stdout) == (1, ""), done
        return done.stderr

    assert "set fleet.key_file" in refusal()
    key = tmp_path / "fleet.key"
    key.write_text(SECRET)
    assert first.apply({"fleet": {"key_file": [str(key)]}}).returncode == 0
    key.unlink()
    assert "no tenant is called acme" in refusal("--tenant-id", "acme")
    succeeds("tenants", "put", "acme", "--note", "meters", *second.control)

    for prefix, owner, connect in ("pump", [], []), ("meter", ["--tenant-id", "acme"], ["--connect.tenant-id", "acme"]):
        token = succeeds("fleet", "key", "--prefix", prefix, "--jti", "image", "--expires", "1h", *owner, *second.control).strip()
        claims = jwt.decode(token, options={"verify_signature": False})
        assert claims["jti"] == "image"
        assert 3_000 < claims["exp"] - time.time() <= 3_600
        line = str(second.server.wait_log("^audit$", action="fleet.key", object=prefix))
        assert "image" in line and token not in line

        file = tmp_path / f"{prefix}.token"
        file.write_text(token)
        flags = [*first.agent_flags(), *connect, "--enrol.token-file", file, "--state-dir", tmp_path / prefix]
        device = program("agent", "http", "{device}", service().port, *flags)
        assert device.wait_log("^connected")["endpoint-id"].startswith(f"{prefix}-")
    assert len(second.server.logged("^audit$", action="fleet.key")) == 2


def test_no_token_is_signed_that_the_server_would_refuse(joined, program, service, tmp_path):
    first, second = joined(2).nodes
    key = tmp_path / "fleet.key"
    key.write_text(SECRET)
    assert first.apply({"fleet": {"key_file": [str(key)]}}).returncode == 0
    succeeds("fleet", "stop-enrolment", "leaked", *first.control)
    succeeds("users", "invite", "ada", *first.control)
    succeeds("users", "invite", "bob", "--reach", "ada*", *first.control)
    succeeds("users", "invite", "eve", *first.control)
    assert first.apply({"proxy": {"routes": ["shop.example.com=eve-shop"]}}).returncode == 0
    succeeds("users", "revoke", "eve", *first.control)

    for flag, value, hint in (
        ("--jti", "leaked", "the operator has revoked this device, or stopped its enrolment"),
        ("--prefix", "ada-lab", "ask the operator for another enrolment token"),
        ("--prefix", "adam", "ask the operator for another enrolment token"),
        ("--prefix", "eve", "ask the operator for another enrolment token"),
    ):
        done = piko("fleet", "key", flag, value, *second.control)
        assert (done.returncode, done.stdout) == (1, ""), done
        assert f"choose another {flag}" in done.stderr and "--key-file" not in done.stderr

        file = tmp_path / f"{value}.token"
        file.write_text(succeeds("fleet", "key", flag, value, "--key-file", key))
        flags = [*first.agent_flags(), "--enrol.token-file", file, "--state-dir", tmp_path / value]
        device = program("agent", "http", "{device}", service().port, *flags)
        device.wait_log(None, hint=hint)

    succeeds("tenants", "put", "acme", "--note", "meters", *second.control)
    assert succeeds("fleet", "key", "--prefix", "ada", "--tenant-id", "acme", *second.control).count(".") == 2

    succeeds("users", "change", "bob", "--reach", "ada", *second.control)
    assert succeeds("fleet", "key", "--prefix", "adam", *second.control).count(".") == 2
