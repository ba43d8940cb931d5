"""Address lists and header rules, of the operator and of a tenant."""

from ..checks import Check, require
from ..feature import Feature, Probe
from ..gate import Gate
from ..visits import STRANGER, Visit

DENY = {"access": {"deny": [STRANGER]}}


class Rules(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.services = {name: site.services.http(f"beta/{name}") for name in ("office", "operators", "tenants")}
        self.operators, self.tenants = (Gate(Visit(site, f"beta/{name}", source=STRANGER), 403) for name in ("operators", "tenants"))
        self.office = {"match": "beta/office", **DENY}

    def node_settings(self, address):
        headers = {"request_headers": {"set": {"X-Operator": "a, b=c"}, "remove": ["X-Debug"]}}
        return {"endpoints": [{**self.office, **headers}] + [{"match": "beta/operators", **DENY}] * self.operators.is_closed}

    def tenant_settings(self):
        office = {"match": "office", "request_headers": {"set": {"X-Tenant": "beta"}}, "response_headers": {"remove": ["X-Internal"]}}
        return {"beta": {"endpoints": [office] + [{"match": "tenants", **DENY}] * self.tenants.is_closed}}

    def listeners(self):
        return {"beta": [{"endpoint_id": name, "addr": address} for name, address in self.services.items()]}

    def probes(self):
        forged = Visit(self.site, "beta/office", headers=[("X-Forwarded-For", "127.0.0.1")], source=STRANGER)
        by_header = Visit(self.site, "beta/office", "web.beta.test", headers=[("x-piko-endpoint", "office")], source=STRANGER)
        return [
            Probe("header rules", self.header_rules),
            Probe("denied address", lambda address: forged.refused(address, 403)),
            Probe("denied address, endpoint by header", lambda address: by_header.refused(address, 403)),
            Probe("operator's changing rule", self.operators.probe),
            Probe("tenant's changing rule", self.tenants.probe),
        ]

    def header_rules(self, address):
        answer = Visit(self.site, "beta/office", headers=[("X-Operator", "forged"), ("X-Debug", "1")]).served(address)
        found = [answer.all(name) for name in ("seen-x-operator", "seen-x-tenant", "seen-x-debug", "x-internal")]
        require(found == [["a, b=c"], ["beta"], [], []], Check.GUARD, f"the header rules left {answer.headers}")

    def actions(self):
        return [self.change_operators_rule, self.change_tenants_rule]

    def change_operators_rule(self):
        self.operators.switch(not self.operators.is_closed, self.site.reload)

    def change_tenants_rule(self):
        self.tenants.switch(not self.tenants.is_closed, self.site.write_tenants)
