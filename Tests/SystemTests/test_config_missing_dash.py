"""A forgotten dash in a list of keys or groups: each command refuses the file, and a server still starts with it."""
# ruff: noqa: F811

import hashlib

import pytest

from support.domain import piko, succeeds
from support.users import team  # noqa: F401

KEY, OLD, NEW = (hashlib.sha256(seed).hexdigest() for seed in (b"key", b"old", b"new"))
FLEET = f"fleet:\n  key:\n    - {OLD}\n      {NEW}\n"
GOSSIP = f"cluster:\n  gossip:\n    secret_keys:\n      - {OLD}\n        {NEW}\n"
TENANT = f"public: true\nauth:\n  hmac_secret_key: {KEY}\n  extra_hmac_secret_keys:\n    - {OLD}\n      {NEW}\n"


def assert_refused(done):
    assert (done.returncode, "missing dash" in done.stderr) == (1, True), done.stderr
    assert OLD not in done.stderr


def test_commands_refuse_it(team):
    node = team.add()
    assert_refused(piko("server", "apply", "-", *node.control, stdin=FLEET))
    assert_refused(piko("tenants", "put", "acme", "-", *node.control, stdin=TENANT))
    succeeds("tenants", "put", "acme", "-", *node.control, stdin=TENANT.replace(f"  {NEW}", f"- {NEW}"))


@pytest.mark.parametrize("place", ["configuration", "tenant"])
def test_a_server_starts_with_it(clusters, tmp_path, place):
    (tmp_path / "tenants").mkdir()
    (tmp_path / "tenants" / "acme.yaml").write_text(TENANT if place == "tenant" else TENANT.partition("  extra")[0])
    config = f"upstream:\n  tenants_dir: {tmp_path}/tenants\n" + (GOSSIP if place == "configuration" else "")
    (tmp_path / "server.yaml").write_text(config)
    assert_refused(piko("server", "check", "--config.path", tmp_path / "server.yaml"))

    (node,) = clusters.start(1, config=config)
    node.expected_errors.append("missing dash")
    assert "missing dash" in node.log
    assert "acme" in succeeds("tenants", "list", "--server.control-socket", node.control_socket)
