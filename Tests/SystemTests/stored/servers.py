"""What an operator does with a release: tenants, users, claims, guards and shared settings."""

from types import SimpleNamespace

from peer.http1 import wait_until
from stored import machines, staff, updates, wire
from stored.recording import OFFICE, OFFICE_ONLY
from stored.site import DEADLINE, LOOPBACK, AnyCertificate
from support.acme_ca import Authority, Refusal
from support.logins import STAFF, Browser, Provider, entry

CERTIFIED, RATE_LIMITED, TAPED = "shop.example.test", "blog.shared.test", "taped.shared.test"
OPERATOR = "olga"


def record_release(site):
    if site.since(3):
        record_domain(site)
    else:
        record_gateway(site)


def record_gateway(site):
    """A server with tenants and without a domain. Before 0.4.0, it could not have users as well."""
    settings = site.gateway_settings()
    if site.has_token_command:
        settings["server"] |= {"state_dir": "state", "revoked_tokens_file": "revoked.yaml"}
        (site.folder / "server/state").mkdir(0o700)
        mill = write_tenant_files(site, settings)
        site.write("server/revoked.yaml", [{"jti": "lost"}, {"sub": "thief", "tenant": "beta"}])
        site.agent("a token with a revoked ID", site.sign("beta-agents.key", jti="lost"), "web", 401, tenant="beta")
        site.agent("a token with a revoked subject", site.sign("beta-agents.key", sub="thief"), "web", 401, tenant="beta")
    else:
        settings["upstream"]["tenants"] = [{"id": "beta", **private_file_tenant(site)}]
    if site.since(3):
        settings["fleet"] = {"key_file": [site.new_key("fleet")]}
        settings["proxy"]["ports"] = public_ports(site)
    site.write("server/server.yaml", settings)
    site.start_servers("server")
    if site.has_token_command:
        use_tenant_files(site, mill)
        machines.record_generated_name(site, "mill", mill)
    machines.record_opening(site, site.sign("beta-agents.key"), "taped", "beta", site.sign("beta-clients.key"))


def write_tenant_files(site, settings):
    """Returns the token of the agents of `mill`, whose usage is counted."""
    settings["upstream"]["tenants_dir"] = "tenants"
    beta = private_file_tenant(site)
    mill = {"auth": {"hmac_secret_key_file": site.new_key("mill-agents")}, "public": True, "domains": ["mill.localhost"]}
    if site.since(3):
        beta["claims"] = {"ports": [str(site.ports.tenants_claimed)]}
    if not site.since(5):
        # Later releases refuse a public URL that two tenants share.
        beta["public_url"] = mill["public_url"] = "https://*.both.localhost"
    site.write("server/tenants/beta.yaml", beta)
    site.write("server/tenants/mill.yaml", mill)
    site.note("tenants", "mill", "active")
    return site.sign("mill-agents.key")


def use_tenant_files(site, mill):
    count_usage(site, "mill", mill)
    if not site.since(3):
        return
    port = site.ports.tenants_claimed
    token = site.sign("beta-agents.key", port=port)
    site.connect(site.agent("a tenant with a port", token, "db", tenant="beta", offer=f"kind=tcp,port={port}"))
    site.note("claims", str(port), "db")
    site.agent("a private tenant's TLS endpoint", site.sign("beta-agents.key"), "tls", tenant="beta", offer="kind=tls")
    answer = "closed" if site.since(12) else "beta/tls"
    site.visit("a private tenant at an SNI port without tenants", "tls.beta.localhost", answer, sni=True)
    machines.record_device(site, "tenants-device", "meter", "beta")


def private_file_tenant(site):
    agents, clients = site.new_key("beta-agents"), site.new_key("beta-clients")
    agent_token, client_token = site.sign(agents), site.sign(clients)
    site.agent("the agent of a tenant from a file", agent_token, "web", tenant="beta")
    site.agent("a client's token at the agents' port", client_token, "web", 401, tenant="beta")
    site.visit("the client of a tenant from a file", "web.beta.localhost", "beta/web", client_token)
    site.visit("an agent's token at a tenant from a file", "web.beta.localhost", 401, agent_token)
    site.visit("a stranger at a tenant from a file", "web.beta.localhost", 401)
    site.note("tenants", "beta", "active")
    return {"auth": {"hmac_secret_key_file": agents}, "proxy_auth": {"hmac_secret_key_file": clients}, "domains": ["beta.localhost"]}


