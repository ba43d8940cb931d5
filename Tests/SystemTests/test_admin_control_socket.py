"""Commands whose control socket gives a broken or untrue answer."""

import contextlib
import json
import os
import socket
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import abilities
from programs import LIBC
from support.domain import DEADLINE, piko
from support.users import Member

PR_SET_DUMPABLE = 4
NOBODY = 65534


@contextlib.contextmanager
def answering(path: Path, answer: str, user: int | None = None) -> Iterator[None]:
    """A server for one command. The kernel reports the user who has called `listen`."""

    def serve() -> None:
        with listener.accept()[0] as client:
            client.recv(65536)
            client.sendall(answer.encode())

    path.unlink(missing_ok=True)
    with socket.socket(socket.AF_UNIX) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(DEADLINE)
        listener.bind(str(path))
        own = os.geteuid()
        os.seteuid(user or own)
        listener.listen()
        os.seteuid(own)
        # The change of user hid this process, but `piko server diagnose` looks into it in other tests.
        LIBC.prctl(PR_SET_DUMPABLE, 1, 0, 0, 0)
        pool.submit(serve)
        yield


def test_only_a_stopped_server_leads_to_the_old_kind_of_invite(tmp_path_factory: pytest.TempPathFactory) -> None:
    folder = tmp_path_factory.mktemp("invite")
    node = Member(folder)
    running = node.run_invite("ada")
    node.stop()
    assert running.returncode == 0 and "old kind" not in running.stderr
    assert "old kind" in node.run_invite("stopped").stderr
    for answer in ("", "nonsense", '{"error": "busy"}'):
        with answering(folder / "s", answer):
            done = node.run_invite("bob")
        assert (done.returncode, done.stdout) == (1, "") and not (node.state / "invites/bob").exists()
    with answering(folder / "s", ""):
        assert node.run_invite("--revoke", "ada").returncode == 1 and "ada-" in (node.state / "revoked.yaml").read_text()
    assert "old kind" in node.run_invite("crashed").stderr


@abilities.OTHER_USERS.needed
def test_roots_backup_has_only_the_rights_of_the_server() -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        state, private, backup = folder / "state", folder / "private", folder / "backup"
        folder.chmod(0o755)
        state.mkdir()
        os.chown(state, NOBODY, NOBODY)
        private.mkdir(0o700)
        (private / "empty").touch()
        backup.symlink_to(private / "empty")
        for named, values, status in (private, {}, 1), (state, {"acme.storage": [str(private)]}, 1), (state, {}, 0):
            with answering(folder / "s", json.dumps({"state_dir": str(named), "settings": {"version": 1, "values": values}}), NOBODY):
                done = piko("server", "backup", backup, "--server.control-socket", folder / "s")
            assert done.returncode == status and ("Permission denied" in done.stderr) == bool(status), done
        assert backup.stat().st_uid == 0 and backup.read_bytes() and not (private / "empty").read_bytes()
