"""Each row has an owner of its own, with the row's name."""

from support.domain import succeeds
from support.joined import DOMAIN
from support.tenants import import_tenants
from support.tokens import token

from .needs import INVITES, OPERATORS_TOKEN, TENANTS_TOKEN

DAY = 86_400
GRANTS = {"hosts": ["*"], "ports": ["any"]}


def client_key(tenant):
    return f"the key of the clients of {tenant}, which is long enough"


class Owner:
    tenant = None
    can_claim = True
    # The tokens that its services never get in `Authorization`: docs/tokens.md.
    withheld = (*INVITES, OPERATORS_TOKEN)

    def __init__(self, row):
        self.row = row
        self.site = row.site
        self.name = row.name
        self.stem = row.name  # of its endpoints' names
        self.domain = DOMAIN

    def register(self):
        """Returns the agent's settings."""
        raise NotImplementedError

    def suspend(self):
        raise NotImplementedError


class Operator(Owner):
    withheld = INVITES

    def register(self):
        return {"connect.token": token(self.site.key("agents"), seconds=DAY, sub=self.name, piko=GRANTS)}


class User(Owner):
    def register(self):
        agent, _ = self.site.invite(self.name, **self.row.grants)
        return {"connect.token": agent}

    def suspend(self):
        self.site.api("PATCH", f"users/{self.name}", {"suspended": True})


class Tenant(Owner):
    """A private one, from `piko tenants`."""

    def __init__(self, row):
        super().__init__(row)
        self.tenant = self.name
        self.domain = f"{self.name}.test"
        self.agent_key = f"the key of the agents of {self.name}, which is long enough"

    @property
    def access(self):
        return {"proxy_auth": {"hmac_secret_key": client_key(self.name)}}

    @property
    def settings(self):
        own = {"auth": {"hmac_secret_key": self.agent_key}, "domains": [self.domain], "claims": self.row.grants}
        return own | self.access | self.row.guard.tenant

    def store(self):
        self.site.api("PUT", f"tenants/{self.name}", self.settings)

    def register(self):
        self.store()
        return {"connect.tenant_id": self.name, "connect.token": token(self.agent_key, seconds=DAY, sub=self.name, piko=GRANTS)}

    def suspend(self):
        self.site.api("PATCH", f"tenants/{self.name}", {"suspended": True})


class PublicTenant(Tenant):
    access = {"public": True}

    def store(self):
        """It was private once, so its clients' old key is dormant."""
        self.site.api("PUT", f"tenants/{self.name}", self.settings | super().access | {"public": False})
        self.site.api("PATCH", f"tenants/{self.name}", {"public": True})


class ImportedTenant(Tenant):
    def store(self):
        import_tenants(self.site.home, {self.name: self.settings})


class PublicImportedTenant(ImportedTenant):
    access = {"public": True}


class KeylessImportedTenant(ImportedTenant):
    access = {}


class Device(Owner):
    """It gets its name when it enrols."""

    can_claim = False

    def enrol(self, enrolment_token):
        self.stem = "{device}"
        path = self.row.folder / "enrol.token"
        path.write_text(enrolment_token)
        return {"enrol.token_file": str(path), "state_dir": str(self.row.folder / "state")}

    def register(self):
        return self.enrol(succeeds("fleet", "key", "--prefix", self.name, "--jti", self.name, *self.site.home.control))


class TenantsDevice(Device, Tenant):
    withheld = (*Owner.withheld, TENANTS_TOKEN)

    def register(self):
        self.store()
        answer = self.site.api("POST", f"tenants/{self.name}/tokens", {"role": "enrolment", "prefix": self.name})
        return {"connect.tenant_id": self.name, **self.enrol(answer["token"])}
