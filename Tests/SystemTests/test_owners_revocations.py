"""Records are the only store of invites and revocations. Piko reads the list of revoked tokens, and never writes it."""
# ruff: noqa: F811

import json

import pytest

from peer.http1 import wait_until
from programs import ENVIRONMENT
from support.api import admin_of
from support.domain import DEADLINE, piko, succeeds
from support.tokens import token
from support.users import Member, team  # noqa: F401

MARK = "records.guarded"
NO_AGENT, CLOSED = 502, 403


def write_list(node, text):
    (node.state / "edited").write_text(text)
    (node.state / "edited").replace(node.state / "revoked.yaml")


def signed(node, **claims):
    return token((node.state / "agents.key").read_text().strip(), **claims)


def listed(node):
    items = node.ask(command="api", method="GET", target="/api/v1/revocations")["body"]["items"]
    return {item["sub"] or item["jti"] for item in items}


def test_a_revocation_is_permanent_at_all_nodes_and_changes_no_list(team):
    first, second = team.add(), team.add()
    tokens = [signed(first, jti="lost"), signed(first, sub="thief"), first.invite("eve"), signed(first, sub="friend")]
    succeeds("token", "revoke", "--jti", "lost", *first.control)
    succeeds("token", "revoke", "--sub", "thief", *second.control)
    first.revoke("eve")
    refused = piko("token", "revoke", "--sub", "thief", "--undo", *first.control)
    assert refused.returncode == 1 and "permanently" in refused.stderr
    for flags in [], ["--jti", "a", "--sub", "b"], ["--sub", "friend", "--tenant-id", ""]:
        assert piko("token", "revoke", *flags, *first.control).returncode != 0
    for node in team.nodes:
        wait_until(lambda node=node: [node.admits(one, "eve") for one in tokens] == [False, False, False, True], DEADLINE)
    team.stop()
    assert [(node.state / "revoked.yaml").read_text() for node in team.nodes] == ["[]\n"] * 2


def test_only_the_line_of_a_node_that_is_gone_can_be_withdrawn(team):
    first, second = team.add(), team.add()
    invite = first.invite("joe")

    def undo(name="joe"):
        return piko("token", "revoke", "--sub", name, "--undo", *first.control)

    write_list(second, "- sub: joe\n")
    wait_until(lambda: not first.admits(invite, "joe"), DEADLINE)
    assert "node1" in undo().stderr and "no node has listed" in undo("other").stderr
    admin_of(first)("POST", "revocations/undo", {"sub": "joe", "tenant": "*"}, status=403)

    second.stop()
    assert not first.admits(invite, "joe")
    wait_until(lambda: undo().returncode == 0, DEADLINE, lambda: undo().stderr, every=0.2)
    wait_until(lambda: first.admits(invite, "joe"), DEADLINE)
    # A node that returns shares its line again.
    second.start()
    wait_until(lambda: not first.admits(invite, "joe"), DEADLINE)


def test_a_line_stops_a_user_of_a_stopped_server(team):
    node = team.add()
    invite = node.invite("ada")
    node.stop()
    for words in ("invite", "bob"), ("revoke", "ada"):
        done = node.users(*words)
        assert (done.returncode, done.stdout) == (1, "") and "no answer from a server" in done.stderr
    write_list(node, "- sub: ada\n")
    node.start()
    assert not node.admits(invite, "ada")


def test_an_invite_needs_a_folder_that_lasts(tmp_path, monkeypatch):
    monkeypatch.setitem(ENVIRONMENT, "PIKO_STATE_IS_TEMPORARY", "1")
    node = Member(tmp_path)
    try:
        done = node.run_invite("ada")
        assert (done.returncode, done.stdout) == (1, "") and "state.persistent" in done.stderr
        assert json.loads(node.users("list").stdout) == []
    finally:
        node.stop()


def test_old_invites_that_exceed_the_records_stay_and_are_a_problem(team):
    node = team.add()
    node.stop()
    node.write_old_invite("ada")
    (node.state / "invites/joe").write_text("".join(f"joe-{number:x}\n" for number in range(100_001)))
    node.start()
    wait_until(lambda: "cannot import the invites" in str(node.status("problems")), DEADLINE, every=0.2)
    assert sorted(file.name for file in (node.state / "invites").iterdir()) == ["ada", "joe"]


def test_old_invites_are_imported_once(team):
    node = team.add()
    node.invite("eve")
    ended = json.loads(node.users("invite", "eve", "--json").stdout)
    node.stop()
    ada, later, unknown = (node.write_old_invite(name) for name in ("ada", "eve", "joe"))
    (node.state / "invites/joe").unlink()
    lines = f'- jti: "{ended["jti"]}"  # ends its user\n- sub: "kim"  # from the cluster\'s records\n- sub: ada  # only for version 0.3.0\n'
    write_list(node, lines)
    node.start()
    wait_until(lambda: node.admits(ada, "ada") and node.admits(later, "eve"), DEADLINE)
    assert not node.admits(ended["token"], "eve") and not node.admits(unknown, "joe")
    # The user has ended, and not only the invite in the line.
    wait_until(lambda: len(listed(node) - {"kim"}) == 2 and "kim" in listed(node), DEADLINE)
    wait_until(lambda: not (node.state / "invites").exists(), DEADLINE)
    assert (node.state / "revoked.yaml").read_text() == lines

    node.stop()
    node.start()
    assert node.admits(ada, "ada") and node.admits(later, "eve")
    write_list(node, "[]\n")
    wait_until(lambda: "kim" not in listed(node), DEADLINE)


@pytest.mark.parametrize("way", ["token", "user", "existing folder", "line"])
def test_a_node_that_loses_a_permanent_revocation_refuses_visitors(team, way):
    node = team.add()
    node.invite("eve")
    if way == "line":
        write_list(node, "- sub: thief\n")
        wait_until(lambda: "thief" in listed(node), DEADLINE)
    elif way == "user":
        node.revoke("eve")
    else:
        succeeds("token", "revoke", "--sub", "thief", *node.control)
    node.stop()
    if way == "existing folder":
        (node.state / MARK).unlink()
        node.start()
        wait_until((node.state / MARK).exists, DEADLINE)
        node.stop()
    (node.state / "records").unlink()
    node.start()
    node.server.expected_errors.append("access rules are lost")
    assert node.get("web").status == (NO_AGENT if way == "line" else CLOSED)
