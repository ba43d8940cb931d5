"""Logins and generated names, in the same files as the Linux programs (docs/dev/formats.md)."""

from __future__ import annotations

import base64
import contextlib
import hmac
import json
import os
import re
import tempfile
from pathlib import Path
from urllib.parse import unquote

from ._base import PROGRAM, Error, json_object, printable

ALPHABET = "abcdefghijkmnpqrstuvwxyz23456789"
WORDS = "ash birch cedar elm fern fir hazel iris ivy lily maple moss oak pine reed sage".split()
SEED_MARK = b"piko-v2:"
SEED_BYTES = 32
LABEL_BYTES_MAX = 63


class Claims:
    """What a token says about itself. Nothing is verified."""

    def __init__(self, token: str) -> None:
        try:
            claims = json_object(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        except (ValueError, IndexError):
            claims = {}
        self.user = str(claims.get("sub", ""))
        self.endpoints: list[str] = []
        with contextlib.suppress(KeyError, TypeError):
            self.endpoints = [str(name) for name in claims["piko"]["endpoints"]]
        self.is_invite = str(claims.get("jti", "")).startswith(f"{self.user}-") and set(self.endpoints) == {self.user, f"{self.user}-*"}


class Profile:
    """The files' names depend on the server, so that a running share never sends a new login's token to the old server."""

    def __init__(self, name: str | None) -> None:
        self.name = "default" if name is None else name
        if not re.fullmatch(r"[\w-][\w.-]*", self.name, re.ASCII):
            raise ValueError('the profile\'s name is not valid; use letters, digits, "-" and "_"')
        self.folder = _folder("XDG_CONFIG_HOME", ".config") / "profiles" / self.name
        self.flag = "" if self.name == "default" else f" --profile {self.name}"
        self.url = ""
        self.forward_url = ""
        self._record = self.folder / "login.json"

    @property
    def variable(self) -> str:
        """PIKO_LOGIN stands in for the default login."""
        return os.environ.get("PIKO_LOGIN", "").strip() if self.name == "default" else ""

    def file(self, kind: str) -> Path:
        key = hmac.digest(self.url.encode(), self.forward_url.encode(), "sha256")
        return self.folder / f"{_letters(key[:16])}.{kind}"

    def existing(self, kind: str) -> Path | None:
        return self.file(kind) if self.file(kind).exists() else None

    def load(self) -> Profile:
        if not self._record.exists():
            raise Error(f"you are not logged in; run {PROGRAM} login URL{self.flag}, with the URL and token from your invite")
        record = json_object(self._record.read_bytes())
        self.url = str(record.get("url", ""))
        self.forward_url = str(record.get("forward_url", ""))
        if not self.url:
            raise Error(f"{self._record} is damaged; run {PROGRAM} login URL{self.flag} again")
        return self

    def save(self, url: str, forward_url: str, files: dict[str, bytes]) -> None:
        self.url = url
        self.forward_url = forward_url
        kept = {self.file(kind): data for kind, data in files.items() if data}
        kept[self._record] = json.dumps({"url": url, "forward_url": forward_url}).encode() + b"\n"
        for path, data in kept.items():
            _private_file(self.folder, data).replace(path)
        for path in set(self.folder.iterdir()) - set(kept):
            path.unlink()


def login_fields(variable: str) -> dict[str, str]:
    """The fields of PIKO_LOGIN. It is a secret, so errors quote none of it."""
    fields = {}
    for field in variable.removeprefix("PIKO_LOGIN=").split(","):
        name, has_value, value = field.partition("=")
        if not has_value or name in fields or re.search("%(?![0-9A-Fa-f]{2})", value):
            raise ValueError("a field is damaged")
        fields[name] = unquote(value)
    if "://" not in fields.get("url", "") or not re.fullmatch("[!-~]+", fields.get("token", "")):
        raise ValueError("it needs a url and a token")
    if "ca" in fields and "-----BEGIN CERTIFICATE-----" not in fields["ca"]:
        raise ValueError("ca has no certificate")
    return fields


def generated_name(service: str, permitted: list[str]) -> str:
    """A name that nobody can guess, and that stays the same for this user, machine and service."""
    prefixes = [name[:-1] for name in permitted or ["*"] if name.endswith("*")]
    if not prefixes:
        raise Error(f"the token permits only {printable(', '.join(permitted[:5]))}; name the endpoint")
    prefix = min(prefixes, key=lambda prefix: "." in prefix)
    code = hmac.digest(_seed(), service.encode(), "sha256")
    name = f"{prefix}{WORDS[code[0] % len(WORDS)]}-{_letters(code[1:14])}"
    return name if len(name) <= LABEL_BYTES_MAX else prefix + _letters(code[1:14])


def _seed() -> bytes:
    path = _folder("XDG_STATE_HOME", ".local/state") / "name-seed"
    if not path.exists():
        fresh = _private_file(path.parent, SEED_MARK + os.urandom(SEED_BYTES - len(SEED_MARK)))
        try:
            # A link replaces nothing, so shares that start together agree on one seed.
            os.link(fresh, path)
        except OSError:
            if not path.exists():
                fresh.replace(path)
        fresh.unlink(missing_ok=True)
    seed = path.read_bytes()
    if len(seed) != SEED_BYTES or not any(seed):
        raise Error(f"{path} is damaged; remove it to get new generated names, or name the endpoint")
    return seed


def _letters(data: bytes) -> str:
    return "".join(ALPHABET[byte % len(ALPHABET)] for byte in data)


def _folder(variable: str, in_home: str) -> Path:
    named = Path(os.environ.get(variable, ""))
    return (named if named.is_absolute() else Path.home() / in_home) / "piko"


def _private_file(folder: Path, data: bytes) -> Path:
    folder.mkdir(0o700, parents=True, exist_ok=True)
    with tempfile.NamedTemporaryFile(dir=folder, delete=False) as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    return Path(file.name)
