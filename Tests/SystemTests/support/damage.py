"""The ways in which a disk damages a file, and a server with private devices."""

import contextlib
import os
import shutil
import subprocess
from pathlib import Path

import abilities
from peer.http1 import wait_until
from programs import BIN, Program
from support.domain import piko, succeeds
from support.joined import DEADLINE

LOST = "has lost records with access rules"


class Disk:
    """Only programs that have its `environment` get read errors."""

    def __init__(self, folder):
        abilities.PROGRAMS["clang"].require()
        library, self.link = folder / "bad_blocks.so", folder / "bad-blocks"
        subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parents[1] / "tools/bad_blocks.c"], check=True)
        self.environment = {"LD_PRELOAD": str(library), "PIKO_BAD_BLOCKS": str(self.link)}

    def damage(self, file, kind):
        intact = file.read_bytes()
        if kind == "unreadable":
            os.link(file, self.link)
        elif kind == "missing":
            file.unlink()
        else:
            file.write_bytes({"empty": b"", "zeroed": bytes(len(intact)), "cut": intact[: len(intact) * 2 // 3]}[kind])

    def heal(self):
        self.link.unlink(missing_ok=True)


class PrivateFleet:
    """The first node of a `JoinedCluster`, with a fleet. `add_rule` makes the devices private."""

    def __init__(self, cluster, port, **settings):
        self.cluster, self.port, self.folder, self.node = cluster, port, cluster.folder, cluster.nodes[0]
        self.disk, self.card = Disk(self.folder), self.folder / "card"
        self.node.invite_node()
        (self.folder / "fleet.key").write_text(succeeds("token", "key"))
        applied = self.node.apply({"fleet": {"key_file": [str(self.folder / "fleet.key")]}, **settings})
        assert applied.returncode == 0, applied.stderr
        (self.folder / "enrol.token").write_text(self.succeeds("fleet", "key", "--prefix", "pump", "--jti", "image-1"))

    def run(self, *words):
        return piko(*words, *self.node.control)

    def succeeds(self, *words):
        return succeeds(*words, *self.node.control)

    def add_rule(self):
        self.succeeds("rules", "add", "pump-*", "--require-token", "--without-tenant")

    def launch(self, node=None, programs=BIN, wrapper=()):
        """Starts a node, which may log any error. Returns False if it refuses to start."""
        node = node or self.node
        words = self.cluster.first_words if node is self.node else ["--server.state-dir", node.state]
        server = node.server = Program([*wrapper, programs / "piko", "server", *words], name="server", environment=self.disk.environment)
        server.expected_errors.append("")
        wait_until(lambda: server.logged("server ready") or not node.is_running, DEADLINE, server.tail)
        return node.is_running

    def restart(self, name=None, kind=None):
        self.node.server.kill()
        if name:
            self.disk.damage(self.node.state / name, kind)
        assert self.launch(), self.node.server.tail()

    @contextlib.contextmanager
    def device(self, card=None, node=None, programs=BIN):
        flags = ["--enrol.token-file", self.folder / "enrol.token", "--state-dir", card or self.card, "--control.allow", "listeners"]
        flags += ["--control.allow-addrs", f"127.0.0.1:{self.port}", *(node or self.node).agent_flags()]
        agent = Program([programs / "piko", "agent", "http", "{device}", self.port, *flags], environment=self.disk.environment)
        try:
            yield agent
        finally:
            agent.kill()

    def problems(self, node=None):
        found = (node or self.node).status("problems")
        return "\n".join(f"{one['severity']}: {one['text']}" for one in found["problems"])

    def wait_problem(self, text, node=None):
        """Returns the problem's line."""
        def lines():
            return [line for line in self.problems(node).splitlines() if text in line]

        return wait_until(lines, DEADLINE, lambda: self.problems(node), 0.2)[0]


def name_of(agent):
    return agent.wait_log("^connected", timeout=40)["endpoint-id"]


def replace_folder(folder, source):
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(source, folder)
