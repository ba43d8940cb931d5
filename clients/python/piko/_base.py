"""The version, the command's name, the log and the errors."""

from __future__ import annotations

import json
import logging
import sys
from typing import Any

VERSION = "0.13.0"
PYTHON = "py" if sys.platform == "win32" else "python3"
# Those who run the single file have no piko-py.
PROGRAM = f"{PYTHON} piko.pyz" if "piko.pyz" in __file__ else "piko-py"

log = logging.getLogger("piko")


def printable(text: object) -> str:
    """Servers and visitors must not control the user's terminal."""
    whole = str(text)
    return whole if whole.isprintable() else "".join(character if character.isprintable() else "?" for character in whole)


def json_object(data: bytes) -> dict[str, Any]:
    """Empty if the data is anything else."""
    try:
        value = json.loads(data)
    except (ValueError, RecursionError):
        return {}
    return value if isinstance(value, dict) else {}


class Error(OSError):
    """Piko could not do what was asked. The message says why."""


class Refused(Error):
    """The server or a proxy refused. `status` is its HTTP status."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


class Outage(Error):
    """The server is unreachable or busy, so another attempt may work."""


class Draining(Outage):
    """The node is drained or stopping."""
