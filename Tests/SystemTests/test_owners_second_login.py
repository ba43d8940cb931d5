"""A second invite does not move a share to another server or user. The Linux programs and the Python client see each other's shares."""

import os
import shlex
import subprocess
import sys

import pytest

import abilities
from programs import BIN
from support.domain import DEADLINE, Site, certificate
from support.python_client import PythonLaptop

CLIENTS = {"linux": [BIN / "piko"], "python": [sys.executable, "-m", "piko"]}
SYSTEMCTL = """#!/bin/sh
[ "$1" != start ] || { mkdir "/run/${2%.service}" && echo '{"state": "online"}' >"/run/${2%.service}/report.json"; }
"""
MOUNTS = 'mount --bind etc /etc/systemd && mount -t tmpfs none /run && mkdir -p /run/systemd/system && exec "$@"'
WITH_SYSTEMD = ["unshare", "-rm", "sh", "-c", MOUNTS, "sh"]


@pytest.fixture(scope="module")
def sites(tmp_path_factory):
    both = [Site(tmp_path_factory.mktemp("site")) for _ in range(2)]
    yield both
    for site in both:
        site.stop()


@pytest.fixture(params=CLIENTS)
def laptop(request, tmp_path):
    with PythonLaptop(tmp_path, CLIENTS[request.param]) as laptop:
        yield laptop


def login(site, user="ada"):
    return ["login", site.url, "--ca", certificate() / "cert", "--token", site.invite(user)]


def variable(site):
    return f"url={site.url},token={site.invite('ada')}"


@pytest.fixture(params=CLIENTS)
def share(request, tmp_path, program):
    with PythonLaptop(tmp_path) as sharer:

        def start(*flags, **variables):
            sharer.environment |= variables
            if request.param == "python":
                return sharer.start("http", "ada-wiki", 1, *flags)
            agent = program("http", "ada-wiki", 1, *flags, environment=sharer.environment)
            agent.wait_log("^connected")
            return agent

        yield start


def test_a_running_share_keeps_its_server_and_user(sites, laptop, share):
    def stored():
        return {path: path.read_bytes() for path in (laptop.home / ".config/piko/profiles/default").iterdir()}

    home, work = sites
    laptop.succeeds(*login(home))
    running = share()
    before = stored()
    for words in login(work), login(home, "bob"):
        done = laptop.run(*words)
        assert done.returncode == 1 and stored() == before
        for text in f"{home.url} as ada", f"ada-wiki (process {running.process.pid})", "--profile NAME", "logout":
            assert text in done.stderr
    laptop.succeeds(*login(work), "--profile", "work")

    # A renewal rewrites the files that the share reads.
    assert "replaces" not in laptop.succeeds(*login(home))
    assert stored() != before and stored().keys() == before.keys()

    laptop.succeeds("logout")
    assert "next start: ada-wiki" in laptop.succeeds(*login(work))
    running.kill()
    assert f"replaces your login to {work.url} as ada" in laptop.succeeds(*login(home))
    assert not any((laptop.home / ".config/piko/shares/default").iterdir())


@pytest.mark.parametrize("laptop", ["linux"], indirect=True)
def test_shares_with_their_own_credentials_are_no_obstacle(sites, laptop, share):
    home, work = sites
    laptop.succeeds(*login(home))
    trust = ["--connect.tls.root-cas", certificate() / "cert"]
    share(*trust, "--connect.url", home.url, "--connect.token", home.invite("ada").split("~")[0])
    share(*trust, PIKO_LOGIN=variable(home))
    laptop.succeeds(*login(work))


def test_a_closed_share_of_the_library_is_no_obstacle(sites, tmp_path):
    home, work = sites
    laptop = PythonLaptop(tmp_path)
    laptop.succeeds(*login(home))
    script = "import piko, subprocess, sys; share = piko.share(1); share.close(); subprocess.run(sys.argv[1:], check=True)"
    laptop.succeeds(BIN / "piko", *login(work), command=[sys.executable, "-c", script])


@abilities.USER_NAMESPACES.needed
def test_an_installed_share_keeps_its_server_while_it_is_stopped(sites, laptop, tmp_path):
    home, work = sites
    (tmp_path / "etc/system").mkdir(parents=True)
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    (tmp_path / "a.yaml").write_text("listeners: [{endpoint_id: ada-file, addr: 1}]")
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "XDG_CONFIG_HOME": str(tmp_path / 'my "%é files')}
    laptop.environment |= environment
    laptop.command = WITH_SYSTEMD + laptop.command
    laptop.succeeds(*login(home))

    def install(words, **variables):
        command = [*WITH_SYSTEMD, BIN / "piko", "service", "install", *shlex.split(words)]
        subprocess.run(command, cwd=tmp_path, env=environment | variables, check=True, timeout=DEADLINE)

    install("http ada-wiki 1 --basic-auth a:b")
    install("--name file agent start --config.path a.yaml --profile default")
    install("--name no-login agent start --config.path a.yaml")
    install("http other-profile 1 --profile work")
    install(f"http own-url 1 --connect.url {home.url}")
    install("http own-login 1", PIKO_LOGIN=variable(home))
    install("http other-folder 1", XDG_CONFIG_HOME=str(tmp_path))
    # Only root can read these.
    for file in tmp_path.glob("etc/system/*.env"):
        file.unlink()
    done = laptop.run(*login(work))
    assert done.returncode == 1 and "ada-wiki (installed), file (installed)" in done.stderr
    assert done.stderr.count("(installed)") == 2
