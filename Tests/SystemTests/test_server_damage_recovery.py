"""What a server or a device does after a loss, how it recovers, and which states are no loss."""
# ruff: noqa: F811

import re
import shlex
import shutil
import subprocess

import jwt
import pytest

import abilities
from peer.http1 import wait_until
from support.damage import LOST, PrivateFleet, name_of
from support.joined import DEADLINE, joined  # noqa: F401
from support.releases import PREVIOUS, built

MARK = "records.guarded"
GUARDED, CLOSED, NO_AGENT = 401, 403, 502


@pytest.fixture
def public(joined, service):
    return PrivateFleet(joined(1, workers=2), service().port)


@pytest.fixture
def site(public):
    public.add_rule()
    return public


def printed(problem, start):
    (command,) = re.findall(f"`({start} [^`]*)`", problem)
    return shlex.split(command)


def test_the_operator_accepts_the_loss(site):
    node = site.node
    site.restart("records", "zeroed")
    assert node.get("pump-a").status == CLOSED and node.server.wait_log("access rules are lost")["level"] == "error"
    assert "keep your last backup" in node.run("backup", site.folder / "backup").stderr
    site.add_rule()
    site.restart()
    with site.device() as agent:
        name = name_of(agent)
        assert node.run("upgrade").returncode == 0
        assert node.get("other").status == CLOSED and node.ask_admin("/ready").status == 200
        problem = site.wait_problem(LOST)
        assert problem.startswith("critical")
        subprocess.run(printed(problem, "rm"), check=True)
        node.wait_status("other", NO_AGENT)
    wait_until((node.state / MARK).exists, DEADLINE, "a mark for the new rule")
    site.restart()
    assert node.get(name).status == GUARDED and LOST not in site.problems()


def test_a_backup_supplies_the_rules(site):
    node, backup = site.node, site.folder / "backup"
    site.succeeds("server", "backup", backup)
    site.restart("records", "missing")
    command = printed(site.wait_problem(LOST), "piko server restore")
    assert node.server.stop() == 0
    node.state.rename(site.folder / "moved")
    node.start(*[backup if word == "FILE" else word for word in command[2:]])
    assert node.get("pump-a").status == GUARDED and LOST not in site.problems()
    wait_until((node.state / MARK).exists, DEADLINE, "the mark")


@pytest.mark.parametrize("kind", ["unreadable", "missing"])
def test_the_file_reads_again(site, kind):
    copy = shutil.copy(site.node.state / "records", site.folder / "copy")
    site.restart("records", kind)
    assert site.node.get("pump-a").status == CLOSED
    if kind == "missing":
        site.node.invite("ada")
        copy.replace(site.node.state / "records")
    site.disk.heal()
    site.node.wait_status("other", NO_AGENT)
    assert site.node.get("pump-a").status == GUARDED and LOST not in site.problems()


def test_a_file_that_stays_unreadable_is_moved_away(site):
    site.restart("records", "unreadable")
    site.wait_problem("if it stays unusable, move it away")
    (site.node.state / "records").rename(site.folder / "moved")
    problem = site.wait_problem("piko rules add")
    site.add_rule()
    assert site.node.get("other").status == CLOSED
    subprocess.run(printed(problem, "rm"), check=True)
    site.node.wait_status("other", NO_AGENT)
    assert site.node.get("pump-a").status == GUARDED


def test_only_an_intact_peer_supplies_the_rules(site):
    first, second, third = site.node, site.cluster.join(), site.cluster.join()
    site.succeeds("rules", "add", "other", "--require-token")
    for node in first, second, third:
        node.server.kill()
    # The first node keeps one of its rules, and the second one looks like a new node.
    records = first.state / "records"
    records.write_bytes(records.read_bytes().replace(b"pump-*", b"pump-?"))
    for name in "records", MARK:
        (second.state / name).unlink()
    assert site.launch(first) and site.launch(second)
    site.wait_problem("it has lost its own records", second)
    assert first.get("pump-a").status == CLOSED and second.ask_admin("/ready").status == 503
    assert site.launch(third)
    for node in first, second:
        node.wait_status("free", NO_AGENT)
        assert node.get("pump-a").status == GUARDED
    site.restart("records", "empty")
    first.wait_status("pump-a", GUARDED)
    wait_until(lambda: first.ask_admin("/ready").status == 200, DEADLINE, site.problems)
    second.server.kill()
    site.disk.damage(second.state / "records", "zeroed")
    assert site.launch(second) and [second.get(name).status for name in ("free", "pump-a")] == [NO_AGENT, GUARDED]


