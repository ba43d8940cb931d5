"""Commands whose control socket gives a broken or untrue answer."""

import contextlib
import json
import os
import socket
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import abilities
from programs import LIBC
from support.domain import DEADLINE, piko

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
