"""Every key of the server, a tenant, the agent and forward, read from the tables that are generated from the schema.

A configuration is a flat dictionary here, such as {"listeners.0.timeout": "1s"}. A new key needs no entry in this file, unless it only
works together with other keys (`COMPANIONS`) or can keep a request from being served (`GATES`).
"""

import re
from dataclasses import dataclass

from programs import ROOT

SECRET = "Qk7vR2mZp9Lw4Xc8Nt1Hs6Bd3Fy0Gj5AeUo"
TENANT = "upstream.tenants.0."
SERVICE = "127.0.0.1:9000"


@dataclass(frozen=True)
class Key:
    path: str
    placeholder: str
    is_list: bool


@dataclass(frozen=True)
class File:
    """A value that names a file in the trial's folder. Without `text`, the file holds what its key calls for."""

    name: str
    text: str | None = None
    form: str = "{}"


def table(name, prefix=""):
    text = (ROOT / "docs/configuration.md").read_text() + (ROOT / "Tests/SystemTests/extremes/nested-keys.md").read_text()
    rows = re.search(rf"<!-- keys of {name}\b.*?<!-- end -->", text, re.S)[0]
    keys = [Key(prefix + path, placeholder.replace("\\|", "|"), bool(is_list))
            for path, is_list, placeholder in re.findall(r"^\| `(\S+)` \| (list of )?`(\S+)` \|", rows, re.M)]
    assert keys, f"the table of {name} has another form now"
    # Their items are maps, whose keys have tables of their own.
    return [key for key in keys if key.placeholder not in ("ROUTE", "RULE")]


def families():
    """The keys that are varied together."""
    server = table("server")
    for_tenants = [key for key in server if "tenant" in key.path]
    return {
        "server": [key for key in server if key not in for_tenants] + table("extra", "proxy.ports.0.")
        + table("providers", "login.providers.0.") + table("issuers", "proxy.issuers.0.") + table("routes", "proxy.routes.0.")
        + table("rules", "rules.0."),
        "tenant": for_tenants + table("tenants", TENANT) + table("routes", f"{TENANT}routes.0.") + table("rules", f"{TENANT}rules.0."),
        "agent": table("agent") + table("listeners", "listeners.0."),
        "forward": table("forward") + table("ports", "ports.0."),
    }


SERVER = {
    **{f"{port}.bind_addr": f"127.0.0.1:{8000 + place}" for place, port in enumerate(["proxy", "upstream", "admin", "cluster.gossip"])},
    **{f"{port}.auth.hmac_secret_key": SECRET for port in ("proxy", "upstream", "admin")},
    "cluster.gossip.secret_keys": [SECRET], "server.workers": 2, "server.control_socket": File("control.sock"),
    "server.state_dir": File("state"), "log.subsystems": ["server"], "proxy.public_url": "http://*.piko.test",
}
TENANTS = {
    f"{TENANT}id": "odd", f"{TENANT}auth.hmac_secret_key": SECRET, f"{TENANT}proxy_auth.hmac_secret_key": SECRET,
    "upstream.tenants.1.id": "calm", "upstream.tenants.1.auth.hmac_secret_key": SECRET, "upstream.tenants.1.public": True,
    "upstream.tenants.1.domains": ["calm.test"],
}
AGENT = {"listeners.0.endpoint_id": "web", "listeners.0.addr": SERVICE, "log.subsystems": ["main", "client"]}
FORWARD = {"ports.0.addr": "127.0.0.1:3000", "ports.0.endpoint_id": "web", "log.subsystems": ["main", "forwarder"]}

LOGIN = {"login.host": "login.test", "login.keys": [SECRET], "login.providers.0.id": "work",
         "login.providers.0.issuer": f"http://{SERVICE}", "login.providers.0.client_id": "piko"}
ISSUER = {"proxy.issuers.0.id": "work", "proxy.issuers.0.issuer": "us", "proxy.issuers.0.jwks.endpoint": f"http://{SERVICE}/keys"}
ACME = {"acme.accept_terms": True, "acme.directory": "https://127.0.0.1:1/directory", "acme.names": ["web.piko.test"]}
ENROLLED = {"enrol.token_file": File("enrolment"), "state_dir": File("device"), "connect.token": None}

