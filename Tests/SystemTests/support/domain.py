"""A server started with --domain, and a user's laptop."""

import os
import subprocess
from pathlib import Path

import pytest

import programs
from peer.http1 import request
from programs import BIN, SLOW, Program
from support.ports import free_port

DEADLINE = 20 * SLOW


def piko(*words, environment=None, stdin=""):
    return subprocess.run([BIN / "piko", *map(str, words)], input=stdin, capture_output=True, text=True, timeout=60 * SLOW,
                          env={**os.environ, **(environment or {})})


def succeeds(*words, **options):
    result = piko(*words, **options)
    assert result.returncode == 0, result.stderr
    return result.stdout


def certificate():
    return Path(programs.certificate_folder().name)


def own_certificate():
    return ["--proxy.tls.cert", certificate() / "cert", "--proxy.tls.key", certificate() / "key"]


class Site:
    """A server with a domain."""

    def __init__(self, folder, *flags):
        self.state, self.port = folder / "state", free_port()
        self.url = f"https://localhost:{self.port}"
        self.address = programs.secure(("127.0.0.1", self.port))
        self.control = ["--server.control-socket", folder / "s"]
        self.flags = ["--domain", "localhost", *own_certificate(), "--proxy.bind-addr", f"127.0.0.1:{self.port}", "--admin.bind-addr",
                      "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0", "--server.state-dir", self.state, "--server.workers", 2,
                      "--io-backend", "epoll", *self.control, *flags]
        self.start()

    def start(self):
        self.server = Program([BIN / "piko", "server", *self.flags], name="server")
        self.ready = self.server.wait_log("server ready")

    def stop(self):
        assert self.server.stop() == 0
        self.server.check_log()

    def invite(self, name, *flags):
        words = succeeds("users", "invite", name, *self.control, *flags).split()
        assert words[:4] == ["piko", "login", self.url, "--token"]
        return words[4]

    def get(self, endpoint, target="/", **options):
        return request(self.address, "GET", target, host=f"{endpoint}.localhost:{self.port}", timeout=DEADLINE, **options)


class Laptop:
    """A home folder, and the programs that use it."""

    def __init__(self, home, program):
        self.home, self.program = home, program
        self.environment = {"HOME": str(home), "XDG_CONFIG_HOME": "", "XDG_STATE_HOME": ""}

    def run(self, *words, **options):
        return piko(*words, environment=self.environment, **options)

    def log_in(self, site, token, *flags):
        return self.run("login", site.url, "--ca", certificate() / "cert", "--forward-url", f"https://127.0.0.1:{site.port}", *flags,
                        stdin=token + "\n")

    def start(self, *words):
        return self.program(*words, environment=self.environment)

    def share(self, *words):
        agent = self.start(*words)
        agent.endpoint = agent.wait_log("^connected")["endpoint-id"]
        return agent


@pytest.fixture
def new_site(tmp_path_factory):
    sites = []

    def make(*flags):
        sites.append(Site(tmp_path_factory.mktemp("site"), *flags))
        return sites[-1]
    yield make
    for one in sites:
        one.stop()