def count_usage(site, tenant, token, requests=3, port=None):
    """The checks never visit this tenant, so its totals must stay as they are."""
    site.connect({"token": token, "endpoint": "counted", "tenant": tenant}, port and AnyCertificate(("localhost", port)))
    name = f"{tenant}/counted"
    for _ in range(requests):
        assert wire.visit(site, {"host": f"counted.{tenant}.localhost"}, port and AnyCertificate((LOOPBACK, port))) == name
    totals = site.facts.setdefault("usage", {}).setdefault(tenant, {"requests": 0, "bytes_out": 0})
    totals["requests"] += requests
    totals["bytes_out"] += requests * len(name)


def record_domain(site):
    authority, provider = Authority(site.sockets, port=site.ports.authority), Provider(address=(LOOPBACK, site.ports.provider))
    site.cleanup.callback(authority.close)
    site.cleanup.callback(provider.stop)
    authority.targets["tls-alpn-01"] = [tuple(site.proxy)]
    authority.refusals[RATE_LIMITED] = Refusal("rateLimited", "too many orders", 429, {"Retry-After": 7_200})

    settings, shared = site.domain_settings(), shared_settings(site)
    settings["acme"] = {"accept_terms": True, "directory": f"{authority.url}/directory"}
    settings["login"] = {"host": "login.localhost", "key_files": [site.new_key("login")], "providers": [entry(provider)]}
    settings["fleet"] = {"key_file": [site.new_key("fleet")]}
    settings["admin"]["auth"] = {"hmac_secret_key_file": site.new_key("admin")}
    # Since 0.13.0, a server with a domain takes no tenants from files.
    mill = write_tenant_files(site, settings) if site.since(4) and not site.since(13) else None
    if not site.since(4):
        settings["endpoints"] = shared["endpoints"]
        settings["proxy"] |= shared["proxy"]
    if site.since(12):
        site.environment["SUDO_USER"] = OPERATOR
    site.write("server/server.yaml", settings)
    rights = [] if site.since(13) else ["--manage-fleet"]
    site.admin_token = site.facts["admin_token"] = site.run("token", "create", "--key-file", "admin.key", "--sub", "ops", *rights)
    site.start_servers("server")

    ada = record_users(site)
    if site.since(4):
        site.apply(shared)
        site.stop_servers()
        site.start_servers("server")
        if mill:
            use_tenant_files(site, mill)
        record_stored_tenants(site)
        record_admin_keys(site)
    record_claims(site, ada)
    record_guards(site, ada, provider)
    machines.record_opening(site, ada.agent, "ada-taped", flags=["--host", TAPED])
    site.note("claims", TAPED, "ada-taped")
    machines.record_laptop(site, ada)
    machines.record_device(site, "device", "pump")
    machines.record_stolen_device(site, "stolen-device", "pump")
    if site.since(12):
        staff.record_reach_into_tenants(site)
        staff.record_token_or_user(site, ada, provider)
        record_rule_keys(site)
        updates.record_update(site)
    if site.since(13):
        record_rules_and_routes(site)
        record_api_rule(site, ada)
        record_revoked_token(site)
        staff.record_timed_reach(site)
    record_certificates(site)
    if site.since(6):
        site.facts["events"] = site.api("GET", "events?limit=1000")["items"]
    if site.since(12):
        site.facts["backup_has_audit_events"] = True
        record_visits(site, ada)
    if site.since(4):
        site.back_up()


