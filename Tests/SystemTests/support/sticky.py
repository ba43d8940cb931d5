"""Three nodes behind load balancers that keep no client and no agent at a node."""

import contextlib
import json

import pytest

from clusters import Balancer, status, wait_all_active
from peer import agent as agents
from peer.http1 import request, response, wait_until
from peer.secure import connect_flags
from programs import BIN, SLOW
from support.reload import changed, command
from support.tenants import KEYS
from support.tokens import token

DEADLINE = 30 * SLOW
ENDPOINT = "shop"


def listener_notes(node, other, kind="listener"):
    return [entry for entry in status(node, f"gossip/nodes/{other.id}")["Entries"] if f"//{kind} " in json.dumps(entry)]


class BalancedCluster(contextlib.ExitStack):
    """The endpoint `shop` has affinity by a rule: the operator's, or the tenant's. Clients state their address in X-Forwarded-For."""

    def __init__(self, clusters, peers, program, affinity, tenant=None, programs=BIN, **proxy):
        super().__init__()
        self.clusters, self.program, self.tenant = clusters, program, tenant
        rules = {"endpoints": [{"match": ENDPOINT, "affinity": affinity}]}
        if tenant:
            rules = {"upstream": {"tenants": [{"id": tenant, "auth": {"hmac_secret_key": KEYS[tenant]}, "public": True, **rules}]}}
        config = {"trusted_proxies": ["127.0.0.1/32"], "cluster.gossip.secret_keys": ["the key of the cluster"], "proxy": proxy}
        self.options = {"config": json.dumps({**config, **rules}), "workers": 2, "arguments": ["--grace-period", "2s"]}
        self.options["command"] = lambda _, *words: [programs / "piko", *words]
        self.nodes = clusters.start(3, **self.options)
        self.front = self.enter_context(contextlib.closing(Balancer(peers, [node.proxy for node in self.nodes])))
        self.back = self.enter_context(contextlib.closing(Balancer(peers, [node.upstream for node in self.nodes])))
        self.headers = {"x-piko-endpoint": ENDPOINT, **({"x-piko-tenant-id": tenant} if tenant else {})}

    def agent(self, port, *flags, at=None):
        flags = [*connect_flags(at.upstream if at else self.back.address), "--grace-period", "1s", *flags]
        if self.tenant:
            flags += ["--connect.tenant-id", self.tenant, "--connect.token", token(KEYS[self.tenant])]
        agent = self.program("agent", "http", ENDPOINT, port, *flags)
        agent.wait_log("^connected$")
        return agent

    def wait_listeners(self, count):
        def known():
            return [sum(len(listener_notes(node, other)) for other in self.nodes) for node in self.nodes]

        wait_until(lambda: set(known()) == {count}, DEADLINE, lambda: f"{count} notes at each node, not {known()}", 0.1)

    def use(self, nodes):
        """What the balancers' health checks would do."""
        self.front.targets = [node.proxy for node in nodes]
        self.back.targets = [node.upstream for node in nodes]

    def upgrade(self, node):
        changed(node, "upgrade")

    def drain(self, node):
        others = [other for other in self.nodes if other is not node]
        self.use(others)
        assert command(node, "drain")[0] == 0
        wait_until(lambda: not listener_notes(node, node), DEADLINE, "the agents to leave", 0.1)
        assert command(node, "drain", "--off")[0] == 0
        self.use(self.nodes)

    def restart(self, node):
        others = [other for other in self.nodes if other is not node]
        self.use(others)
        assert node.stop() == 0
        self.nodes[self.nodes.index(node)] = self.clusters.node(join=others, id=node.id, **self.options)
        wait_all_active(self.nodes)
        self.use(self.nodes)

    def disturb(self, check):
        """Upgrades, drains and restarts each node, and calls `check` after each step."""
        for step in self.upgrade, self.drain, self.restart:
            for index in range(len(self.nodes)):
                step(self.nodes[index])
                check()


class Client:
    """Has an address and a cookie jar, and opens a connection for each request."""

    def __init__(self, number, headers):
        self.headers = {**headers, "X-Forwarded-For": f"198.51.100.{number}"}

    def ask(self, address, method="GET"):
        body = b"call" * (method == "POST")
        return self.take(request(address, method, headers=list(self.headers.items()), body=body, timeout=DEADLINE))

    def take(self, answer):
        if answer.has("set-cookie"):
            self.headers["Cookie"] = answer.get("set-cookie").split(";")[0]
        return answer.body.decode() if answer.status == 200 else f"{answer.status} {answer.get('x-piko-cause')}"


class Replicas:
    """Services that answer with their names."""

    def __init__(self, service):
        self.service, self.sick = service, set()

    def port(self, name):
        def answer(seen):
            return response(503 if "/health" in seen.start and name in self.sick else 200, body=name.encode())

        return self.service(agents.Recorder(answer)).port


@pytest.fixture
def replicas(service):
    return Replicas(service)


@pytest.fixture
def site(clusters, peers, program):
    with contextlib.ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(BalancedCluster(clusters, peers, program, *arguments, **options))


def clients_of(names, site):
    """Two clients for each replica, with its name."""
    found = {}
    for number in range(1, 200):
        client = Client(number, site.headers)
        name = client.ask(site.front.address)
        assert name in names
        if list(found.values()).count(name) < 2:
            found[client] = name
        if len(found) == 2 * len(names):
            return found
    raise AssertionError(f"some replicas get no clients: {list(found.values())}")


def answers(client, nodes):
    return {client.ask(node.proxy, method) for node in nodes for method in ("GET", "POST")}
