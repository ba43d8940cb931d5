"""Tenants in files, with quotas. acme and beta use the same endpoint names, and other features build on these two."""

import contextlib

from ..feature import Feature, Probe
from ..gate import Gate
from ..site import key, replace
from ..visits import STRANGER, Visit, refused_tunnel

TENANTS = ("acme", "beta")


class Tenants(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.services = {tenant: site.services.http(f"{tenant}/web") for tenant in (*TENANTS, "guest")}
        self.suspension = Gate(Visit(site, "guest/web"), 403)
        self.max_request_rate = 1_000

    def tenant_settings(self):
        # The run stays below these quotas, unless ended streams or tunnels still count.
        limits = {"max_streams": 30, "max_tunnels": 50, "max_request_rate": self.max_request_rate, "max_byte_rate": 50_000_000}
        settings = {"public": True, "limits": limits, "proxy_access": {"deny": ["127.0.0.8"]}}
        return {**dict.fromkeys(TENANTS, settings), "guest": {"public": True, "suspended": self.suspension.is_closed}}

    def listeners(self):
        return {tenant: [{"endpoint_id": "web", "addr": address}] for tenant, address in self.services.items()}

    def probes(self):
        site = self.site
        by_header = Visit(site, "beta/web", "web.piko.test", headers=[("x-piko-tenant-id", "beta")], source=STRANGER)
        denied = Visit(site, "acme/web", source="127.0.0.8")
        return [
            *(Probe(f"{tenant} by domain", Visit(site, f"{tenant}/web").served) for tenant in TENANTS),
            Probe("tenant by header", by_header.served),
            Probe("tenant's access list", lambda address: denied.refused(address, 403)),
            Probe("another tenant's agent", lambda address: refused_tunnel(site, address, "acme", site.agent_token("beta", "spy"), 401)),
            Probe("suspension", self.suspension.probe),
        ]

    def actions(self):
        return [self.change_quotas, self.suspend_tenant]

    def change_quotas(self):
        self.max_request_rate += 1
        self.site.write_tenants()

    def suspend_tenant(self):
        self.suspension.switch(True, self.site.write_tenants)
        yield
        self.suspension.switch(False, self.site.write_tenants)

    @contextlib.contextmanager
    def across_restart(self):
        """A second file names acme's domain. Only the stored record says who owns it."""
        path = self.site.folder / "tenants" / "aardvark.yaml"
        replace(path, {"auth": {"hmac_secret_key": key("aardvark")}, "public": True, "domains": ["acme.test"]})
        self.site.expected_errors.append("aardvark")
        yield
        path.unlink()
