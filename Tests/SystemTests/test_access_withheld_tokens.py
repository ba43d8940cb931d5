"""A visitor's token in Authorization reaches no service that could open another owner's endpoints with it."""

import contextlib
import json
import ssl
import time

import pytest

from peer import http1, http2
from peer.agent import Recorder
from peer.http1 import wait_until
from peer.records import file_of, record
from support.api import Api, new_key
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster
from support.rules import ask, rules
from support.tenants import CLIENT_KEY, KEYS, agent, of  # noqa: F401
from support.tokens import RSA, SECRET, bearer, token
from support.users import Member

WEBSOCKET = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]
APPLICATIONS_OWN = [
    "Bearer sk-1234", "Bearer with.two.dots", "Basic YWRhOnNlY3JldA==", "Bearer", f"Bearer {token(SECRET)}", f"Bearer {token(RSA, 'RS256')}",
]


def echo(request):
    """Answers with the Authorization that it got, in the body and as a header."""
    if request.has("upgrade"):
        seen = [("X-Seen", json.dumps(request.all("authorization")))]
        return http1.response(101, "Switching Protocols", [*WEBSOCKET[:2], *seen], length=False)
    echoed = [("Authorization", value) for value in request.all("authorization")]
    return http1.response(headers=echoed, body=json.dumps(request.all("authorization")).encode())


class Site:
    """Agents connect to `home`."""

    def __init__(self, cluster, program, service):
        self.cluster, self.program, self.service = cluster, program, service
        self.home = cluster.nodes[0]
        self.api = Api(self.home.admin, cluster.admin_key, host=self.home.host)

    def invite(self, name, **settings):
        return self.api("PUT", f"users/{name}", settings)["invite"]["token"]

    def signed(self, key="clients.key", **claims):
        """A token that the operator has made."""
        return token((self.home.state / key).read_text().strip(), **claims)

    def share(self, credential, endpoint, *flags):
        """Returns the requests that the service gets. `endpoint` keeps the name that the agent got."""
        recorder = Recorder(echo)
        flags = [*self.home.agent_flags(credential), "--connect.transport", "mux", *flags]
        one = self.program("agent", "http", endpoint, self.service(recorder).port, *flags)
        self.endpoint = one.wait_log("^connected")["endpoint-id"]
        return recorder.requests

    def share_as_tenant(self, name, endpoint):
        return self.share(self.api.token(name), endpoint, "--connect.tenant-id", name)

    def wait_for(self, host, status=200, headers=()):
        for node in self.cluster.nodes:
            wait_until(lambda node=node: visit(node, host, headers).status == status, DEADLINE, f"{status} from {host}")

    def gets(self, host, value, besides=()):
        """Whether the service gets that Authorization. It is the same at each node, and with HTTP/1.1, HTTP/2 and WebSockets."""
        headers = [("Authorization", value), *besides]
        seen = [way(node, host, headers) for node in self.cluster.nodes for way in (over_http1, over_http2, over_websocket)]
        assert seen in ([[]] * len(seen), [[value]] * len(seen)), seen
        return seen[0] == [value]

    def assert_applications_keep_theirs(self, host, besides=()):
        for value in APPLICATIONS_OWN:
            assert self.gets(host, value, besides), value


def whole(host):
    return host if "." in host else f"{host}.{DOMAIN}"


def visit(node, host, headers):
    """The name in the handshake is no endpoint's, so the client stays at any worker."""
    with node.connect(f"any.{DOMAIN}") as client:
        return client.request(host=whole(host), headers=headers)


def over_http1(node, host, headers):
    answer = visit(node, host, headers)
    assert answer.status == 200, answer.body
    return json.loads(answer.body)


def over_websocket(node, host, headers):
    answer = visit(node, host, [*WEBSOCKET, *headers])
    assert answer.status == 101, answer.body
    return json.loads(answer.get("x-seen"))