# What a key needs beside it in order to be accepted and to have an effect. \1 is the pattern's group; None removes a key.
COMPANIONS = [
    (r"(.*)_file$", {r"\1": None}),
    (r"(.*)_files$", {r"\1s": None}),
    (r"(.*tls\.(?:client\.)?)(?:cert|key|certs|client_cas|passthrough)$", {r"\1cert": File("cert"), r"\1key": File("key")}),
    (r"(.*auth\.)jwks\.", {r"\1jwks.endpoint": f"http://{SERVICE}/keys", r"\1hmac_secret_key": None}),
    (r"(.*access\.allow)$", {r"\1": ["127.0.0.0/8"]}),
    (r"(?:proxy|upstream|admin)\..*proxy_protocol$", {"trusted_proxies": ["127.0.0.0/8"]}),
    (r"upstream\.direct\.max_connections", {"upstream.direct.max_idle": 1}),
    (r"upstream\.direct\.max_idle$", {"upstream.direct.max_connections": 65536}),
    (r"proxy\.ports\.", {"proxy.ports.0.bind_addr": "127.0.0.1:8010", "proxy.ports.0.endpoint_id": "web"}),
    (r"proxy\.ports\.0\.route", {"proxy.ports.0.endpoint_id": None}),
    (r"(.*routes\.0\.)", {r"\1host": "shop.test", r"\1endpoint_id": "web"}),
    (r"(.*rules\.0\.)", {r"\1match": "web", r"\1access.allow": ["127.0.0.0/8"]}),
    (r"(.*rules\.0\.login\.)", {r"\1provider": "work", r"\1emails": ["ada@example.com"]}),
    (r"(.*rules\.0\.forward_auth\.)", {r"\1endpoint_id": "web", r"\1path": "/auth"}),
    (r"(.*rules\.0\.jwt\.)", {r"\1issuer": "work", r"\1audience": "api", r"\1subjects": ["*"]}),
    (r"proxy\.issuers\.|.*rules\.0\.jwt\.", ISSUER),
    (r"(?:.*\.)?login\.", LOGIN),
    (r"acme\.", ACME),
    (r"acme\.eab\.", {"acme.eab.key_id": "a", "acme.eab.hmac_key": "YWJj"}),
    (r"events\.", {"events.url": f"http://{SERVICE}/events", "events.secret": "whsec_" + SECRET[:32]}),
    (r"fleet\.", {"fleet.key": [SECRET]}),
    (r"cluster\.(?:join|ready_timeout)", {"cluster.join": ["127.0.0.1:8003"], "cluster.abort_if_join_fails": False}),
    (r"server\.domain|admin\.host", {"proxy.tls.cert": File("cert"), "proxy.tls.key": File("key")}),
    (rf"{TENANT}public$", {f"{TENANT}proxy_auth.hmac_secret_key": None}),
    (rf"{TENANT}(?:routes|claims)", {"upstream.tenants_dir": File("tenants")}),
    (r"connect\.(?:urls|redundancy)", {"connect.url": None, "connect.urls": ["http://127.0.0.1:8001", "http://localhost:8001"]}),
    (r"(?:enrol|control)\.", ENROLLED),
    (r"control\.allow$", {"control.allow_addrs": ["127.0.0.1:9000"]}),
    (r"server\.(?:bind_addr|enabled)", {"server.enabled": True, "server.bind_addr": "127.0.0.1:5000"}),
    (r"inspect\.", {"inspect.enabled": True}),
    (r"(listeners\.0\.)health\.", {r"\1health.enabled": True}),
    (r"(listeners\.0\.)health\.grpc_service", {r"\1health.grpc": True}),
    (r"(listeners\.0\.)(?:verify_webhook|webhook_)", {r"\1verify_webhook": "github", r"\1webhook_secret_file": File("webhook")}),
    (r"(listeners\.0\.)(?:port|proxy_protocol)$", {r"\1protocol": "tcp"}),
]

# Keys that decide who gets through, or where to. With these, the programs may refuse to start or to serve, but must say so.
GATES = re.compile(
    r"bind_addr|\.addr$|protocol$|client_cas|jwks\.endpoint|acme\.|forward_auth|rules\.0\.(login|jwt)|suspended|upstream\.host|"
    r"server\.domain|"
    r"server\.user|cluster\.join$|^connect\.(url|tenant_id|token|proxy_url|tls)|^(enrol|control)\.|\.hosts$|\.port$|"
    r"^(listeners|ports)\.0\.(endpoint_id|basic_auth|secret_link|allow_(email|domain|ip)|.*webhook|http_version|health\.grpc)|"
    r"congestion_control|admin\.host")


def companions(path):
    found = {}
    for pattern, more in COMPANIONS:
        if match := re.match(pattern, path):
            for name, value in more.items():
                name = match.expand(name)
                if found.get(name, ...) is not None:
                    found[name] = value
    return found


def combine(base, chosen):
    """The configuration with the chosen values, which map keys to values, and with their companions."""
    settings = dict(base)
    beside = [pair for key in chosen for pair in companions(key.path).items()]
    settings.update(sorted(beside, key=lambda pair: pair[1] is None))
    for key, value in chosen.items():
        settings[key.path] = (settings.get(key.path) or []) + value if key.is_list else value
    return {path: value for path, value in settings.items() if value is not None}


def nested(settings):
    """The configuration as a file has it."""
    def with_lists(node):
        if not isinstance(node, dict):
            return node
        if node and all(name.isdigit() for name in node):
            return [with_lists(node[name]) for name in sorted(node)]
        return {name: with_lists(child) for name, child in node.items()}
    root = {}
    for path, value in settings.items():
        *parents, last = path.split(".")
        node = root
        for name in parents:
            node = node.setdefault(name, {})
        node[last] = value
    return with_lists(root)