def record_visits(site, ada):
    """A restart ends the visit, so that the store has both kinds of lines."""
    _, client = site.invite("auditor", "--reach", "ada-*")
    site.note("users", "auditor", "active")
    site.manage("rules", "add", "ada-audited", "--require-token")
    site.connect(site.agent("ada's audited endpoint", ada.agent, "ada-audited"))
    fact = site.visit("the auditor", "ada-audited.localhost", "ada-audited", client)
    wait_until(lambda: wire.visit(site, fact) == fact["answer"], DEADLINE, every=0.2)
    wait_until(lambda: site.api("GET", "visits?subject=auditor")["items"], DEADLINE, every=0.2)
    site.stop_servers()
    site.start_servers("server")
    site.facts["access_history"] = site.api("GET", "visits?limit=1000")["items"]


def shared_settings(site):
    """An entry without a guard before a guard, an SNI port without `tenants` and an empty allow list must all stay readable."""
    proxy = {"routes": [{"host": "routed.localhost", "endpoint_id": "ada-web"}], "ports": public_ports(site)}
    if site.since(4) and not site.since(12):
        proxy["access"] = {"allow": []}
    rules = [
        {"match": "ada-wiki", "login": STAFF},
        {"match": "ada-office-model", "timeout": "10m"},
        {"match": "ada-office*", "access": OFFICE_ONLY},
    ]
    if site.since(12):
        rules[1]["access"] = OFFICE_ONLY
    if site.since(13):
        # `apply` refuses entries that overlap.
        del rules[1]
        missing_keys = f"http://{LOOPBACK}:{site.ports.provider}/none"
        proxy["issuers"] = [{"id": "company", "issuer": "https://id.test/", "jwks": {"endpoint": missing_keys}}]
    return {"endpoints": rules, "proxy": proxy}


def public_ports(site):
    ports = site.ports
    return [
        {"bind_addr": f"{LOOPBACK}:{ports.claimed}-{ports.tenants_claimed}", "route": "agents"},
        {"bind_addr": f"{LOOPBACK}:{ports.sni}", "route": "sni"},
    ]


def record_users(site):
    """Returns the user who does most."""
    hosts = f"{CERTIFIED},*.shared.test"
    limit = ["--max-endpoints", 20] if site.since(12) else []
    agent, client = site.invite("ada", "--host", hosts, "--port", site.ports.claimed, *limit)
    site.note("users", "ada", "active")
    site.agent("a user", agent, "ada-web")
    site.agent("a user at another's name", agent, "bob-web", 401)
    site.agent("a user's client token at the agents' port", client, "ada-web", 401)
    site.visit("a user's public endpoint", "ada-web.localhost", "ada-web")

    bob, _ = site.invite("bob", "--host", "*.shared.test")
    site.note("users", "bob", "active")
    site.agent("a second user", bob, "bob-web")
    site.agent("a user at a host that another has claimed", bob, "bob-blog", 409, offer=f"host={RATE_LIMITED}")
    site.agent("a user at a host without a grant", bob, "bob-shop", 403, offer="host=other.example.test")

    eve, _ = site.invite("eve")
    if site.since(5):
        site.manage("users", "revoke", "eve")
    else:
        site.run("server", "invite", "--revoke", "eve", "--server.state-dir", "state")
    site.agent("a revoked user", eve, "eve", 401)

    if site.since(4):
        suspended, _ = site.invite("sam")
        site.manage("users", "suspend", "sam")
        record_suspension(site, "sam", suspended)
    if site.since(5):
        replaced, _ = site.invite("kim")
        printed = site.manage("users", "reset", "kim")
        site.note("users", "kim", "active")
        site.agent("an invite from before a reset", replaced, "kim", 401)
        site.agent("an invite from a reset", site.tokens_in(printed)[0], "kim")
    if not site.since(4):
        # Later releases refuse these names.
        for name in "list", "pump":
            site.agent(f"a user called {name}", site.invite(name)[0], name)
            site.note("users", name, "active")
    return SimpleNamespace(agent=agent, client=client)


def record_suspension(site, name, token):
    site.note("users", name, "suspended")
    site.note("suspended", name, site.agent("a suspended user", token, name, 503))


