"""The rows: each guard, and who gets in at each way. They come from the manual, never from what the programs do."""

from dataclasses import dataclass, field

from support.issuers import JWT

from .needs import (
    ACCESS_TOKEN,
    ALL_TOKENS,
    ANYONE,
    APPROVAL,
    BANNED,
    CERTIFICATE,
    DANA,
    DANAS_INVITE,
    DANAS_INVITE_APART,
    EVE,
    LARGE_BODY,
    LINK,
    NOBODY,
    OFFICE,
    OPERATORS_TOKEN,
    PASSWORD,
    PREFLIGHT,
    PUBLIC_PATH,
    SIGNATURE,
    TENANTS_TOKEN,
    Needs,
)
from .owners import Device, ImportedTenant, KeylessImportedTenant, Operator, PublicImportedTenant, PublicTenant, Tenant, TenantsDevice, User
from .ways import Column

INVITE = DANAS_INVITE | DANAS_INVITE_APART
TOKEN = OPERATORS_TOKEN | INVITE  # where `proxy.auth` decides
OWN_TOKEN = TENANTS_TOKEN | INVITE  # at a tenant with a key for its clients


@dataclass
class Guard:
    """The defaults are those of a user's endpoint without any guard."""

    name: str  # one word; it also names the owner and the endpoints

    # ---- What is set ----
    owner: type = User
    rule: dict = field(default_factory=dict)  # an entry of the operator's list
    command: dict = field(default_factory=dict)  # a rule of `piko rules`
    pattern: str = ""  # of those two, with {name} for the row's; by default it names the owner's endpoints
    tenant: dict = field(default_factory=dict)
    port: dict = field(default_factory=dict)  # for each of the row's extra ports
    listener: dict = field(default_factory=dict)  # an agent has its own guards only at HTTP listeners
    is_suspended: bool = False

    # ---- Who gets in. None stands for the value of the column's fallback. ----
    host: Needs = ANYONE
    claim: Needs | None = None
    stand_in: Needs | None = None
    header: Needs | None = None
    connect: Needs = TOKEN
    connect_to_page: Needs | None = None
    port_to_page: Needs | None = None
    ports: Needs = ANYONE
    tcp_port: Needs | None = None
    sni: Needs | None = None
    passthrough: Needs | None = None

    # ---- What else is checked ----
    tries: tuple = ()  # traits that no column mentions, and that must not help
    tokens: tuple = (OPERATORS_TOKEN,)  # those that visitors try; only the first is also tried with the other traits
    service_gets: dict = field(default_factory=dict)
    visitor_gets: dict = field(default_factory=dict)
    also_varies_by: tuple = ()
    stays_cacheable: bool = False  # although a stranger is refused

    def needs(self, column):
        if column is Column.NEVER:
            return NOBODY
        return getattr(self, column.key) or self.needs(Column[column.fallback])


MADE_BY_SITE = "a secret or a file that the site makes"
AT_OFFICE = {"allow": [OFFICE.source]}
NOT_BANNED = {"deny": [BANNED.source]}
LOGIN = {"provider": "work", "emails": [DANA.email]}
CHECK = {"endpoint_id": "checker-http", "path": "/check", "copy_headers": ["X-Approved"]}

ONLY_HTTP = {"connect": NOBODY, "ports": NOBODY}
NO_STREAMS_TO_PAGES = {"connect_to_page": NOBODY, "port_to_page": NOBODY}
CLOSED = {"host": NOBODY, **ONLY_HTTP}
FOR_OFFICE = {"host": OFFICE, "connect": OFFICE & TOKEN, "ports": OFFICE}
# A session covers one host, and the header's host is the server's.
FOR_DANA = {"host": DANA, "header": NOBODY, "tries": (EVE,), **ONLY_HTTP}
# The operator's forward auth needs a route for any host but the usual one.
FOR_APPROVED = {"host": APPROVAL, "claim": NOBODY, "header": NOBODY, **ONLY_HTTP}
FOR_TOKENS = {"host": TOKEN, "ports": NOBODY}
FOR_TOKENS_AND_DANA = {"host": TOKEN | DANA, "header": TOKEN, "connect_to_page": NOBODY, "ports": NOBODY, "tries": (EVE,)}
# A port asks for no token. TLS passthrough asks for none either, so it leaves out private tenants.
PRIVATE = {"host": OWN_TOKEN, "connect": OWN_TOKEN, "sni": NOBODY, "tokens": (TENANTS_TOKEN,)}

