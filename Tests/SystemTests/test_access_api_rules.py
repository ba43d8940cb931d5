"""Rules add up and guard an API. Agents connect to the first of two nodes, and visitors enter at the second."""

import json

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from owners.agents import enrol
from owners.changes import claims_of
from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import BIN, Program
from support import joined as rig
from support import releases
from support.api import Api, new_key
from support.domain import piko, succeeds
from support.issuers import JWT, Issuer
from support.joined import DEADLINE, DOMAIN, JoinedCluster, joined  # noqa: F401
from support.logins import WEBSOCKET
from support.tokens import bearer, token

PAGE = ("Origin", "https://pr-7.shop.test")
API = {"jwt": JWT, "subject_header": "X-Customer", "cors_origins": ["https://*.shop.test"]}
OWN_CORS = [("Access-Control-Allow-Origin", "*"), ("Access-Control-Allow-Credentials", "true"), ("Vary", "Accept")]


def answer(request):
    if request.has("upgrade"):
        return b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
    if request.target == "/vouch":
        return http1.response(headers=[("X-Customer", "copied"), ("X-Plan", "copied")])
    return http1.response(headers=OWN_CORS, body=b"served")


class Shop:
    def __init__(self, cluster, service):
        self.cluster = cluster
        self.home, self.far = cluster.nodes
        self.issuer = Issuer()
        self.recorder = agents.Recorder(answer)
        self.port = service(self.recorder).port
        self.api = Api(self.home.admin, new_key(self.home.control[1]))
        self.agents = []

    def serve(self, name, token, *flags):
        self.agents.append(Program([BIN / "piko", "agent", "http", name, self.port, *self.home.agent_flags(token), *flags]))
        self.agents[-1].wait_log("^connected")

    def apply(self, *rules, **settings):
        done = self.home.apply({"rules": rules, "proxy.issuers": [self.issuer.entry(cache_ttl="1s")], **settings})
        assert done.returncode == 0, done.stderr
        return done.stdout

    def ask(self, subject=None, target="/", *headers, name="ada-api", method="GET", **claims):
        credentials = bearer(self.issuer.issue(subject, **claims)) if subject else []
        return self.far.get(name, target, method=method, headers=[*credentials, *headers])

    def wait(self, status, *arguments, **options):
        wait_until(lambda: self.ask(*arguments, **options).status == status, DEADLINE, lambda: str(self.ask(*arguments, **options)), 0.1)

    def open(self, subject, target):
        client = self.far.connect(f"ada-api.{DOMAIN}")
        credentials = bearer(self.issuer.issue(subject)) if subject else []
        assert client.request(target=target, host=f"ada-api.{DOMAIN}", headers=[*WEBSOCKET, *credentials]).status == 101
        return client


def is_closed(client):
    client.socket.settimeout(0.05)
    try:
        return client.socket.recv(1) == b""
    except TimeoutError:
        return False
    except OSError:
        return True


@pytest.fixture
def shop(joined, service):  # noqa: F811
    made = Shop(joined(2, workers=2), service)
    made.invite = made.home.invite("ada")
    made.serve("ada-api", made.invite)
    made.wait(200)
    yield made
    for agent in made.agents:
        agent.kill()
    made.issuer.stop()


