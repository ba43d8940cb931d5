"""What containers and CI jobs use: PIKO_LOGIN, `--output env` and `apply -`. script/check-image runs them in the image."""

import json
import os
import pty
import re
import signal
import socket
import ssl
import subprocess
from urllib.parse import unquote

import pytest

from peer.http1 import request
from programs import BIN, Program, kill
from support.domain import DEADLINE, Laptop, piko, succeeds
from support.ports import free_port
from support.python_client import PythonLaptop

NO_ADDRESS = "gets no public address"


class Server:
    def __init__(self, folder):
        self.port = free_port()
        self.url = f"https://piko.localhost:{self.port}"
        self.control = ["--server.control-socket", folder / "s"]
        self.program = Program([
            BIN / "piko", "server", "--domain", "piko.localhost", *self.control, "--server.state-dir", folder / "ada's state",
            "--proxy.bind-addr", f"127.0.0.1:{self.port}", "--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0",
            "--server.workers", 2, "--grace-period", "1s"])
        self.program.wait_log("server ready")
        self.login = self.variable("invite", "ci")
        self.fields = dict(field.split("=") for field in self.login.split(","))

    def variable(self, *words):
        line = succeeds("users", *words, "--output", "env", *self.control)
        return re.fullmatch(r"PIKO_LOGIN=([\w%:/+,=.~-]+)\n", line)[1]

    def status_of(self, endpoint):
        host = f"{endpoint}.piko.localhost"
        context = ssl.create_default_context(cadata=unquote(self.fields["ca"]))
        with context.wrap_socket(socket.create_connection(("127.0.0.1", self.port), DEADLINE), server_hostname=host) as client:
            client.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
            return int(client.recv(4096).split()[1])


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    one = Server(tmp_path_factory.mktemp("env"))
    yield one
    assert one.program.stop() == 0
    one.program.check_log()


@pytest.fixture
def job(tmp_path, program, server):
    laptop = Laptop(tmp_path / "home", program)
    laptop.environment["PIKO_LOGIN"] = server.login
    return laptop


def user_of(job, *flags):
    done = job.run("status", "--output", "json", *flags)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)["share"]["user"]


def test_it_shares_and_connects_and_stores_nothing(server, job, service):
    port = service().port
    agent = job.share("http", "ci-PR17", port)
    agent.send_signal(signal.SIGHUP)
    agent.wait_log("reloaded")
    assert server.status_of("ci-pr17") == 200
    assert not agent.logged(NO_ADDRESS)

    job.share("tcp", "ci-db", port)
    local = free_port()
    job.start("connect", "ci-db", local).wait_log("listening|forwarding")
    assert request(("127.0.0.1", local), "GET", "/", timeout=DEADLINE).status == 200

    diagnosis = job.run("agent", "diagnose", "http", "ci-18", port)
    assert diagnosis.returncode == 0, diagnosis.stdout
    assert server.fields["token"].partition("~")[0][-20:] not in diagnosis.stdout + agent.tail()
    assert not job.home.exists()


def test_it_outlasts_an_upgrade_of_the_agent(server, job, service):
    agent = job.share("http", "ci-upgraded", service().port)
    agent.send_signal(signal.SIGUSR2)
    successor = agent.wait_log("handing over")["pid"]
    assert agent.process.wait(DEADLINE) == 0
    assert server.status_of("ci-upgraded") == 200
    kill(successor, signal.SIGKILL)
    assert agent.wait() == 0


def test_the_python_client_reads_the_printed_line(server, tmp_path):
    assert "ci-*" in PythonLaptop(tmp_path, PIKO_LOGIN=server.login).succeeds("status")


def test_it_replaces_only_the_default_login(server, job, tmp_path):
    (tmp_path / "ca").write_text(unquote(server.fields["ca"]))
    login = ["login", server.url, "--ca", tmp_path / "ca", "--token", server.variable("invite", "ada").rpartition("=")[2]]
    assert "PIKO_LOGIN" in job.run(*login).stdout
    assert "PIKO_LOGIN" not in job.run(*login, "--profile", "work").stdout
    assert [user_of(job), user_of(job, "--profile", "default"), user_of(job, "--profile", "work")] == ["ci", "ci", "ada"]
    job.share("http", "ada-web", free_port(), "--connect.token", login[-1].partition("~")[0])
    for value, user in ("", "ada"), (f"PIKO_LOGIN={server.login},later=1\r\n", "ci"):
        job.environment["PIKO_LOGIN"] = value
        assert user_of(job) == user
    job.environment["PIKO_LOGIN"] = "damaged"
    assert job.run("status").returncode == 1


