"""Three nodes behind load balancers that keep no client and no agent at a node."""

import contextlib
import json

from clusters import Balancer, status, wait_all_active
from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import SLOW
from support.reload import changed, command
from support.tenants import KEYS
from support.tokens import token

DEADLINE = 30 * SLOW
ENDPOINT = "shop"


def listener_notes(node, other):
    return [entry for entry in status(node, f"gossip/nodes/{other.id}")["Entries"] if "//listener" in json.dumps(entry)]


class BalancedCluster(contextlib.ExitStack):
    """The endpoint `shop` has affinity by a rule: the operator's, or the tenant's. Clients state their address in X-Forwarded-For."""

    def __init__(self, clusters, peers, program, affinity, tenant=None, **proxy):
        super().__init__()
        self.clusters, self.program, self.tenant = clusters, program, tenant
        rules = {"endpoints": [{"match": ENDPOINT, "affinity": affinity}]}
        if tenant:
            rules = {"upstream": {"tenants": [{"id": tenant, "auth": {"hmac_secret_key": KEYS[tenant]}, "public": True, **rules}]}}
        config = {"trusted_proxies": ["127.0.0.1/32"], "cluster.gossip.secret_keys": ["the key of the cluster"], "proxy": proxy}
        self.options = {"config": json.dumps({**config, **rules}), "workers": 2, "arguments": ["--grace-period", "2s"]}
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
