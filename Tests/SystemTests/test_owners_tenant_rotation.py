"""A tenant whose file was missing for a while stays the same tenant through a rotation of its key."""

# ruff: noqa: F811

import json

import pytest

from peer.http1 import wait_until
from support.api import admin_of
from support.claims import ALL
from support.domain import DEADLINE, piko, succeeds
from support.tokens import token
from support.users import team  # noqa: F401

OLD, NEW = "the old key of the tenant 0123456789", "the new key of the tenant 0123456789"


@pytest.mark.parametrize("way", ["key file", "extra key", "gap at another node"])
def test_a_rotation_around_a_gap_keeps_the_claims(team, program, service, tmp_path, way):
    folders = {}
    for name in "ab" if way == "gap at another node" else "a":
        (tmp_path / name).mkdir()
        folders[team.add("--upstream.tenants-dir", tmp_path / name)] = tmp_path / name
    first, last = [*folders][0], [*folders][-1]

    def write(node, **auth):
        file = folders[node] / "acme.yaml"
        if auth:
            (tmp_path / "new").write_text(json.dumps({"auth": auth, "public": True, "claims": {"hosts": ["shop.test"]}}))
            (tmp_path / "new").replace(file)
        else:
            file.unlink()
        succeeds("server", "reload", *node.control)

    key = tmp_path / "key"
    key.write_text(OLD)
    for node in folders:
        write(node, hmac_secret_key_file=str(key))
    first.agent(program, token(OLD, piko=ALL), "http", "web", service().port, "--connect.tenant-id", "acme", "--host", "shop.test").stop()
    if way == "key file":
        (tmp_path / "new").write_text(NEW)
        (tmp_path / "new").replace(key)
        first.server.wait_log("the keys for tokens have changed")
    write(last)
    # Records arrive in order, so this one shows that the removal has arrived too.
    admin_of(last)("PUT", "users/marker", {})
    wait_until(lambda: "marker" in piko("users", "list", *first.control).stdout, DEADLINE)
    write(first, hmac_secret_key=NEW, **({"extra_hmac_secret_keys": [OLD]} if way == "extra key" else {}))
    assert admin_of(first).names("claims") == ["shop.test"]
