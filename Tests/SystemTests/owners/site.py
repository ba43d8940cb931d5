"""The nodes under test: their API, commands and files, and the faults that they must survive."""

import contextlib
import json
import shutil
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import namespaces
from peer.http1 import wait_until
from support import logins
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, Member
from support.ports import free_port
from support.tokens import SECRET


@dataclass
class Outcome:
    is_accepted: bool
    text: str

    def __bool__(self) -> bool:
        return self.is_accepted

    def __getitem__(self, key: str) -> Any:
        return json.loads(self.text)[key]


class Site:
    def __init__(self, node_count: int) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="piko-owners-"))
        self.fleet_key = self.folder / "fleet.key"
        self.fleet_key.write_text(SECRET)
        self.ports = [str(free_port()) for _ in range(2)]
        self.history: list[str] = []
        self.outputs: dict[int, str] = {}  # of changes and commands, by their place in the history
        self.before_change: Callable[[], None] = lambda: None
        # Otherwise every reload would read all the system's CAs.
        authority = ["--proxy.tls.client.root-cas", self.folder / "root.pem"]
        self.cluster = JoinedCluster(self.folder, *authority, workers=2)
        self.nodes = self.cluster.nodes
        for _ in range(node_count - 1):
            self.cluster.join()
        self.write_config({})
        self.key = new_key(self.nodes[0].control[1])
        host = "this-node" if node_count > 1 else self.nodes[0].host
        self.port_entries = [{"bind_addr": f"{host}:{port}", "route": "agents"} for port in self.ports]
        proxy = {"ports": self.port_entries, "reconnect_wait": "0s", "access_log": {"disable": True}}
        self.provider = logins.Provider()
        self.cookies: dict[tuple[str, str], dict[str, str]] = {}  # by a browser's email and a host
        login = {"host": f"login.{DOMAIN}", "keys": [logins.KEY], "providers": [logins.entry(self.provider)]}
        applied = self.apply(self.nodes[0], {"proxy": proxy, "login": login, "fleet": {"key_file": [str(self.fleet_key)]}})
        assert applied, applied.text
        self.history.clear()

    def close(self) -> None:
        for node in self.nodes:
            # Refused files are logged as errors. A crash still fails the check of the log.
            node.server.expected_errors.append("")
        self.cluster.close()
        self.provider.stop()
        shutil.rmtree(self.folder)

    def record(self, node: Member, step: str, outcome: Outcome) -> Outcome:
        place = f"at {node.host}: " if len(self.nodes) > 1 else ""
        refusal = "" if outcome else f"  REFUSED {' '.join(outcome.text.split())[:120]}"
        self.outputs[len(self.history)] = outcome.text
        self.history.append(place + step + refusal)
        return outcome

    def ask(self, node: Member, method: str, path: str, body: Any = None) -> Outcome:
        answer = Api(node.admin, self.key).send(method, path, body)
        assert answer.status < 500 or method == "GET", (method, path, answer.body)
        return Outcome(answer.status < 300, answer.body.decode())

    def change(self, node: Member, method: str, path: str, body: Any = None) -> Outcome:
        self.before_change()
        return self.record(node, f"{method} {path} {json.dumps(body) if body else ''}", self.ask(node, method, path, body))

    def command(self, node: Member, *words: object, shown: str = "") -> Outcome:
        self.before_change()
        done = piko(*words, *node.control)
        outcome = Outcome(done.returncode == 0, done.stdout + done.stderr)
        return self.record(node, shown or " ".join(map(str, ("piko", *words))), outcome)

    def apply(self, node: Member, settings: dict[str, Any], *flags: str) -> Outcome:
        file = self.folder / f"apply-{node.host}.yaml"
        file.write_text(json.dumps(settings))
        return self.command(node, "server", "apply", "--yes", *flags, file, shown=" ".join(["apply", *flags, json.dumps(settings)]))

    def explain(self, node: Member, place: str) -> Any:
        url = f"tcp://{DOMAIN}:{place}" if place.isdigit() else f"https://{place}:{self.cluster.port}/"
        return Api(node.admin, self.key)("GET", f"explain?url={url}")

    def write_config(self, settings: dict[str, Any]) -> None:
        """The first node's own file."""
        gossip = {"cluster.gossip.bind_addr": "127.0.0.1:0"} if len(self.nodes) == 1 else {}
        self.cluster.config.write_text(json.dumps(settings | gossip))

    @contextlib.contextmanager
    def listing_as_revoked(self, node: Member, jti: str) -> Iterator[None]:
        file = node.state / "revoked.yaml"
        before = file.read_text()

        def write(text: str, is_listed: bool) -> None:
            file.with_suffix(".next").write_text(text)
            file.with_suffix(".next").replace(file)
            wait_until(lambda: (f'"{jti}"' in self.ask(node, "GET", "revocations").text) == is_listed, DEADLINE, every=0.2)

        self.history.append(f"list {jti} as revoked for a moment")
        write(before.replace("[]", "") + f"\n- {{jti: {jti}}}\n", True)
        yield
        write(before, False)

    def start(self, node: Member) -> None:
        self.history.append(f"start {node.host}")
        node.start(*(self.cluster.first_words if node is self.nodes[0] else ()))
        self.cluster.settle()

    def stop(self, node: Member) -> None:
        self.history.append(f"stop {node.host}")
        assert node.server.stop() == 0, node.server.tail()
        self.cluster.settle()

    def back_up(self, node: Member) -> None:
        self.history.append(f"back up {node.host}")
        succeeds("server", "backup", self.folder / "backup", *node.control)

    def restore(self, node: Member) -> None:
        self.history.append(f"restore {node.host}")
        shutil.rmtree(node.state)
        node.start("restore", self.folder / "backup", "--address", node.host, *node.flags)
        self.cluster.settle()

    @contextlib.contextmanager
    def partition(self) -> Iterator[None]:
        """No node hears of another meanwhile."""
        assert has_own_network, "partitions need enter_own_network()"

        def firewall(action: str) -> None:
            for protocol, *verdict in ("udp", "DROP"), ("tcp", "REJECT", "--reject-with", "tcp-reset"):
                namespaces.run("iptables", action, "INPUT", "-p", protocol, "--dport", self.cluster.gossip_port, "-j", *verdict)

        def is_alone(node: Member) -> bool:
            return sum(row["status"] == "active" for row in node.status("cluster/nodes")) == 1

        self.history.append("cut the network")
        firewall("-I")
        try:
            wait_until(lambda: all(map(is_alone, self.nodes)), DEADLINE, "the partition", 0.2)
            yield
        finally:
            firewall("-D")
        self.history.append("mend the network")
        self.cluster.settle()


has_own_network = False


def enter_own_network() -> None:
    """Gives this process its own loopback and firewall. Call it before any thread starts."""
    global has_own_network
    assert namespaces.LIBC.unshare(namespaces.CLONE_NEWNET) == 0, "a cluster with partitions needs root"
    namespaces.run("ip", "link", "set", "lo", "up")
    has_own_network = True
