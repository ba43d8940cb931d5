"""Routes of the operator and of a tenant. One host leads to two tenants."""

from ..checks import Check, require
from ..feature import Feature, Probe
from ..visits import Visit

SHARED, OWN = "www.shared.test", "www.brand.test"


class Routes(Feature):
    def node_settings(self, address):
        api = {"host": SHARED, "path": "/api", "endpoint_id": "beta/web", "strip_path": True}
        return {"proxy": {"routes": [{"host": SHARED, "endpoint_id": "acme/web"}, api]}}

    def tenant_settings(self):
        return {"beta": {"routes": [{"host": OWN, "endpoint_id": "web"}]}}

    def probes(self):
        misleading = [("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]
        ambiguous = Visit(self.site, "acme/web", SHARED, "/api/../admin")
        return [
            Probe("host route", Visit(self.site, "acme/web", SHARED, "/apiary").served),
            Probe("path route", self.path_route),
            Probe("tenant's route", Visit(self.site, "beta/web", OWN, headers=misleading).served),
            Probe("ambiguous path", lambda address: ambiguous.refused(address, 400)),
        ]

    def path_route(self, address):
        target = Visit(self.site, "beta/web", SHARED, "/api/v1").served(address).get("seen-target")
        require(target == "/v1", Check.OWNER, f"the service got the path {target}")