def test_a_server_that_never_had_a_rule_serves(public):
    with public.device() as agent:
        assert public.node.get(name_of(agent)).status == 200
    public.restart("records", "zeroed")
    with public.device() as agent:
        assert public.node.get(name_of(agent)).status == 200
    assert not (public.node.state / MARK).exists() and "records.lost-" in public.problems()


def test_a_rule_is_confirmed_only_with_its_mark(public):
    public.node.server.expected_errors.append("cannot store records")
    obstacle = public.node.state / f"{MARK}.new"
    obstacle.mkdir()
    done = public.run("rules", "add", "pump-*", "--require-token")
    assert done.returncode != 0 and MARK in done.stderr and public.node.get("pump-a").status == GUARDED
    obstacle.rmdir()
    public.succeeds("rules", "add", "pump-*", "--require-token")
    assert (public.node.state / MARK).exists()


def test_a_torn_tail_and_an_older_folder_are_no_loss(site):
    state = site.node.state
    site.node.server.kill()
    with open(state / "records", "ab") as file:
        file.write(b"half a frame" + bytes(5000))
    assert site.launch() and [site.node.get(name).status for name in ("free", "pump-a")] == [NO_AGENT, GUARDED]
    site.succeeds("rules", "add", "other", "--require-token")
    site.node.server.kill()
    assert b"half a frame" not in (state / "records").read_bytes() and not list(state.glob("*.lost-*"))
    (state / MARK).unlink()
    (state / "records.lost-1").write_bytes(bytes(100))
    assert site.launch() and [site.node.get(name).status for name in ("free", "other")] == [NO_AGENT, GUARDED]
    wait_until((state / MARK).exists, DEADLINE, "the mark")


def test_a_running_server_repairs_its_file(site):
    site.node.server.expected_errors.append("records")
    records = site.node.state / "records"
    site.disk.damage(records, "empty")
    wait_until(lambda: b"pump-*" in records.read_bytes(), DEADLINE, site.node.server.tail)
    assert site.node.get("pump-a").status == GUARDED and not site.node.server.logged("rules are lost")


@pytest.mark.parametrize("way", ["restart", "upgrade"])
def test_damage_that_keeps_the_size_is_repaired_before_the_program_ends(site, way):
    node = site.node
    node.server.expected_errors += ["records", "stored state was lost"]
    with open(node.state / "records", "r+b") as file:
        file.write(bytes((node.state / "records").stat().st_size))
    if way == "upgrade":
        assert node.run("upgrade").returncode == 0
    else:
        assert node.server.stop() == 0 and site.launch()
    assert [node.get(name).status for name in ("free", "pump-a")] == [NO_AGENT, GUARDED]


@pytest.mark.soak
def test_a_node_that_lost_its_rules_stays_closed_after_a_rollback(site):
    node, old = site.node, built(PREVIOUS)
    site.restart("records", "zeroed")
    site.add_rule()
    assert node.run("upgrade", "--binary", old / "piko").returncode == 0
    assert node.get("other").status != NO_AGENT
    (node.state / MARK).unlink()
    node.wait_status("other", NO_AGENT)
    assert node.get("pump-a").status == GUARDED


@pytest.mark.soak
def test_a_peer_of_the_previous_release_supplies_the_rules(site):
    assert site.cluster.join().run("upgrade", "--binary", built(PREVIOUS) / "piko").returncode == 0
    site.restart("records", "zeroed")
    site.node.wait_status("other", NO_AGENT)
    assert site.node.get("pump-a").status == GUARDED