def over_http2(node, host, headers):
    tls = ssl.create_default_context(cafile=node.cluster.ca.file)
    tls.set_alpn_protocols(["h2"])
    with http2.Peer(node.address, tls=tls, name=f"any.{DOMAIN}", timeout=DEADLINE) as peer:
        answer = peer.request(http2.head(whole(host), fields=[(name.lower(), value) for name, value in headers]))
    assert answer.status == 200, answer.body
    return json.loads(answer.body)


def client_half(invite):
    return invite.split("~")[1]


def start_cluster(folder, has_own_fleet_key=True):
    (folder / "fleet.key").write_text(succeeds("token", "key"))
    cluster = JoinedCluster(folder, *(["--fleet.key-file", folder / "fleet.key"] if has_own_fleet_key else []), workers=2)
    cluster.admin_key = new_key(cluster.nodes[0].control[1])
    return contextlib.closing(cluster)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with start_cluster(tmp_path_factory.mktemp("tokens")) as cluster:
        cluster.join()
        yield cluster


@pytest.fixture
def site(cluster, program, service):
    return Site(cluster, program, service)


def test_a_private_endpoint_gets_no_token_that_opened_it(site):
    site.share(site.invite("ada"), "ada-api")
    bob = site.invite("bob", reach=["ada-api"])
    succeeds("rules", "add", "ada-*", "--require-token", *site.home.control)
    site.wait_for("ada-api", 401)
    site.wait_for("ada-api", 200, bearer(bob))
    for one in bob, client_half(bob), site.signed():
        assert not site.gets("ada-api", f"Bearer {one}")
        assert not site.gets("ada-api", f"Bearer {one}", besides=bearer(bob, "x-piko-authorization"))
    site.assert_applications_keep_theirs("ada-api", besides=bearer(bob, "x-piko-authorization"))


def test_a_public_endpoint_gets_no_token_in_any_form(site):
    site.share(site.invite("cat"), "cat-web")
    dan = site.invite("dan")
    site.wait_for("cat-web")
    forms = [f"Bearer {dan}", *(f"Bearer {half}" for half in dan.split("~")), f"bEARER  {dan}", f"Token {dan}", dan]
    for value in *forms, f"Bearer {site.signed(endpoints=['other'])}", f"Bearer {site.signed(nbf=time.time() + 300)}":
        assert not site.gets("cat-web", value), value
    site.assert_applications_keep_theirs("cat-web")


def test_a_sibling_worker_passes_no_token_on(site):
    site.share(site.invite("eve"), "eve-web")
    fay = site.invite("fay")
    site.wait_for("eve-web")

    def was_relayed():
        assert over_http1(site.home, "eve-web", [*bearer(fay), ("User-Agent", "with a token")]) == []
        lines = site.home.server.logged("^request$", **{"endpoint-id": "eve-web"})
        return any("to-worker" in line and line["request"]["request_headers"].get("User-Agent") for line in lines)

    wait_until(was_relayed, DEADLINE)


def test_the_operators_service_gets_its_own_tokens_but_no_users(site):
    site.share(site.signed("agents.key"), "wiki")
    gus = site.invite("gus")
    site.wait_for("wiki")
    assert site.gets("wiki", f"Bearer {site.signed()}")
    # The service must see an expired token to tell its client to renew it.
    assert site.gets("wiki", f"Bearer {site.signed(seconds=-3600)}")
    for one in gus, *gus.split("~"):
        assert not site.gets("wiki", f"Bearer {one}")
    # A suspended user may be resumed.
    succeeds("users", "suspend", "gus", *site.home.control)
    for one in gus.split("~"):
        assert not site.gets("wiki", f"Bearer {one}")