def test_an_api_behind_a_second_node(shop):
    wide = {"match": "ada-*", "except": ["ada-db"], "request_headers": {"remove": ["X-Role"]}}
    assert "lose a guard" not in shop.apply({"match": "ada-api", **API, "max_visitor_rate": "20/m", "except_paths": ["/hook"]}, wide)
    shop.wait(200, "c-0")
    subject = "c-\r\nX-Role: <b>é"
    served = shop.ask(subject, "/", PAGE, ("X_Customer", "boss"), ("X-Role", "boss"), piko=7)
    seen = shop.recorder.requests[-1]
    assert seen.all("x-customer") == ["c-%0D%0AX-Role:%20%3Cb%3E%C3%A9"] and seen.has("authorization")
    assert not seen.has("x-role") and not seen.has("x_customer")
    assert served.all("access-control-allow-origin") == [PAGE[1]] and not served.has("access-control-allow-credentials")
    assert (served.all("vary"), served.get("cache-control")) == (["Accept, Origin"], "private")
    assert not shop.ask("c-0", "/", ("Origin", "https://a.b.shop.test")).has("access-control-allow-origin")

    refusals = [shop.ask(None, "/", PAGE), shop.ask("c-1", "/", PAGE, aud="other"), shop.ask("eve", "/", PAGE)]
    assert [(one.status, one.get("access-control-allow-origin")) for one in refusals] == [(401, PAGE[1]), (401, PAGE[1]), (403, PAGE[1])]
    preflight = shop.ask(None, "/", PAGE, ("Access-Control-Request-Method", "PUT"), method="OPTIONS")
    assert (preflight.status, preflight.get("access-control-allow-methods")) == (204, "PUT")
    public = shop.ask(None, "/hook", ("X-Customer", "boss"))
    assert public.status == 200 and not public.has("cache-control") and not shop.recorder.requests[-1].has("x-customer")

    # The next request may be admitted again, because the allowance grows back.
    [seconds] = wait_until(lambda: (one := shop.ask("c-greedy")).status == 429 and one.all("retry-after"), DEADLINE)
    assert 1 <= int(seconds) <= 3 and shop.ask("c-modest").status == 200
    assert "c-greedy" in shop.far.server.log and "c-greedy" not in piko("events", "--visits", *shop.far.control).stdout

    forged = '" forged="1'
    assert shop.ask(f"eve{forged}\nforged line", "/", ("Origin", f"https://a{forged}.shop.test")).status == 403
    wait_until(lambda: "forged line" in shop.far.server.log, DEADLINE)
    assert "\nforged line" not in shop.far.server.log and forged not in shop.far.server.log

    said = succeeds("explain", "ada-api", "--output", "table", *shop.far.control)
    assert all(text in said for text in ("partly public", "/hook", "company", "c-*", "20/m", "https://*.shop.test", "ada-*")), said
    assert "Excepted:" in succeeds("explain", "ada-db", "--output", "table", *shop.far.control)


def test_keys_rotate_and_outlast_their_issuer(shop):
    shop.issuer.is_down = True
    shop.apply({"match": "ada-api", **API})
    assert shop.ask("c-1").status == 503 and shop.far.ask_admin("/ready").status == 200
    wait_until(lambda: "issuer" in succeeds("server", "status", "failures", "--output", "table", *shop.far.control), DEADLINE)
    shop.issuer.is_down = False
    shop.wait(200, "c-1")
    old = bearer(shop.issuer.issue("c-1"))
    assert shop.ask(None, "/", *old).status == 200
    shop.issuer.keys = {"second": ec.generate_private_key(ec.SECP256R1())}
    shop.wait(200, "c-1")
    shop.wait(401, None, "/", *old)
    mark = shop.far.server.mark()
    shop.issuer.is_down = True
    shop.far.server.wait_log("key set can't be fetched", after=mark)
    assert shop.ask("c-2").status == 200


def test_a_stricter_rule_closes_only_what_it_forbids(shop):
    rule = {"match": "ada-api", "jwt": JWT, "except_paths": ["/a", "/b"]}
    shop.apply(rule)
    shop.wait(200, "c-1")
    clients = [shop.open(*words) for words in [("c-1", "/"), ("c-2", "/"), ("c-11", "/"), (None, "/a"), (None, "/b")]]
    shop.apply(rule | {"jwt": JWT | {"subjects": ["c-1*"]}, "except_paths": ["/a"]})
    succeeds("token", "revoke", "--sub", "c-11", *shop.home.control)
    wait_until(lambda: list(map(is_closed, clients)) == [False, True, True, False, True], DEADLINE, lambda: str([*map(is_closed, clients)]))
    assert shop.ask("c-11").status == 401
    for client in clients:
        client.close()


