"""Hosts and ports that agents claim. beta may claim the same hosts as acme, but comes too late."""

from peer.http1 import Connection

from ..agents import Agent
from ..checks import PATIENCE, Check, eventually
from ..feature import Feature, Probe
from ..visits import Visit, echo_stream, refused_tunnel
from .certificates import wait_for_certificates
from .tenants import TENANTS
from support.ports import free_port
from support.reload import command

ACTIVE, HELD = "shop.customer.test", "old.customer.test"


class Claims(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.ports = {tenant: free_port() for tenant in TENANTS}
        self.shop = site.services.http("acme/shop")
        self.queues = {tenant: site.services.tcp(f"{tenant}/queue") for tenant in TENANTS}
        self.count = 0

    def node_settings(self, address):
        return {"proxy": {"ports": [{"bind_addr": f"{address}:{port}", "route": "agents"} for port in self.ports.values()]}}

    def tenant_settings(self):
        return {tenant: {"claims": {"hosts": ["*"], "ports": [str(port)]}} for tenant, port in self.ports.items()}

    def listeners(self):
        own = {name: [{"endpoint_id": "queue", "protocol": "tcp", "addr": one, "port": "any"}] for name, one in self.queues.items()}
        own["acme"].append({"endpoint_id": "shop", "addr": self.shop, "hosts": [ACTIVE]})
        return own

    def claim(self, host):
        agent = Agent(self.site, "claimant", "acme", lambda: [{"endpoint_id": "stall", "addr": self.shop, "hosts": [host]}])
        agent.wait_connected()
        return agent

    def start(self):
        agent = self.claim(HELD)
        wait_for_certificates(self.site, [HELD, ACTIVE])
        agent.stop()

    def probes(self):
        rival = self.site.agent_token("beta", "rival")

        def steal(host):
            return lambda address: refused_tunnel(self.site, address, "beta", rival, 409, [("x-piko-offer", f"host={host}")])

        return [
            Probe("claimed host", Visit(self.site, "acme/shop", ACTIVE).served),
            *(Probe(f"claimed port of {tenant}", lambda address, tenant=tenant: self.claimed_port(tenant, address)) for tenant in TENANTS),
            *(Probe(f"rival for {host}", steal(host)) for host in (ACTIVE, HELD)),
        ]

    def claimed_port(self, tenant, address):
        with Connection((address, self.ports[tenant]), PATIENCE) as connection:
            echo_stream(connection, f"{tenant}/queue")

    def actions(self):
        return [self.claim_new_host]

    def claim_new_host(self):
        """The CA holds back its validation, so the order for the host is in progress while a node changes."""
        site = self.site
        self.count += 1
        host = f"www.customer{self.count}.test"
        site.authority.validates.clear()
        agent = self.claim(host)
        eventually(Check.LOSS, lambda: host not in site.authority.ordered() and f"no order for {host}")
        yield
        site.authority.validates.set()
        wait_for_certificates(site, [host])
        for address in site.nodes:
            Visit(site, "acme/shop", host).served(address)
        agent.stop()
        node = next(iter(site.nodes.values()))
        eventually(Check.LOSS, lambda: (result := command(node, "release", "--host", host))[0] and result[1])

    def stored(self):
        tables = [self.site.status(address, "routes") for address in self.site.nodes]
        return [{row["name"]: (row["tenant"], row["endpoint"]) for row in rows} for rows in tables]
