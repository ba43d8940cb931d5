"""A restart accepts nothing that the running server rejected."""

import subprocess

import pytest
import abilities
from peer.http1 import request, wait_until
from programs import BIN, SLOW
from support.reload import changed
from support.tenants import agent, folder, of, served_by  # noqa: F401
from support.tokens import SECRET, bearer, token

# ruff: noqa: F811
pytestmark = pytest.mark.parametrize("backend, transport", [(abilities.backends()[0], "direct")])
DOMAIN = "domains: [Shop.example.com]\n"


@pytest.fixture
def start(new_node, tmp_path, transport):
    def start(*flags, remembers=True, **options):
        node = new_node(arguments=[*flags, *(["--server.state-dir", tmp_path] if remembers else [])], **options)
        node.expected_errors += ["tenant's file rejected", "revoked"]
        return node
    return start


@pytest.mark.parametrize("meanwhile", ["nothing", "owner breaks", "owner gives up", "record lost", "record damaged"])
def test_a_domain_stays_with_its_owner(start, agent, folder, endpoint, tmp_path, meanwhile):
    flags = ["--upstream.tenants-dir", folder.path]
    folder.write("beta", DOMAIN)
    start(*flags).stop()
    folder.write("acme", DOMAIN.lower())
    if meanwhile == "owner breaks":
        folder.write("beta", "domains: [")
        node = start(*flags)
        assert '"beta" has the domain' in node.wait_log("file rejected", **{"tenant-id": "acme"})["err"]
        node.stop()
        folder.write("beta", DOMAIN)
    elif meanwhile == "owner gives up":
        folder.write("beta")
    elif meanwhile == "record damaged":
        (tmp_path / "tenant-names.jsonl").write_bytes(b'["domain",\0\xff')
    node = start(*flags, remembers=meanwhile != "record lost")
    host = f"{endpoint}.shop.example.com"
    if meanwhile == "record damaged":
        node.expected_errors.append("tenant-names.jsonl.lost-")
    if meanwhile.startswith("record"):
        for tenant in ("acme", "beta"):
            agent(node, tenant)
            assert served_by(node, of(tenant), host=host) == tenant
            assert "neither" in node.wait_log("file rejected", **{"tenant-id": tenant})["err"]
        assert request(node.proxy, host=host).status != 200
        (folder.path / "acme.yaml").unlink()
        node.wait_log("tenants updated")
    else:
        agent(node, "acme" if meanwhile == "owner gives up" else "beta")
    assert served_by(node, [], host=host) == ("acme" if meanwhile == "owner gives up" else "beta")


@pytest.mark.parametrize("remembers", [True, False])
def test_a_tenants_name_stays_with_its_file(start, agent, folder, host, remembers):
    flags = ["--upstream.tenants-dir", folder.path]
    folder.write("beta")
    (folder.path / "beta.yaml").rename(folder.path / "beta.yml")
    node = start(*flags, remembers=remembers)
    folder.write("acme", name="beta")
    changed(node, "upgrade")
    if remembers:
        node.stop()
        node = start(*flags)
    agent(node, "beta")
    assert served_by(node, of("beta"), host=host) == "beta"


@pytest.mark.parametrize("edit, remembers", [("domains: [third.example.com]", True), (DOMAIN + "typo: 1", False)])
def test_a_rejected_edit_gives_up_no_domain(start, folder, edit, remembers):
    flags = ["--upstream.tenants-dir", folder.path]
    folder.write("beta", DOMAIN)
    folder.write("beta", "domains: [third.example.com]", name="third")
    start(*flags).stop()
    folder.write("beta", edit)
    folder.write("acme", DOMAIN)
    assert "shop.example.com" in start(*flags, remembers=remembers).wait_log("file rejected", **{"tenant-id": "acme"})["err"]


def test_neither_a_dispute_nor_a_comment_holds_another_domain(start, agent, folder, endpoint):
    flags = ["--upstream.tenants-dir", folder.path]
    folder.write("beta", DOMAIN)
    start(*flags).stop()
    folder.write("beta", "domains: [disputed.example.com]")
    folder.write("beta", "domains: [disputed.example.com # like shop.example.com", name="broken")
    folder.write("acme", DOMAIN)
    node = start(*flags)
    agent(node, "acme")
    assert served_by(node, [], host=f"{endpoint}.shop.example.com") == "acme"


@pytest.mark.parametrize("damage", ["", "# export failed\n", "- jti: [", None])
def test_the_last_good_revocations_survive(start, tmp_path, damage):
    path = tmp_path / "revoked.yaml"
    flags = ["--proxy.auth.hmac-secret-key", SECRET, "--server.revoked-tokens-file", path]
    path.write_text("- sub: thief\n")
    start(*flags).stop()
    path.unlink() if damage is None else path.write_text(damage)
    checked = subprocess.run([BIN / "piko", "server", "check", *flags], capture_output=True, text=True)
    assert checked.returncode == 1 and str(path) in checked.stderr
    node = start(*flags)
    assert "last good list" in node.wait_log("", level="error", key="server.revoked_tokens_file")["err"]
    assert [request(node.proxy, headers=bearer(token(sub=name))).status for name in ("thief", "ann")] == [401, 502]
    path.write_text("[]\n")
    wait_until(lambda: request(node.proxy, headers=bearer(token(sub="thief"))).status == 502, 10 * SLOW, "the cleared list", 0.1)


def test_an_empty_list_without_a_copy_is_an_error_in_the_log(start, tmp_path):
    (tmp_path / "revoked.yaml").touch()
    node = start("--server.revoked-tokens-file", tmp_path / "revoked.yaml")
    assert "no token is revoked" in node.wait_log("", level="error", key="server.revoked_tokens_file")["err"]