def test_a_zeroed_key_signs_nothing_but_a_key_with_zeros_does(site):
    def visit(key):
        return site.node.get(name, headers=[("Authorization", f"Bearer {jwt.encode({'piko': {'endpoints': [name]}}, key)}")]).status

    site.restart("clients.key", "zeroed")
    assert site.wait_problem("clients.key: holds only zeros").startswith("critical")
    with site.device() as agent:
        name = name_of(agent)
        assert visit(bytes(32)) == GUARDED
        for command in ("server", "reload"), ("users", "invite", "ada"):
            assert "holds only zeros" in site.run(*command).stderr
        binary = b"a binary key\0\0\0\0with zeros in it\0\0"
        (site.node.state / "clients.key").write_bytes(binary)
        site.succeeds("server", "reload")
        assert visit(binary) == 200 and "clients.key" not in site.problems()
        mark = site.node.server.mark()
        site.disk.damage(site.node.state / "clients.key", "zeroed")
        site.node.server.wait_log("keeping the previous keys", after=mark)
        assert (visit(binary), visit(bytes(32))) == (200, GUARDED)


@pytest.mark.parametrize("file", ["device.key", "device.grant"])
def test_a_read_error_locks_no_device_out(public, file):
    with public.device() as agent:
        name = name_of(agent)
    assert "not saved" not in public.run("fleet", "stop-enrolment", "image-1").stderr
    stored = {path: path.read_bytes() for path in public.card.iterdir()}
    public.disk.damage(public.card / file, "unreadable")
    with public.device() as agent:
        wait_until(lambda: "cannot get a token" in agent.log, DEADLINE, agent.tail)
        assert stored == {path: path.read_bytes() for path in public.card.iterdir()}
        public.disk.heal()
        assert name_of(agent) == name and public.node.get(name).status == 200


def test_a_lasting_bad_block_gives_one_new_name(public):
    def boot():
        with public.device() as agent:
            return name_of(agent)

    first = boot()
    public.disk.damage(public.card / "device.key", "unreadable")
    assert first != boot() == boot()
    public.disk.heal()
    for kept in list(public.card.glob("*.damaged")):
        kept.replace(kept.with_suffix(""))
    public.succeeds("fleet", "stop-enrolment", "image-1")
    assert boot() == first


def test_the_operator_is_told_of_an_unsaved_device(joined, service):
    site = PrivateFleet(joined(2, "--fleet.token-ttl", "15s"), service().port)
    obstacle = site.folder / "obstacle"
    obstacle.touch()
    with site.device() as healthy, site.device(obstacle / "card", site.cluster.nodes[1]) as agent:
        name, other = name_of(agent), name_of(healthy)
        site.node.wait_status(name)
        wait_until(lambda: "is not saved" in site.run("fleet", "show", name).stdout, DEADLINE, every=0.2)
        assert name not in site.run("fleet", "stop-enrolment", "image-2").stderr
        warning = site.run("fleet", "stop-enrolment", "image-1").stderr
        assert f"{name} is not saved" in warning and other not in warning
        obstacle.unlink()
        obstacle.mkdir(0o700)
        wait_until(lambda: "is not saved" not in site.succeeds("fleet", "show", name), DEADLINE, every=0.5)
    with site.device(obstacle / "card") as agent:
        assert name_of(agent) == name


@abilities.NAMESPACES.needed
def test_a_backup_works_on_a_read_only_disk(site):
    node, backup = site.node, site.folder / "backup"
    node.server.kill()
    assert site.launch(wrapper=["unshare", "-m", "sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', node.state])
    assert [node.get(name).status for name in ("free", "pump-a")] == [NO_AGENT, GUARDED]
    problem = site.wait_problem("Read-only file system")
    assert "disk errors" in problem and "ReadWritePaths=" in problem
    assert site.run("rules", "add", "unsaved", "--require-token").returncode != 0
    done = node.run("backup", backup)
    assert done.returncode == 0 and "may lack the latest" in done.stderr, done
    node.server.kill()
    shutil.rmtree(node.state)
    node.start("restore", backup, "--server.state-dir", node.state)
    assert [node.get(name).status for name in ("pump-a", "unsaved")] == [GUARDED, GUARDED]