def test_a_tenant_gets_only_what_is_meant_for_it(shop):
    host = f"api.acme.{DOMAIN}"
    shop.cluster.context.check_hostname = False
    shop.apply({"match": "api", **API, "token": "waived"})
    shop.api("PUT", "tenants/acme", {"domains": [f"acme.{DOMAIN}"], "endpoints": [{"match": "a", "request_headers": {"set": {"K": "v"}}}]})
    agent, client = (shop.api("POST", "tenants/acme/tokens", {"role": role})["token"] for role in ("agent", "client"))
    shop.serve("api", agent, "--connect.tenant-id", "acme")
    own = bearer(client, "x-piko-authorization")
    shop.wait(200, "c-1", "/", *own, name=host)
    assert shop.ask("c-1", "/", PAGE, *own, name=host).get("access-control-allow-origin") == "*"
    assert not shop.recorder.requests[-1].has("authorization") and not shop.recorder.requests[-1].has("x-customer")
    assert shop.ask("c-1", name=host).status == 401

    assert "Now admit more visitors" in shop.apply({"match": "api", "jwt": JWT}, {"match": "acme/api", **API, "token": "waived"})
    assert shop.ask("c-1", name=host).status == 200

    # A tenant chooses its endpoints' names, so only an exception that names the tenant spares them.
    for exception, status in ("api", 403), ("acme/api", 200):
        shop.apply({"match": "*", "except": ["ada-api", exception], "access": {"allow": ["192.0.2.1"]}})
        assert (shop.ask(None, "/", *own, name=host).status, shop.ask().status) == (status, 200)
        assert ("Excepted:" in succeeds("explain", "acme/api", "--output", "table", *shop.far.control)) == (status == 200)

    # A question of forward auth would skip the operator's guard, so no path of it may be asked.
    shop.apply({"match": "acme/api", "jwt": JWT, "except_paths": ["/check"]})
    asking = {"match": "web", "forward_auth": {"endpoint_id": "api", "path": "/check"}}
    rules = [{"match": "a", "request_headers": {"set": {"K": "***"}}}, asking]
    shop.api("PATCH", "tenants/acme", {"rules": rules})
    settings = shop.api("GET", "tenants/acme")["settings"]
    assert settings["rules"] == rules and "endpoints" not in settings
    shop.wait(503, None, "/", *own, name=f"web.acme.{DOMAIN}")
    assert shop.ask(None, "/check", name=host).status == 401 and shop.ask(None, "/check", *own, name=host).status == 200
    for wrong in {"rules": rules, "endpoints": rules}, {"rules": [{"match": "a", "jwt": JWT | {"issuer": "other"}}]}:
        shop.api("PATCH", "tenants/acme", wrong, status=400)


def test_a_rule_that_names_no_tenant_overrules_no_copy_of_a_tenants_forward_auth(shop):
    host = f"api.acme.{DOMAIN}"
    shop.cluster.context.check_hostname = False
    own = [{"match": "api", "forward_auth": {"endpoint_id": "check", "path": "/vouch", "copy_headers": ["X-Plan"]}}]
    shop.api("PUT", "tenants/acme", {"domains": [f"acme.{DOMAIN}"], "public": True, "rules": own})
    for name in "api", "check":
        shop.serve(name, shop.api("POST", "tenants/acme/tokens", {})["token"], "--connect.tenant-id", "acme")
    for match, value in ("api", "copied"), ("acme/api", "operator"):
        shop.apply({"match": match, "request_headers": {"set": {"X-Plan": "operator"}}})
        shop.wait(200, None, "/", ("X-Plan", "forged"), name=host)
        assert shop.recorder.requests[-1].all("x-plan") == [value]


def test_a_new_origin_is_reported_and_explained(shop):
    shop.apply({"match": "ada-api", "jwt": JWT})
    assert "ada-api" in shop.apply({"match": "ada-api", "jwt": JWT, "cors_origins": [PAGE[1]]}).partition("Now admit more visitors")[2]
    assert PAGE[1] in str(shop.api("GET", f"explain?url=https://ada-api.{DOMAIN}:{shop.cluster.port}/")["notes"])


