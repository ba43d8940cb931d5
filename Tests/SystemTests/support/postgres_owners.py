"""Two nodes with two owners' databases, behind the ports at which a PostgreSQL cancel request names no endpoint."""

import json

from clusters import endpoints, wait_all_active
from peer.http1 import wait_until
from programs import SLOW
from support.certificates import port_tls
from support.ports import free_port
from support.tcp_ports import AGENT_KEY
from support.tokens import token

WAYS = ["sni", "proxy", "client_cas"]
DROPPED = "dropped a PostgreSQL cancel request"


class Site:
    """Each node has its own loopback address for `proxy.ports`. Their proxy ports have different numbers."""

    def __init__(self, clusters, real_agent, certificates, workers=4):
        self.clusters, self.real_agent, self.certificates, self.workers = clusters, real_agent, certificates, workers
        self.numbers = {"sni": free_port(), "client_cas": free_port()}
        self.nodes = []
        self.grow()
        self.grow()

    def grow(self, **options):
        host = f"127.0.0.{len(self.nodes) + 1}"
        folder = self.certificates
        tls = {"cert": f"{folder}/server.pem", "key": f"{folder}/server.key", "client_cas": f"{folder}/authority.pem"}
        ports = [
            {"bind_addr": f"{host}:{self.numbers['sni']}", "route": "sni", "tenants": "public"},
            {"bind_addr": f"{host}:{self.numbers['client_cas']}", "endpoint_id": "ada/db", "tls": tls},
        ]
        tenants = [
            {"id": name, "auth": {"hmac_secret_key": AGENT_KEY + name}, "public": True, "domains": [f"{name}.test"]}
            for name in ("ada", "bob")
        ]
        config = {"proxy": {"ports": ports, "tls": {"passthrough": True}}, "upstream": {"tenants": tenants}}
        flags = [*port_tls(folder, "proxy"), "--cluster.gossip.secret-keys", "the key of the cluster"]
        node = self.clusters.node(
            join=self.nodes[:1], workers=self.workers, ports=(free_port(), 0, 0), config=json.dumps(config), arguments=flags, **options
        )
        node.ways = {"proxy": tuple(node.proxy), **{way: (host, number) for way, number in self.numbers.items()}}
        self.nodes.append(node)
        wait_all_active(self.nodes)
        return node

    def expose(self, owner, name, port):
        """Clients reach it as NAME.OWNER.test."""
        first, second = self.nodes[:2]
        self.real_agent(first.upstream, "tls", name, port, "--connect.token", token(AGENT_KEY + owner), "--connect.tenant-id", owner)
        wait_until(lambda: f"{owner}/{name}" in endpoints(second, first.id), 20 * SLOW, "the route")
