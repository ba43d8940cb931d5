"""Tenants in files of their own: each change takes effect by itself, and an error only affects its own tenant."""
# ruff: noqa: F811

import os
import subprocess

import pytest

from peer import agent as agents
from peer import websocket
from peer.http1 import Connection, wait_until
from programs import BIN, SLOW
from support.reload import changed, command, configure
from support.tenants import KEYS, agent, folder, of, served_by  # noqa: F401
from support.tokens import bearer, refused, token

pytestmark = pytest.mark.parametrize("transport", ["direct"])


def replace(path, text):
    """The server never sees the file empty, as it could during `write_text`."""
    fresh = path.with_name(f"{path.name}.new")
    fresh.write_text(text)
    fresh.chmod(path.stat().st_mode)
    fresh.rename(path)


def test_files_are_applied_as_they_change(new_node, agent, folder, endpoint, host):
    folder.write("acme")
    (folder.path / ".beta.yaml.swp").write_text("no tenant")
    (folder.path / "beta.yaml~").write_text("no tenant")
    node = new_node(workers=2, config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    workers = sorted(node.workers())
    agent(node, "acme")
    kept = Connection(node.proxy)
    assert kept.request(headers=of("acme"), host=host).body == b"acme"
    refused(node.proxy, "missing authorization", of("beta"), host=host)
    folder.write("beta")
    node.wait_log("^tenants updated$", changed=["beta"])
    agent(node, "beta")
    assert served_by(node, of("beta"), host=host) == "beta"
    mark = node.mark()
    folder.write("acme", "suspended: true\n")
    node.wait_log("^tenants updated$", after=mark, changed=["acme"])
    assert kept.request(headers=of("acme"), host=host).status == 403
    assert served_by(node, of("beta"), host=host) == "beta"
    mark = node.mark()
    (folder.path / "acme.yaml").unlink()
    node.wait_log("^tenants updated$", after=mark, removed=["acme"])
    assert kept.request(headers=of("acme"), host=host).status == 401
    assert sorted(node.workers()) == workers


def test_an_error_only_affects_its_own_tenant(new_node, agent, folder, endpoint, host):
    folder.write("acme")
    (folder.path / "broken.yaml").write_text("auth: [\n")
    (folder.path / "open.yaml").write_text("auth: {hmac_secret_key: a key for open}\n")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("tenant's file rejected")
    errors = {line["tenant-id"]: line["err"] for line in (node.wait_log("^tenant's file rejected", **{"tenant-id": name}) for name in ("broken", "open"))}
    assert f"{folder.path}/broken.yaml:" in errors["broken"] and "anyone could use" in errors["open"]
    agent(node, "acme")
    assert served_by(node, of("acme"), host=host) == "acme"
    # Its last good version stays, also over a reload.
    mark = node.mark()
    replace(folder.path / "acme.yaml", "auth: {hmac_secret_key: other}\nlimits: {max_streams: many}\n")
    line = node.wait_log("^tenant's file rejected", after=mark)
    assert line["tenant-id"] == "acme" and "limits.max_streams" in line["err"]
    changed(node, "reload")
    assert served_by(node, of("acme"), host=host) == "acme"
    # check names every error.
    check = subprocess.run([BIN / "piko", "server", "check", "--upstream.tenants-dir", folder.path], capture_output=True, text=True)
    assert check.returncode == 1
    for name in ("acme", "broken", "open"):
        assert f"{folder.path}/{name}.yaml:" in check.stderr, check.stderr
    folder.write("acme")
    for name in ("broken", "open"):
        (folder.path / f"{name}.yaml").unlink()
    check = subprocess.run([BIN / "piko", "server", "check", "--upstream.tenants-dir", folder.path], capture_output=True, text=True)
    assert check.returncode == 0 and "has 1 valid tenants" in check.stdout, check.stderr


def test_tenants_of_both_places_over_changes(new_node, agent, folder, endpoint, host):
    """A reload and an upgrade keep them; what contradicts another tenant is refused."""
    folder.write("beta", "domains: [beta.example.com]\n")
    config = f"""upstream:
  tenants_dir: {folder.path}
  tenants:
    - {{id: acme, auth: {{hmac_secret_key: "{KEYS['acme']}"}}, public: true}}
"""
    node = new_node(workers=2, config=config)
    node.expected_errors += ["tenant's file rejected", "folder of tenants can't be read"]
    folder.write("beta", "domains: [beta.example.com]\n", name="gamma")
    assert "has the domain" in node.wait_log("^tenant's file rejected", **{"tenant-id": "gamma"})["err"]
    for tenant in ("acme", "beta"):
        agent(node, tenant)
    for change in ("reload", "new workers", "upgrade", "reload"):
        changed(node, change)
        for tenant in ("acme", "beta"):
            assert served_by(node, of(tenant), host=host) == tenant
    # A folder that is gone for a while takes nobody's tenants away.
    mark = node.mark()
    folder.path.rename(folder.path.with_name("elsewhere"))
    node.wait_log("^folder of tenants can't be read", after=mark)
    assert served_by(node, of("beta"), host=host) == "beta"


def test_default_limits(new_node, agent, folder, endpoint, host):
    folder.write("acme")
    folder.write("beta", "limits: {max_request_rate: 1000}\n")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}, tenant_defaults: {{limits: {{max_request_rate: 3}}}}}}\n")
    for tenant in ("acme", "beta"):
        agent(node, tenant)
    assert {served_by(node, of("acme"), host=host) for _ in range(30)} == {"acme", 429}
    assert {served_by(node, of("beta"), host=host) for _ in range(30)} == {"beta"}


