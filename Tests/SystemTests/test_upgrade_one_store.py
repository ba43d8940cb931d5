"""Revocations, invites and keys with --deploy, in a cluster with the previous release and after a rollback."""
# ruff: noqa: F811

import json
import subprocess

import pytest

from peer.http1 import wait_until
from programs import BIN
from support.domain import piko, succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.releases import PREVIOUS, built
from support.tokens import bearer, token

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]


def previous(*words):
    done = subprocess.run([built(PREVIOUS) / "piko", *map(str, words)], capture_output=True, text=True, timeout=DEADLINE)
    assert done.returncode == 0, done.stderr
    return done.stdout


def switch(node, build):
    succeeds("server", "upgrade", "--binary", build / "piko", *node.control)


def use_previous_release(patch):
    for module in "domain", "joined":
        patch.setattr(f"support.{module}.BIN", built(PREVIOUS))


@pytest.fixture
def cluster(joined, monkeypatch, tmp_path):
    """Two nodes of the previous release."""
    (tmp_path / "fleet.key").write_text(succeeds("token", "key"))
    with monkeypatch.context() as patch:
        use_previous_release(patch)
        return joined(2, config={"fleet": {"key_file": [f"{tmp_path}/fleet.key"]}})


def restart_as_previous_release(cluster, monkeypatch):
    for node in cluster.nodes:
        assert node.server.stop() == 0
        node.server.check_log()
        with monkeypatch.context() as patch:
            use_previous_release(patch)
            node.start(*(cluster.first_words if node is cluster.nodes[0] else ()))
        cluster.settle()


def admits(node, name, credential):
    """The server checks the token before it misses the WebSocket headers."""
    with node.connect(DOMAIN) as client:
        headers = bearer(credential.split("~")[0])
        return client.request(target=f"/piko/v1/upstream/{name}", host=DOMAIN, headers=headers).status in (400, 426)


def test_both_releases_admit_the_same_tokens(cluster, monkeypatch):
    new, old = cluster.nodes
    secret = (new.state / "agents.key").read_text().strip()
    tokens = {name: token(secret, seconds=600, sub=name, jti=f"id.{name}") for name in ("friend", "lost", "thief", "listed", "late")}
    revoked = set()

    def check():
        for node in cluster.nodes:
            def refused(node=node):
                return {name for name, credential in tokens.items() if not admits(node, name, credential)}
            wait_until(lambda: refused() == revoked, DEADLINE, lambda: f"{node.host} refuses {refused()}", 0.1)
            assert node.get("friend").status == 502, "it has lost no rules"
            assert not [row for row in node.status("problems")["problems"] if row["severity"] == "critical"]

    def invite_while_stopped(name):
        assert new.server.stop() == 0
        words = previous("server", "invite", name, "--server.state-dir", new.state).split()
        with monkeypatch.context() as patch:
            use_previous_release(patch)
            new.start(*cluster.first_words)
        cluster.settle()
        return words[words.index("--token") + 1]

    def revoke(node, name, *flags):
        succeeds(*(("token", "revoke", *flags) if flags else ("users", "revoke", name)), *node.control)
        revoked.add(name)

    tokens |= {name: invite_while_stopped(name) for name in ("ada", "eve")}
    check()
    switch(new, BIN)
    wait_until(lambda: not (new.state / "invites").exists(), DEADLINE)
    tokens |= {"bob": new.invite("bob"), "joe": new.invite("joe"), "kim": old.invite("kim")}
    check()

    revoke(new, "lost", "--jti", "id.lost")
    revoke(old, "thief", "--sub", "thief")
    revoke(old, "joe")
    revoke(new, "kim")
    (new.state / "revoked.yaml").write_text("- sub: listed\n")
    revoked.add("listed")
    check()
    (new.state / "revoked.yaml").write_text("[]\n")
    revoked.remove("listed")
    check()

    switch(old, BIN)
    revoke(old, "late", "--sub", "late")
    check()
    for node in cluster.nodes:
        switch(node, built(PREVIOUS))
        check()
    previous("server", "invite", "--revoke", "eve", "--server.state-dir", new.state)
    revoked.add("eve")
    check()
    restart_as_previous_release(cluster, monkeypatch)
    check()
    for node in cluster.nodes:
        switch(node, BIN)
        check()


def test_a_deploy_key_reaches_devices_at_both_releases_and_outlasts_a_rollback(cluster, program, service, tmp_path):
    new, old = cluster.nodes
    (tmp_path / "enrol").write_text(succeeds("fleet", "key", "--prefix", "pump", *old.control))
    devices = []
    for node in cluster.nodes:
        flags = ["--enrol.token-file", tmp_path / "enrol", "--state-dir", tmp_path / node.host, "--control.allow", "diagnose"]
        agent = program("agent", "http", "{device}", service().port, *node.agent_flags(), *flags)
        devices.append(agent.wait_log("^connected")["endpoint-id"])
    plain = previous("server", "admin-key", "plain", *old.control).strip()

    def fleet(node, key, *words):
        return piko("fleet", *words, "--server.url", f"http://{node.host}:{node.admin[1]}", environment={"PIKO_ADMIN_KEY": key})

    def check_orders():
        for device in devices:
            wait_until(lambda device=device: fleet(new, deploy, "diagnose", device).returncode == 0, DEADLINE, every=0.2)
            assert "--deploy" in fleet(new, plain, "diagnose", device).stderr
            succeeds("fleet", "diagnose", device, *new.control)

    early = piko("server", "admin-key", "early", "--deploy", *old.control)
    assert (early.returncode, early.stdout) == (1, ""), "it makes no key that lacks the right"
    switch(new, BIN)
    deploy = succeeds("server", "admin-key", "ci", "--deploy", *new.control).strip()
    check_orders()
    refused = fleet(old, deploy, "diagnose", devices[1])
    assert refused.returncode == 1 and "piko server upgrade" in refused.stderr

    switch(new, built(PREVIOUS))
    for node in cluster.nodes:
        assert len(json.loads(fleet(node, deploy, "list", "--output", "json").stdout)) == 2
    switch(new, BIN)
    check_orders()
