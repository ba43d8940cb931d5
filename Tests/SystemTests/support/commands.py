"""Runs a short `piko` command."""

import subprocess

from programs import BIN, ENVIRONMENT, SLOW


def run(*arguments, timeout=20, environment=None):
    return subprocess.run([BIN / "piko", *map(str, arguments)], capture_output=True, text=True, timeout=timeout * SLOW, stdin=subprocess.DEVNULL,
                          env={**ENVIRONMENT, **(environment or {})})
