"""The operator, users and tenants. Each has names, tokens and a real agent of its own."""

import itertools
import json
import signal

import jwt

from agent_life import ConfiguredAgent
from programs import BIN, Program, kill
from support.joined import DOMAIN
from support.logins import WEBSOCKET
from support.tokens import bearer, token

from .visits import Visit

numbers = itertools.count(1)
DAY = 86_400


def jti_of(text):
    return jwt.decode(text, options={"verify_signature": False})["jti"]


class Owner:
    tenant = None

    def __init__(self, site, transport):
        self.site = site
        self.name = f"{type(self).__name__.lower()}{next(numbers)}"
        self.transport = transport
        self.agent = None
        self.agent_settings = None  # what the agent has read
        self.agent_token = None
        site.owners.append(self)

    # ---- Names ----

    def endpoint(self, word):
        """As the owner's agent names it."""
        return f"{self.name}-{word}"

    def qualified(self, endpoint):
        """As the operator names it."""
        return endpoint

    def host(self, endpoint):
        return f"{endpoint}.{DOMAIN}"

    @property
    def headers(self):
        return (("x-piko-tenant-id", self.tenant),) if self.tenant else ()

    # ---- Settings ----

    def introduce(self, settings):
        """Adds what the owner has without any promise."""

    def own(self, settings):
        """The user's or tenant's settings."""
        raise NotImplementedError

    def rules(self, settings):
        """The list that has the rules for its endpoints."""
        return settings.server["endpoints"]

    def routes(self, settings):
        return settings.server["proxy.routes"]

    def grant(self, settings, kind, name):
        """Lets the agent claim one of the "hosts" or "ports"."""

    def limit(self, settings, **limits):
        raise NotImplementedError

    def make_private(self, settings, endpoint):
        """Its visitors then need one of the owner's tokens."""
        self.rules(settings).append({"match": endpoint, "token": "required"})

    # ---- Tokens ----

    def key(self, role):
        raise NotImplementedError

    def new_token(self, role, **claims):
        """`role` is "agents" or "clients"."""
        grants = {"hosts": ["*"], "ports": ["any"], **claims.pop("piko", {})}
        return token(self.key(role), seconds=DAY, piko=grants, **{"sub": self.name, "jti": f"token-{next(numbers)}", **claims})

    def tunnel(self, endpoint, offer=None, credential=None):
        """An agent's handshake."""
        headers = (*WEBSOCKET, *self.headers, *bearer(credential or self.agent_token))
        visit = Visit(None, DOMAIN, f"/piko/v1/upstream/{endpoint}", headers)
        return visit.but(("x-piko-offer", offer)) if offer else visit

    # ---- The agent ----

    def configure_agent(self, settings):
        """Starts or reloads the agent, if its settings have changed."""
        self.agent_token = self.agent_token or self.new_token("agents")
        if not settings["listeners"]:
            return
        connect = {
            "tls": {"root_cas": str(self.site.cluster.ca.file), "server_name": DOMAIN},
            "token": self.agent_token,
            "tenant_id": self.tenant,
            "transport": self.transport,
        }
        settings = {**settings, "connect": connect | settings["connect"], "io_backend": "epoll"}
        if self.agent is None:
            self.agent_settings = settings
            self.start_agent()
        elif settings != self.agent_settings:
            self.agent_settings = settings
            self.agent.reload(json.dumps(settings))

    @property
    def folder(self):
        return self.site.folder / self.name

    def start_agent(self):
        def launch(*words):
            return Program(["env", f"XDG_STATE_HOME={self.folder}", BIN / "piko-agent", *words], name=f"agent of {self.name}")

        path = self.site.folder / f"{self.name}.yaml"
        path.write_text(json.dumps(self.agent_settings))
        self.agent = ConfiguredAgent(launch, path, ["agent", "start", "--config.path", path])
        # Until then, a signal would end it.
        self.agent.wait_line("^starting listener$")

    def kill_agent(self):
        """The next `publish` starts another."""
        if self.agent:
            kill(self.agent.pid, signal.SIGKILL)
            self.agent.kill()
        self.agent = None


class Operator(Owner):
    def key(self, role):
        return (self.site.home.state / f"{role}.key").read_text().strip()


class User(Owner):
    def introduce(self, settings):
        settings.users[self.name] = {"suspended": False}

    def own(self, settings):
        return settings.users[self.name]

    def grant(self, settings, kind, name):
        self.own(settings).setdefault(kind, []).append(str(name))

    def limit(self, settings, **limits):
        self.own(settings).update(limits)

    def new_token(self, role):
        agent, client = self.site.api("POST", f"users/{self.name}/invites", {})["token"].split("~")
        return agent if role == "agents" else client


class Tenant(Owner):
    """All tenants use the same endpoint names."""

    @property
    def tenant(self):
        return self.name

    def endpoint(self, word):
        return word

    def qualified(self, endpoint):
        return f"{self.name}/{endpoint}"

    def host(self, endpoint):
        return f"{endpoint}.{self.name}.test"

    def key(self, role):
        return f"the key of the {role} of {self.name}, which is long enough"

    def introduce(self, settings):
        settings.tenants[self.name] = {
            "auth": {"hmac_secret_key": self.key("agents")},
            "domains": [f"{self.name}.test"],
            "public": True,
            "suspended": False,
        }

    def own(self, settings):
        return settings.tenants[self.name]

    def rules(self, settings):
        return self.own(settings).setdefault("endpoints", [])

    def routes(self, settings):
        return self.own(settings).setdefault("routes", [])

    def grant(self, settings, kind, name):
        self.own(settings).setdefault("claims", {}).setdefault(kind, []).append(str(name))

    def limit(self, settings, **limits):
        self.own(settings).setdefault("limits", {}).update(limits)

    def make_private(self, settings, endpoint):
        self.own(settings).update(public=False, proxy_auth={"hmac_secret_key": self.key("clients")})


OWNERS = [Operator, User, Tenant]
