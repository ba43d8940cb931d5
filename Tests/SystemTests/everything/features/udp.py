"""A UDP port. Single datagrams may be lost, but a client that repeats itself gets its own tenant's answer."""

import functools

from support.udp import Client, Echo, udp_entry, udp_port

from ..checks import Check, eventually, require
from ..feature import Feature, Probe
from ..visits import STRANGER
from .tenants import TENANTS


class UDP(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.port = udp_port()
        self.services = {tenant: Echo(prefix=tenant.encode()) for tenant in TENANTS}
        # One flow for each node and source, because the agent keeps a socket for every flow.
        self.client = functools.cache(lambda address, source: Client(self.port, address, source))

    def node_settings(self, address):
        return {"proxy": {"ports": [udp_entry(self.port, address, endpoint_id="acme/game", access={"deny": [STRANGER]})]}}

    def listeners(self):
        return {tenant: [{"endpoint_id": "game", "protocol": "udp", "addr": echo.port}] for tenant, echo in self.services.items()}

    def probes(self):
        return [Probe("UDP port", self.visit, is_lasting=True)]

    def visit(self, address):
        def complaint():
            answer = self.client(address, "127.0.0.1").ask()
            require(answer in (None, b"acme"), Check.OWNER, f"an answer of {answer}")
            return answer is None and "no answer"

        stranger = self.client(address, STRANGER)
        stranger.ask()
        eventually(Check.LOSS, complaint)
        require(stranger.name not in self.services["acme"].sources, Check.GUARD, "a denied address reached the service")
