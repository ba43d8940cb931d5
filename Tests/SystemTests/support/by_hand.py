"""Nodes that a tool starts from the same flags, and that find each other through `cluster.join`."""

import json
import shutil
import socket

import pytest

from peer.http1 import request, wait_until
from programs import BIN, Program, address_of, secure
from support.domain import DEADLINE, own_certificate, piko, succeeds
from support.joined import free_gossip_port
from support.ports import free_port

RIGHT, WRONG = "r" * 40, "w" * 40
# The answers for an endpoint without an agent.
NO_AGENT, DENIED = 502, 403


class Machine:
    """Its addresses stay the same through restarts and rebuilds."""

    def __init__(self, group, name):
        self.group, self.name = group, name
        self.state, self.config = group.folder / name, group.folder / f"{name}.yaml"
        self.control = ["--server.control-socket", group.folder / f"{name}.s"]
        self.port, self.gossip = free_port(), f"127.0.0.1:{free_gossip_port()}"
        self.server = None

    def start(self, *arguments, **options):
        return self.launch(*arguments, **options).wait_started()

    def launch(self, key, *flags, join=None, programs=BIN, wrapper=(), is_folder_in_file=False, has_cluster_key=True, **options):
        """`key` is the records key. `join` has the names in `cluster.join`."""
        self.state.mkdir(0o700, exist_ok=True)
        if key:
            self.give_key(key)
        self.list_peers(join or self.group.machines)
        line = ["--config.path", self.config, "--cluster.node-id", self.name, "--cluster.gossip.bind-addr", self.gossip, *self.control]
        if is_folder_in_file:
            self.config.write_text(f"{self.config.read_text()}\nserver.state_dir: {self.state}")
        else:
            line += ["--server.state-dir", self.state]
        line += ["--server.workers", 1, "--io-backend", "epoll", "--grace-period", "1s"]
        line += ["--proxy.bind-addr", f"127.0.0.1:{self.port}", "--admin.bind-addr", "127.0.0.1:0", "--cluster.join-timeout", "5m"]
        if has_cluster_key:
            line += ["--cluster.gossip.secret-keys", "a key for the nodes of the test 0123456789"]
        line += ["--domain", "localhost", *own_certificate()] if self.group.has_domain else ["--upstream.bind-addr", "127.0.0.1:0"]
        command = [*wrapper, programs / "piko", "server", *line, *flags]
        self.server = Program(command, name=f"node {self.name}", environment=self.group.environment, **options)
        return self

    def wait_started(self):
        self.ready = self.server.wait_log("server ready")
        return self

    def give_key(self, key):
        (self.state / "records.key").write_text(key)

    def list_peers(self, names):
        self.config.write_text(f"cluster.join: {[self.group[name].gossip for name in names]}")

    def lose_disk(self):
        self.server.kill()
        shutil.rmtree(self.state)

    def run(self, *words):
        return piko(*words, *self.control)

    def succeeds(self, *words):
        return succeeds(*words, *self.control)

    def call_api(self, method, path, body):
        """Returns the status."""
        with socket.socket(socket.AF_UNIX) as control:
            control.settimeout(DEADLINE)
            control.connect(str(self.control[1]))
            control.sendall(json.dumps({"command": "api", "method": method, "target": f"/api/v1/{path}", "body": body}).encode() + b"\n")
            with control.makefile() as lines:
                return json.loads(lines.readline())["status"]

    def add_rule(self):
        self.succeeds("rules", "add", "private", "--allow-ip", "192.0.2.1")

    def visit(self, endpoint, timeout=DEADLINE):
        address = ("127.0.0.1", self.port)
        host = f"{endpoint}.localhost:{self.port}"
        return request(secure(address) if self.group.has_domain else address, host=host, timeout=timeout).status

    def ask_admin(self, target):
        return request(address_of(self.ready["admin_addr"]), target=target, host="localhost", timeout=DEADLINE)

    def status(self, path):
        return json.loads(self.ask_admin(f"/status/{path}").body)

    @property
    def is_ready(self):
        return self.ask_admin("/ready").status == 200

    @property
    def is_listening(self):
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def wait(self, condition):
        return wait_until(condition, 2 * DEADLINE, self.server.tail, 0.1)

    def wait_ready(self):
        self.wait(lambda: self.is_ready)
        return self

    def wait_problem(self, text):
        """Returns the whole text."""
        return self.wait(lambda: [one["text"] for one in self.status("problems")["problems"] if text in one["text"]])[0]

    def wait_guarded(self):
        """Waits until it serves, and has the rule of `add_rule`."""
        self.wait_ready()
        self.wait(lambda: self.visit("public") == NO_AGENT)
        assert self.visit("private") == DENIED


class Machines:
    """The machines a, b and c. Set `has_domain` and `environment` before the first start."""

    def __init__(self, folder):
        self.folder, self.has_domain, self.environment = folder, True, {}
        self.machines = {name: Machine(self, name) for name in "abc"}

    def __getitem__(self, name):
        return self.machines[name]

    def __iter__(self):
        return iter(self.machines.values())

    def found(self, **options):
        """Starts the node a, with a rule. Its cluster.join lists only itself."""
        node = self["a"].start(RIGHT, join="a", **options).wait_ready()
        node.add_rule()
        return node

    def pair(self):
        """Starts a and b, and waits until they have shared their records. They have no others than those of members."""
        nodes = [self["a"].start(RIGHT, join="a").wait_ready(), self["b"].start(RIGHT, join="ab").wait_ready()]
        if not self.environment:
            for node in nodes:
                node.wait(lambda node=node: sum(bool(row.get("host")) for row in node.status("cluster/nodes")) == 2)
        return nodes


@pytest.fixture
def machines(tmp_path_factory):
    made = Machines(tmp_path_factory.mktemp("hand"))
    yield made
    for node in made:
        if node.server:
            node.server.kill()
