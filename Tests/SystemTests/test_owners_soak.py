"""Users in large numbers."""
# ruff: noqa: F811

import os
import statistics
import time
from pathlib import Path
from typing import Any

import pytest

from peer.http1 import Connection, wait_until
from programs import SLOW, children_of
from support.domain import DEADLINE
from support.tokens import SECRET, bearer
from support.users import Member, Team, team  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900 * SLOW)]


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
        last = node.ask(command="api", method="POST", target=f"/api/v1/users/{name}/invites", body={"hosts": [f"{name}.test"]})["body"]["token"]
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