def test_addresses_of_agents_and_clients(new_node, agent, folder, endpoint, host, peers):
    folder.write("acme", "access: {allow: [127.0.0.0/8]}\nproxy_access: {deny: [127.0.0.1]}\n")
    folder.write("beta", "access: {allow: [10.0.0.0/8]}\n")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    agent(node, "acme")
    assert served_by(node, of("acme"), host=host) == 403
    with pytest.raises(websocket.Refused) as caught:
        peers.call(agents.Agent.connect(node.upstream, endpoint, headers=of("beta") + bearer(token(KEYS["beta"]))))
    assert caught.value.status == 403
    mark = node.mark()
    folder.write("acme")
    node.wait_log("^tenants updated$", after=mark)
    wait_until(lambda: served_by(node, of("acme"), host=host) == "acme", 10 * SLOW, "the client")


def test_a_reload_with_a_wrong_main_file_does_not_lose_a_change(new_node, agent, folder, endpoint, host):
    """The reload reads the folder, too, and is refused: the tenant's change must still arrive."""
    folder.write("acme")
    config = f"upstream: {{tenants_dir: {folder.path}}}\n"
    node = new_node(config=config)
    agent(node, "acme")
    assert served_by(node, of("acme"), host=host) == "acme"
    node.expected_errors.append("not reloaded")
    configure(node, config + "server: {io_backend: uring}\n")
    folder.write("acme", "suspended: true\n")
    command(node, "reload")
    wait_until(lambda: served_by(node, of("acme"), host=host) == 403, 10 * SLOW, "the change")


# ---- Found by review ----


def connect(node, peers, endpoint, headers=()):
    """The status with which an agent is refused; None: it is not."""
    try:
        peers.call(peers.call(agents.Agent.connect(node.upstream, endpoint, headers=headers)).close())
        return None
    except websocket.Refused as refusal:
        return refusal.status


def test_a_folder_without_a_valid_tenant_opens_nothing(new_node, folder, endpoint, peers, transport):
    """The port is for tenants' agents, also while there is no tenant."""
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("tenant's file rejected")
    assert connect(node, peers, endpoint) == 401
    (folder.path / "acme.yaml").write_text("auth: [\n")
    node.wait_log("^tenant's file rejected")
    assert connect(node, peers, endpoint) == 401
    mark = node.mark()
    folder.write("acme")
    node.wait_log("^tenants updated$", after=mark)
    assert connect(node, peers, endpoint) == 401
    mark = node.mark()
    (folder.path / "acme.yaml").unlink()
    node.wait_log("^tenants updated$", after=mark)
    assert connect(node, peers, endpoint) == 401


@pytest.mark.parametrize("text", ["{}\n", "auth: {hmac_secret_key: x}\n", "auth: {hmac_secret_key: x}\npublic: true\nlimits: {max_streams: 0}\n",
                                  "auth: {hmac_secret_key: x}\npublic: true\ndomains: [beta.example.com]\n", "auth: [\n"])
def test_no_rejected_file_takes_a_working_tenant_away(new_node, agent, folder, endpoint, host, text):
    """Its last good version stays: after the change, and over an upgrade, whose program reads the folder for the first time."""
    folder.write("acme")
    folder.write("beta", "domains: [beta.example.com]\n")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("tenant's file rejected")
    for tenant in ("acme", "beta"):
        agent(node, tenant)
    mark = node.mark()
    (folder.path / "acme.yaml").write_text(text)
    # A newcomer whose name comes first may not take the domain either.
    folder.write("beta", "domains: [beta.example.com]\n", name="aaa")
    for tenant in ("acme", "aaa"):
        node.wait_log("^tenant's file rejected", after=mark, **{"tenant-id": tenant})
    for change in (None, "upgrade"):
        if change:
            changed(node, change)
        for tenant in ("acme", "beta"):
            assert served_by(node, of(tenant), host=host) == tenant
        assert served_by(node, host=f"{endpoint}.beta.example.com") == "beta"


