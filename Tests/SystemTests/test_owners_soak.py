"""Users through an upgrade from 0.3.0, and in large numbers."""
# ruff: noqa: F811

import os
import shutil
import socket
import ssl
import statistics
import time
from pathlib import Path
from typing import Any

import pytest

from peer.http1 import Connection, wait_until
from programs import BIN, SLOW, children_of
from support.acme_ca import Authority
from support.domain import DEADLINE, succeeds
from support.load import Load
from support.releases import VERSION_0_3_0, build_of, built
from support.tokens import SECRET, bearer
from support.users import Member, Team, team  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900 * SLOW)]
HOST = "shop.example.test"


def certificate_at(node: Member, authority: Authority) -> bytes | None:
    context = ssl.create_default_context(cafile=authority.file)
    try:
        with socket.create_connection(node.address, DEADLINE) as plain, context.wrap_socket(plain, server_hostname=HOST) as client:
            return client.getpeercert(True)
    except ssl.SSLError:
        return None


def test_a_cluster_of_0_3_0_upgrades(
    team: Team, program: Any, service: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> None:
    earlier, authority = built(VERSION_0_3_0), Authority(tmp_path)
    request.addfinalizer(authority.close)
    monkeypatch.setattr("support.domain.BIN", earlier)
    acme = ["--acme.accept-terms", "--acme.directory", f"{authority.url}/directory", "--acme.storage", tmp_path / "acme"]
    first, second, third = nodes = [team.add(*acme) for _ in range(3)]
    authority.targets["tls-alpn-01"] = [("127.0.0.1", node.port) for node in nodes]
    valid = {
        "ada": first.invite("ada", "--host", HOST),
        "bob": second.invite("bob"),
        "kim": third.invite("kim"),
        "lee": first.invite("lee"),
    }
    revoked = {"eve": third.invite("eve")}
    third.revoke("eve")
    first.agent(program, valid["ada"], "http", "ada", service().port, "--host", HOST)
    issued = wait_until(lambda: certificate_at(first, authority), 3 * DEADLINE, first.server.tail)

    def upgrade(node: Member) -> None:
        succeeds("server", "upgrade", "--binary", BIN / "piko", *node.control)
        assert build_of(node.server) == BIN.resolve()
        for load in loads:
            load.more(30)

    def assert_nothing_is_lost() -> None:
        for node in nodes:
            wait_until(lambda node=node: not any(node.admits(invite, name) for name, invite in revoked.items()), DEADLINE, node.server.tail)
            assert all(node.admits(invite, name) for name, invite in valid.items())
            wait_until(lambda node=node: certificate_at(node, authority) == issued and node.claims() == {HOST: "ada"}, DEADLINE)
        assert authority.ordered().count(HOST) == 1

    wait_until(lambda: all(node.get("ada").status == 200 for node in nodes), DEADLINE)
    loads = [Load(node.address, HOST, "POST", b"x" * 1_000, clients=1) for node in nodes]
    with loads[0], loads[1], loads[2]:
        monkeypatch.setattr("support.domain.BIN", BIN)
        upgrade(first)
        valid["mia"] = first.invite("mia")
        assert third.admits(valid["mia"], "mia") and "node1" in first.run_invite("mia", "--reach", "ada").stderr
        done, revoked["lee"] = first.run_invite("--revoke", "lee"), valid.pop("lee")
        assert done.returncode == 1 and "node1, node2" in done.stderr
        upgrade(second)
        # A revocation by the old command reaches the others when its node upgrades.
        with monkeypatch.context() as patch:
            patch.setattr("support.domain.BIN", earlier)
            third.revoke("kim")
        revoked["kim"] = valid.pop("kim")
        upgrade(third)
        assert_nothing_is_lost()
        wait_until(lambda: third.change("bob", reach=["ada"]) == 200, DEADLINE)
        third.revoke("bob")
        revoked["bob"], new = valid.pop("bob"), third.invite("new")
        assert_nothing_is_lost()
    for node in second, third:
        node.stop()
        node.start()
    team.settle()
    assert_nothing_is_lost()
    assert all(node.admits(new, "new") for node in nodes)
    # A node that has lost its disk gets the revocations back.
    third.stop()
    shutil.rmtree(third.state)
    third.start()
    assert not any(third.admits(invite, name) for name, invite in revoked.items())
    team.settle()
    assert_nothing_is_lost()


def test_many_users_cost_a_request_nothing(team: Team, program: Any, service: Any, tmp_path: Path) -> None:
    (tmp_path / "key").write_text(SECRET)
    flags = ["--proxy.auth.hmac-secret-key-file", tmp_path / "key", "--server.workers", 1]
    node = team.add(*flags)
    ada = node.invite("ada")
    node.agent(program, ada, "http", "ada", service().port)

    def used() -> int:
        return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in children_of(node.server.pid))

    def nanoseconds_per_request() -> float:
        with Connection(node.address, DEADLINE) as client:
            start = used()
            assert all(client.request(headers=bearer(ada.split("~")[1]), host="ada.localhost").status == 200 for _ in range(300))
            return (used() - start) / 300

    few, times, count = min(nanoseconds_per_request() for _ in range(7)), [], int(os.environ.get("PIKO_USERS", "10000"))
    for number in range(count):
        start, name = time.monotonic(), f"user{number}"
        last = node.ask(command="invite", folder=str(node.state.resolve()), name=name, id=f"{name}-1", hosts=[f"{name}.test"])["token"]
        times.append(time.monotonic() - start)
    many, start = min(nanoseconds_per_request() for _ in range(7)), time.monotonic()
    second = team.add(*flags)
    joined, write = time.monotonic() - start, statistics.median(times[-100:])
    print(f"{count} users: {few:.0f} ns a request before, {many:.0f} ns after; a write {write * 1_000:.1f} ms; a new node {joined:.1f} s")
    assert many < 1.3 * few and write < 0.1 * SLOW and joined < 10 * SLOW and second.admits(last, name)
    start = time.monotonic()
    second.revoke(name)
    wait_until(lambda: not node.admits(last, name), DEADLINE)
    assert time.monotonic() - start < 2 * SLOW
