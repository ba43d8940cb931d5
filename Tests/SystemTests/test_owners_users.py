"""Users as owners: their names, grants and endings on all nodes, beside fleets and tenants."""
# ruff: noqa: F811

import json
import shutil
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from peer.agent import echo
from peer.http1 import Connection, request, wait_until
from programs import SLOW, command_of, secure
from support.domain import DEADLINE, piko, succeeds
from support.own_faults import frozen
from support.ports import free_port
from support.tcp_ports import connect, echoes, is_served
from support.tenants import import_tenants
from support.tokens import SECRET
from support.users import Member, Team, team  # noqa: F401

PROMISE = 2 * SLOW


@pytest.fixture(scope="module")
def public_port() -> int:
    return int(free_port())


@pytest.fixture(scope="module")
def nodes(tmp_path_factory: pytest.TempPathFactory, public_port: int) -> Iterator[list[Member]]:
    cluster = Team(tmp_path_factory.mktemp("team"))
    for number in (1, 2, 3):
        config = cluster.folder / f"{number}.yaml"
        proxy = {"routes": ["docs.example.com=wiki"], "ports": [{"bind_addr": f"127.0.0.{number}:{public_port}", "route": "agents"}]}
        config.write_text(json.dumps({"proxy": proxy, "fleet": {"key": [SECRET]}, "endpoints": [{"match": "hr-*", "token": "required"}]}))
        cluster.add("--config.path", config)
    yield cluster.nodes
    cluster.stop()


def open_stream(node: Member, invite: str, endpoint: str) -> Any:
    stream = wait_until(lambda: node.stream(invite, endpoint), DEADLINE, node.server.tail)
    assert echoes(stream)
    return stream


def assert_ended(streams: list[Any], since: float) -> None:
    for stream in streams:
        with stream:
            assert stream.ends(PROMISE)
    assert time.monotonic() - since < PROMISE


def operators_token(node: Member, *flags: str) -> str:
    return str(succeeds("token", "create", "--key-file", node.state / "agents.key", *flags).strip())


def test_a_revocation_at_any_node_ends_all_that_the_user_has(nodes: list[Member], program: Any, service: Any, public_port: int) -> None:
    first, second, third = nodes
    eve = first.invite("eve", "--host", "shop.example.com", "--port", "any", "--reach", "amy-db")
    amy = second.invite("amy", "--reach", "eve-db")
    first.agent(program, eve, "tcp", "eve-db", service(echo).port, "--port", "any")
    # sshd runs a user's agent in this way.
    session = second.agent(program, eve, "http", "eve", service().port, "--host", "shop.example.com", "--until-hangup")
    third.agent(program, amy, "tcp", "amy-db", service(echo).port)
    streams = [open_stream(node, *way) for node in nodes for way in ((eve, "amy-db"), (amy, "eve-db"))]
    assert is_served(public_port)
    with open_stream(first, amy, "amy-db") as bystander:
        start = time.monotonic()
        done = third.users("revoke", "eve", "--output", "table")
        assert done.returncode == 0 and all(f"node{number} (" in done.stdout for number in range(3)), done.stderr
        for node in nodes:
            wait_until(lambda node=node: not {"eve", "eve-db"} & {*node.status("upstream/endpoints"), *node.claims().values()}, PROMISE)
        assert_ended(streams, start)
        assert echoes(bystander) and not is_served(public_port)
    assert session.wait() == 0 and session.logged("session ends")
    # A later user of the name inherits nothing.
    later = second.invite("eve")
    first.agent(program, later, "tcp", "eve-db", service(echo).port)
    assert [(node.admits(eve, "eve"), node.admits(later, "eve")) for node in nodes] == [(False, True)] * 3
    assert request(first.address, host="shop.example.com").status == 404
    assert first.stream(later, "amy-db") is None and first.stream(amy, "eve-db") is None


def test_grants_and_suspensions_need_no_new_token(nodes: list[Member], program: Any, service: Any, public_port: int) -> None:
    first, second, third = nodes
    ada, bob = first.invite("ada"), first.invite("bob")
    first.agent(program, ada, "tcp", "ada-db", service(echo).port)
    own = second.agent(program, bob, "tcp", "bob-db", service(echo).port)
    assert second.stream(bob, "ada-db") is None
    assert third.change("bob", reach=["ada-db"], hosts=["bob.example.com"], ports=["any"]) == 200
    streams, kept = [open_stream(node, bob, "ada-db") for node in nodes], open_stream(third, bob, "bob-db")
    claimant = first.agent(program, bob, "http", "bob", 1, "--host", "bob.example.com")
    first.agent(program, bob, "tcp", "bob-open", service(echo).port, "--port", "any")
    for _ in range(8):
        streams.append(connect(public_port))
        assert echoes(streams[-1], b"x" * 50_000)
    assert not first.admits(bob, "ada-db")
    start = time.monotonic()
    assert second.change("bob", reach=[], hosts=[], ports=[]) == 200
    assert_ended(streams, start)
    assert echoes(kept) and first.stream(bob, "ada-db") is None
    assert "cannot claim" in claimant.wait_log("connect failed")["err"] and "bob.example.com" not in first.claims()
    start, mark = time.monotonic(), own.mark()
    assert first.change("bob", suspended=True) == 200
    assert_ended([kept], start)
    assert "user suspended" in own.wait_log("connect failed", after=mark)["err"]
    assert third.change("bob", suspended=False) == 200
    own.wait_log("^connected", after=mark)