def record_stored_tenants(site):
    def token(name, *flags):
        return site.manage("tenants", "token", name, *flags, "--output", "table")

    site.put_tenant("acme", {"domains": ["acme.localhost"]})
    # A change after the creation is stored as an override.
    site.put_tenant("acme", {"domains": ["acme.localhost"], "proxy_access": OFFICE_ONLY})
    site.agent("the agent of a stored tenant", token("acme"), "web", tenant="acme")
    site.office_only("a stored tenant", "web.acme.localhost", "acme/web", token("acme", "--client"))
    site.visit("the office without a stored tenant's token", "web.acme.localhost", 401, source=OFFICE)
    site.agent("a tenant's revoked token", token("acme", "--sub", "thief"), "web", 401, tenant="acme")
    site.manage("tenants", "revoke", "acme", "--sub", "thief")

    site.put_tenant("shop", {"domains": ["shop.localhost"], "public": True})
    site.agent("the agent of a removed tenant", token("shop"), "web", 401, tenant="shop")
    site.manage("tenants", "remove", "shop")
    site.put_tenant("shop", {"domains": ["shop.localhost"], "public": True})
    site.agent("the agent of a suspended tenant", token("shop"), "web", 503, tenant="shop")
    site.manage("tenants", "suspend", "shop")

    site.put_tenant("farm", {"domains": ["farm.localhost"], "public": True})
    count_usage(site, "farm", token("farm"), 5)
    site.facts.setdefault("tenants", {}).update(acme="active", shop="suspended", farm="active")


def record_admin_keys(site):
    site.append("admin_keys", {"key": site.manage("server", "admin-key", "billing"), "status": 200})
    site.append("admin_keys", {"key": site.manage("server", "admin-key", "former"), "status": 401})
    site.manage("server", "admin-key", "--revoke", "former")
    if site.since(12):
        site.row("admin-keys", name="billing", created_by=OPERATOR)
    if site.since(13):
        site.append("admin_keys", {"key": site.manage("server", "admin-key", "pipeline", "--deploy"), "status": 200})
        site.row("admin-keys", name="pipeline", deploy=True)
        site.row("admin-keys", name="billing", deploy=False)


def record_claims(site, ada):
    ports = site.ports
    for host, endpoint in (CERTIFIED, "ada-shop"), (RATE_LIMITED, "ada-blog"):
        site.connect(site.agent(f"the holder of {host}", ada.agent, endpoint, offer=f"host={host}"))
        site.visit(f"the claimed host {host}", host, endpoint)
        site.note("claims", host, endpoint)
    site.connect(site.agent("the holder of a port", ada.agent, "ada-db", offer=f"kind=tcp,port={ports.claimed}"))
    site.visit("a claimed port", "localhost", "ada-db", port=ports.claimed)
    site.note("claims", str(ports.claimed), "ada-db")


def record_guards(site, ada, provider):
    site.visit("a route to a user's endpoint", "routed.localhost", "ada-web")
    for endpoint in "ada-office", "ada-office-model", "ada-wiki":
        site.agent(f"the agent of {endpoint}", ada.agent, endpoint)
    site.office_only("a guard in the settings", "ada-office.localhost", "ada-office")
    site.visit("the office at an entry before a guard", "ada-office-model.localhost", "ada-office-model", source=OFFICE)
    site.visit("a stranger at an entry before a guard", "ada-office-model.localhost", 403 if site.since(12) else "ada-office-model")

    site.agent("a user's TLS endpoint", ada.agent, "ada-tls", offer="kind=tls")
    site.visit("a user's TLS endpoint at the SNI port", "ada-tls.localhost", "ada-tls", sni=True)

    host = f"ada-wiki.localhost:{site.ports.proxy}"
    site.connect({"token": ada.agent, "endpoint": "ada-wiki"})
    browser = Browser(provider, site)
    assert browser.follow(f"https://{host}/").status == 200
    site.visit("a visitor who has logged in", "ada-wiki.localhost", "ada-wiki", headers=dict(browser.cookies(host)))
    site.visit("a visitor who has not logged in", "ada-wiki.localhost", 401)

    if site.since(5):
        site.manage("rules", "add", "ada-ruled", "--allow-ip", f"{OFFICE}/32")
        site.agent("the agent behind a rule", ada.agent, "ada-ruled")
        site.office_only("a rule", "ada-ruled.localhost", "ada-ruled")


