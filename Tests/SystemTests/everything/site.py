"""The installation under test: its files, nodes and agents. The features decide what the files say."""

import functools
import json
import signal
import ssl
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import abilities
from peer.http1 import request
from programs import BIN, Node, Program, kill

from .agents import Agent
from .checks import PATIENCE, Check, eventually, require
from .services import Services
from .visits import NamedAddress
from support.acme_ca import Authority
from support.ports import free_port
from support.reload import changed, configure
from support.tokens import bearer, token

# All nodes use the same port numbers, as they would on three machines.
ADDRESSES = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
WORKERS = 2
DAY = 86_400


def merged(first, second):
    """Joins two settings: maps by their keys, and lists end to end."""
    if isinstance(first, dict):
        return {**first, **{key: merged(first[key], value) if key in first else value for key, value in second.items()}}
    assert isinstance(first, list) or first == second, f"two features disagree: {first} and {second}"
    return first + second if isinstance(first, list) else first


def key(purpose):
    return f"the key of {purpose}, which is long enough to be accepted"


def replace(path, value):
    """Writes JSON so that no reader sees a part of it."""
    fresh = path.with_name(f"{path.name}.new")
    fresh.write_text(json.dumps(value))
    fresh.rename(path)


class Site:
    upstream_name = "agents.piko.test"

    def __init__(self, folder, findings, dice, build=BIN):
        self.folder, self.dice = folder, dice
        self.build = build  # of the programs that start from now on
        self.features, self.agents = [], {}
        self.nodes = dict.fromkeys(ADDRESSES)
        self.children = ["piko-worker"] * WORKERS  # of each supervisor; a feature adds the helpers that stay
        self.programs = []  # all that ever ran
        self.expected_errors = []  # patterns of the error lines that the run provokes
        self.backends = {address: dice.choice(abilities.backends()) for address in ADDRESSES}
        self.ports = SimpleNamespace(**{name: free_port() for name in ("proxy", "upstream", "admin", "gossip")})
        folder.chmod(0o755)
        for name in ("tenants", *ADDRESSES):
            (folder / name).mkdir()
        self.authority = Authority(folder)
        self.context = ssl.create_default_context(cafile=self.authority.file)
        self.services = Services(findings, folder, self.authority)
        self.certificate = self.services.certificate(self.upstream_name)
        self.admin_token = token(key("operators"), seconds=DAY, sub="operator")

    # ---- Addresses and tokens ----

    def proxy(self, address, name):
        return NamedAddress((address, self.ports.proxy), self.context, name)

    def upstream(self, address):
        return NamedAddress((address, self.ports.upstream), self.context, self.upstream_name)

    def agent_token(self, tenant, subject):
        return token(key(tenant), seconds=DAY, sub=subject, piko={"hosts": ["*"], "ports": ["any"]})

    def status(self, address, path):
        answer = request((address, self.ports.admin), "GET", f"/status/{path}", bearer(self.admin_token), host="admin", timeout=PATIENCE)
        assert answer.status == 200, answer
        return json.loads(answer.body)

    # ---- Files ----

    def gathered(self, part, start=None):
        return functools.reduce(merged, map(part, self.features), start or {})

    def config(self, address):
        gossip = {"secret_keys": [key("the cluster")], "interval": "300ms"}
        base = {
            "cluster": {"node_id": address, "join": [f"{other}:{self.ports.gossip}" for other in ADDRESSES], "gossip": gossip},
            "proxy": {"public_url": "https://*.piko.test", "reconnect_wait": "30s"},
            "upstream": {
                "tls": {"cert": self.certificate, "key": self.certificate},
                "tenants_dir": str(self.folder / "tenants"),
                "direct": {"idle_timeout": "2s"},
            },
            "admin": {"auth": {"hmac_secret_key": key("operators")}},
            "server": {"state_dir": str(self.folder / address)},
            "trusted_proxies": ["none"],
        }
        return json.dumps(self.gathered(lambda feature: feature.node_settings(address), base))

    def write_tenants(self):
        for tenant, settings in self.gathered(lambda feature: feature.tenant_settings()).items():
            base = {"auth": {"hmac_secret_key": key(tenant)}, "domains": [f"{tenant}.test"]}
            replace(self.folder / "tenants" / f"{tenant}.yaml", merged(base, settings))

    def reload(self):
        for address, node in self.nodes.items():
            configure(node, self.config(address))
            changed(node, "reload")

    # ---- Processes ----

    def launch(self, name, *words):
        self.programs.append(Program([self.build / "piko", *words], name=name, environment={"XDG_STATE_HOME": str(self.folder)}))
        return self.programs[-1]

    def start_nodes(self, *addresses):
        ports = self.ports
        for address in addresses:
            node = Node(
                self.backends[address], WORKERS, config=self.config(address), host=address, gossip=f"{address}:{ports.gossip}",
                ports=(ports.proxy, ports.upstream, ports.admin), command=lambda _, *words: [self.build / "piko", *words], wait=False,
            )
            node.name, self.nodes[address] = f"node-{address}", node
            self.programs.append(node)
        for address in addresses:
            self.nodes[address].wait_log("server ready", PATIENCE)
            self.nodes[address].wait_ready()
        eventually(Check.LOSS, self.missing_nodes)

    def stop_node(self, address):
        status = self.nodes[address].stop(timeout=2 * PATIENCE)
        require(status == 0, Check.CRASH, f"the node at {address} ended with {status}")

    def stop_all(self):
        with ThreadPoolExecutor() as pool:
            list(pool.map(Agent.stop, self.agents.values()))
            list(pool.map(self.stop_node, self.nodes))

    def start_agents(self):
        def listeners(tenant):
            return self.gathered(lambda feature: feature.listeners())[tenant]

        for tenant in self.gathered(lambda feature: feature.listeners()):
            self.agents[tenant] = Agent(self, tenant, tenant, functools.partial(listeners, tenant))
        for agent in self.agents.values():
            agent.wait_connected()

    def missing_nodes(self):
        for address in self.nodes:
            seen = {one["id"]: one["status"] for one in self.status(address, "cluster/nodes")}
            if seen != dict.fromkeys(ADDRESSES, "active"):
                return f"{address} sees {seen}"

    def endpoints(self, address):
        """All that have an agent, as one node knows them."""
        return {name for other in self.nodes for name in self.status(address, f"cluster/nodes/{other}")["endpoints"] or {}}

    def missing_endpoints(self):
        wanted = {name for agent in self.agents.values() for name in agent.endpoints()}
        for address in self.nodes:
            if missing := wanted - self.endpoints(address):
                return f"{address} knows no agent for {sorted(missing)}"

    def close(self):
        """Kills whatever still runs, and writes the logs."""
        for number, program in enumerate(self.programs):
            if program in Program.living:
                for pid in program.family - set(program.children()):
                    kill(pid, signal.SIGKILL)  # an agent's successor, which is nobody's child
                program.kill()
            (self.folder / f"{program.name}.{number}.log").write_text(program.log + "\n")
        self.services.stop()
        self.authority.close()
