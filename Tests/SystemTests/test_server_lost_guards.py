"""One bad byte in `records` opens nothing that was guarded, and an unreadable `records` costs nothing while the server runs."""
# ruff: noqa: F811

import pytest

from peer.http1 import wait_until
from programs import BIN
from support import releases
from support.api import Api, new_key
from support.damage import LOST, PrivateFleet
from support.domain import piko
from support.joined import DEADLINE, joined  # noqa: F401

MARK = "records.guarded"
GUARDED, CLOSED, NO_AGENT = 401, 403, 502
WIKI = {"endpoints": [{"match": "wiki", "access": {"allow": ["192.0.2.0/24"]}}]}


@pytest.fixture
def site(joined):
    return PrivateFleet(joined(1), port=1)


def spoil(node, change):
    """Makes a change, ends the node, and damages one byte of that change in its records."""
    records = node.state / "records"
    change()
    node.server.kill()
    data = bytearray(records.read_bytes())
    data[data.rindex(b"wiki") if b"wiki" in data else data.rindex(b"suspended")] ^= 0xFF
    records.write_bytes(data)


def applied(node, settings):
    done = node.apply(settings)
    assert done.returncode == 0, done.stderr


def apply_in_state_folder(node, name):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(node.state)
        done = node.run("apply", name)
    assert done.returncode == 0, done.stderr


def settings_files(node):
    return {file: file.read_bytes() for file in [node.state / "shared.yaml", *node.state.glob("files/*")]}


@pytest.fixture
def lost(site):
    """A single server that has lost an applied guard, and the key file that came with it."""
    (site.folder / "second.key").write_text(piko("token", "key").stdout)
    keys = [str(site.folder / name) for name in ("fleet.key", "second.key")]
    site.node.invite("eve")
    spoil(site.node, lambda: applied(site.node, {**WIKI, "fleet": {"key_file": keys}}))
    site.intact = settings_files(site.node)
    assert site.launch()
    assert "`piko server apply shared.yaml`" in site.wait_problem(LOST)
    assert [site.node.get(name).status for name in ("wiki", "other")] == [CLOSED, CLOSED]
    return site


def test_the_intact_settings_are_applied_again(lost):
    node = lost.node
    lost.succeeds("users", "revoke", "eve")
    assert node.run("upgrade").returncode == 0 and settings_files(node) == lost.intact
    apply_in_state_folder(node, "shared.yaml")
    (node.state / MARK).unlink()
    node.wait_status("other", NO_AGENT)
    assert node.get("wiki").status == CLOSED and "eve" not in lost.succeeds("users", "list")
    assert settings_files(node) == lost.intact and not list(node.state.glob("shared.yaml.lost-*"))


@pytest.mark.parametrize("step", ["apply", "accept", "accept while stopped"])
def test_the_intact_settings_are_replaced_only_with_a_copy(lost, step):
    node = lost.node
    if step == "apply":
        for timeout in "45s", "46s":
            applied(node, {"proxy": {"timeout": timeout}})
    if step == "accept while stopped":
        node.server.kill()
    (node.state / MARK).unlink()
    assert node.is_running or lost.launch()
    node.wait_status("wiki", NO_AGENT)
    assert "piko server apply" in lost.wait_problem("shared.yaml was replaced")
    (copy,) = node.state.glob("shared.yaml.lost-*")
    assert copy.read_bytes() == lost.intact[node.state / "shared.yaml"]
    apply_in_state_folder(node, copy.name)
    assert node.get("wiki").status == CLOSED and settings_files(node).keys() == lost.intact.keys()


