"""Runs the diagnose commands and parses their output."""

import json
import subprocess

from programs import BIN, ENVIRONMENT, SLOW
from support.connect_proxy import NO_ENVIRONMENT


class Diagnosis:
    def __init__(self, *words, environment=None, **options):
        self.run = subprocess.run([BIN / "piko", *map(str, words), "--output", "json"], capture_output=True, text=True, timeout=60 * SLOW,
                                  stdin=subprocess.DEVNULL, env={**ENVIRONMENT, **NO_ENVIRONMENT, **(environment or {})}, **options)
        assert self.run.returncode in (0, 1) and not self.run.stderr, self.run.stderr
        document = json.loads(self.run.stdout)
        self.rows = {row["check"]: row for row in document["checks"]}
        assert document["ok"] == (self.run.returncode == 0) == all(row["result"] != "fail" for row in self.rows.values())
        for row in self.rows.values():
            assert row["result"] in ("ok", "note", "warn", "fail", "skipped") and row["found"], row

    def __getitem__(self, name):
        return self.rows[name]

    def results(self, *names):
        return [self.rows[name]["result"] for name in names]

    def assert_fails(self, name, words, hint):
        row = self.rows[name]
        assert row["result"] == "fail" and words in row["found"] and hint in row.get("hint", ""), row
        assert self.run.returncode == 1


def agent(node, endpoint, address, *flags, kind="http", **options):
    url = node if isinstance(node, str) else node.upstream_url
    return Diagnosis("agent", "diagnose", kind, endpoint, address, "--connect.url", url, *flags, **options)
