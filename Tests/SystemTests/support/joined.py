"""A cluster with a domain, grown by `piko server invite-node` and `join`.

Node N has the address 127.0.0.N, and all nodes use the same port numbers, as separate machines would.
"""

import contextlib
import json
import os
import shlex
import socket
import ssl
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from peer.http1 import Connection, wait_until
from programs import BIN, SLOW, Program
from support.acme_ca import Authority, key_pem, pem
from support.domain import piko, succeeds
from support.ports import free_port, held_ports

DOMAIN = "piko.localhost"
DEADLINE = 30 * SLOW


def free_gossip_port() -> int:
    """A UDP socket on an address that no node has keeps the number from clients that bind to all addresses."""
    while True:
        port: int = free_port()
        with contextlib.suppress(OSError):
            held_ports.append(socket.socket(type=socket.SOCK_DGRAM))
            held_ports[-1].bind(("127.0.255.254", port))
            return port


class Member:
    """One machine. `server` is its program, once it has started."""

    def __init__(self, cluster: "JoinedCluster", number: int) -> None:
        self.cluster, self.host = cluster, f"127.0.0.{number}"
        self.state, self.admin = cluster.folder / f"state{number}", (self.host, free_port())
        self.address = (self.host, cluster.port)
        self.control = ["--server.control-socket", cluster.folder / f"s{number}"]
        self.flags = ["--server.state-dir", self.state, *self.control, "--admin.bind-addr", f"{self.host}:{self.admin[1]}"]
        self.flags += ["--server.workers", cluster.workers, "--io-backend", "epoll", "--grace-period", "1s"]
        self.server: Any = None

    def start(self, *words: object, **options: Any) -> None:
        """Without words, it starts a joined node again."""
        command = [BIN / "piko", "server", *(words or ("--server.state-dir", self.state))]
        self.server = Program(command, name=f"node {self.host}", **options)
        self.server.wait_log("server ready")
        self.id = self.server.wait_log("this node in its cluster")["node-id"]
        wait_until(lambda: self.ask_admin("/ready").status == 200, DEADLINE, self.server.tail)

    @property
    def is_running(self) -> bool:
        return self.server is not None and self.server.process.poll() is None

    def run(self, *words: object) -> Any:
        """Runs `piko server WORDS` with this node's control socket."""
        return piko("server", *words, *self.control)

    def invite(self, name: str, *flags: object) -> str:
        """Returns AGENT~CLIENT."""
        words: list[str] = succeeds("users", "invite", name, *self.control, *flags).split()
        return words[words.index("--token") + 1]

    def revoke(self, name: str) -> None:
        succeeds("users", "revoke", name, *self.control)

    def invite_node(self, *flags: object) -> list[str]:
        """Returns ["join", ADDRESS, "--token", TOKEN]."""
        address = f"{self.host}:{self.cluster.gossip_port}"
        return shlex.split(succeeds("server", "invite-node", "--address", address, *self.control, *flags))[2:]

    def apply(self, settings: object) -> Any:
        (self.cluster.folder / "apply.yaml").write_text(json.dumps(settings))
        return self.run("apply", "--yes", self.cluster.folder / "apply.yaml")

    def ask_admin(self, target: str) -> Any:
        with Connection(self.admin, timeout=DEADLINE) as client:
            return client.request(target=target, host=self.host)

    def status(self, path: str) -> Any:
        return json.loads(self.ask_admin(f"/status/{path}").body)

    def connect(self, host: str) -> Any:
        client = Connection(self.address, timeout=DEADLINE)
        client.socket = self.cluster.context.wrap_socket(client.socket, server_hostname=host)
        return client

    def get(self, name: str, target: str = "/", **options: Any) -> Any:
        """`name` is an endpoint or a host."""
        host = name if "." in name else f"{name}.{DOMAIN}"
        with self.connect(host) as client:
            return client.request(target=target, host=host, **options)

    def wait_status(self, name: str, status: int = 200, target: str = "/") -> None:
        def answer() -> object:
            try:
                return self.get(name, target).status
            except (ssl.SSLError, ConnectionRefusedError) as error:
                return error

        wait_until(lambda: answer() == status, DEADLINE, lambda: f"{name}: {answer()}\n{self.server.tail()}", 0.1)

    def agent_flags(self, token: str = "", url: str = "") -> list[object]:
        flags = ["--connect.url", url or f"https://{self.host}:{self.cluster.port}", "--connect.tls.server-name", DOMAIN]
        flags += ["--connect.token", token.split("~")[0]] if token else []
        return [*flags, "--connect.tls.root-cas", self.cluster.ca.file, "--grace-period", "1s"]