def test_the_intact_settings_stay_as_long_as_their_copy_fails(lost):
    node, settings = lost.node, {"proxy": {"timeout": "45s"}}
    earlier_copies = [node.state / f"shared.yaml.lost-{number}" for number in range(8)]
    for file in earlier_copies:
        file.write_text("{}")
    for _ in range(2):
        done = node.apply(settings)
        assert done.returncode == 1 and "shared.yaml.lost-*" in done.stderr, done
        assert settings_files(node) == lost.intact
    for file in earlier_copies:
        file.unlink()
    applied(node, settings)
    (copy,) = node.state.glob("shared.yaml.lost-*")
    assert copy.read_bytes() == lost.intact[node.state / "shared.yaml"]


def test_a_cluster_without_rules_heals(site):
    first, _ = site.node, site.cluster.join()
    first.invite("sam")
    spoil(first, lambda: site.succeeds("users", "suspend", "sam"))
    assert site.launch()
    first.wait_status("other", NO_AGENT)
    assert first.server.logged("access rules are lost") and "suspended" in site.succeeds("users", "show", "sam")
    assert not list(first.state.glob("shared.yaml.lost-*"))
    spoil(first, lambda: applied(first, WIKI))
    # An apply that comes before the healed node has compared its files with the records keeps a copy, to be safe.
    copies = set(first.state.glob("shared.yaml.lost-*"))
    assert site.launch()
    first.wait_status("other", NO_AGENT)
    assert first.get("wiki").status == CLOSED and set(first.state.glob("shared.yaml.lost-*")) == copies


def test_a_server_with_only_users_and_limits_stays_open(site):
    site.node.invite("eve", "--max-endpoints", 2)
    spoil(site.node, lambda: applied(site.node, {"endpoints": [{"match": "wiki", "max_request_rate": 100}]}))
    assert site.launch() and site.node.get("other").status == NO_AGENT and not (site.node.state / MARK).exists()
    site.wait_problem("shared.yaml was replaced")


@pytest.mark.parametrize("place", [0, 1], ids=["first", "last"])
@pytest.mark.parametrize("owner", ["operator", "tenant"])
def test_one_guard_among_other_rules_closes_a_node_that_loses_it(site, owner, place):
    api = Api(site.node.admin, new_key(site.node.control[1]))

    def set_rules(rules):
        if owner == "tenant":
            api("PUT", "tenants/acme", {"public": True, "endpoints": rules})
        else:
            applied(site.node, {"endpoints": rules})

    rules = [{"match": "shop", "max_request_rate": 100}]
    rules.insert(place, *WIKI["endpoints"])
    spoil(site.node, lambda: set_rules(rules))
    assert site.launch() and site.node.get("other").status == CLOSED


@pytest.mark.parametrize("way", ["restart", "upgrade"])
def test_an_unreadable_file_is_written_again_before_the_program_ends(site, way):
    node = site.node
    site.restart()
    site.add_rule()
    site.disk.damage(node.state / "records", "unreadable")
    if way == "upgrade":
        assert node.run("upgrade").returncode == 0
    else:
        assert node.server.stop() == 0 and site.launch()
    assert [node.get(name).status for name in ("free", "pump-a")] == [NO_AGENT, GUARDED]
    site.wait_problem("records.lost-unreadable")
    assert site.disk.link.samefile(node.state / "records.lost-unreadable")


@pytest.mark.soak
def test_the_previous_release_reads_the_mark_of_a_suspension(site):
    first, _, old = site.node, site.cluster.join(), releases.built(releases.PREVIOUS)
    first.invite("sam")

    def suspend_and_roll_back():
        site.succeeds("users", "suspend", "sam")
        assert first.run("upgrade", "--binary", old / "piko").returncode == 0 and first.get("other").status == NO_AGENT

    spoil(first, suspend_and_roll_back)
    assert site.launch(programs=old)
    wait_until(lambda: "suspended" in site.succeeds("users", "show", "sam"), DEADLINE, every=0.2)
    first.wait_status("other", NO_AGENT)
    assert first.run("upgrade", "--binary", BIN / "piko").returncode == 0
    wait_until((first.state / MARK).exists, DEADLINE, "the mark")
