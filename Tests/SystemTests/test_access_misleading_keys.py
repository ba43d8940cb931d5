"""Tokens and keys that would not do what the operator expects get a warning."""
# ruff: noqa: F811

from support.domain import piko, succeeds
from support.joined import DOMAIN, joined  # noqa: F401
from support.ports import free_port
from support.tenants import import_tenants
from support.tokens import SECRET


def test_a_token_from_a_key_file_works_or_comes_with_a_warning(joined, program, service, tmp_path):
    (node,) = joined(1).nodes
    import_tenants(node, {"filed": {"auth": {"hmac_secret_key": SECRET * 2}}})
    succeeds("tenants", "put", "stored", "--note", "meters", *node.control)
    node.invite("ada")
    key = tmp_path / "fleet.key"
    key.write_text(SECRET)
    elsewhere = ["--server.control-socket", tmp_path / "none"]

    def sign(*flags):
        return piko("fleet", "key", "--key-file", key, *flags)

    assert "comes from a file" in sign("--tenant-id", "stored", *elsewhere).stderr
    assert "no tenant is called typo" in sign("--tenant-id", "typo", *node.control).stderr
    assert "choose another --prefix" in sign("--prefix", "ada", *node.control).stderr
    assert sign(*elsewhere).stderr == ""

    cases = [("stored", node.control), ("filed", node.control), ("filed", elsewhere)]
    signed = [(tenant, sign("--tenant-id", tenant, *place)) for tenant, place in cases]
    assert [bool(done.stderr) for _, done in signed] == [False, False, True]
    assert node.apply({"fleet": {"key_file": [str(key)]}}).returncode == 0
    for number, (tenant, done) in enumerate(signed):
        file = tmp_path / f"{number}.token"
        file.write_text(done.stdout)
        flags = [*node.agent_flags(), "--connect.tenant-id", tenant, "--enrol.token-file", file, "--state-dir", tmp_path / str(number)]
        program("agent", "http", "{device}", service().port, *flags).wait_log("^connected")


def test_inline_login_keys_beside_key_files_get_a_warning(joined, tmp_path):
    (node,) = joined(1).nodes
    (tmp_path / "login.key").write_text(SECRET * 3)
    provider = {"id": "work", "issuer": f"http://127.0.0.1:{free_port()}", "client_id": "piko"}
    for login, warns in [
        ({"host": f"login.{DOMAIN}", "keys": [SECRET * 2], "providers": [provider]}, False),
        ({"key_files": [str(tmp_path / "login.key")]}, True),
        ({"keys": []}, False),
    ]:
        done = node.apply({"login": login})
        assert (done.returncode, "beside login.key_files" in done.stderr) == (0, warns), done.stderr