def test_a_tenant_gets_only_its_own_tokens(site):
    site.api("PUT", "tenants/acme", {"domains": ["acme.test"]})
    site.share_as_tenant("acme", "web")
    own, hal = site.api.token("acme", role="client"), site.invite("hal")
    site.wait_for("web.acme.test", 200, bearer(own))
    assert site.gets("web.acme.test", f"Bearer {own}")
    for one in hal, site.signed():
        assert not site.gets("web.acme.test", f"Bearer {one}", besides=bearer(own, "x-piko-authorization"))


def test_a_device_gets_no_token(site, tmp_path):
    (tmp_path / "enrol.token").write_text(succeeds("fleet", "key", "--key-file", site.cluster.folder / "fleet.key", "--prefix", "pump"))
    site.share("", "{device}", "--enrol.token-file", tmp_path / "enrol.token", "--state-dir", tmp_path / "device")
    site.wait_for(site.endpoint)
    assert not site.gets(site.endpoint, f"Bearer {site.signed()}")
    site.assert_applications_keep_theirs(site.endpoint)


@pytest.mark.parametrize("way", ["mux", "direct"])
def test_a_tenants_device_gets_no_token_of_its_tenant(site, tmp_path, way):
    site.api("PUT", f"tenants/{way}", {"domains": [f"{way}.test"]})
    (tmp_path / "enrol.token").write_text(succeeds("tenants", "token", way, "--fleet", "box", *site.home.control))
    flags = ["--enrol.token-file", tmp_path / "enrol.token", "--state-dir", tmp_path / "device", "--connect.transport", way]
    site.share("", "{device}", *flags, "--connect.tenant-id", way)
    host, client = f"{site.endpoint}.{way}.test", site.api.token(way, role="client")
    site.wait_for(host, 200, bearer(client))
    besides = bearer(client, "x-piko-authorization")
    assert not site.gets(host, f"Bearer {client}")
    assert not site.gets(host, f"Bearer {site.api.token(way)}", besides)
    site.assert_applications_keep_theirs(host, besides)


@pytest.fixture
def full_cluster(tmp_path_factory):
    """It has no room for the record of another fleet."""
    folder = tmp_path_factory.mktemp("full")
    file = folder / "state1" / "records"
    file.parent.mkdir(0o700)
    file.touch(0o600)
    file.write_bytes(file_of(record(f"old{number} key", b"true", kind="fleet") for number in range(4_096)))
    with start_cluster(folder, has_own_fleet_key=False) as cluster:
        cluster.join()
        # Only a shared setting can be replaced for all nodes. Tunnels then stay for as long as the test needs.
        settings = {"fleet": {"key_file": [str(folder / "fleet.key")]}, "upstream": {"auth": {"disable_disconnect_on_expiry": True}}}
        done = cluster.nodes[0].apply(settings)
        assert done.returncode == 0, done.stderr
        yield cluster


@pytest.mark.parametrize("way", ["mux", "direct"])
def test_a_device_gets_no_token_while_its_fleet_has_no_record(full_cluster, program, service, tmp_path, way):
    """Every fleet begins without a record. Here that state lasts."""
    site = Site(full_cluster, program, service)
    key = succeeds("fleet", "key", "--key-file", site.cluster.folder / "fleet.key", "--prefix", way)
    (tmp_path / "enrol.token").write_text(key)
    flags = ["--enrol.token-file", tmp_path / "enrol.token", "--state-dir", tmp_path / "device", "--connect.transport", way]
    site.share("", "{device}", *flags)
    device, signed = site.endpoint, f"Bearer {site.signed()}"
    gate = f"gate{way}"
    questions = site.share(site.signed("agents.key"), gate)
    for host in device, gate:
        site.wait_for(host)
    assert site.gets(gate, signed)
    assert not any(site.gets(device, signed) for _ in range(3))

    # The operator's check gets this token, and echoes it.
    check = {"endpoint_id": gate, "path": "/", "copy_headers": ["Authorization"]}
    # Only a rule that sets Authorization itself lets a token through.
    other_header = {"set": {"X-Stage": "test"}}
    done = site.home.apply({"endpoints": [{"match": device, "forward_auth": check, "request_headers": other_header}]})
    assert done.returncode == 0, done.stderr
    for node in site.cluster.nodes:
        questions.clear()
        wait_until(lambda node=node: visit(node, device, []).status == 200 and questions, DEADLINE)
    assert not any(site.gets(device, signed) for _ in range(3))
    assert site.gets(device, "Bearer own")

    # The tunnel outlasts its key.
    (tmp_path / "new.key").write_text(succeeds("token", "key"))
    done = site.home.apply({"fleet": {"key_file": [str(tmp_path / "new.key")]}})
    assert done.returncode == 0, done.stderr
    assert not any(site.gets(device, signed) for _ in range(3))


