"""`piko service`, as far as it needs no systemd. `script/check service` has the rest."""

import json
import os

import pytest

from peer.http1 import request, wait_until
from support.domain import DEADLINE, piko, succeeds


@pytest.mark.parametrize("words, text", [
    ("", "COMMAND is missing"),
    ("htp 3000", 'did you mean "http"'),
    ("http 3000 --basic-aut a:b", 'unknown flag "--basic-aut"'),
    ("logout", "shares nothing"),
    ("service install http 3000", "shares nothing"),
    ("--name ../x http 3000", "--name"),
    ("agent start --config.path a.yaml --config.expand-env", "variables"),
])
def test_a_wrong_command_is_refused(words, text):
    done = piko("service", "install", *words.split())
    assert done.returncode == 2 and text in done.stderr


def test_flags_after_the_command_belong_to_it():
    assert succeeds("service", "install", "http", "--help") == succeeds("http", "--help")


@pytest.mark.skipif(os.path.isdir("/run/systemd/system"), reason="this machine runs systemd")
@pytest.mark.parametrize("words", ["install http blog 3000", "list", "remove blog"])
def test_it_needs_systemd(words):
    done = piko("service", *words.split())
    assert done.returncode == 1 and "does not run systemd" in done.stderr


@pytest.mark.parametrize("secrets", ["", "basic-auth", "basic-auth=%", "basic-aut=a%3Ab"])
def test_a_share_does_not_start_without_its_secrets(secrets):
    done = piko("service", "run", "http", "blog", 3000, environment={"PIKO_SECRET_FLAGS": secrets})
    assert done.returncode == 1 and "missing or damaged" in done.stderr


def test_a_share_uses_its_secrets_and_reports_its_state(node, program, endpoint, host, tmp_path):
    report = tmp_path / "report.json"
    environment = {"PIKO_SECRET_FLAGS": "basic-auth=a%3Ab", "PIKO_REPORT_FILE": str(report)}
    program("service", "run", "http", endpoint, tmp_path, "--connect.url", f"http://127.0.0.1:{node.upstream[1]}", environment=environment)
    wait_until(lambda: report.exists() and json.loads(report.read_text())["state"] == "online", DEADLINE)
    assert request(node.proxy, host=host).status == 401
    assert request(node.proxy, host=host, headers=[("Authorization", "Basic YTpi")]).status == 200
