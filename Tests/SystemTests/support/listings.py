"""A cluster in which every listing has something to show."""

import contextlib
import os
import shlex
from pathlib import Path

from peer.http1 import wait_until
from programs import BIN, Program
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster
from support.ports import free_port
from support.terminal import Terminal
from support.tokens import SECRET

WIDE_NOTE = "東京の開発チーム"

# Each listing, and a pattern for the answer that an operator runs it for. That answer must be visible in 80 columns.
LISTINGS = {
    "users list": r"ada +online +ada-blog",
    "users show ada": r"state: online",
    "tenants list": r"acme .*acme\.example\.com",
    "tenants show acme": r"acme\.example\.com",
    "tenants tokens acme": r"valid +agent +warehouse",
    "tenants usage acme": r"requests",
    "rules list": r"ada-wiki(?s:.*)203\.0\.113\.0/24",
    "explain ada-wiki": r"203\.0\.113\.0/24",
    "nodes list": r"active(?s:.*)active",
    "events": r"\d\d:\d\d:\d\d .*carol",
    "fleet list": r"pump-\S+ +online",
    "server admin-key": r"billing .*never",
    "server certificates": r"piko\.localhost +valid",
    "server info": r"serving",
    "server usage": r"acme +\d",
    "server status": r"2 active",
    "server status problems": r"endpoint bob-api(?s:.*)service",
    "server status endpoints": r"bob-api +failing(?s:.*)service",
    "server status failures": r"bob-api +service_unreachable",
    "server status node": r"Memory +[\d.]+ MB",
    "server status workers": r"ready .* MB",
    "server status ports": r"ada-db",
    "server status routes": r"www\.piko\.localhost.* ada-blog",
    "server status upstream endpoints": r"ada-blog +1",
    "server status upstream tunnels": r"ada-blog .*127\.0\.0\.\d",
    "server status upstream traffic": r"bob-api +[- ]*[1-9]",
    "server status cluster summary": r"active(?s:.*)active",
    "server status cluster nodes": r"active(?s:.*)active",
    "server status cluster node local": r"ada-blog +1",
    "server status gossip nodes": r"127\.0\.0\.2",
    "server status gossip node local": r"ada-blog",
    "server diagnose": r"ok +kernel",
    "agent diagnose": r"ok +TLS",
    "status": r"ada-blog +https://ada-blog\.piko\.localhost",
}


class Showcase:
    """Two nodes, three users, a tenant, a device and a failing endpoint. `cleanup` ends their programs."""

    def __init__(self, folder: Path, cleanup: contextlib.ExitStack) -> None:
        self.folder, self.cleanup = folder, cleanup
        self.cluster = JoinedCluster(folder, acme=True, workers=2)
        cleanup.callback(self.cluster.close)
        self.node = self.cluster.nodes[0]
        self.cluster.join()
        self.environment = {**os.environ, "XDG_CONFIG_HOME": str(folder / "config")}
        self.add_owners()
        self.start_agents()

    def add_owners(self) -> None:
        self.invites = {name: self.node.invite(name) for name in ("ada", "bob", "carol")}
        (self.folder / "fleet.key").write_text(SECRET)
        done = self.node.apply({"fleet.key_file": [str(self.folder / "fleet.key")], "proxy.routes": [f"www.{DOMAIN}=ada-blog"]})
        assert done.returncode == 0, done.stderr
        self.cluster.config.write_text(f"proxy.ports: [{{bind_addr: '127.0.0.1:{free_port()}', endpoint_id: ada-db}}]")
        self.run("server reload")
        self.run(f"users change bob --reach ada-db,pump-* --note {WIDE_NOTE}")
        self.run("users change carol --note 'Contractor until the end of March'")
        self.run("tenants put acme --domain acme.example.com --note 'Acme Logistics, contract 1142'")
        self.run("rules add ada-wiki --allow-ip 203.0.113.0/24,198.51.100.0/24,192.0.2.0/24 --require-token")
        self.run("server admin-key billing")

    def start_agents(self) -> None:
        listeners = [f"{{endpoint_id: ada-{name}, addr: {self.node.admin[1]}}}" for name in ("blog", "docs", "shop", "wiki")]
        listeners.append(f"{{endpoint_id: ada-db, protocol: tcp, addr: {self.node.admin[1]}}}")
        (self.folder / "ada.yaml").write_text(f"listeners: [{', '.join(listeners)}]")
        (self.folder / "enrol.token").write_text(self.run("fleet key --prefix pump"))
        self.agent(self.invites["ada"], "start", "--config.path", self.folder / "ada.yaml")
        self.agent(self.invites["bob"], "http", "bob-api", free_port())
        self.agent(self.run("tenants token acme --sub warehouse").strip(), "http", "web", self.node.admin[1], "--connect.tenant-id", "acme")
        enrolment = ["--enrol.token-file", self.folder / "enrol.token", "--state-dir", self.folder / "device"]
        self.agent("", "http", "{device}", self.node.admin[1], *enrolment)
        wait_until(lambda: len(self.node.status("upstream/endpoints")) == 8, DEADLINE, "all endpoints")
        wait_until(lambda: "pump-" in self.run("fleet list") and "acme" in self.run("server usage"), DEADLINE, "the reports", 0.5)
        self.fail_requests()
        login = [f"https://{DOMAIN}:{self.cluster.port}", "--token", self.invites["ada"], "--ca", self.cluster.ca.file]
        succeeds("login", *login, environment=self.environment)

    def agent(self, token: str, *words: object) -> None:
        agent = Program([BIN / "piko", "agent", *words, *self.node.agent_flags(token)], name="agent")
        self.cleanup.callback(agent.kill)
        agent.wait_log("^connected")

    def fail_requests(self) -> None:
        """Keeps bob-api failing for another minute."""
        for _ in range(3):
            self.node.wait_status("bob-api", 502)

    def words(self, line: str) -> list[str]:
        """The command with the flags that lead it to the first node, in every release."""
        words = shlex.split(line)
        if line.startswith(("server status", "server usage")):
            return [*words, "--server.url", f"http://127.0.0.1:{self.node.admin[1]}"]
        return words if words[0] in ("status", "agent") else [*words, *map(str, self.node.control)]

    def run(self, line: str) -> str:
        return str(succeeds(*self.words(line), environment=self.environment))

    def screen(self, line: str, columns: int) -> str:
        return str(Terminal(*self.words(line), columns=columns, env=self.environment).screen())