OWNERS = [
    Guard("operator", owner=Operator, tokens=ALL_TOKENS),
    Guard("user", tokens=ALL_TOKENS),
    Guard("device", owner=Device, tokens=(OPERATORS_TOKEN, DANAS_INVITE)),
    Guard("public", owner=PublicTenant, tokens=ALL_TOKENS),
    Guard("private", owner=Tenant, **PRIVATE | {"tokens": ALL_TOKENS}),
    Guard("privatedevice", owner=TenantsDevice, **PRIVATE | {"tokens": (TENANTS_TOKEN, DANAS_INVITE)}),
    Guard("suspendeduser", is_suspended=True, **CLOSED),
    Guard("suspendedpublic", owner=PublicTenant, is_suspended=True, tokens=(DANAS_INVITE,), **CLOSED),
    Guard("suspendedprivate", owner=Tenant, is_suspended=True, tokens=(TENANTS_TOKEN, DANAS_INVITE), **CLOSED),
]

RULES = [
    Guard("allow", rule={"access": AT_OFFICE}, **FOR_OFFICE),
    Guard("deny", rule={"access": NOT_BANNED}, host=~BANNED, connect=~BANNED & TOKEN, ports=~BANNED),
    Guard("token", rule={"token": "required"}, tokens=ALL_TOKENS, **FOR_TOKENS),
    Guard("oruser", rule={"token": "or_user"}, **FOR_TOKENS_AND_DANA),
    Guard("email", rule={"login": LOGIN}, **FOR_DANA),
    Guard("group", rule={"login": {"provider": "work", "groups": ["staff"]}}, **FOR_DANA),
    Guard(
        "publicpath",
        rule={"login": {"provider": "work", "email_domains": ["example.com"], "public_paths": ["/public"]}},
        host=DANA | PUBLIC_PATH,
        header=PUBLIC_PATH,
        **ONLY_HTTP,
    ),
    # Nobody has granted the operator's agent its host.
    Guard("operatorslogin", owner=Operator, rule={"login": LOGIN}, claim=NOBODY, **FOR_DANA),
    Guard("forwardauth", rule={"forward_auth": CHECK}, service_gets={"X-Approved": ["yes"]}, **FOR_APPROVED),
    Guard("body", rule={"max_body_bytes": 100}, host=~LARGE_BODY, **ONLY_HTTP),
    Guard("rate", rule={"max_request_rate": 100_000}, **NO_STREAMS_TO_PAGES),
    Guard("setrequest", rule={"request_headers": {"set": {"X-Env": "live"}}}, service_gets={"X-Env": ["live"]}, **ONLY_HTTP),
    Guard("removerequest", rule={"request_headers": {"remove": ["X-Env"]}}, service_gets={"X-Env": []}, **ONLY_HTTP),
    Guard("removeresponse", rule={"response_headers": {"remove": ["X-Internal"]}}, visitor_gets={"X-Internal": []}, **ONLY_HTTP),
    Guard(
        "setresponse",
        rule={"access": AT_OFFICE, "response_headers": {"set": {"Cache-Control": "public, max-age=300"}}},
        visitor_gets={"Cache-Control": ["public, max-age=300"]},
        stays_cacheable=True,
        **FOR_OFFICE,
    ),
    Guard("tuning", rule={"timeout": "10m", "affinity": "address"}),
]

COMMANDS = [
    Guard("commandallow", command={"allow_ip": [OFFICE.source], "without_tenant": True}, **FOR_OFFICE),
    Guard("commandtoken", command={"require_token": True, "timeout": "10m", "affinity": "address"}, **FOR_TOKENS),
    Guard("commandemail", command={"allow_email": [DANA.email], "provider": "work"}, **FOR_DANA),
    Guard(
        "commandpath",
        command={"allow_domain": ["example.com"], "allow_group": ["staff"], "public_paths": ["/public"]},
        host=DANA | PUBLIC_PATH,
        header=PUBLIC_PATH,
        **ONLY_HTTP,
    ),
    Guard("commandlimits", command={"max_body_bytes": 100, "max_request_rate": 100_000}, host=~LARGE_BODY, **ONLY_HTTP),
]

