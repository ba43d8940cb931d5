"""`disconnect` and `new-keys` say what they have left undone."""
# ruff: noqa: F811

import contextlib
import os
import signal

import pytest
import yaml

from peer.http1 import wait_until
from programs import BIN
from support.domain import DEADLINE, piko, succeeds
from support.releases import VERSION_0_6_0, built
from support.users import Member, team  # noqa: F401


def disconnect(node):
    return piko("server", "disconnect", "--authenticated", *node.control)


def assert_incomplete(done, advice):
    assert done.returncode == 1 and advice in done.stderr, done
    assert yaml.safe_load(done.stdout)["complete"] is False


@contextlib.contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_a_silent_worker_at_any_node_fails_the_command(team):
    near, far = team.add(), team.add()
    for node, advice in (near, "restart this node"), (far, "restart node node1"):
        with frozen(node.ask(command="workers")["workers"][0]["pid"]):
            assert_incomplete(disconnect(near), advice)
    done = disconnect(near)
    assert (done.returncode, done.stderr) == (0, "")
    with frozen(far.server.pid):
        answer = near.ask(command="disconnect", authenticated=True)
    assert not answer["complete"] and "may have missed the order" in answer["failures"][0], answer


def test_new_keys_say_what_to_do_with_the_backups(team, tmp_path):
    node = Member(tmp_path)
    team.nodes.append(node)
    succeeds("server", "invite-node", "--address", "127.0.0.1", *node.control)
    file = tmp_path / "piko.backup"
    backup = ["server", "backup", file, *node.control]
    succeeds(*backup)
    assert "Move them away" in succeeds("server", "new-keys", "--yes", *node.control)
    assert "move it away" in piko(*backup).stderr
    file.rename(tmp_path / "stolen.backup")
    succeeds(*backup)
    succeeds(*backup)


@pytest.mark.soak
@pytest.mark.parametrize("has_peer", [False, True])
def test_a_worker_of_0_6_0_fails_the_commands_until_a_restart(team, program, service, monkeypatch, tmp_path, has_peer):
    with monkeypatch.context() as patch:
        patch.setattr("support.domain.BIN", built(VERSION_0_6_0))
        if has_peer:
            team.add()
        else:
            team.nodes.append(Member(tmp_path))
    node = team.nodes[0]
    invite = node.invite("ada")
    node.agent(program, invite, "tcp", "ada-db", service().port).expected_errors.append("")
    with wait_until(lambda: node.stream(invite, "ada-db"), DEADLINE) as stream:
        succeeds("server", "upgrade", "--binary", BIN / "piko", *node.control)
        assert_incomplete(disconnect(node), "still open; restart this node")
        assert stream.request(host="db").status == 200
        if has_peer:
            assert_incomplete(disconnect(team.add()), "still open; restart node node0")
        else:
            done = piko("server", "new-keys", "--yes", *node.control)
            assert done.returncode == 1 and "restart this node" in done.stderr and "new invite" in done.stdout, done
        node.stop()
        assert stream.ends(within=DEADLINE)
    node.start()
    assert disconnect(node).returncode == 0