class JoinedCluster:
    """Starts with one node that has `flags` and the file `config`. Its certificates come from `ca`: by ACME, or else as files."""

    def __init__(self, folder: Path, *flags: object, config: Any = None, acme: bool = False, workers: int = 1) -> None:
        self.folder, self.workers, self.port, self.gossip_port = folder, workers, free_port(), free_gossip_port()
        self.ca = Authority(folder)
        self.context = ssl.create_default_context(cafile=self.ca.file)
        self.nodes: list[Member] = []
        first = self.machine()
        self.ca.targets["tls-alpn-01"] = [first.address]
        self.config = folder / "first.yaml"
        self.first_words = ["--config.path", self.config, "--domain", DOMAIN, "--proxy.bind-addr", f"{first.host}:{self.port}"]
        self.first_words += [*(self.acme_flags() if acme else self.certificate_flags()), *first.flags, *flags]
        # The default gossip port may be taken. Without this key, invite-node moves the port as it does on a real server.
        self.config.write_text(json.dumps({**(config or {}), "cluster.gossip.bind_addr": "127.0.0.1:0"}))
        first.start(*self.first_words)
        self.config.write_text(json.dumps(config or {}))

    def acme_flags(self) -> list[object]:
        return ["--acme.accept-terms", "--acme.directory", f"{self.ca.url}/directory", "--acme.root-cas", self.ca.file]

    def certificate_flags(self) -> list[object]:
        key, folder = ec.generate_private_key(ec.SECP256R1()), self.folder
        (folder / "key").write_bytes(key_pem(key))
        for file, name in (("wildcard", f"*.{DOMAIN}"), ("apex", DOMAIN)):
            (folder / file).write_bytes(pem(self.ca.sign(name, key.public_key())))
        return [f"--proxy.tls.cert={folder}/wildcard", f"--proxy.tls.key={folder}/key", f"--proxy.tls.certs={folder}/apex:{folder}/key"]

    def machine(self) -> Member:
        """A machine that runs nothing yet."""
        self.nodes.append(Member(self, len(self.nodes) + 1))
        return self.nodes[-1]

    @property
    def running(self) -> list[Member]:
        return [node for node in self.nodes if node.is_running]

    def join(self, *flags: object, at: Member | None = None) -> Member:
        """Adds a node. It reads its token from standard input."""
        command, address, _, token, *needed = (at or self.running[0]).invite_node()
        node = self.machine()
        reading, writing = os.pipe()
        os.write(writing, f"{token}\n".encode())
        os.close(writing)
        with open(reading) as stdin:
            node.start(command, address, "--address", node.host, *needed, *node.flags, *flags, stdin=stdin)
        self.settle()
        return node

    def settle(self) -> None:
        """Waits until the running nodes, and no others, are active for each other."""
        names = {node.id for node in self.running}

        def views() -> list[set[str]]:
            return [{row["id"] for row in node.status("cluster/nodes") if row["status"] == "active"} for node in self.running]

        wait_until(lambda: all(view == names for view in views()), DEADLINE, lambda: str(views()), 0.1)

    def close(self) -> None:
        running = self.running
        for node in running:
            node.server.kill()
        self.ca.close()
        for node in running:
            node.server.check_log()


@pytest.fixture
def joined(tmp_path_factory):
    """A factory: joined(3) is a cluster of three nodes. Other arguments are those of JoinedCluster."""
    made = []

    def make(count, *flags, **options):
        made.append(JoinedCluster(tmp_path_factory.mktemp("joined"), *flags, **options))
        for _ in range(count - 1):
            made[-1].join()
        return made[-1]

    yield make
    for cluster in made:
        cluster.close()