FOR_CUSTOMERS = {"host": ACCESS_TOKEN, **ONLY_HTTP}
FOR_TOKENS_OR_PATH = FOR_TOKENS | {"host": TOKEN | PUBLIC_PATH}
ANY_ORIGIN = {"visitor_gets": {"Access-Control-Allow-Credentials": []}, "also_varies_by": ("origin",)}
ADDING = [
    Guard("jwt", rule={"jwt": JWT, "subject_header": "X-Env"}, service_gets={"X-Env": ["c-1"]}, **FOR_CUSTOMERS),
    Guard("jwtorlogin", rule={"jwt": JWT, "login": LOGIN}, host=ACCESS_TOKEN | DANA, header=ACCESS_TOKEN, **ONLY_HTTP),
    Guard("except", rule={"token": "required", "except": ["except-*"]}),
    Guard("exceptpath", rule={"token": "required", "except_paths": ["/public"]}, **FOR_TOKENS_OR_PATH),
    Guard("pathoffice", rule={"access": AT_OFFICE, "except_paths": ["/public"]}, **FOR_OFFICE | {"host": OFFICE | PUBLIC_PATH}),
    Guard("visitorrate", rule={"max_visitor_rate": "100000/m"}, **NO_STREAMS_TO_PAGES),
    Guard("cors", rule={"cors_origins": ["https://app.test"]}, **ANY_ORIGIN),
    Guard("waived", owner=Tenant, rule={"jwt": JWT, "token": "waived"}, tokens=(TENANTS_TOKEN,), **FOR_CUSTOMERS),
    Guard("unwaived", owner=Tenant, rule={"jwt": JWT}, host=ACCESS_TOKEN & OWN_TOKEN, tokens=(TENANTS_TOKEN,), **ONLY_HTTP),
    Guard("ownrules", owner=PublicTenant, tenant={"rules": [{"match": "*", "jwt": JWT}]}, **FOR_CUSTOMERS),
    Guard(
        "commandjwt",
        command={"jwt_issuer": "company", "jwt_audience": "shop", "jwt_subjects": ["c-*"], "subject_header": "X-Env"},
        service_gets={"X-Env": ["c-1"]},
        **FOR_CUSTOMERS,
    ),
    Guard("commandexcept", command={"require_token": True, "except": ["other"], "except_paths": ["/public"]}, **FOR_TOKENS_OR_PATH),
    Guard("commandcors", command={"max_visitor_rate": "100000/m", "cors_origins": ["*"]}, **ANY_ORIGIN, **NO_STREAMS_TO_PAGES),
]

RULES_AT_TENANTS = [
    Guard("publictoken", owner=PublicTenant, command={"require_token": True}, tokens=(OPERATORS_TOKEN, TENANTS_TOKEN), **FOR_TOKENS),
    Guard("publicoruser", owner=PublicTenant, command={"token_or_user": True}, **FOR_TOKENS_AND_DANA),
    Guard(
        "privateoruser",
        owner=Tenant,
        command={"token_or_user": True},
        host=OWN_TOKEN | DANA,
        header=OWN_TOKEN,
        connect=OWN_TOKEN,
        connect_to_page=NOBODY,
        ports=NOBODY,
        tries=(EVE,),
        tokens=(TENANTS_TOKEN, DANAS_INVITE),
    ),
    Guard("privatelogin", owner=Tenant, rule={"login": LOGIN}, tokens=(TENANTS_TOKEN,), **FOR_DANA),
    # A rule that names no tenant only restricts.
    Guard(
        "barelogin",
        owner=Tenant,
        rule={"login": LOGIN},
        pattern="{name}-*",
        host=DANA & OWN_TOKEN,
        header=NOBODY,
        tokens=(TENANTS_TOKEN,),
        **ONLY_HTTP,
    ),
    Guard("ownrule", owner=PublicTenant, tenant={"endpoints": [{"match": "*", "access": AT_OFFICE}]}, **FOR_OFFICE),
    Guard("ownlogin", owner=Tenant, tenant={"endpoints": [{"match": "*", "login": LOGIN}]}, tokens=(TENANTS_TOKEN,), **FOR_DANA),
    Guard("clientlist", owner=PublicTenant, tenant={"proxy_access": AT_OFFICE}, **FOR_OFFICE),
]

