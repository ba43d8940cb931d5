"""Who may answer where, and who may get in."""

from dataclasses import dataclass, field
from enum import Enum
from fnmatch import fnmatchcase
from typing import Any

from support.joined import DOMAIN

FORWARD = f"forward.{DOMAIN}"
OFFICE = "127.0.9.1"
STREET = "127.0.9.2"
EMAILS = ["ada@example.com", "eve@example.com"]


class Kind(Enum):
    USER = "user"
    TENANT = "tenant"
    FLEET = "fleet"


class Effect(Enum):
    OFFICE_ONLY = "office only"
    TOKEN = "token required"
    TOKEN_OR_USER = "token or user"
    HEADER = "secret header"
    COOKIE = "cookie for the domain"
    TIMEOUT = "timeout"
    BODY_LIMIT = "body limit"
    # Its guard is lifted on every path, so only the waiver remains.
    WAIVED = "token waived"


TOKEN_GUARDS = {Effect.TOKEN, Effect.TOKEN_OR_USER}
# These work only on HTTP, so their endpoints refuse streams.
NEED_HTTP = {Effect.HEADER, Effect.BODY_LIMIT, Effect.WAIVED}
GUARDS = [Effect.OFFICE_ONLY, Effect.TOKEN, Effect.TOKEN_OR_USER]


def is_within(host: str, domain: str) -> bool:
    return host == domain or host.endswith(f".{domain}")


def parent(host: str) -> str:
    return host.partition(".")[2]


@dataclass(eq=False)
class Owner:
    kind: Kind
    name: str
    number: int
    settings: dict[str, Any] = field(default_factory=dict)  # as in the API
    rules: list["Rule"] = field(default_factory=list)
    reach: "Gift | None" = None
    claims: set[str] = field(default_factory=set)
    device: str = ""
    has_ended: bool = False

    def __str__(self) -> str:
        return f"{self.kind.value} {self.name}#{self.number}"

    @property
    def tenant(self) -> str:
        return self.name if self.kind is Kind.TENANT else ""

    @property
    def word(self) -> str:
        """The start of all its endpoints' full names."""
        if self.tenant:
            return f"{self.name}/"
        return self.name.split("-")[0] if self.kind is Kind.FLEET else self.name

    @property
    def is_active(self) -> bool:
        return not self.has_ended and not self.settings.get("suspended")

    @property
    def endpoints(self) -> list[str]:
        """The first one makes the claims. A name that ends with db is a TCP endpoint."""
        if self.tenant:
            return ["web", "ada-web", "db"]
        if self.kind is Kind.FLEET:
            return [self.device, f"{self.device}-db"]
        return [f"{self.name}-web", self.name, f"{self.name}-db"]

    def full_name(self, endpoint: str) -> str:
        return f"{self.tenant}/{endpoint}" if self.tenant else endpoint

    def has_usual_host(self, host: str) -> bool:
        label = host.partition(".")[0]
        return parent(host) == DOMAIN and f"{label}-".startswith(f"{self.word.lower()}-")

    @property
    def grants(self) -> list[str]:
        grants = self.settings.get("claims", self.settings)
        return [*grants.get("hosts", []), *grants.get("ports", [])]

    def may_claim(self, place: str) -> bool:
        return any(place.isdigit() if grant == "any" else fnmatchcase(place, grant) for grant in self.grants)

    @property
    def hosts(self) -> list[str]:
        """Those that its settings lead to it. A star is one label."""
        hosts = [route["host"] for route in self.settings.get("routes", [])]
        for domain in self.settings.get("domains", []):
            hosts += [domain, f"*.{domain}"]
        if url := self.settings.get("public_url"):
            hosts.append(url.removeprefix("https://").partition(":")[0])
        return hosts

    def has(self, place: str) -> bool:
        is_claimed = place in self.claims and self.may_claim(place)
        return is_claimed or self.has_usual_host(place) or place in self.hosts or f"*.{parent(place)}" in self.hosts

    def is_near(self, places: list[str]) -> bool:
        own = [place.removeprefix("*.") for place in self.hosts + self.grants]
        others = [place.removeprefix("*.") for place in places]
        return any(is_within(one, other) or is_within(other, one) for one in own for other in others)


@dataclass(eq=False)
class Credential:
    owner: Owner
    number: int
    agent_token: str
    client_token: str
    is_revoked: bool = False
    has_lost_key: bool = False

    def __str__(self) -> str:
        return f"token {self.number} of {self.owner}"

    @property
    def is_valid(self) -> bool:
        return self.owner.is_active and not self.is_revoked and not self.has_lost_key


