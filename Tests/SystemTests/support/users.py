"""A cluster with a domain, and what its invited users do."""

import json
import secrets
import socket
from collections.abc import Iterator
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

import pytest

import programs
from peer import http1
from peer.http1 import request, wait_until
from support.domain import DEADLINE, Site, certificate, piko
from support.tokens import bearer, token


class Member(Site):
    """One node. Its methods take whole invites."""

    def __init__(self, folder: Path, *flags: object) -> None:
        folder.mkdir(exist_ok=True)
        super().__init__(folder, "--proxy.access-log.disable", "--grace-period", "1s", *flags)

    def run_invite(self, *words: object) -> CompletedProcess[str]:
        return self.users("invite", *words)

    def users(self, *words: object) -> CompletedProcess[str]:
        done: CompletedProcess[str] = piko("users", *words, *self.control)
        return done

    def write_old_invite(self, name: str) -> str:
        """Stores a self-contained invite as earlier releases did, and returns its agent's token. The server must be stopped."""
        jti = f"{name}-{secrets.token_hex(6)}"
        (self.state / "invites").mkdir(exist_ok=True)
        with (self.state / "invites" / name).open("a") as file:
            file.write(f"{jti}\n")
        return str(token((self.state / "agents.key").read_text().strip(), endpoints=[name, f"{name}-*"], sub=name, jti=jti))

    def revoke(self, name: str) -> None:
        done = self.users("revoke", name)
        assert done.returncode == 0, done.stderr

    def change(self, name: str, **fields: object) -> int:
        """Returns the API's status."""
        return int(self.ask(command="api", method="PATCH", target=f"/api/v1/users/{name}", body=fields)["status"])

    def ask(self, **members: object) -> Any:
        with socket.socket(socket.AF_UNIX) as control:
            control.settimeout(DEADLINE)
            control.connect(str(self.control[1]))
            control.sendall(json.dumps(members).encode() + b"\n")
            with control.makefile() as lines:
                return json.loads(lines.readline())

    def status(self, path: str) -> Any:
        return json.loads(request(programs.address_of(self.ready["admin_addr"]), target=f"/status/{path}", host="localhost").body)

    def claims(self) -> dict[str, str]:
        return {row["name"]: row["endpoint"] for row in self.status("routes") if row["type"] != "route"}

    def admits(self, invite: str, endpoint: str) -> bool:
        """Whether an agent could serve the endpoint. The server checks the token before it misses the WebSocket headers."""
        address, headers = programs.secure(("localhost", self.port)), bearer(invite.split("~", maxsplit=1)[0])
        return request(address, "GET", f"/piko/v1/upstream/{endpoint}", headers, host="localhost", timeout=DEADLINE).status in (400, 426)

    def agent_flags(self) -> list[object]:
        return ["--connect.url", self.url, "--connect.tls.root-cas", certificate() / "cert", "--grace-period", "1s", "--access-log.disable"]

    def agent(self, program: Any, invite: str, *words: object, wait: str = "^connected") -> Any:
        flags = [flag for flag in self.agent_flags() if words[0] != "udp" or flag != "--access-log.disable"]
        agent = program("agent", *words, *flags, "--connect.token", invite.split("~", maxsplit=1)[0])
        agent.wait_log(wait)
        return agent

    def stream(self, invite: str, endpoint: str) -> Any:
        """A raw connection to the endpoint, or None if the server refuses it."""
        client = http1.Connection(self.address, DEADLINE)
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1"), *bearer(invite.rsplit("~", maxsplit=1)[-1])]
        if client.request("GET", f"/_piko/v1/tcp/{endpoint}", upgrade, host="forward.localhost").status == 101:
            return client
        client.close()
        return None


class Team:
    """Starts nodes that share a cluster key."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.nodes: list[Member] = []

    def add(self, *flags: object) -> Member:
        shared = ["--cluster.gossip.secret-keys", "a key for the nodes of the test 0123456789"]
        shared += ["--proxy.tls.client.root-cas", str(certificate() / "cert"), "--proxy.tls.client.server-name", ""]
        if self.nodes:
            shared += ["--cluster.join", self.nodes[0].ready["gossip_addr"]]
        name = f"node{len(self.nodes)}"
        self.nodes.append(Member(self.folder / name, *shared, "--cluster.node-id", name, *flags))
        self.settle()
        return self.nodes[-1]

    def settle(self) -> None:
        def is_whole(node: Member) -> bool:
            is_ready = request(programs.address_of(node.ready["admin_addr"]), target="/ready", host="localhost").status == 200
            return is_ready and sum(one["status"] == "active" for one in node.status("cluster/nodes")) == len(self.nodes)

        wait_until(lambda: all(map(is_whole, self.nodes)), DEADLINE, "the cluster")

    def stop(self) -> None:
        for node in self.nodes:
            node.stop()


@pytest.fixture
def team(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Team]:
    one = Team(tmp_path_factory.mktemp("team"))
    yield one
    one.stop()
