"""Whatever is too old or too new gets a refusal that names both versions and the way out. Nothing is lost, and no guard opens."""
# ruff: noqa: F811

import re
import subprocess

import pytest

from programs import BIN, ROOT, address_of
from support.by_hand import DENIED, RIGHT, machines  # noqa: F401
from support.domain import DEADLINE, piko
from support.reload import compiled

SERVER_PROGRAMS = ("piko", "piko-supervisor", "piko-worker")
OWN, PREVIOUS = re.findall(r'"(\d+\.\d+\.\d+)"', (ROOT / "Sources/Base/BuildInfo.swift").read_text())


def moved(version, releases):
    """Keeps the length of the text."""
    major, minor, patch = version.split(".")
    return f"{major}.{int(minor) + releases:0{len(minor)}}.{patch}"


TOO_OLD, NEXT = moved(OWN, -2), moved(OWN, 1)


def advice_about(node):
    return f"node {node.name} is older than {PREVIOUS}; upgrade it to that version, or stop it (it runs {TOO_OLD})"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    """This build, with the version numbers of the release before the previous one."""
    folder = tmp_path_factory.mktemp("old")
    for name in SERVER_PROGRAMS:
        program = (BIN / name).read_bytes()
        for version in PREVIOUS, OWN:
            program = program.replace(version.encode(), moved(version, -2).encode())
        (folder / name).write_bytes(program)
        (folder / name).chmod(0o755)
    if TOO_OLD not in subprocess.check_output([folder / "piko", "--version"], text=True):
        pytest.skip("the compiler has spread the version over several instructions")
    yield folder
    for name in SERVER_PROGRAMS:
        (folder / name).unlink()


def found_old(machines, old):
    """Starts the node a with the old programs, and gives it a rule."""
    node = machines["a"].start(RIGHT, join="a", programs=old).wait_ready()
    assert node.call_api("POST", "rules", {"match": "private", "allow_ip": ["192.0.2.1"]}) in (200, 201)
    node.wait_guarded()
    return node


def assert_refused(done, *texts):
    assert done.returncode == 1 and all(text in done.stderr for text in texts), done


def upgrade(node, programs=BIN):
    return node.run("server", "upgrade", "--binary", programs / "piko")


def rules(node):
    return re.findall(r"private|more", node.succeeds("rules", "list"))


def test_a_live_upgrade_skips_no_release_but_a_restart_does(machines, old):
    node = found_old(machines, old)
    assert_refused(upgrade(node), f"a live upgrade needs version {PREVIOUS}, not {TOO_OLD}; upgrade to that one first, or restart the server")
    assert TOO_OLD in node.succeeds("server", "info")
    node.wait_guarded()

    assert node.server.stop() == 0
    node.start(RIGHT, join="a").wait_guarded()


def test_a_worker_that_is_too_old_refuses_the_upgrade(machines, tmp_path):
    """The trial run gets a state in which the worker has announced no features."""
    (tmp_path / "piko-worker").symlink_to(BIN / "piko-worker")
    source = rf"""#include <string.h>
        int memfd_create(const char *, unsigned);
        static char state[1 << 22];
        int main(int count, char **words) {{
            (void)count;
            ssize_t size = pread(3, state, sizeof state - 1, 0);
            char *number = strstr(state + 16 /* the header */, "\"features\":") + strlen("\"features\":");
            memset(number, ' ', strspn(number, "-0123456789"));
            *number = '0';
            if (dup2(memfd_create("state", 0), 3) != 3 || pwrite(3, state, size, 0) != size) return 9;
            return execv("{BIN}/piko-supervisor", words);
        }}"""
    compiled(tmp_path / "piko-supervisor", source)
    node = machines.found()
    ways = "wait until it has ended, set reload.drain_timeout, or restart the server"
    assert_refused(node.run("server", "upgrade", "--binary", tmp_path), f"still runs version {OWN}; {ways}")
    node.wait_guarded()


