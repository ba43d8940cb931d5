"""A fleet for tests: its keys, nodes and devices, and `piko fleet`."""

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from peer.http1 import request, wait_until
from peer.secure import connect_flags
from programs import BIN, SLOW
from support.reload import changed, configure

CLUSTER_KEY = ["--cluster.gossip.secret-keys", "the key of the cluster, which is long enough"]


def piko(*words: object, timeout: int = 120) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(BIN / "piko"), *map(str, words)], capture_output=True, text=True, timeout=timeout * SLOW, check=False)


def checksum(data: bytes) -> int:
    value = 0xCBF29CE484222325
    for byte in data:
        value = (value ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return value


def store_devices(folders: list[Path], count: int) -> None:
    """Spreads offline devices over these state folders, in the stored format."""
    pages: dict[tuple[Path, int], list[bytes]] = {}
    for number in range(count):
        name = f"pump-{checksum(b'%d' % number):020d}"
        facts = {"name": name, "enrolled": True, "version": "piko/1.0.0", "address": "192.0.2.17:40000", "jti": "image-1",
                 "host": f"pump{number}", "labels": {"site": f"site-{number % 100}"}, "allows": ["listeners"],
                 "config": "0123456789ab", "order": None, "endpoints": [name]}
        line = f"{name}\tdevice image-1\t1700000000\t{json.dumps(facts, separators=(',', ':'))}".encode()
        pages.setdefault((folders[number % len(folders)], checksum(name.encode()) % 65_521 % 16), []).append(b"%d\t%s\n" % (checksum(line), line))
    for (folder, page), lines in pages.items():
        folder.mkdir(0o700, parents=True, exist_ok=True)
        (folder / f"devices-{page}").write_bytes(b"piko devices 1\n" + b"".join(lines))


def output(*words: object) -> str:
    done = piko(*words)
    assert done.returncode == 0, done.stderr
    return done.stdout


class Fleet:
    """Keeps its files in `folder`. `clusters` and `program` are the fixtures."""

    def __init__(self, folder: Path, clusters: Any, program: Any) -> None:
        self.folder, self.clusters, self.program = folder, clusters, program
        self.nodes: list[Any] = []
        self.settings = {"keys": "old", "ttl": "1h", "more": ""}
        for name in ("old", "new", "admin"):
            (folder / f"{name}.key").write_text(output("token", "key"))
        self.admin = output("token", "create", "--key-file", folder / "admin.key", "--sub", "ada").strip()
        self.made_key = ""
        self.enrolment = self.enrolment_token("image-1")
        self.revoke()

    def enrolment_token(self, jti: str, *flags: str, key: str = "old") -> Path:
        path = self.folder / f"{jti}.token"
        path.write_text(output("fleet", "key", "--key-file", self.folder / f"{key}.key", "--prefix", "pump", "--jti", jti, *flags))
        return path

    def revoke(self, **entry: str) -> None:
        (self.folder / "revoked.new").write_text(json.dumps([entry] if entry else []))
        (self.folder / "revoked.new").replace(self.folder / "revoked")

    def config(self, number: int) -> str:
        (self.folder / f"node{number}").mkdir(exist_ok=True)
        keys = ", ".join(f"{self.folder}/{name}.key" for name in self.settings["keys"].split())
        return (
            f"fleet: {{key_file: [{keys}], token_ttl: {self.settings['ttl']}}}\n"
            f"server: {{state_dir: {self.folder}/node{number}, revoked_tokens_file: {self.folder}/revoked}}\n"
            f"admin: {{auth: {{hmac_secret_key_file: {self.folder}/admin.key}}}}\n"
            f"proxy: {{reconnect_wait: 0s, access_log: {{disable: true}}}}\n{self.settings['more']}"
        )

    def start(self, count: int = 1, workers: int = 1, **settings: str) -> list[Any]:
        self.settings.update(settings)
        self.nodes, self.made_key = [], ""
        for number in range(count):
            node = self.clusters.node(join=self.nodes[:1], config=self.config(number), arguments=CLUSTER_KEY, workers=workers)
            self.nodes.append(node)
        for node in self.nodes:
            wait_until(lambda node=node: sum(one["status"] == "active" for one in self.get(node, "cluster/nodes")) == count, 20 * SLOW)
        return self.nodes

    def reload(self, **settings: str) -> None:
        self.settings.update(settings)
        for number, node in enumerate(self.nodes):
            configure(node, self.config(number))
            changed(node, "reload")

    def ask(self, node: Any, target: str) -> bytes:
        return bytes(request(node.admin, target=target, host="admin", headers=[("Authorization", f"Bearer {self.admin}")]).body)

    def get(self, node: Any, path: str) -> Any:
        return json.loads(self.ask(node, f"/status/{path}"))

    def count(self, name: str) -> float:
        """The sum of a metric over all nodes."""
        lines = [line for node in self.nodes for line in self.ask(node, "/metrics").decode().splitlines()]
        return sum(float(line.split()[-1]) for line in lines if line.startswith(f"{name} "))

    def device(
        self, state: str, port: int | str, *flags: object, node: int = 0, kind: str = "http", wait: bool = True, **options: Any
    ) -> Any:
        """Starts an agent. Its `device` is its name."""
        agent = self.program(
            "agent", kind, "{device}", port, *connect_flags(self.nodes[node].upstream), "--enrol.token-file", self.enrolment,
            "--state-dir", self.folder / state, "--access-log.disable", *flags, **options)
        agent.device = agent.wait_log("starting listener")["endpoint-id"]
        if wait:
            agent.wait_log("connected")
        return agent

    def deploy_key(self) -> str:
        self.made_key = self.made_key or output("server", "admin-key", "ada", "--deploy", "--server.control-socket", self.nodes[0].control_socket)
        return self.made_key.strip()

    def command(self, *words: object, token: str | None = None) -> subprocess.CompletedProcess[str]:
        address = self.nodes[0].admin
        credential = token or (self.admin if words[0] in ("list", "show") else self.deploy_key())
        return piko("fleet", *words, "--server.url", f"http://{address[0]}:{address[1]}", "--server.token", credential)

    def listed(self, *flags: str) -> dict[str, Any]:
        done = self.command("list", "--output", "json", *flags)
        assert done.returncode == 0, done.stderr
        return {row["name"]: row for row in json.loads(done.stdout)}

    def wait_reported(self, count: int) -> None:
        """Waits until this many online devices have told their node about themselves."""
        wait_until(lambda: sum(bool(row["host"]) for row in self.listed("--status", "online").values()) == count, 30 * SLOW, every=0.1)

    def apply(self, listeners: list[dict[str, Any]], *flags: str) -> tuple[int, dict[str, Any]]:
        """Returns the exit status and each device's row."""
        (self.folder / "listeners.yaml").write_text(json.dumps({"listeners": listeners}))
        done = self.command("apply", self.folder / "listeners.yaml", "--output", "json", *flags)
        assert done.stdout, done.stderr
        return done.returncode, {row["device"]: row for row in json.loads(done.stdout)}

    def fetch(self, endpoint: str, node: int = 0, tenant: str = "") -> bytes | int:
        """The body of the endpoint's answer, or the status of a failure."""
        headers = [("x-piko-endpoint", endpoint)] + ([("x-piko-tenant-id", tenant)] if tenant else [])
        answer = request(self.nodes[node].proxy, host="localhost", headers=headers)
        return bytes(answer.body) if answer.status == 200 else int(answer.status)


@pytest.fixture
def fleet(tmp_path, clusters, program):
    return Fleet(tmp_path, clusters, program)


@pytest.fixture
def web(service):
    return service().port
