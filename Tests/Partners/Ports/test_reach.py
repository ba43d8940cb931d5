"""A colleague reaches a user's PostgreSQL and a device's sshd through `piko connect`, until the operator takes the grant back."""
# ruff: noqa: F811

import contextlib
import json
import os
import pwd
import subprocess
import tempfile
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW, Program, address_of, become
from support.domain import DEADLINE, Laptop, succeeds
from support.ports import free_port
from support.tokens import SECRET
from support.users import Team, team  # noqa: F401


@pytest.fixture
def postgres() -> Iterator[int]:
    tools, user, port = max(Path("/usr/lib/postgresql").glob("*/bin")), pwd.getpwnam("postgres").pw_uid, free_port()
    with tempfile.TemporaryDirectory(prefix="piko-reach-") as data:
        os.chown(data, user, -1)
        subprocess.run([tools / "initdb", "-A", "trust", "--no-sync", data], user=user, cwd="/", check=True, capture_output=True)
        server = Program([tools / "postgres", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", data], before_exec=lambda: become(user))
        wait_until(lambda: "ready to accept" in server.log, DEADLINE, server.tail)
        yield port
        server.stop()


@pytest.fixture
def sshd(tmp_path: Path) -> Iterator[int]:
    port = free_port()
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    Path("/run/sshd").mkdir(exist_ok=True)
    settings = [f"ListenAddress 127.0.0.1:{port}", f"HostKey {tmp_path}/host", f"AuthorizedKeysFile {tmp_path}/user.pub"]
    (tmp_path / "sshd").write_text("\n".join([*settings, "StrictModes no", "PasswordAuthentication no", "PidFile none\n"]))
    (tmp_path / "known").write_text(f"pump-* {(tmp_path / 'host.pub').read_text()}")
    client = [f"ProxyCommand {BIN}/piko connect %h --stdio", f"IdentityFile {tmp_path}/user", f"UserKnownHostsFile {tmp_path}/known"]
    (tmp_path / "ssh").write_text("\n".join([*client, "IdentitiesOnly yes", "BatchMode yes\n"]))
    server = Program(["/usr/sbin/sshd", "-D", "-e", "-f", tmp_path / "sshd"])
    wait_until(lambda: "listening" in server.log, DEADLINE, server.tail)
    yield port
    server.stop()


def test_a_grant_opens_and_closes_real_sessions(postgres: int, sshd: int, team: Team, program: Any, tmp_path: Path) -> None:
    (tmp_path / "key").write_text(SECRET)
    (tmp_path / "enrolment").write_text(succeeds("fleet", "key", "--key-file", tmp_path / "key", "--prefix", "pump"))
    first, second = (team.add("--fleet.key-file", tmp_path / "key") for _ in range(2))
    first.agent(program, first.invite("ada"), "tcp", "ada-db", postgres)
    identity = ["--enrol.token-file", tmp_path / "enrolment", "--state-dir", tmp_path / "device"]
    device = program("agent", "tcp", "{device}", sshd, *first.agent_flags(), *identity).wait_log("^connected")["endpoint-id"]
    bob, invite = Laptop(tmp_path / "bob", program), first.invite("bob")
    assert bob.log_in(second, invite).returncode == 0
    port = address_of(bob.start("connect", "ada-db", "127.0.0.1:0").wait_log("listening")["addr"])[1]
    psql, ssh = ["psql", "-XAt", f"host=127.0.0.1 port={port} user=postgres"], ["ssh", "-F", str(tmp_path / "ssh"), device]
    environment = {**os.environ, **bob.environment}

    def reaches() -> list[bool]:
        tries = [[*psql, "-c", "select 1"], [*ssh, "true"]]
        return [subprocess.run(one, env=environment, capture_output=True, timeout=DEADLINE, check=False).returncode == 0 for one in tries]

    assert reaches() == [False, False]
    succeeds("users", "change", "bob", "--reach", "ada-db,pump-*", *first.control)
    wait_until(lambda: all(reaches()), DEADLINE)
    assert not second.admits(invite, "ada-db") and not second.admits(invite, device)
    with contextlib.ExitStack() as stack:
        sessions = []
        waiting = ["-qc", "set client_connection_check_interval = 100", "-c", "select 1", "-c", "select pg_sleep(60)"]
        for command in [*psql, *waiting], [*ssh, "echo 1; cat"]:
            session = stack.enter_context(subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            stack.callback(session.kill)
            assert session.stdout and session.stdout.readline() == b"1\n"
            sessions.append(session)
        succeeds("users", "change", "bob", "--reach", "", *first.control)
        assert all(session.wait(2 * SLOW) != 0 for session in sessions)
    assert reaches() == [False, False]


@pytest.mark.parametrize("interruption", ["none", "restart", "upgrade"])
def test_reach_for_a_time_ends_an_ssh_session(sshd: int, team: Team, program: Any, tmp_path: Path, interruption: str) -> None:
    first, second = (team.add() for _ in range(2))
    first.agent(program, first.invite("pump"), "tcp", "pump-ssh", sshd)
    bob = Laptop(tmp_path / "bob", program)
    assert bob.log_in(second, first.invite("bob")).returncode == 0
    ssh, environment = ["ssh", "-F", str(tmp_path / "ssh"), "pump-ssh"], {**os.environ, **bob.environment}

    def reaches() -> bool:
        return subprocess.run([*ssh, "true"], env=environment, capture_output=True, timeout=DEADLINE, check=False).returncode == 0

    granted = json.loads(succeeds("users", "change", "bob", "--reach", "pump-ssh", "--for", f"{int(15 * SLOW)}s", *first.control))
    end = datetime.fromisoformat(granted["timed_reach"][0]["expires"]).timestamp()
    if interruption == "restart":
        second.stop()
        second.start()
    wait_until(reaches, DEADLINE)
    with subprocess.Popen([*ssh, "echo 1; cat"], env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        assert session.stdout and session.stdout.readline() == b"1\n"
        if interruption == "upgrade":
            succeeds("server", "upgrade", "--binary", BIN / "piko", *second.control)
        assert session.wait(15 * SLOW + DEADLINE) != 0
        assert 0 <= time.time() - end <= 2
    assert not reaches()