def test_an_old_node_comes_to_a_running_cluster(machines, old):
    node = machines.found()
    node.succeeds("users", "invite", "eve")
    stray = machines["b"].start(RIGHT, join="ab", programs=old)
    node.wait_problem(advice_about(stray))
    listed = [(row["problem"], row["severity"]) for row in node.status("problems")["problems"] if row["problem"] == "old_node"]
    assert listed == [("old_node", "critical")]
    node.wait_guarded()
    # Its pulls are answered.
    stray.wait_guarded()

    assert_refused(upgrade(node), advice_about(stray))
    assert_refused(node.run("rules", "add", "more", "--allow-ip", "192.0.2.1"), advice_about(stray))
    assert "more" not in rules(node)
    revoked = node.run("users", "revoke", "eve")
    assert re.search(r"\bb\b.*too old", revoked.stdout + revoked.stderr), revoked
    assert "eve" not in node.succeeds("users", "list")

    assert stray.server.stop() == 0
    node.wait(lambda: node.run("rules", "add", "more", "--allow-ip", "192.0.2.1").returncode == 0)
    assert upgrade(node).returncode == 0
    assert node.wait_ready().visit("more") == DENIED


@pytest.mark.parametrize("folder", ["empty", "with records"])
def test_a_node_that_starts_beside_an_old_one_serves_nobody(machines, old, folder):
    first, node = found_old(machines, old), machines["b"]
    if folder == "with records":
        node.start(RIGHT, join="ab", programs=old).wait_guarded()
        assert node.server.stop() == 0
    node.start(RIGHT, join="ab").wait_problem(f"this node serves nobody, because {advice_about(first)}")
    assert not node.is_ready and not node.is_listening
    first.wait_guarded()

    assert first.server.stop() == 0
    if folder == "empty":
        # The silence of that node proves nothing.
        node.wait(lambda: "old_node" not in str(node.status("problems")))
        assert not node.is_ready and not node.is_listening
    first.start(RIGHT, join="ab")
    for one in first, node:
        one.wait_guarded()


def test_a_command_changes_nothing_at_an_old_server(machines, old, tmp_path):
    node = found_old(machines, old)
    key = subprocess.check_output([old / "piko", "server", "admin-key", "test", *node.control], text=True, timeout=DEADLINE).strip()
    port = ["--server.url", "http://{}:{}".format(*address_of(node.ready["admin_addr"]))]
    (tmp_path / "shared.yaml").write_text("proxy: {timeout: 5s}")
    digest = node.status("records")["digest"]
    both = f"the server runs version {TOO_OLD}, and this command has {OWN}, so nothing has changed; upgrade the server to {PREVIOUS} first"
    for way, environment in (node.control, {}), (port, {"PIKO_ADMIN_KEY": key}):
        for line in "rules remove private", "users invite ada", "tenants put acme":
            assert_refused(piko(*line.split(), *way, environment=environment), both)
    for line in "drain", "reload", "new-keys --yes", f"apply {tmp_path}/shared.yaml":
        assert_refused(node.run("server", *line.split()), both)
    assert node.status("records")["digest"] == digest
    node.wait_guarded()

    assert "private" in rules(node)
    node.succeeds("server", "backup", tmp_path / "backup")


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_a_folder_that_is_too_new_stays_untouched(machines):
    node = machines.found()
    file = node.state / "format"
    node.wait(file.exists)
    assert node.server.stop() == 0
    written = file.read_text()
    assert [*map(int, written.split("."))] <= [*map(int, PREVIOUS.split("."))], "the previous release must open the folder"

    file.write_text(f"{NEXT}\n")
    before = contents(node.state)
    needs = f"{node.state} needs Piko {NEXT} or later, and this is {OWN}; upgrade this machine, or restore an earlier backup"
    server = node.launch(RIGHT, join="a").server
    assert server.wait() != 0 and needs in server.log, server.tail()
    assert_refused(piko("server", "check", *server.arguments[2:]), needs)
    assert contents(node.state) == before

    # A rollback from the next release meets this one.
    file.write_text(f"{OWN}\n")
    node.start(RIGHT, join="a").wait_guarded()
    assert node.server.stop() == 0
    assert file.read_text() == f"{OWN}\n"


def test_a_running_node_refuses_a_folder_and_a_backup_that_are_too_new(machines, tmp_path):
    node = machines.found()
    file, backup, restored = node.state / "format", tmp_path / "backup", tmp_path / "restored"
    node.wait(file.exists)
    file.write_text(f"{NEXT}\n")
    needs = f"needs Piko {NEXT} or later, and this is {OWN}; upgrade this machine"
    assert_refused(node.run("server", "reload"), needs)
    assert_refused(upgrade(node), needs)
    node.wait_guarded()

    node.succeeds("server", "backup", backup)
    assert_refused(piko("server", "restore", backup, "--server.state-dir", restored), f"{backup} {needs}")
    assert not restored.exists() or not contents(restored)