@dataclass(eq=False)
class Gift:
    """A grant, a route or a header value for the endpoints of a pattern. It does not pass to the later owner of a name."""

    pattern: str
    ended: list[Owner] = field(default_factory=list)
    latecomers: list[Owner] = field(default_factory=list)  # such as adam, who came after ada had got "ada*"

    def names(self, owner: Owner, endpoint: str) -> bool:
        return bool(owner.tenant) == ("/" in self.pattern) and fnmatchcase(owner.full_name(endpoint), self.pattern)

    def is_inherited_by(self, owner: Owner) -> bool:
        """A fleet with a new enrolment token is still the operator's same fleet."""
        earlier = [one for one in self.ended if one.word == owner.word and {one.kind, owner.kind} != {Kind.FLEET}]
        return bool(earlier) and self.pattern != "*" or owner in self.latecomers


@dataclass(eq=False)
class TenantGrant(Gift):
    """A user's reach to one stored tenant, or with "*/" to every tenant."""

    tenant: Owner | None = None

    def is_inherited_by(self, owner: Owner) -> bool:
        return not self.pattern.startswith("*/") and owner is not self.tenant


@dataclass(eq=False)
class Rule:
    pattern: str
    effect: Effect
    value: str = ""
    exceptions: tuple[str, ...] = ()

    def matches(self, owner: Owner, endpoint: str) -> bool:
        """An exception spares a tenant only if it or the pattern names one. Only the operator's rules have exceptions."""
        name = owner.full_name(endpoint) if "/" in self.pattern else endpoint
        exceptions = [one for one in self.exceptions if not owner.tenant or "/" in one + self.pattern]
        is_excepted = any(fnmatchcase(owner.full_name(endpoint) if "/" in one else endpoint, one) for one in exceptions)
        return fnmatchcase(name.lower(), self.pattern.lower()) and not is_excepted

    def is_meant_for(self, owner: Owner) -> bool:
        """An operator's rule only restricts a tenant, unless its pattern names that tenant, in its exact case."""
        return not owner.tenant or self.pattern.startswith((owner.word, "*/"))

    def effect_at(self, owner: Owner, is_own: bool) -> Effect:
        """A waiver that is not meant for the owner only closes streams."""
        is_meant = is_own or self.is_meant_for(owner)
        return Effect.BODY_LIMIT if self.effect is Effect.WAIVED and not is_meant else self.effect

    @property
    def spared(self) -> list[str]:
        """The patterns that it spares a guard or a token."""
        if self.effect is Effect.WAIVED:
            return [self.pattern, *self.exceptions]
        return list(self.exceptions) if self.effect in GUARDS else []

    @property
    def entry(self) -> dict[str, Any]:
        keys = {
            Effect.OFFICE_ONLY: {"access": {"allow": [OFFICE]}},
            Effect.TOKEN: {"token": "required"},
            Effect.TOKEN_OR_USER: {"token": "or_user"},
            Effect.HEADER: {"request_headers": {"set": {"X-Secret": self.value}}},
            Effect.COOKIE: {"response_headers": {"set": {"Set-Cookie": f"a=b; Domain={DOMAIN}"}}},
            Effect.TIMEOUT: {"timeout": "5m"},
            Effect.WAIVED: {"forward_auth": {"endpoint_id": "nobody", "path": "/"}, "except_paths": ["/*"], "token": "waived"},
        }
        return {"match": self.pattern, **({"except": list(self.exceptions)} if self.exceptions else {}), **keys[self.effect]}


@dataclass(frozen=True)
class Probe:
    place: str  # a host, or the number of a port
    tenant: str = ""
    endpoint: str = ""
    credential: Credential | None = None
    source: str = OFFICE
    email: str = ""  # of a browser that logs in wherever it can, and keeps its sessions

    def __str__(self) -> str:
        visitor = self.credential or self.email or ("the office" if self.source == OFFICE else "a stranger")
        headers = f" (tenant {self.tenant or '-'}, endpoint {self.endpoint or '-'})" if self.is_steered else ""
        return f"{visitor} at {self.place}{headers}"

    @property
    def is_steered(self) -> bool:
        return bool(self.tenant or self.endpoint)

    @property
    def is_tcp(self) -> bool:
        return self.endpoint.endswith("db")

    @property
    def is_port(self) -> bool:
        return self.place.isdigit()


@dataclass(frozen=True)
class Answer:
    owner: Owner
    endpoint: str
    secret: str
    cookie_domains: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.endpoint} of {self.owner}"