def test_its_token_goes_to_no_other_server(job, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.settimeout(DEADLINE)
        url = f"http://127.0.0.1:{other.getsockname()[1]}"
        (tmp_path / "agent.yaml").write_text(json.dumps({"connect": {"url": url}}))
        job.share("http", "ci-file", free_port(), "--config.path", tmp_path / "agent.yaml")
        job.start("http", "ci-flag", free_port(), "--connect.url", url)
        with other.accept()[0] as connection:
            head = connection.recv(65_536).lower()
        assert b"ci-flag" in head and b"authorization" not in head


@pytest.mark.parametrize(("value", "problem"), [
    ("{token}", "is not url="),
    ("piko login {url} --token {token}", "is not url="),
    ("url={url},token={token}%zz", "is not url="),
    ("token={token}", "has no url"),
    ("url={token},token={token}", "url is not a URL"),
    ("url={url},forward_url={token},token={token}", "forward_url is not a URL"),
    ("url={url},url={url},token={token}", "twice"),
    ("url={url},token=", "no valid token"),
    ("url={url},token={token}%0D%0Aa:b", "no valid token"),
    ("url={url},token={short}", "cut short"),
    ("url={url},ca=,token={token}", "ca is empty"),
    ("url={url},ca={token},token={token}", "not a certificate"),
])
def test_a_bad_value_shows_no_secret_and_changes_nothing(server, job, value, problem):
    token = server.fields["token"]
    job.environment["PIKO_LOGIN"] = value.format(url=server.url, token=token, short=token[:-5])
    done = job.run("http", free_port())
    assert done.returncode == 1 and done.stderr.startswith("PIKO_LOGIN: ") and problem in done.stderr
    assert not any(part[:12] in done.stdout + done.stderr for part in re.split("[.~]", token))
    assert not job.home.exists()


def test_only_invites_and_resets_print_the_line(server, job):
    server.variable("invite", "bob")
    job.environment["PIKO_LOGIN"] = server.variable("reset", "bob")
    assert piko("users", "revoke", "bob", "--output", "env", *server.control).returncode == 1
    assert user_of(job) == "bob"
    assert piko("users", "invite", "eve", "--output", "environment", *server.control).returncode == 1
    assert piko("users", "show", "eve", *server.control).returncode == 1


def test_the_api_gives_the_same_line(server):
    invite = json.loads(succeeds("users", "invite", "kim", "--json", *server.control))
    fields = dict(field.split("=") for field in invite["env"].removeprefix("PIKO_LOGIN=").split(","))
    assert fields == server.fields | {"token": invite["token"]}


@pytest.mark.parametrize("name", ["ci-v1.2", "ci-" + "x" * 61])
def test_a_name_without_an_address_gets_a_warning(job, name):
    job.share("http", name, free_port()).wait_log(NO_ADDRESS)


def test_apply_reads_standard_input(server, job, service):
    job.share("http", "ci-guarded", service().port)
    rule = "endpoints: [{match: ci-guarded, access: {allow: [203.0.113.0/24]}}]\n"
    for text, problem in ("", "is empty"), (rule + "a: [", "standard input"), (rule + "#" * (17 << 20), "at most"):
        done = piko("server", "apply", "-", *server.control, stdin=text)
        assert done.returncode == 1 and problem in done.stderr
    assert server.status_of("ci-guarded") == 200
    succeeds("server", "apply", "-", *server.control, stdin=rule)
    assert server.status_of("ci-guarded") == 403

    main, terminal = pty.openpty()
    command = [BIN / "piko", "server", "apply", "-", *server.control]
    for typed, status, visited in (b"\n", 1, 403), (b"y\n", 0, 200):
        os.write(main, typed)
        done = subprocess.run(command, input=b"endpoints: []\n", stderr=terminal, timeout=DEADLINE, check=False)
        assert (done.returncode, server.status_of("ci-guarded")) == (status, visited), "it asks before a guard is lost"
    os.close(main)
    os.close(terminal)