@pytest.mark.parametrize("offer", ["host=joe.example.com", "kind=tcp,port=any"])
@pytest.mark.parametrize("is_revoked", [False, True])
def test_a_worker_that_is_behind_cannot_get_a_withdrawn_claim(team: Team, offer: str, is_revoked: bool) -> None:
    config = team.folder / "ports.yaml"
    config.write_text(json.dumps({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{free_port()}", "route": "agents"}]}}))
    node = team.add("--config.path", config)
    token = node.invite("joe", "--host", "joe.example.com", "--port", "any").split("~", maxsplit=1)[0]
    head = f"GET /piko/v1/upstream/joe HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\nx-piko-offer: {offer}\r\n"
    upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
    with Connection(secure(("localhost", node.port)), DEADLINE) as agent:
        wait_until(lambda: node.admits(token, "joe"), DEADLINE)
        with frozen([pid for pid in node.server.children() if "piko-worker" in command_of(pid)]):
            agent.send(f"{head}{upgrade}\r\n")
            if is_revoked:
                assert node.ask(command="api", method="DELETE", target="/api/v1/users/joe")["status"] == 200
            else:
                assert node.change("joe", hosts=[], ports=[]) == 200
        answer = agent.read_response()
    assert answer.status == 403 and b"cannot claim" in answer.body and not node.claims()


def test_overlaps_are_refused_in_both_directions(nodes: list[Member], program: Any, tmp_path: Path) -> None:
    first, second, _ = nodes
    (tmp_path / "key").write_text(SECRET)

    def device(prefix: str) -> Any:
        (tmp_path / prefix).write_text(succeeds("fleet", "key", "--key-file", tmp_path / "key", "--prefix", prefix))
        identity = ["--enrol.token-file", tmp_path / prefix, "--state-dir", tmp_path / f"{prefix}.state"]
        return program("agent", "http", "{device}", 1, *first.agent_flags(), *identity)

    first.invite("kim", "--host", "kim.example.com")
    first.agent(program, operators_token(first), "http", "blog--shop", 1)
    pump, refused = device("pump-eu"), device("kim")
    pump.wait_log("^connected")
    wait_until(lambda: "a fleet" in first.run_invite("pump").stderr, DEADLINE, every=0.1)
    wait_until(lambda: "an invited user owns this prefix" in refused.log, DEADLINE, refused.tail)
    wait_until(lambda: "blog--shop" in second.status("cluster/nodes/node0")["endpoints"], DEADLINE)
    for words, reason in [
        ("wiki", "proxy.routes"),
        ("hr", "a rule"),
        ("blog", "blog--shop"),
        ("pump", "in use"),
        ("lee --host kim.example.com", "user kim"),
        ("lee --host docs.example.com", "a route"),
        ("lee --host kim.localhost", "the server"),
    ]:
        done = second.run_invite(*words.split())
        assert (done.returncode, done.stdout) == (1, "") and reason in done.stderr, (words, done.stderr)
    assert second.run_invite("list").returncode == 1
    rival = second.agent(program, second.invite("lee", "--host", "*"), "http", "lee", 1, "--host", "kim.example.com", wait="connect failed")
    assert "cannot claim" in rival.log


@pytest.mark.parametrize("name", ["user", "plain"])
def test_an_owner_takes_over_its_unused_claim(nodes: list[Member], program: Any, name: str) -> None:
    node, claim = nodes[0], ["--host", f"{name}.example.com"]
    token = node.invite(name, *claim) if name == "user" else operators_token(node, "--sub", name, *claim)
    former = node.agent(program, token, "http", f"{name}-one", 1, *claim)
    assert node.agent(program, token, "http", f"{name}-two", 1, *claim, wait="connect failed").stop() == 0
    assert former.stop() == 0
    stranger = node.agent(program, operators_token(node, "--sub", "other", *claim), "http", "other", 1, *claim, wait="connect failed")
    node.agent(program, token, "http", f"{name}-two", 1, *claim)
    wait_until(lambda: nodes[2].claims().get(claim[1]) == f"{name}-two", DEADLINE)
    assert not stranger.logged("^connected")


def test_a_line_in_one_nodes_list_lasts_while_it_is_listed(nodes: list[Member]) -> None:
    invite, path = nodes[0].invite("joe"), nodes[1].state / "revoked.yaml"
    for text, is_admitted in ("# a lost laptop\n- sub: joe\n", False), ("[]\n", True):
        path.with_name("edited").write_text(text)
        path.with_name("edited").replace(path)
        wait_until(lambda expected=is_admitted: all(node.admits(invite, "joe") == expected for node in nodes), DEADLINE, every=0.2)


def test_lost_state_admits_nobody(team: Team, tmp_path: Path) -> None:
    (tmp_path / "key").write_text(SECRET)
    node = team.add(*(f"--{port}.auth.hmac-secret-key-file={tmp_path / 'key'}" for port in ("proxy", "upstream")))
    ada = node.invite("ada")
    # The ports have one key, and the halves still differ.
    assert (
        not node.admits(ada.split("~")[1], "ada")
        and node.get("ada", headers=[("Authorization", f"Bearer {ada.split('~')[0]}")]).status == 401
    )
    node.stop()
    shutil.rmtree(node.state)
    node.flags += ["--cluster.join", f"127.0.0.1:{free_port()}", "--cluster.abort-if-join-fails=false", "--cluster.ready-timeout", "1s"]
    node.start()
    node.server.expected_errors.append("join|records")
    assert not node.admits(ada, "ada")


def test_check_and_the_server_keep_users_names_from_tenants(team: Team, program: Any, service: Any, tmp_path: Path) -> None:
    config = tmp_path / "server.yaml"
    config.write_text("{}")
    node = team.add("--config.path", config)
    node.server.expected_errors += ["not reloaded", "the same name"]
    ada, plain = node.invite("ada", "--host", "own.ada.test,*.pool.test"), operators_token(node)
    node.agent(program, ada, "http", "ada", service().port, "--host", "a.pool.test")
    stored = {"routes": ["api.test=web"]}
    assert node.ask(command="api", method="PUT", target="/api/v1/tenants/stored", body={"domains": ["ada.test"]})["status"] == 409
    assert node.ask(command="api", method="PUT", target="/api/v1/tenants/stored", body=stored)["status"] == 201
    assert node.admits(plain, "web") and node.admits(ada, "ada")
    import_tenants(node, {"acme": {"auth": {"hmac_secret_key": SECRET}, "claims": {"hosts": ["*.acme.test"]}}})
    settings = {"proxy": {"routes": ["docs.test=ada"]}}
    config.write_text(json.dumps(settings))
    succeeds("server", "reload", *node.control)
    assert node.admits(ada, "ada") and node.admits(node.invite("bob"), "bob") and node.admits(plain, "web")
    assert "tenant acme" in node.run_invite("bob", "--host", "shop.acme.test").stderr
    (tmp_path / "key").write_text(SECRET)
    customer = succeeds("token", "create", "--key-file", tmp_path / "key", "--host", "*").strip()
    node.agent(program, customer, "http", "web", 1, "--host", "shop.acme.test", "--connect.tenant-id", "acme")

    for taken in {"routes": ["*.pool.test=web"]}, {"routes": ["shop.acme.test=web"]}, {"domains": ["ada.test"]}:
        with pytest.raises(AssertionError, match="nothing has changed"):
            import_tenants(node, {"beta": {"auth": {"hmac_secret_key": SECRET * 2}, **taken}})
    assert [request(node.address, host=host).status for host in ("ada.localhost", "a.pool.test", "docs.test")] == [200] * 3

    config.write_text(json.dumps({**settings, "proxy": {"routes": ["own.ada.test=web", "a.pool.test=web", "api.test=web"]}}))
    succeeds("server", "reload", *node.control)
    for text in succeeds("server", "check", *node.flags), str(node.status("problems")):
        assert "own.ada.test belongs to a route" in text.replace('"', "") and "tenant stored is blocked" in text
    assert "a.pool.test is blocked" in succeeds("server", "check", *node.flags)
    assert [row["name"] for row in node.status("routes") if row["state"] == "blocked"] == ["a.pool.test"]
    config.write_text(json.dumps({**settings, "endpoints": [{"match": "tool", "forward_auth": {"endpoint_id": "ada-gate", "path": "/"}}]}))
    for done in piko("server", "check", *node.flags), piko("server", "reload", *node.control):
        assert done.returncode == 1 and "user" in done.stderr, done.stderr
    # A start goes on, and closes only the service's name.
    node.stop()
    node.start()
    node.server.expected_errors.append("forward_auth")
    assert node.admits(ada, "ada") and not node.admits(ada, "ada-gate")


def test_check_reports_a_blocked_port_claim(team: Team, program: Any, tmp_path: Path) -> None:
    port, config = free_port(), tmp_path / "server.yaml"
    config.write_text(json.dumps({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{port}", "route": "agents"}]}}))
    node = team.add("--config.path", config)
    node.agent(program, node.invite("ada", "--port", "any"), "tcp", "ada", 1, "--port", "any").stop()
    assert "is blocked" not in succeeds("server", "check", *node.flags)
    config.write_text("{}")
    assert f"port {port} is blocked" in succeeds("server", "check", *node.flags)
    succeeds("server", "reload", *node.control)
    assert [row["state"] for row in node.status("routes")] == ["blocked"]
