"""A laptop with the Python client, and a cluster for it."""

import contextlib
import importlib
import socket
import subprocess
import sys

import pytest

from peer.http1 import wait_until
from programs import ENVIRONMENT, ROOT, Program
from support.joined import DEADLINE, DOMAIN, JoinedCluster

SOURCE = ROOT / "clients/python"


class PythonLaptop(contextlib.ExitStack):
    """A home folder, and the programs that use it."""

    def __init__(self, home, command=(sys.executable, "-m", "piko"), **variables):
        super().__init__()
        self.home = home
        self.command = list(command)
        self.environment = {"HOME": str(home), "XDG_CONFIG_HOME": "", "XDG_STATE_HOME": "", "PYTHONPATH": str(SOURCE), **variables}

    def run(self, *words, stdin="", command=None):
        arguments = [*(command or self.command), *map(str, words)]
        environment = {**ENVIRONMENT, **self.environment}
        return subprocess.run(arguments, input=stdin, capture_output=True, text=True, timeout=3 * DEADLINE, env=environment, cwd=self.home)

    def succeeds(self, *words, **options):
        done = self.run(*words, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def log_in(self, cluster, **options):
        return self.succeeds("login", cluster.url, "--ca", cluster.ca.file, "--token", cluster.invite, **options)

    def start(self, *words):
        """Returns once the program has printed its address."""
        program = Program([*self.command, *words], "piko-py", self.environment)
        self.callback(program.kill)
        wait_until(lambda: "\n" in program.output or program.process.poll() is not None, DEADLINE, program.tail)
        assert program.output, program.tail()
        return program


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Its name leads to the first node. Visitors use `other`."""
    with contextlib.closing(JoinedCluster(tmp_path_factory.mktemp("cluster"), workers=2)) as cluster:
        cluster.other = cluster.join()
        cluster.url = f"https://{DOMAIN}:{cluster.port}"
        cluster.invite = cluster.nodes[0].invite("ada")
        for node in cluster.nodes:
            node.server.expected_errors.append('"msg":"request')
        yield cluster


@pytest.fixture
def listening():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(DEADLINE)
        yield listening


@pytest.fixture
def laptop(tmp_path):
    with PythonLaptop(tmp_path) as laptop:
        yield laptop


@pytest.fixture
def ada(laptop, cluster):
    laptop.log_in(cluster)
    return laptop


@pytest.fixture
def piko(ada, monkeypatch):
    """The library, with ada's login."""
    monkeypatch.syspath_prepend(SOURCE)
    for name, value in ada.environment.items():
        monkeypatch.setenv(name, value)
    return importlib.import_module("piko")