def test_explain_calls_a_path_public_only_if_every_guard_excepts_it(shop):
    office = {"access": {"allow": ["192.0.2.1"]}}
    shop.apply({"match": "ada-api", "jwt": JWT, "except_paths": ["/hook", "/ping"]}, {"match": "ada-*", **office, "except_paths": ["/ping"]})
    shop.wait(403, None, "/hook")
    assert shop.ask(None, "/ping").status == 200
    assert shop.api("GET", f"explain?url=https://ada-api.{DOMAIN}:{shop.cluster.port}/")["public_paths"] == ["/ping"]


def test_one_rule_decides_a_header_that_forward_auth_copies(shop):
    shop.serve("check", token((shop.home.state / "agents.key").read_text().strip()))
    shop.wait(200, name="check")
    asking = {"forward_auth": {"endpoint_id": "check", "path": "/vouch", "copy_headers": ["X-Customer", "X-Plan"]}}
    naming = {"jwt": JWT, "subject_header": "X-Customer", "request_headers": {"set": {"X-Plan": "set"}}}
    for narrow, wide, values in (naming, asking, ["c-1", "set"]), (asking, naming, ["copied"] * 2), (asking, asking, ["copied"] * 2):
        shop.apply({"match": "ada-*", **wide, "access": {"deny": ["192.0.2.1"]}}, {"match": "ada-api", **narrow})
        shop.wait(200, "c-1")
        seen = shop.recorder.requests[-1]
        assert seen.all("x-customer") + seen.all("x-plan") == values


def test_add_and_revoke_refuse_to_do_more_than_was_asked(joined, program, tmp_path):  # noqa: F811
    [node] = joined(1).nodes
    api = Api(node.admin, new_key(node.control[1]))
    key = tmp_path / "shared.key"
    key.write_text(succeeds("token", "key"))
    issuer = Issuer()
    provider = {"id": "staff", "issuer": f"http://127.0.0.1:{issuer.server_port}", "client_id": "a", "client_secret": "b"}
    login = {"host": f"login.{DOMAIN}", "key_files": [str(key)], "providers": [provider]}
    done = node.apply({"login": login, "fleet.key_file": [str(key)], "proxy.issuers": [issuer.entry()]})
    assert done.returncode == 0, done.stderr

    jwt, people = {"jwt_issuer": "company", "jwt_audience": "shop", "jwt_subjects": ["*"]}, {"allow_domain": ["example.com"]}
    office = {"allow_ip": ["192.0.2.1"]}
    pairs = [(jwt, people), (people, jwt), (jwt | {"except_paths": ["/hook"]}, office), (office | {"except": ["db"]}, people)]
    for number, (first, second) in enumerate(pairs):
        match = {"match": f"a{number}*"}
        api("POST", "rules", match | first)
        assert "piko rules set" in api("POST", "rules", match | second, status=409)["error"]
        api("POST", "rules", match | {"timeout": "1m"})
    api("POST", "rules", {"match": "a2*", "except_paths": ["/hook"], **office})

    node.invite("ada")
    device = enrol(node, succeeds("fleet", "key", "--key-file", key, "--prefix", "pump").strip())
    program("agent", "http", claims_of(device)["sub"], issuer.server_port, *node.agent_flags(device))
    wait_until(lambda: api("GET", "devices")["items"], DEADLINE)
    for name, cure in ("ada", "piko users revoke ada"), ("pump", "piko fleet revoke"):
        done = piko("token", "revoke", "--sub", name, *node.control)
        assert done.returncode == 1 and cure in done.stderr and "--jti" in done.stderr
    assert not api("GET", "revocations")["items"]
    api("POST", "revocations", {"sub": "ada", "tenant": "acme"})
    issuer.stop()


