"""Tenant files at and beyond their limits: what is accepted, what is read again, and what check says."""

import contextlib
import ctypes
import json
import os
import re
import subprocess

import pytest

from programs import BIN, SLOW
from support.reload import changed, configure
from support.tenants import KEYS, agent, folder, of, served_by  # noqa: F401
from support.tokens import RSA, jwk

pytestmark = pytest.mark.parametrize("transport", ["direct"])
IN_OPEN = 0x20


def blocks(count, last="10.255.0.0/24"):
    return "[" + ",".join([f"10.{number // 256}.{number % 256}.0/24" for number in range(count - 1)] + [last]) + "]"


def full_lists(denied="10.255.0.0/24"):
    allowed = blocks(1024, "127.0.0.0/8")
    return f"access: {{allow: {allowed}, deny: {blocks(1024)}}}\nproxy_access: {{allow: {allowed}, deny: {blocks(1024, denied)}}}\n"


def start(new_node, path, **options):
    node = new_node(workers=1, config=f"upstream: {{tenants_dir: {path}}}\n", **options)
    node.expected_errors.append("tenant's file rejected")
    return node


@contextlib.contextmanager
def opened_files(path):
    """Yields a list that afterwards holds the names of the folder's files that were opened."""
    libc, names = ctypes.CDLL(None), []
    watch = libc.inotify_init1(os.O_NONBLOCK)
    assert libc.inotify_add_watch(watch, bytes(path), IN_OPEN) >= 0
    yield names
    names += [name.decode() for name in re.findall(rb"[a-z]{3,}\.[a-z]+", os.read(watch, 1 << 20))]
    os.close(watch)


def test_full_lists_apply_and_outlive_an_upgrade(new_node, agent, folder, host):  # noqa: F811
    folder.write("acme", full_lists())
    folder.write("beta", full_lists("127.0.0.1"))
    node = start(new_node, folder.path)
    for tenant in ("acme", "beta"):
        agent(node, tenant)
    assert [served_by(node, of(tenant), host=host) for tenant in ("acme", "beta")] == ["acme", 403]
    folder.write("acme", f"access: {{deny: {blocks(1025)}}}\n")
    assert "access.deny: has more than 1024 blocks" in node.wait_log("^tenant's file rejected")["err"]
    changed(node, "upgrade")
    assert [served_by(node, of(tenant), host=host) for tenant in ("acme", "beta")] == ["acme", 403]


def test_megabytes_of_tenants_do_not_prevent_an_upgrade(new_node, folder, transport):  # noqa: F811
    for number in range(20):
        (folder.path / f"t{number}.yaml").write_text(f"auth: {{hmac_secret_key: {os.urandom(30_000).hex()}}}\npublic: true\n")
    changed(start(new_node, folder.path), "upgrade")


def test_unchanged_files_are_not_opened_again(new_node, folder, transport):  # noqa: F811
    def write(name, auth, more="public: true"):
        (folder.path / f"{name}.yaml").write_text(f"auth: {auth}\n{more}\n")

    def next_look(number):
        mark = node.mark()
        folder.write("acme", f"limits: {{max_streams: {number}}}\n")
        node.wait_log("^tenants updated$", after=mark, changed=["acme"])
    (folder.path / "good.key").write_text(KEYS["beta"])
    os.mkfifo(folder.path / "pipe.json")
    write("good", f"{{hmac_secret_key_file: {folder.path}/good.key}}")
    write("late", f"{{jwks: {{endpoint: 'file:{folder.path}/late.json'}}}}")
    write("pipe", f"{{jwks: {{endpoint: 'file:{folder.path}/pipe.json'}}}}")
    write("open", "{hmac_secret_key: of its own}", "")
    write("broken", "[")
    node = start(new_node, folder.path)
    assert "no regular file" in node.wait_log("^tenant's file rejected", **{"tenant-id": "pipe"})["err"]
    next_look(1)
    with opened_files(folder.path) as names:
        next_look(2)
    assert set(names) == {"acme.yaml"}
    # Errors that are mended elsewhere.
    (folder.path / "late.json").write_text(json.dumps({"keys": [jwk(RSA)]}))
    node.wait_log("^tenants updated$", changed=["late"])
    configure(node, f"upstream: {{tenants_dir: {folder.path}}}\nproxy: {{access: {{allow: [127.0.0.1]}}}}\n")
    assert "upstream.tenants.open" in changed(node, "reload")


def test_check_names_every_file(folder, transport):  # noqa: F811
    def check():
        words = [BIN / "piko", "server", "check", "--upstream.tenants-dir=~/tenants"]
        return subprocess.run(words, capture_output=True, text=True, timeout=30 * SLOW, env=os.environ | {"HOME": str(folder.path.parent)})
    (folder.path / "acme.key").write_text(KEYS["acme"])
    (folder.path / "acme.yaml").write_text("auth: {hmac_secret_key_file: ~/tenants/acme.key}\npublic: true\n")
    (folder.path / "beta.yaml.txt").write_text("")
    said = check().stdout
    assert "has 1 valid tenants" in said and "beta.yaml.txt is ignored" in said and "acme.key is" not in said
    wrong = {"one": "auth: {rsa_public_key: x}", "two": "auth: {jwks: {endpoint: 'file:///nowhere'}}", "long": "#" * 262_144}
    wrong |= {"aliases": f"auth: {{issuer: &a {'a' * 50_000}}}\ndomains: [{'*a,' * 100}]", "many": f"domains: [{'a,' * 9000}]", "wide": f"public_url: {'a' * 9000}"}
    for name, text in wrong.items():
        (folder.path / f"{name}.yaml").write_text(f"{text}\npublic: true\n")
    done = check()
    assert done.returncode == 1 and all(f"/{name}.yaml" in done.stderr for name in wrong) and len(done.stderr) < 3000, done.stderr
    assert all(text in done.stderr for text in ("at most 262144 bytes", "aliases and variables expanded", "more than 8192 values")), done.stderr
