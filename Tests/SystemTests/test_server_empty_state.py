"""A server that has lost its state harms no backup, and takes its users back. A file that can't be read never counts as empty."""
# ruff: noqa: F811

import json

import pytest

from peer.http1 import wait_until
from support.by_hand import DENIED, NO_AGENT, machines  # noqa: F401
from support.damage import LOST, PrivateFleet
from support.domain import piko
from support.joined import DEADLINE, joined  # noqa: F401

SECRET = "0123456789abcdef0123456789abcdef"
GUARD = {"match": "ada-wiki", "access": {"allow": ["192.0.2.0/24"]}}


@pytest.mark.parametrize("kind", ["user", "tenant", "rule", "applied rule", "revocation"])
def test_an_emptied_server_with_one_new_rule_replaces_no_backup_with_contents(machines, kind):
    node = machines["a"].start(None, join="a").wait_ready()
    backup, settings = machines.folder / "piko.backup", machines.folder / "shared.yaml"
    settings.write_text(json.dumps({"endpoints": [GUARD]}))
    changes = {
        "user": ["users", "invite", "ada"],
        "tenant": ["tenants", "put", "acme"],
        "rule": ["rules", "add", "private", "--require-token"],
        "applied rule": ["server", "apply", settings],
    }
    for _ in range(2):
        node.succeeds("server", "backup", backup)
    if kind == "revocation":
        assert node.call_api("POST", "revocations", {"sub": "eve", "tenant": "*"}) in (200, 201)
    else:
        node.succeeds(*changes[kind])
    node.succeeds("server", "backup", backup)
    good = backup.read_bytes()

    node.lose_disk()
    node.start(None, join="a").wait_ready().succeeds("rules", "add", "wiki", "--require-token")
    done = node.run("server", "backup", backup)
    assert done.returncode == 1 and "has changes that this server lacks" in done.stderr, done
    assert backup.read_bytes() == good
    node.succeeds("server", "backup", machines.folder / "other.backup")


def test_a_backup_is_replaced_after_the_last_user_was_removed(machines):
    node = machines["a"].start(None, join="a").wait_ready()
    backup = machines.folder / "piko.backup"
    node.succeeds("users", "invite", "ada")
    node.succeeds("server", "backup", backup)
    earlier = backup.read_bytes()
    node.succeeds("users", "revoke", "ada")
    node.succeeds("server", "backup", backup)
    assert backup.read_bytes() != earlier


def test_a_lost_user_gets_the_kept_routes_and_rules(joined, program, service, monkeypatch):
    site = PrivateFleet(joined(1), port=1)
    node = site.node
    node.invite("ada")
    routes = [{"host": f"{name}.piko.localhost", "endpoint_id": endpoint} for name, endpoint in [("shop", "ada-shop"), ("own", "ops")]]
    checked = {"match": "tool", "forward_auth": {"endpoint_id": "gate", "path": "/"}}
    assert node.apply({"endpoints": [GUARD, checked], "proxy": {"routes": routes}}).returncode == 0
    assert "is in use" in site.run("users", "invite", "ops").stderr

    site.restart("records", "missing")
    site.wait_problem(LOST)
    assert "serves no visitor" in node.run("diagnose").stdout
    done = site.run("users", "invite", "ada")
    assert done.returncode == 0 and "ada gets the routes and rules" in done.stderr, done
    assert "forward_auth" in site.run("users", "invite", "gate").stderr
    words = done.stdout.split()
    token = words[words.index("--token") + 1]
    monkeypatch.chdir(node.state)
    site.succeeds("server", "apply", "shared.yaml")
    (node.state / "records.guarded").unlink()

    program("agent", "http", "ada-shop", service().port, *node.agent_flags(token))
    node.wait_status("shop")
    assert [node.get(name).status for name in ("ada-wiki", "ada-other")] == [DENIED, NO_AGENT]
    assert "is in use" in site.run("users", "invite", "ops").stderr


def test_apply_warns_of_a_removed_guard_and_asks_nothing(joined):
    (node,) = joined(1).nodes
    assert node.apply({"admin": {"auth": {"hmac_secret_key": SECRET}}}).returncode == 0
    done = node.apply({"admin": {"auth": None}})
    assert done.returncode == 0 and "admin.auth: is removed" in done.stderr, done


def test_a_move_takes_no_unreadable_file_for_a_missing_one(machines):
    node, name = machines["a"], "revoked.yaml"
    old, new = node.state, machines.folder / "new"
    new.mkdir(0o700)
    (new / "revoked.yaml").write_text("[]")
    # A reload can move only a folder that the file names.
    node.start(None, join="a", is_folder_in_file=True).wait_ready()
    (old / name).unlink(missing_ok=True)
    (old / name).symlink_to(name)
    node.config.write_text(node.config.read_text().replace(str(old), str(new)))
    done = node.run("server", "reload")
    assert done.returncode == 1 and f"{old / name}" in done.stderr, done
    (old / name).unlink()
    wait_until(lambda: node.run("server", "reload").returncode == 0, DEADLINE, node.server.tail, 0.5)


def test_check_takes_no_unreadable_shared_settings_for_missing_ones(tmp_path):
    (tmp_path / "shared.yaml").symlink_to("shared.yaml")
    done = piko("server", "check", "--server.state-dir", tmp_path)
    assert done.returncode == 1 and "shared.yaml" in done.stderr, done
    (tmp_path / "shared.yaml").unlink()
    assert piko("server", "check", "--server.state-dir", tmp_path).returncode == 0
