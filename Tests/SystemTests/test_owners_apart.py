"""Users at a node that is stopped, wiped or cut off from its cluster, and at UDP ports."""
# ruff: noqa: F811

import json
import shutil
from pathlib import Path
from typing import Any

from peer.http1 import wait_until
from support.domain import DEADLINE, succeeds
from support.udp import Client, echo, udp_port  # noqa: F401
from support.users import Team, team  # noqa: F401


def test_a_wiped_first_node_admits_no_old_invite_until_it_meets_a_peer(team: Team) -> None:
    first, second = team.add(), team.add()
    second.stop()
    ada, eve = second.write_old_invite("ada"), second.write_old_invite("eve")
    second.start()
    second.revoke("eve")
    team.stop()
    shutil.rmtree(first.state)
    # It has nobody to join, and derives the same keys again.
    first.start()
    assert not first.admits(eve, "eve") and first.admits(first.invite("new"), "new")
    for flags in "--jti web-1 --endpoint web,web-*", "--jti web-production --endpoint web":
        token = succeeds("token", "create", "--key-file", first.state / "agents.key", "--sub", "web", *flags.split())
        assert first.admits(token.strip(), "web")
    second.flags += ["--cluster.join", first.ready["gossip_addr"]]
    second.start()
    wait_until(lambda: first.admits(ada, "ada"), DEADLINE, first.server.tail)
    assert not first.admits(eve, "eve")


def test_an_isolated_node_says_who_lacks_a_revocation(team: Team) -> None:
    first = team.add("--cluster.ready-timeout", "200ms")
    team.add()
    first.invite("eve")
    wait_until(lambda: all(row.get("host") for row in first.status("cluster/nodes")), DEADLINE)
    team.stop()
    first.start()
    done = first.users("revoke", "eve")
    assert done.returncode == 0 and "unreachable" in done.stderr and "node1" in done.stderr, done.stderr


def test_a_claim_keeps_its_name_from_new_users(team: Team, program: Any) -> None:
    node, claim = team.add(), ["--host", "docs.example.com"]
    token = succeeds("token", "create", "--key-file", node.state / "agents.key", *claim).strip()
    node.agent(program, token, "http", "wiki-web", 1, *claim).stop()
    wait_until(lambda: not node.status("upstream/endpoints"), DEADLINE)
    done = node.run_invite("wiki")
    assert (done.returncode, done.stdout) == (1, "") and "claim" in done.stderr


def test_udp_flows_end_with_the_users_permission(team: Team, program: Any, echo: Any, tmp_path: Path) -> None:
    port = udp_port()
    for number in (1, 2):
        entry = {"bind_addr": f"127.0.0.{number}:{port}", "route": "agents", "protocol": "udp"}
        (tmp_path / f"{number}.yaml").write_text(json.dumps({"proxy": {"ports": [entry]}}))
        team.add("--config.path", tmp_path / f"{number}.yaml")
    first, second = team.nodes
    client, flags = Client(port), [flag for flag in second.agent_flags() if flag != "--access-log.disable"]
    for name, end in (
        ("ada", lambda name: first.change(name, ports=[])),
        ("eve", first.revoke),
        ("bob", lambda name: first.change(name, suspended=True)),
    ):
        token = first.invite(name, "--port", port).split("~")[0]
        program("agent", "udp", name, echo.port, "--port", port, *flags, "--connect.token", token).wait_log("^connected")
        client.wait()
        end(name)
        wait_until(lambda: client.ask() is None, DEADLINE, name)
        assert Client(port).ask() is None
