"""A guarded admin port keeps strangers out, but not the commands on the node's own machine."""

import json
import subprocess

import pytest

import namespaces
from peer.http1 import wait_until
from programs import BIN, ENVIRONMENT
from support.domain import DEADLINE, certificate, succeeds
from support.tokens import SECRET, token

AUTH = ["--admin.auth.hmac-secret-key", SECRET]
KEY = ["--cluster.gossip.secret-keys", SECRET]


class Machine:
    """A network namespace, in which the default port is free. Commands find its first node."""

    def __init__(self, host, folder, new_node):
        self.host, self.folder, self.new_node = host, folder, new_node
        (folder / "piko").mkdir(mode=0o700)

    def start(self, name, *flags, port=0):
        node = self.new_node(workers=1, command=self.host.command, ports=(0, 0, port), arguments=["--cluster.node-id", name, *flags])
        socket = self.folder / "piko/server.sock"
        if not socket.exists():
            socket.symlink_to(node.control_socket)
        return node

    def run(self, *words, **variables):
        command = self.host.command(BIN / "piko", "server", *words, "--output", "json")
        environment = ENVIRONMENT | {"XDG_RUNTIME_DIR": str(self.folder)} | variables
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=DEADLINE)

    def read(self, *words):
        done = self.run(*words)
        assert (done.returncode, done.stderr) == (0, ""), words
        return json.loads(done.stdout)

    def start_pair(self, *flags):
        first = self.start("a", *flags, port=8002)
        self.start("b", *flags, "--cluster.join", f"127.0.0.1:{first.gossip[1]}")
        wait_until(lambda: len(self.read("status", "cluster", "nodes")) == 2, DEADLINE, every=0.2)


@pytest.fixture
def machine(new_node, tmp_path):
    with namespaces.hosts() as (host, _):
        yield Machine(host, tmp_path, new_node)


def test_status_and_usage_reach_all_nodes_without_a_token(machine):
    machine.start_pair(*AUTH, *KEY)
    assert machine.read("status")["nodes"]["active"] == 2
    assert machine.read("status", "node", "--forward", "b")["node_id"] == "b"
    assert machine.read("status", "upstream", "endpoints") == {}
    assert machine.read("status", "endpoints") == machine.read("status", "failures") == []
    wait_until(lambda: machine.run("usage").returncode == 0, DEADLINE, lambda: machine.run("usage").stderr, 0.2)
    assert "no such node" in machine.run("status", "node", "--forward", "c").stderr
    for flags in (["--server.url", "http://localhost:8002"], ["--server.token", "wrong"]):
        assert "status 401" in machine.run("status", *flags).stderr


def test_without_a_cluster_key_other_nodes_need_a_token(machine):
    machine.start_pair(*AUTH)
    assert "--server.token" in machine.run("status", "node", "--forward", "b").stderr
    assert machine.run("usage").returncode == 1


@pytest.mark.parametrize("guard", ["addresses", "tls"])
def test_other_guards(machine, guard):
    tls = ["--admin.tls.cert", certificate() / "cert", "--admin.tls.key", certificate() / "key"]
    machine.start("a", *(tls if guard == "tls" else ["--admin.access.allow", "192.0.2.0/24"]), port=8002)
    assert machine.read("status", "node")["node_id"] == "a"


def test_without_a_cluster_key_an_open_port_forwards(machine):
    machine.start_pair()
    assert machine.read("status", "node", "--forward", "b")["node_id"] == "b"
    assert machine.read("status")["nodes"]["active"] == 2
    assert "no such node" in machine.run("status", "node", "--forward", "c").stderr


def test_the_control_socket_comes_before_the_default_port(machine):
    machine.start("a", *AUTH)
    machine.start("other", *AUTH, port=8002)
    assert machine.read("status", "node")["node_id"] == "a"
    assert json.loads(machine.run("status", "node", PIKO_TOKEN=token()).stdout)["node_id"] == "other"


def test_a_user_without_the_socket_reads_the_default_port_and_sends_no_key(machine):
    (machine.folder / "state").mkdir(0o700)
    node = machine.start("a", "--server.state-dir", machine.folder / "state", port=8002)
    key = succeeds("server", "admin-key", "test", "--server.control-socket", node.control_socket).strip()
    (machine.folder / "piko/server.sock").unlink()

    def run(*words):
        # An empty /run hides the socket of any server on the real machine.
        hidden = ["unshare", "--mount", "sh", "-ec", 'mount -nt tmpfs none /run; exec "$@"', "sh", BIN / "piko", *words]
        environment = ENVIRONMENT | {"XDG_RUNTIME_DIR": str(machine.folder), "PIKO_ADMIN_KEY": key}
        return subprocess.run(machine.host.command(*hidden), env=environment, capture_output=True, text=True, timeout=DEADLINE)

    for words in ("server", "status"), ("users", "list"), ("fleet", "list"):
        assert run(*words).returncode == 0, words
    change = ("rules", "add", "wiki", "--allow-ip", "192.0.2.0/24")
    refused = run(*change)
    assert refused.returncode == 1 and "needs an admin key" in refused.stderr and "add --server.url" in refused.stderr
    assert run(*change, "--server.url", "http://localhost:8002").returncode == 0

    assert node.stop() == 0
    for words in ("server", "status"), ("users", "invite", "ada"):
        assert "needs a running server" in run(*words).stderr, words
