"""`disconnect` and `new-keys` say what they have left undone."""
# ruff: noqa: F811

import contextlib
import os
import signal

import yaml

from support.domain import piko, succeeds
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