@dataclass
class Model:
    owners: list[Owner] = field(default_factory=list)
    credentials: list[Credential] = field(default_factory=list)
    lists: dict[str, list[Rule]] = field(default_factory=dict)  # the operator's rules, by their source
    guards: list[Rule] = field(default_factory=list)  # from `piko rules`
    routes: dict[str, Gift] = field(default_factory=dict)  # the operator's, by host
    secrets: dict[str, Gift] = field(default_factory=dict)  # by header value
    shut_ports: str = ""  # those that refuse the street: "proxy" or "tcp"
    may_run_previous_release: bool = False  # its nodes ask no token for a public tenant's stream

    @property
    def list_key(self) -> str:
        """The previous release lacks `rules`. Its histories use lists without overlaps, which mean the same under both keys."""
        return "endpoints" if self.may_run_previous_release else "rules"

    def living(self, *kinds: Kind) -> list[Owner]:
        return [owner for owner in self.owners if not owner.has_ended and owner.kind in (kinds or Kind)]

    def credential_of(self, owner: Owner) -> Credential:
        return [credential for credential in self.credentials if credential.owner is owner][-1]

    def client_of(self, owner: Owner) -> Credential | None:
        credential = self.credential_of(owner)
        return credential if credential.client_token else None

    def token_of(self, probe: Probe, owner: Owner, endpoint: str) -> Credential | None:
        """A login counts as the invite of the only user with its address, if a rule says so and no other rule demands a token."""
        if not probe.email:
            return probe.credential
        users = [user for user in self.living(Kind.USER) if user.settings.get("email") == probe.email]
        opening = [rule for rule in self.rules_at(owner, endpoint) if rule.effect is Effect.TOKEN_OR_USER]
        is_meant = any(rule in owner.rules or rule.is_meant_for(owner) for rule in opening)
        counts = is_meant and Effect.TOKEN not in self.effects(owner, endpoint)
        return self.credential_of(users[0]) if counts and len(users) == 1 else None

    def new_reach(self, pattern: str) -> Gift:
        if "/" not in pattern:
            return Gift(pattern)
        named = [tenant for tenant in self.living(Kind.TENANT) if pattern.startswith(tenant.word)]
        return TenantGrant(pattern, tenant=named[0] if named else None)

    @property
    def gifts(self) -> list[Gift]:
        return [*(other.reach for other in self.owners if other.reach), *self.routes.values(), *self.secrets.values()]

    def add(self, owner: Owner) -> None:
        others = [other for other in self.owners if other.word != owner.word and {other.kind, owner.kind} != {Kind.FLEET}]
        hides_tenant = owner.tenant and any(other.word == owner.word for other in self.living())
        for gift in self.gifts:
            if hides_tenant or any(gift.pattern == f"{other.word}*" for other in others):
                gift.latecomers.append(owner)
        self.owners.append(owner)

    def end(self, owner: Owner) -> None:
        owner.has_ended = True
        for gift in self.gifts:
            if owner not in gift.latecomers:
                gift.ended.append(owner)

    def would_inherit(self, tenant: Owner) -> bool:
        """A node that can't refuse such a tenant closes it."""
        exemptions = [pattern for rules in self.lists.values() for rule in rules for pattern in rule.spared]
        is_successor = any(other.word == tenant.word and other.has_ended for other in self.owners)
        if is_successor and any(pattern.startswith(tenant.word) for pattern in exemptions):
            return True
        values = [self.secrets[rule.value] for rules in self.lists.values() for rule in rules if rule.effect is Effect.HEADER]
        return any(gift.pattern.startswith(tenant.word) and gift.is_inherited_by(tenant) for gift in [*self.routes.values(), *values])

    def rules_at(self, owner: Owner, endpoint: str) -> list[Rule]:
        """Every rule that matches applies."""
        rules = [*(rule for rules in self.lists.values() for rule in rules), *owner.rules, *self.guards]
        return [rule for rule in rules if rule.matches(owner, endpoint)]

    def effects(self, owner: Owner, endpoint: str) -> set[Effect]:
        return {rule.effect_at(owner, rule in owner.rules) for rule in self.rules_at(owner, endpoint)}

    def may_be_blocked(self, owner: Owner) -> bool:
        """The operator's files win over a stored owner. Of two owners that got one name in a partition, only one keeps it."""
        others = [other for other in self.living() if other is not owner]
        if any(other.word.lower() == owner.word.lower() for other in others):
            return True
        return owner.is_near(list(self.routes)) or bool(owner.tenant and self.would_inherit(owner))
