"""The running and installed shares that use a profile, in the same files as the Linux programs (docs/dev/formats.md)."""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import sys
from pathlib import Path
from urllib.parse import quote, unquote

from ._profile import Profile

UNITS = Path("/etc/systemd/system")
NAME_BYTES_MAX = 64

if sys.platform == "win32":

    def _hold(path: Path) -> int:
        return os.open(path, os.O_RDWR | os.O_CREAT)

    def _remove_unless_held(path: Path) -> None:
        # Windows refuses to remove an open file.
        path.unlink()

    def _home(user: str) -> str:
        return ""

else:
    import fcntl
    import pwd

    def _hold(path: Path) -> int:
        # The file is hidden until it is locked, or another process could remove it as a leftover.
        hidden = path.with_name(f".{path.name}")
        with hidden.open("wb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            hidden.replace(path)
            return os.dup(file.fileno())

    def _remove_unless_held(path: Path) -> None:
        with path.open("r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            path.unlink()

    def _home(user: str) -> str:
        return (pwd.getpwuid(int(user)) if user.isdigit() else pwd.getpwnam(user)).pw_dir


class RunningShare:
    """Holds a file until `end`, or until the process ends. A share also runs if that file can't be written."""

    def __init__(self, profile: Profile, name: str) -> None:
        label = quote(name.encode()[:NAME_BYTES_MAX], safe="")
        self._path = _folder(profile) / f"{os.getpid()}.{secrets.randbits(32)}.{label}"
        self._descriptor: int | None = None
        with contextlib.suppress(OSError):
            # Root must not leave folders of its own in another user's home.
            if profile.variable or (sys.platform != "win32" and profile.folder.stat().st_uid != os.geteuid()):
                return
            self._path.parent.mkdir(0o700, parents=True, exist_ok=True)
            _running(profile)
            self._descriptor = _hold(self._path)

    def end(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
            with contextlib.suppress(OSError):
                self._path.unlink()


def shares_using(profile: Profile) -> list[str]:
    shares = _running(profile)
    for unit in UNITS.glob("piko-share-*.service"):
        with contextlib.suppress(OSError, LookupError, ValueError):
            if _profile_folder(unit.read_text("utf-8")) == profile.folder.resolve():
                shares.append(f"{unit.stem.removeprefix('piko-share-')} (installed)")
    return sorted(shares)


def _folder(profile: Profile) -> Path:
    return profile.folder.parents[1] / "shares" / profile.name


def _running(profile: Profile) -> list[str]:
    """Also removes the files of shares that were killed."""
    shares = []
    for path in _folder(profile).glob("[0-9]*.*.*"):
        try:
            _remove_unless_held(path)
        except FileNotFoundError:
            continue
        except OSError:
            process, _, name = path.name.split(".", 2)
            shares.append(f"{unquote(name)} (process {process})")
    return shares


def _profile_folder(unit: str) -> Path | None:
    """Where a unit of `piko service install` finds its login."""
    keys = _assignments(unit.splitlines())
    command = _words(keys["ExecStart"])[1:]
    if command[:2] == ["service", "run"]:
        command = command[2:]
    flags = _assignments(command)
    variables = _assignments(_words(keys.get("X-PikoLogin", "")))
    name = flags.get("--profile", None if command[0] == "agent" else "default")
    if name is None or "--connect.url" in flags or "--connect.urls" in flags:
        return None
    if name == "default" and "PIKO_LOGIN" in variables:
        return None
    base = Path(variables.get("XDG_CONFIG_HOME", ""))
    if not base.is_absolute():
        base = Path(_home(keys["User"]), ".config")
    return (base / "piko/profiles" / name).resolve()


def _assignments(texts: list[str]) -> dict[str, str]:
    return dict(text.partition("=")[::2] for text in texts)


def _words(line: str) -> list[str]:
    """Undoes systemd's quotes and escapes."""
    words = [quoted or plain for quoted, plain in re.findall(r'"((?:\\.|[^"\\])*)"|(\S+)', line.replace("%%", "%"))]
    return [os.fsdecode(word.encode().decode("unicode_escape").encode("latin-1")) for word in words]