def test_forward_auth_follows_the_owner_of_each_service(site):
    check = {"path": "/", "copy_headers": ["Authorization"]}
    tenants_rule = {"match": "web", "forward_auth": {"endpoint_id": "gate", **check}}
    site.api("PUT", "tenants/beta", {"domains": ["beta.test"], "public": True, "endpoints": [tenants_rule]})
    tenants_gate, operators_gate = site.share_as_tenant("beta", "gate"), site.share(site.signed("agents.key"), "gate")
    site.share_as_tenant("beta", "web")
    ida = site.invite("ida")
    site.share(ida, "ida-web")
    done = site.home.apply({"endpoints": [{"match": "ida-web", "forward_auth": {"endpoint_id": "gate", **check}}]})
    assert done.returncode == 0, done.stderr
    site.wait_for("web.beta.test")
    for node in site.cluster.nodes:
        operators_gate.clear()
        wait_until(lambda node=node: visit(node, "ida-web", []).status == 200 and operators_gate, DEADLINE)

    signed = f"Bearer {site.signed()}"
    for host in "web.beta.test", "ida-web":
        assert not site.gets(host, f"Bearer {ida}")
        # The operator's check gets this token, and echoes it.
        assert not site.gets(host, signed)
        assert site.gets(host, "Bearer own")
    assert {seen.get("authorization") for seen in tenants_gate if seen.has("authorization")} == {"Bearer own"}
    assert {seen.get("authorization") for seen in operators_gate if seen.has("authorization")} == {"Bearer own", signed}


def test_the_later_of_two_checks_supplies_the_authorization(site):
    check = {"endpoint_id": "door", "path": "/", "copy_headers": ["Authorization"]}
    site.api("PUT", "tenants/delta", {"domains": ["delta.test"], "public": True, "endpoints": [{"match": "web", "forward_auth": check}]})
    operators_door = site.share(site.signed("agents.key"), "door")
    site.share_as_tenant("delta", "door")
    site.share_as_tenant("delta", "web")
    done = site.home.apply({"endpoints": [{"match": "delta/web", "forward_auth": check}]})
    assert done.returncode == 0, done.stderr
    for node in site.cluster.nodes:
        operators_door.clear()
        wait_until(lambda node=node: visit(node, "web.delta.test", []).status == 200 and operators_door, DEADLINE)
    assert site.gets("web.delta.test", "Bearer own")
    assert not site.gets("web.delta.test", f"Bearer {site.signed()}")


def test_a_rule_may_set_any_token(site):
    value = f"Bearer {site.signed()}"
    rule = {"match": "web", "request_headers": {"set": {"Authorization": value}}}
    site.api("PUT", "tenants/gamma", {"domains": ["gamma.test"], "public": True, "endpoints": [rule]})
    site.share_as_tenant("gamma", "web")
    site.wait_for("web.gamma.test")
    for node in site.cluster.nodes * 4:
        assert over_http1(node, "web.gamma.test", bearer(site.signed(sub="visitor"))) == [value]