def test_commands_and_files_refuse_what_would_weaken_a_rule(joined):  # noqa: F811
    cluster = joined(1)
    [node] = cluster.nodes

    def refused(*words):
        done = piko(*words, *node.control)
        assert done.returncode == 1, done.stdout
        return done.stderr

    node.invite("ada")
    succeeds("rules", "add", "*", "--require-token", *node.control)
    assert "piko rules set" in refused("rules", "add", "*", "--require-token", "--except", "ada-db")
    assert "proxy.issuers" in refused("rules", "add", "a", "--jwt-issuer", "x", "--jwt-audience", "y", "--jwt-subject", "*")
    succeeds("rules", "set", "*", "--require-token", "--except", "ada-db", *node.control)
    assert (node.get("ada-db").status, node.get("ada-web").status) == (502, 401)
    node.revoke("ada")
    assert "has the exception" in refused("users", "invite", "ada")

    entry = {"match": "a", "timeout": "1m"}
    new_keys = {"except": ["b"], "except_paths": ["/b"], "max_visitor_rate": "1/m", "cors_origins": ["*"], "subject_header": "X-Who"}
    for key, value in new_keys.items():
        assert f"has {key}, which" in node.apply({"endpoints": [{"match": "*", "token": "required", key: value}]}).stderr
    assert "each replaces the other" in node.apply({"rules": [entry], "endpoints": [entry]}).stderr
    assert "require_endpoints" in node.apply({"proxy.auth.issuer": "https://id.test/"}).stderr
    assert "apply.yaml:1:" in node.apply({"rules": [{"match": "a", "jwt": JWT}]}).stderr
    assert "Changes: rules" in node.apply({"rules": [entry]}).stdout
    cluster.config.write_text(json.dumps({"rules": [entry, entry | {"match": "b"}]}))
    node.server.expected_errors.append("would hide")
    assert "would hide the cluster's" in refused("server", "reload")


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_beside_the_previous_release(joined, service, monkeypatch, tmp_path):  # noqa: F811
    """The second node runs whichever programs `link` leads to."""
    previous = releases.built(releases.PREVIOUS)
    link = tmp_path / "programs"

    def switch(node, programs):
        link.unlink()
        link.symlink_to(programs)
        return node.run("upgrade")

    cluster = joined(1)
    link.symlink_to(previous)
    monkeypatch.setattr(rig, "BIN", link)
    cluster.join()
    shop = Shop(cluster, service)
    new, old = cluster.nodes
    invite = new.invite("ada")
    check = {"forward_auth": {"endpoint_id": "check", "path": "/"}, "max_body_bytes": 9}
    assert new.apply({"endpoints": [{"match": "ada-api", **check}]}).returncode == 0
    succeeds("rules", "add", "ada-*", "--allow-ip", "127.0.0.0/8", "--without-tenant", *new.control)
    shop.serve("check", token((new.state / "agents.key").read_text().strip()))
    shop.serve("ada-api", invite)
    shop.wait(200)
    assert {shop.ask().status for _ in range(10)} == {200}

    rules = [{"match": "ada-api", "timeout": "1m"}]
    flag = ["rules", "add", "b", "--max-visitor-rate", "6/m", *new.control]
    for done in new.apply({"rules": rules}), new.apply({"proxy.issuers": [shop.issuer.entry()]}), piko(*flag):
        assert "upgrade it first" in done.stderr
    shop.api("PUT", "tenants/acme", {"rules": rules}, status=409)

    assert switch(old, BIN).returncode == 0
    wait_until(lambda: piko(*flag).returncode == 0, DEADLINE, every=0.2)
    shop.apply(*rules)
    overlapping = {"endpoints": [*rules, {"match": "*", "timeout": "2m"}]}
    old.server.expected_errors.append("not upgraded")
    # That release refuses the settings in its own trial run. It knows nothing of records that it can't read.
    for undo in {"proxy.issuers": []}, overlapping:
        assert "can't take over" in switch(old, previous).stderr
        assert new.apply(undo).returncode == 0
    assert "can't read max_visitor_rate" in switch(old, previous).stderr
    succeeds("rules", "remove", "b", *new.control)
    done = switch(old, previous)
    assert done.returncode == 0, done.stderr
    shop.wait(200)
    for agent in shop.agents:
        agent.kill()
    shop.issuer.stop()
