"""Installations upgrade to this build under load, and go back. They lose no request, and nothing that they have stored."""

import pytest

from everything.features.fleet import Devices
from everything.run import Run
from everything.site import DAY, key
from peer.http1 import wait_until
from programs import BIN, SLOW
from support.domain import Laptop, Site, succeeds
from support.load import Load
from support.releases import PREVIOUS, build_of, built
from support.tokens import token

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1_800 * SLOW)]


def switch_cluster(run, build):
    """Node by node. The features act while the cluster is mixed, so that both builds write and read each other's state."""
    site = run.site
    actions = [action for feature in site.features for action in feature.actions()]
    with run.traffic.running():
        for number, node in enumerate(site.nodes.values()):
            run.say(f"switch {node.name} to {build}")
            succeeds("server", "upgrade", "--binary", build / "piko", "--server.control-socket", node.control_socket)
            assert build_of(node) == build.resolve()
            run.traffic.progress()
            for action in actions[number :: len(site.nodes)]:
                run.act(action)
        site.build = build
        for agent in site.agents.values():
            agent.replace()
        run.traffic.progress()
    run.inspect()


def test_a_cluster_with_all_features(tmp_path, monkeypatch):
    earlier = built(PREVIOUS)

    def roll_back_fleet_commands(site):
        """This build's orders need a server of this release, and the previous release has no deploy keys."""
        monkeypatch.setattr("support.fleets.BIN", earlier)
        (devices,) = (feature for feature in site.features if isinstance(feature, Devices))
        devices.fleet.made_key = token(key("operators"), seconds=DAY, sub="operator", piko={"manage_fleet": True})

    def scenario(run):
        run.interrupt_with([run.operations.reload])
        switch_cluster(run, BIN)
        run.restart_all()
        roll_back_fleet_commands(run.site)
        switch_cluster(run, earlier)
        run.restart_all()
        # The same without a handover: each build starts from the files that the other one left.
        for build in (BIN, earlier):
            run.site.build = build
            run.restart_all()

    findings = Run(tmp_path, seed=1, build=earlier).play(scenario)
    assert not findings, findings.report()


def test_a_server_with_a_domain(tmp_path, program, service, monkeypatch, request):
    earlier = built(PREVIOUS)
    monkeypatch.setattr("support.domain.BIN", earlier)
    site, laptop = Site(tmp_path), Laptop(tmp_path / "home", program)
    request.addfinalizer(site.stop)
    valid, revoked = [site.invite("ada")], []
    keys = {path: path.read_bytes() for path in (site.state / "agents.key", site.state / "clients.key")}

    def invite_and_revoke():
        name = f"user{len(valid)}"
        valid.append(site.invite(name))
        revoked.append(site.invite(f"former{name}"))
        succeeds("users", "revoke", f"former{name}", *site.control)
        wait_until(lambda: log_in(revoked[-1]) != 0, 20 * SLOW, "the revocation", every=0.2)

    def log_in(token):
        return laptop.log_in(site, token, "--profile", "other").returncode

    def assert_nothing_is_lost():
        assert {path: path.read_bytes() for path in keys} == keys
        assert [log_in(token) for token in valid + revoked] == [0] * len(valid) + [1] * len(revoked)
        wait_until(lambda: site.get("ada").status == 200, 60 * SLOW, "the agent")

    assert laptop.log_in(site, valid[0]).returncode == 0
    laptop.share("http", "ada", service().port)
    invite_and_revoke()
    load = Load(site.address, f"ada.localhost:{site.port}", "POST", b"x" * 1_000, clients=2)
    try:
        for build in BIN, earlier, BIN:
            load.more(50)
            succeeds("server", "upgrade", "--binary", build / "piko", *site.control)
            assert build_of(site.server) == build.resolve()
            monkeypatch.setattr("support.domain.BIN", build)
            invite_and_revoke()
            assert_nothing_is_lost()
        load.more(50)
    finally:
        load.stop()
    assert load.failures == []
    for build in earlier, BIN:
        site.stop()
        monkeypatch.setattr("support.domain.BIN", build)
        site.start()
        assert_nothing_is_lost()
    # Revoking by name needs the records of the invites, whichever build wrote them.
    for number in range(1, len(valid)):
        succeeds("users", "revoke", f"user{number}", *site.control)
    wait_until(lambda: all(log_in(token) != 0 for token in valid[1:]), 20 * SLOW, "the revocations", every=0.2)