def record_rule_keys(site):
    limits = ["--timeout", "7m", "--max-body-bytes", 4_096, "--max-request-rate", 500]
    site.manage("rules", "add", "ada-limited", *limits, "--allow-group", "Domain Admins", "--public-path", "/healthz")
    listed = {"timeout": "7m0s", "max_body_bytes": 4_096, "max_request_rate": 500}
    site.row("rules", match="ada-limited", **listed, allow_group=["Domain Admins"], public_paths=["/healthz"])


def record_rules_and_routes(site):
    """A tenant stores them, so that the server's own list stays one of `endpoints`."""
    rules = [{"match": "*", "except": ["open*"], "except_paths": ["/hook"], "access": OFFICE_ONLY, "max_visitor_rate": "6000/m"}]
    routes = [
        {"host": "standby.lab.localhost", "endpoint_id": "open-gone", "fallback": ["open"], "unavailable": "Back soon"},
        {"host": "page.lab.localhost", "endpoint_id": "open", "respond": "Closed today"},
        {"host": "www.lab.localhost", "endpoint_id": "open", "redirect": "https://open.lab.localhost", "status": 301},
        {"host": "canary.lab.localhost", "endpoint_id": "open", "split": {"open-next": 100}, "rewrite": "/v2"},
        {"host": "beta.lab.localhost", "endpoint_id": "open", "by_header": {"name": "X-Beta", "values": {"1": "open-next"}}},
    ]
    site.put_tenant("lab", {"domains": ["lab.localhost"], "public": True, "rules": rules, "routes": routes})
    site.note("tenants", "lab", "active")
    token = site.manage("tenants", "token", "lab", "--output", "table")
    for endpoint in "web", "open", "open-next":
        site.agent(f"the agent of lab/{endpoint}", token, endpoint, tenant="lab")
    site.office_only("a stored list of rules", "web.lab.localhost", "lab/web")
    site.visit("a stranger at a rule's exception", "open.lab.localhost", "lab/open")
    site.visit("a route's fallback", "standby.lab.localhost", "lab/open")
    site.visit("a route's own page", "page.lab.localhost", "Closed today")
    site.visit("a route's redirect", "www.lab.localhost", 301)
    site.visit("a route's split", "canary.lab.localhost", "lab/open-next")
    site.visit("a route without its header", "beta.lab.localhost", "lab/open")
    site.visit("a route with its header", "beta.lab.localhost", "lab/open-next", headers={"X-Beta": "1"})


def record_api_rule(site, ada):
    token = ["--jwt-issuer", "company", "--jwt-audience", "shop", "--jwt-subject", "c-*", "--subject-header", "X-Customer"]
    site.manage("rules", "add", "ada-api", *token, "--max-visitor-rate", "600/m", "--cors-origin", "https://app.test")
    listed = {"jwt_issuer": "company", "jwt_audience": "shop", "jwt_subjects": ["c-*"], "subject_header": "X-Customer"}
    site.row("rules", match="ada-api", **listed, max_visitor_rate="600/m", cors_origins=["https://app.test"])
    site.agent("the agent of an API", ada.agent, "ada-api")
    site.visit("a stranger at an API whose issuer is down", "ada-api.localhost", 503)


def record_revoked_token(site):
    token = site.manage("tenants", "token", "lab", "--sub", "leaked", "--output", "table")
    site.manage("token", "revoke", "--sub", "leaked")
    site.agent("a token that is revoked for all tenants", token, "web", 401, tenant="lab")


def record_certificates(site):
    server = site.servers["server"]
    site.note("certificates", CERTIFIED, wait_until(lambda: wire.certificate_of(site, CERTIFIED), DEADLINE, server.tail))
    server.wait_log("cannot get a certificate", name=RATE_LIMITED)
    site.facts["rate_limited"] = RATE_LIMITED
