"""A cluster with a domain and TLS, and the ways in which settings reach its nodes and agents."""

import contextlib
import enum
import json
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from urllib.parse import quote

import yaml

from peer.background import Background
from peer.http1 import wait_until
from programs import BIN, Program
from support import logins
from support.api import Api, new_key
from support.joined import DEADLINE, DOMAIN, JoinedCluster

from .visits import start_service

WORKERS = 2
# A stop waits for the open streams of a test.
GRACE = ["--grace-period", "10m"]
# They stay, because a program ends with the thread that has started it.
threads = ThreadPoolExecutor(24)


class Source(enum.Enum):
    """Where the server's settings come from. Users, tenants and `piko rules` are always records."""

    FILES = "files"
    RECORDS = "records"


class Settings:
    """Everything that the promises ask for. Empty lists are written too, so that they replace earlier values."""

    def __init__(self, site):
        self.server = {"endpoints": [], "proxy.routes": [], "proxy.ports": [], "proxy.access.deny": []}
        self.server |= {"proxy.affinity": "off", "proxy.timeout": "auto"}
        self.users = {}
        self.tenants = {}
        self.rules = {}  # of `piko rules`, by pattern
        self.agents = {owner: {"listeners": [], "connect": {"urls": [site.url(site.home)]}} for owner in site.owners}
        for owner in site.owners:
            owner.introduce(self)

    def add_port(self, number, **keys):
        self.server["proxy.ports"].append({"bind_addr": f"this-node:{number}", **keys})


def replace_file(path, text):
    fresh = path.parent / f".{path.name}.new"
    fresh.write_text(text)
    fresh.replace(path)


def changes(old, new):
    return [(name, value) for name, value in new.items() if old.get(name) != value]


def in_parallel(function, items):
    futures = [threads.submit(function, item) for item in items]
    wait(futures)
    return [future.result() for future in futures]