def test_a_new_key_counts_through_changes_of_others(new_node, folder, endpoint, peers, transport):
    """The keys of a file are read again by themselves. No other change brings the old ones back."""
    key = folder.path.parent / "acme.key"
    key.write_text(KEYS["acme"])
    key.chmod(0o644)
    (folder.path / "acme.yaml").write_text(f"auth: {{hmac_secret_key_file: {key}}}\npublic: true\n")
    folder.write("beta")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    old, new = (of("acme") + bearer(token(secret)) for secret in (KEYS["acme"], KEYS["beta"]))
    assert connect(node, peers, endpoint, old) is None
    replace(key, KEYS["beta"])
    wait_until(lambda: connect(node, peers, endpoint, new) is None, 10 * SLOW, "the new key")
    for change in ("beta's file", "reload", "new workers"):
        mark = node.mark()
        if change == "beta's file":
            folder.write("beta", "limits: {max_streams: 9}\n")
            node.wait_log("^tenants updated$", after=mark)
        else:
            changed(node, change)
        for _ in range(10):
            assert connect(node, peers, endpoint, new) is None, change
            assert connect(node, peers, endpoint, old) == 401, change


def test_a_key_that_comes_late(new_node, folder, endpoint, peers, transport):
    """The tenant's own file doesn't change when its key file is repaired."""
    key = folder.path.parent / "acme.pem"
    key.write_text("-----BEGIN PUBLIC KEY-----\n")
    key.chmod(0o644)
    (folder.path / "acme.yaml").write_text(f"auth: {{rsa_public_key_file: {key}}}\npublic: true\n")
    # Reading a pipe would wait for ever.
    os.mkfifo(folder.path / "pipe.yaml")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("tenant's file rejected")
    for tenant in ("acme", "pipe"):
        node.wait_log("^tenant's file rejected", **{"tenant-id": tenant})
    (folder.path / "acme.yaml").write_text(f"auth: {{hmac_secret_key_file: {key}.txt}}\npublic: true\n")
    mark = node.mark()
    (folder.path.parent / "acme.pem.txt").write_text(KEYS["acme"])
    node.wait_log("^tenants updated$", after=mark)
    assert connect(node, peers, endpoint, of("acme") + bearer(token(KEYS["acme"]))) is None


def test_a_changed_tenant_keeps_its_domain(new_node, agent, folder, endpoint):
    claim = "domains: [beta.example.com]\n"
    folder.write("acme")
    folder.write("beta", claim)
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("has the domain")
    for tenant in ("acme", "beta"):
        agent(node, tenant)
    folder.write("acme", claim)
    node.wait_log("rejected", **{"tenant-id": "acme"})
    folder.write("beta", claim + "limits: {max_streams: 5}\n")
    node.wait_log("^tenants updated$", changed=["beta"])
    assert served_by(node, [], host=f"{endpoint}.beta.example.com") == "beta"


def test_a_replaced_key_stays_replaced_when_its_file_is_lost(new_node, agent, folder, tmp_path, host):
    (key := tmp_path / "key").write_text("the first key, which was stolen later")
    (folder.path / "acme.yaml").write_text(f"auth: {{hmac_secret_key_file: {key}}}\npublic: true\n")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append(str(key))
    key.write_text(KEYS["acme"])
    node.wait_log("keys for tokens have changed")
    key.unlink()
    node.wait_log("keeping the previous keys")
    folder.write("beta")
    node.wait_log("^tenants updated$", changed=["beta"])
    changed(node, "reload")
    code, text = command(node, "upgrade")
    assert code == 1 and str(key) in text, text
    agent(node, "acme")
    assert served_by(node, of("acme"), host=host) == "acme"


def test_a_broken_yml_file_outlives_an_upgrade(new_node, agent, folder, host):
    folder.write("acme")
    path = (folder.path / "acme.yaml").rename(folder.path / "acme.yml")
    node = new_node(config=f"upstream: {{tenants_dir: {folder.path}}}\n")
    node.expected_errors.append("rejected")
    path.write_text("auth: [\n")
    changed(node, "upgrade")
    agent(node, "acme")
    assert served_by(node, of("acme"), host=host) == "acme"
