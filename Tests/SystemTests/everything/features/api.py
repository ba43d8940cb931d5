"""A tenant that comes through the API. Each change goes to a random node."""

from collections.abc import Callable, Iterator

from ..agents import Agent
from ..feature import Feature, Probe
from ..gate import Gate
from ..site import ADDRESSES, Site, key
from ..visits import Visit
from support.api import Api, new_key

TENANT = "stored"


class StoredTenant(Feature):
    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.suspension = Gate(Visit(site, f"{TENANT}/web"), 403)
        self.key = ""

    def api(self, address: str) -> Api:
        return Api((address, self.site.ports.admin), self.key)

    def start(self) -> None:
        site = self.site
        self.key = new_key(site.nodes[ADDRESSES[0]].control_socket)
        settings = {"auth": {"hmac_secret_key": key(TENANT)}, "domains": [f"{TENANT}.test"], "public": True}
        self.api(ADDRESSES[1])("PUT", f"tenants/{TENANT}", settings)
        listeners = [{"endpoint_id": "web", "addr": site.services.http(f"{TENANT}/web")}]
        site.agents[TENANT] = Agent(site, TENANT, TENANT, lambda: listeners)
        site.agents[TENANT].wait_connected()

    def probes(self) -> list[Probe]:
        return [Probe("stored tenant", self.suspension.probe)]

    def actions(self) -> list[Callable[[], Iterator[None]]]:
        return [self.suspend_stored_tenant]

    def write(self) -> None:
        self.api(self.site.dice.choice(ADDRESSES))("PATCH", f"tenants/{TENANT}", {"suspended": self.suspension.is_closed})

    def suspend_stored_tenant(self) -> Iterator[None]:
        self.suspension.switch(True, self.write)
        yield
        self.suspension.switch(False, self.write)

    def stored(self) -> list[str]:
        return [self.api(address)("GET", f"tenants/{TENANT}")["id"] for address in ADDRESSES]
