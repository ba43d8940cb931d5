"""`piko service install` refuses a second share of an endpoint if its guards differ. A stand-in for systemctl starts nothing."""

import json
import os
import shlex
import subprocess

import pytest

import abilities
from programs import BIN
from support.domain import DEADLINE

pytestmark = abilities.USER_NAMESPACES.needed

SYSTEMCTL = """#!/bin/sh
if [ "$4" = ActiveState ]; then cat state 2>/dev/null; fi
[ "$1" = start ] || exit 0
mkdir "/run/${2%.service}" && echo '{"state": "online"}' >"/run/${2%.service}/report.json"
"""
MACHINE = 'mount --bind etc /etc/systemd && mount -t tmpfs none /run && mkdir -p /run/systemd/system && exec "$@"'
PASSWORD = """--basic-auth 'a:b "%$\\é'"""
FILE = """'a "%é.yaml'"""


@pytest.fixture
def install(tmp_path):
    for folder in "etc/system", "site", "piko/profiles/default", "piko/profiles/other":
        (tmp_path / folder).mkdir(parents=True)
    for profile in "default", "other":
        (tmp_path / f"piko/profiles/{profile}/login.json").write_text(json.dumps({"url": f"https://{profile}.test"}))
    (tmp_path / "piko/name-seed").write_text("piko-v2:".ljust(32, "x"))
    (tmp_path / shlex.split(FILE)[0]).write_text("listeners: [{endpoint_id: blog, addr: 3000}]")
    (tmp_path / "secret").write_text("hush")
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(tmp_path), "XDG_STATE_HOME": str(tmp_path)}

    def run(words):
        command = ["unshare", "-rm", "sh", "-c", MACHINE, "sh", BIN / "piko", "service", "install", *shlex.split(words)]
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=DEADLINE)
    return run


@pytest.mark.parametrize("first, second", [
    ("http blog 3000", f"http blog 3000 {PASSWORD}"),
    (f"http blog 3000 {PASSWORD}", "http blog 3000 --basic-auth a:other"),
    ("http blog ./site --secret-link 1d", "tcp blog 3000 --connect.url https://default.test:443/"),
    ("http 3000", "http localhost:3000 --allow-ip 10.0.0.0/8"),
    ("http ./site", "http site/ --allow-domain a.test"),
    (f"agent start --config.path {FILE} --profile default", "http blog 3000 --verify-webhook github --webhook-secret-file secret"),
    ("http blog 3000 --profile logged-out", f"http blog 3000 {PASSWORD}"),
])
def test_other_guards_are_refused_under_any_name(install, tmp_path, first, second):
    assert install(f"--name one {first}").returncode == 0
    before = {path: path.read_text() for path in (tmp_path / "etc/system").iterdir()}
    for name in "one", "two":
        done = install(f"--name {name} {second}")
        assert done.returncode == 1 and "service remove one" in done.stderr and "--name" not in done.stderr
    assert {path: path.read_text() for path in (tmp_path / "etc/system").iterdir()} == before


def test_replicas_and_other_servers_tenants_and_endpoints_are_installed(install):
    shares = [
        f"blog 3000 {PASSWORD}", f"blog 3001 {PASSWORD}", "blog 3000 --profile other", "blog 3000 --connect.tenant-id acme --connect.token t",
        "wiki 3000", "3000", f"3001 {PASSWORD}",
    ]
    for number, share in enumerate(shares):
        done = install(f"--name share{number} http {share}")
        assert done.returncode == 0, done.stderr


def test_only_the_same_running_share_may_be_installed_again(install, tmp_path):
    share = f"http blog 3000 {PASSWORD}"
    assert json.loads(install(f"--json {share}").stdout)["changed"]
    before = {path: path.stat().st_mtime_ns for path in (tmp_path / "etc/system").iterdir()}
    (tmp_path / "state").write_text("active")
    assert "already installed and running" in install(share).stdout
    again = json.loads(install(f"--json {share}").stdout)
    assert (again["name"], again["changed"]) == ("blog", False)
    for other in f"http blog 3001 {PASSWORD}", "http blog 3000 --basic-auth a:other":
        assert install(other).returncode == 1
    (tmp_path / "state").write_text("failed")
    assert install(share).returncode == 1
    assert {path: path.stat().st_mtime_ns for path in (tmp_path / "etc/system").iterdir()} == before