def test_an_invite_of_the_old_kind_is_a_users_token_too(tmp_path_factory, program, service):
    node = Member(tmp_path_factory.mktemp("old"))
    node.stop()
    agents = node.write_old_invite("ada")
    jti = (node.state / "invites/ada").read_text().strip()
    clients = token((node.state / "clients.key").read_text().strip(), endpoints=["ada", "ada-*"], sub="ada", jti=jti)
    invite = f"{agents}~{clients}"
    node.start()
    try:
        node.agent(program, token((node.state / "agents.key").read_text().strip()), "http", "wiki", service(Recorder(echo)).port)
        for one in invite, *invite.split("~"):
            assert json.loads(node.get("wiki", headers=bearer(one)).body) == []
    finally:
        node.stop()


@pytest.mark.parametrize("transport", ["mux"])
def test_without_a_domain_a_tenants_service_gets_no_token_of_the_port(new_node, agent):  # noqa: F811
    tenants = [{"id": "acme", "auth": {"hmac_secret_key": KEYS["acme"]}}]
    node = new_node(workers=1, config=rules(upstream={"tenants": tenants}, proxy={"auth": {"hmac_secret_key": SECRET}}))
    agent(node, "acme", Recorder(echo), name="web")
    assert json.loads(ask(node, "web", headers=of("acme") + bearer(token())).body) == []
    own = bearer(token(CLIENT_KEY))
    assert json.loads(ask(node, "web", headers=of("acme") + own + bearer(token(), "x-piko-authorization")).body) == [own[0][1]]


@pytest.mark.parametrize("transport", ["mux"])
def test_a_server_without_owners_passes_every_token_on(new_node, tunnel):
    node = new_node(workers=1, config=rules(proxy={"auth": {"hmac_secret_key": SECRET}}))
    tunnel(node, Recorder(echo), name="web")
    signed = token()
    assert json.loads(ask(node, "web", headers=bearer(signed)).body) == [f"Bearer {signed}"]


def test_with_a_domain_a_token_for_no_endpoints_opens_none(site):
    keys = {"auth": {"hmac_secret_key": KEYS["beta"]}, "proxy_auth": {"hmac_secret_key": CLIENT_KEY}}
    site.api("PUT", "tenants/empty", {"domains": ["empty.test"], **keys})
    site.share_as_tenant("empty", "web")
    site.wait_for("web.empty.test", 200, bearer(token(CLIENT_KEY)))
    agents_key, clients_key = ((site.home.state / name).read_text().strip() for name in ("agents.key", "clients.key"))
    doors = [
        (CLIENT_KEY, "web.empty.test", "/", []),
        (clients_key, f"forward.{DOMAIN}", "/_piko/v1/tcp/nobody", WEBSOCKET),
        (KEYS["beta"], DOMAIN, "/piko/v1/upstream/other", of("empty")),
        (agents_key, DOMAIN, "/piko/v1/upstream/other", []),
    ]
    for key, host, target, headers in doors:
        for claim in {}, {"endpoints": []}:
            with site.home.connect(host if host == DOMAIN else f"any.{DOMAIN}") as client:
                answer = client.request("GET", target, [*headers, *bearer(token(key, piko=claim))], host=host)
            assert (answer.status == 401) == bool(claim), (host, target, claim, answer.status)


def test_only_a_rule_sets_the_forwarded_port_and_ssl(site):
    rule = {"match": "ruled", "request_headers": {"set": {"X-Forwarded-Port": "443"}}}
    site.api("PUT", "tenants/ports", {"domains": ["ports.test"], "public": True, "endpoints": [rule]})
    for name, expected in ("plain", []), ("ruled", ["443"]):
        requests = site.share_as_tenant("ports", name)
        site.wait_for(f"{name}.ports.test")
        for node in site.cluster.nodes * 4:
            visit(node, f"{name}.ports.test", [("X-Forwarded-Port", "1"), ("X-Forwarded-Ssl", "off")])
            assert (requests[-1].all("x-forwarded-port"), requests[-1].all("x-forwarded-ssl")) == (expected, [])
