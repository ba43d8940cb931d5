"""Clients' tokens, their limits, and the revocation of clients and agents."""

import contextlib


from ..agents import Agent
from ..checks import Check, eventually
from ..feature import Feature, Probe
from ..gate import Gate
from ..site import DAY, key, replace
from ..visits import Visit, refused_tunnel
from support.tokens import bearer, token

TENANT = "private"


class Tokens(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.service, self.path = site.services.http(f"{TENANT}/web"), site.folder / "revoked.yaml"
        self.revoked = ["thief"]
        self.client = Gate(self.visit("client"), 401)
        self.write()

    def visit(self, subject, signer="clients", **piko):
        signed = token(key(signer), seconds=DAY, sub=subject, piko=piko)
        return Visit(self.site, f"{TENANT}/web", headers=bearer(signed, "x-piko-authorization"))

    def write(self):
        replace(self.path, [{"sub": subject, "tenant": TENANT} for subject in self.revoked + ["client"] * self.client.is_closed])

    def node_settings(self, address):
        return {"server": {"revoked_tokens_file": str(self.path)}}

    def tenant_settings(self):
        return {TENANT: {"proxy_auth": {"hmac_secret_key": key("clients")}}}

    def listeners(self):
        return {TENANT: [{"endpoint_id": "web", "addr": self.service}]}

    def probes(self):
        refusals = {
            "no token": (Visit(self.site, f"{TENANT}/web"), 401),
            "agent's token as a client's": (self.visit("ada", signer=TENANT), 401),
            "token for another endpoint": (self.visit("ada", endpoints=["other"]), 401),
            "token without quota": (self.visit("idle", limits={"max_streams": 0}), 429),
            "revoked client": (self.visit("thief"), 401),
        }
        thief = self.site.agent_token(TENANT, "thief")
        return [
            Probe("token with a quota", self.visit("ada", endpoints=["web"], limits={"max_streams": 5}).served),
            Probe("revocation", self.client.probe),
            Probe("revoked agent", lambda address: refused_tunnel(self.site, address, TENANT, thief, 401)),
            *(Probe(name, lambda address, case=case: case[0].refused(address, case[1])) for name, case in refusals.items()),
        ]

    def actions(self):
        return [self.revoke_client, self.revoke_agent]

    def revoke_client(self):
        self.client.switch(True, self.write)
        yield
        self.client.switch(False, self.write)

    def revoke_agent(self):
        """The agent's tunnel may be moving to a new worker or node when its token is revoked."""
        site, name = self.site, f"lost{len(self.revoked)}"
        agent = Agent(site, name, TENANT, lambda: [{"endpoint_id": name, "addr": self.service}])
        agent.wait_connected()
        yield
        site.expected_errors.append(f'"endpoint-id":"{name}"')
        self.revoked.append(name)
        self.write()
        eventually(Check.GUARD, lambda: any(f"{TENANT}/{name}" in site.endpoints(one) for one in site.nodes) and f"{name} has a tunnel")
        agent.stop()

    @contextlib.contextmanager
    def across_restart(self):
        """The list is damaged, so the nodes need their stored copies."""
        self.path.write_text("[{")
        self.site.expected_errors.append(self.path.name)
        yield
        self.write()