PORTS = [
    Guard("portallow", port={"access": AT_OFFICE}, ports=OFFICE, passthrough=ANYONE),
    Guard("portdeny", port={"access": NOT_BANNED}, ports=~BANNED, passthrough=ANYONE),
    Guard("portcertificate", port={"tls": {"client_cas": MADE_BY_SITE}}, tcp_port=CERTIFICATE),
    Guard("alltenants", owner=Tenant, port={"tenants": "all"}, passthrough=NOBODY, **PRIVATE | {"sni": ANYONE}),
]


def for_requests_with(needs):
    """The agent reads the requests inside a stream too."""
    return {"host": needs, "connect_to_page": needs & TOKEN, "port_to_page": needs}


AGENTS = [
    Guard("password", listener={"basic_auth": MADE_BY_SITE}, **for_requests_with(PASSWORD)),
    Guard("preflight", listener={"basic_auth_file": MADE_BY_SITE, "allow_preflight": True}, **for_requests_with(PASSWORD | PREFLIGHT)),
    Guard("link", listener={"secret_link": "1d"}, **for_requests_with(LINK)),
    Guard("signature", listener={"verify_webhook": "github"}, stays_cacheable=True, **for_requests_with(SIGNATURE)),
    # These need the server's word about the visitor, which a stream lacks.
    Guard("agentallow", listener={"allow_ip": [OFFICE.source]}, host=OFFICE, **NO_STREAMS_TO_PAGES),
    Guard("agentemail", listener={"allow_email": [DANA.email]}, host=DANA, header=NOBODY, tries=(EVE,), **NO_STREAMS_TO_PAGES),
    Guard("agentdomain", listener={"allow_domain": ["example.com"]}, host=DANA, header=NOBODY, tries=(EVE,), **NO_STREAMS_TO_PAGES),
    Guard("visitorsaddress", listener={"forwarded_for": "visitor"}, **NO_STREAMS_TO_PAGES),
]

# Any key under `proxy.auth` makes HTTP private, and turns the proxy port's passthrough off. Extra ports ignore the proxy port's guards.
KEYED = {"host": ~BANNED & TOKEN, "connect": ~BANNED & TOKEN, "passthrough": NOBODY}
BEHIND_A_KEY = [
    Guard("operator", owner=Operator, tokens=ALL_TOKENS, **KEYED),
    Guard("user", tokens=(OPERATORS_TOKEN, DANAS_INVITE), **KEYED),
    Guard("public", owner=PublicTenant, **KEYED | {"host": ~BANNED}),
    Guard("private", owner=Tenant, **PRIVATE | {"host": ~BANNED & OWN_TOKEN, "connect": ~BANNED & OWN_TOKEN}),
    Guard("email", rule={"login": LOGIN}, **FOR_DANA),
    Guard("forwardauth", rule={"forward_auth": CHECK}, **FOR_APPROVED),
    Guard("password", listener={"basic_auth": MADE_BY_SITE}, **for_requests_with(PASSWORD) | {"host": PASSWORD & TOKEN}),
]

IMPORTED = [
    Guard("public", owner=PublicImportedTenant, tokens=(OPERATORS_TOKEN, DANAS_INVITE)),
    Guard("private", owner=ImportedTenant, **PRIVATE | {"tokens": ALL_TOKENS}),
    Guard("keyless", owner=KeylessImportedTenant, host=TOKEN, sni=NOBODY, tokens=ALL_TOKENS),
    Guard("recorded", owner=Tenant, **PRIVATE),
]


@dataclass
class Server:
    """Rows that share a cluster."""

    name: str
    guards: list
    settings: dict = field(default_factory=dict)
    list_key: str = "endpoints"


SERVERS = [
    Server("owners", OWNERS + RULES_AT_TENANTS + PORTS),
    Server("rules", RULES + COMMANDS + AGENTS),
    Server("adding", ADDING, {"proxy.issuers": MADE_BY_SITE}, "rules"),
    Server("key", BEHIND_A_KEY, {"proxy.auth.hmac_secret_key_file": MADE_BY_SITE, "proxy.access.deny": [BANNED.source]}),
    Server("imported", IMPORTED, {"proxy.tls.passthrough": True, "proxy.infer_tenant": True}),
]