class Site:
    """Agents connect to `home`. Visitors also enter at `far`, which is the newest node. Only a drain uses `edge`."""

    def __init__(self, folder, source):
        self.folder = folder
        self.source = source
        self.owners = []
        self.peers = Background()
        self.services = []
        self.provider = logins.Provider()
        self.provider_lock = threading.Lock()
        self.revoked_ids = []  # in the revocation list of `home`
        self.cluster = None
        self.at_close = contextlib.ExitStack()

    def start(self):
        login = {"host": f"login.{DOMAIN}", "keys": [logins.KEY], "providers": [logins.entry(self.provider)]}
        # Without its own CAs, each reload would read all those of the system.
        proxy = {"tls": {"client": {"root_cas": str(self.folder / "root.pem")}}, "access_log": {"disable": True}}
        self.cluster = JoinedCluster(self.folder, *GRACE, config={"login": login, "proxy": proxy}, workers=WORKERS)
        self.home = self.cluster.nodes[0]
        self.home.words = self.cluster.first_words
        self.home.file = self.cluster.config
        self.published = Settings(self)
        self.admin = Api(self.home.admin, new_key(self.home.control[1]))
        self.edge = self.cluster.machine()
        self.join(self.edge)
        self.far = self.spare = self.join(self.cluster.machine())

    def close(self):
        in_parallel(lambda owner: owner.kill_agent(), self.owners)
        for server in self.services:
            self.peers.loop.call_soon_threadsafe(server.close)
        self.peers.stop()
        self.provider.stop()
        self.at_close.close()
        if self.cluster:
            self.cluster.close()

    @property
    def nodes(self):
        return self.cluster.running

    @property
    def entrances(self):
        return [self.home, self.far]

    def url(self, node):
        return f"https://{node.host}:{self.cluster.port}"

    def service(self, name):
        """The port of a new service."""
        self.services.append(self.peers.call(start_service(name)))
        return self.services[-1].sockets[0].getsockname()[1]

    def api(self, method, path, body=None, also=()):
        """A busy node may confirm a change too late (202), which the checks wait for anyway. `also` lists further statuses."""

        def answer_unless_busy():
            answer = self.admin.send(method, path, body)
            return answer.status not in (429, 503) and answer

        answer = wait_until(answer_unless_busy, DEADLINE, f"{method} {path}", 0.2)
        assert answer.status in (200, 201, 202, *also), f"{method} {path}: {answer.status} {answer.body}"
        return json.loads(answer.body)

    def command(self, node, *words):
        done = node.run(*words)
        assert done.returncode == 0, f"piko server {words} at {node.host}: {done.stdout}{done.stderr}"

    # ---- Nodes ----

    def set_up(self, node, *words):
        """Runs `join` or `restore` on an empty machine. Its own settings are then in its state folder."""
        shutil.rmtree(node.state, ignore_errors=True)
        node.start(*words, "--address", node.host, *node.flags, *GRACE)
        node.file = node.state / "node.yaml"
        node.words = ["--server.state-dir", node.state]

    def join(self, node):
        self.set_up(node, *self.home.invite_node())
        if self.source is Source.FILES:
            self.write_file(node)
            self.command(node, "reload")
        self.settle()
        return node

    def start_nodes(self, nodes):
        for node in nodes:
            node.server = Program([BIN / "piko", "server", *node.words], name=f"node {node.host}")
        for node in nodes:
            node.server.wait_log("server ready", DEADLINE)
            node.id = node.server.wait_log("this node in its cluster")["node-id"]
        self.settle()

    def settle(self):
        """Waits until the running nodes know each other, and serve. A drained node is never ready."""

        def has_settled(node):
            known = {row["id"] for row in node.status("cluster/nodes") if row["status"] in ("active", "draining")}
            return known >= {other.id for other in self.nodes} and (node is self.edge or node.ask_admin("/ready").status == 200)

        wait_until(lambda: all(map(has_settled, self.nodes)), DEADLINE, "the nodes to find each other", 0.1)

    def forget(self, node):
        """Checks the log of a node that has ended."""
        node.server.kill()
        node.server.check_log()

    # ---- Settings ----

    def own_settings(self, node):
        return yaml.safe_load(node.file.read_text())

    def change_own_settings(self, node, settings):
        replace_file(node.file, json.dumps(self.own_settings(node) | settings).replace("this-node", node.host))

    def revocation_list(self, node):
        return node.state / self.own_settings(node).get("server.revoked_tokens_file", "revoked.yaml")

    def write_file(self, node):
        self.change_own_settings(node, self.published.server)

    def publish(self, settings, at_start=False):
        """Passes on what has changed. With `at_start`, the nodes are down while their files change."""
        old, self.published = self.published, settings
        # Before the users, whose grants may name a tenant.
        for name, tenant in changes(old.tenants, settings.tenants):
            self.api("PUT", f"tenants/{name}", tenant)
        for name, user in changes(old.users, settings.users):
            self.api("PUT", f"users/{name}", user)
        if self.source is Source.FILES:
            self.publish_files(old, at_start)
        else:
            self.apply_shared_settings(old)
        for pattern, rule in changes(old.rules, settings.rules):
            self.api("PUT", f"rules/{quote(pattern, safe='')}", rule)
        for pattern in old.rules.keys() - settings.rules.keys():
            self.api("DELETE", f"rules/{quote(pattern, safe='')}")
        in_parallel(lambda owner: owner.configure_agent(settings.agents[owner]), self.owners)

    def publish_files(self, old, at_start):
        nodes = self.nodes
        if at_start:
            assert in_parallel(lambda node: node.server.stop(), nodes) == [0] * len(nodes)
        for node in nodes:
            self.write_file(node)
        if at_start:
            self.start_nodes(nodes)
        elif old.server != self.published.server:
            in_parallel(lambda node: self.command(node, "reload"), nodes)

    def apply_shared_settings(self, old):
        if old.server != self.published.server:
            replace_file(self.folder / "apply.yaml", json.dumps(self.published.server))
            # It fails if a busy node confirms too late. The second time, it only waits for that.
            words = ["apply", "--yes", self.folder / "apply.yaml"]
            if self.spare.run(*words).returncode != 0:
                self.command(self.spare, *words)
