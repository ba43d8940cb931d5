"""Routes by host and path: through any worker and node, for the operator and for tenants, and changed by a reload."""

import ssl
import subprocess

import pytest
from clusters import counter, wait_all_active
from peer import agent as agents
from peer import http1, http2
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric
from support.reload import changed, command, configure
from support.tenants import CLIENT_KEY, KEYS, credentials
from support.tokens import SECRET, bearer, token

ROUTES = """
proxy:
  routes:
    - {host: Shop.Customer.com., endpoint_id: front}
    - {host: shop.customer.com, path: /api/, endpoint_id: api, strip_path: true}
    - {host: shop.customer.com, path: /api/admin, endpoint_id: admin}
    - {host: "*.eu.example.com", endpoint_id: europe}
    - {host: only.eu.example.com, path: /here, endpoint_id: front}
"""
TENANTS = f"""
proxy:
  routes: [{{host: operator.test, endpoint_id: acme/web}}, {{host: nobody.test, endpoint_id: gone/web}}]
upstream:
  tenants:
    - id: acme
      auth: {{hmac_secret_key: "{KEYS["acme"]}"}}
      proxy_auth: {{hmac_secret_key: "{CLIENT_KEY}"}}
      domains: [acme.example.com]
    - id: beta
      auth: {{hmac_secret_key: "{KEYS["beta"]}"}}
      public: true
      routes: [{{host: beta.test, endpoint_id: web}}]
"""
CLUSTER_KEY = ["--cluster.gossip.secret-keys", "a key for the whole cluster that is long enough"]


@pytest.fixture
def serve(peers):
    """A factory: agents that answer with their name and the target that they got."""
    made = []

    def start(node, name, label=None, **options):
        recorder = agents.Recorder(lambda message: http1.response(body=f"{label or name} {message.target}".encode()))
        made.append(peers.call(agents.Agent.connect(node.upstream, name, recorder, **options)))
        return recorder

    yield start
    for agent in made:
        peers.call(agent.close())


def ask(node, host, target="/", headers=()):
    answer = request(node.proxy, host=host, target=target, headers=headers)
    return answer.body.decode() if answer.status == 200 else answer.status


def check_routes(node, headers=()):
    table = [
        ("shop.customer.com", "/", "front /"),
        ("SHOP.customer.com.:8443", "/apiary?x=/api", "front /apiary?x=/api"),
        ("shop.customer.com", "/api", "api /"),
        ("shop.customer.com", "/api?q=1", "api /?q=1"),
        ("shop.customer.com", "/%61pi/a%2Fb/c", "api /a%2Fb/c"),
        ("shop.customer.com", "http://shop.customer.com/api/v1", "api /v1"),
        ("shop.customer.com", "/api/admin/users", "admin /api/admin/users"),
        ("shop.customer.com", "/api/x/../admin", 400),
        ("shop.customer.com", "/api%2fadmin", 400),
        ("shop.customer.com", "/;%2fx/api", 400),
        ("shop.customer.com", "//x/api", 400),
        ("shop.customer.com", "//api/admin", 400),
        ("shop.customer.com", "/api/_piko/v1/tcp/shop", 404),
        ("shop.customer.com", "/_piko/v1/tcp/shop", 404),
        ("a.eu.example.com", "/x/../y", "europe /x/../y"),
        ("only.eu.example.com", "/here/x", "front /here/x"),
        ("only.eu.example.com", "/elsewhere", 404),
        ("shop.a.eu.example.com", "/", "shop /"),
    ]
    assert [(host, target, ask(node, host, target, headers)) for host, target, _ in table] == table
    astray = [*headers, ("x-piko-endpoint", "shop"), ("x-piko-tenant-id", "other")]
    assert ask(node, "shop.customer.com", "/api/x", astray) == "api /x"
    assert ask(node, "shop.customer.com", "/", [*astray, ("x-piko-node", "forged")]) == "front /"


@pytest.mark.also_tls
def test_routes_at_every_worker(new_node, serve):
    node = new_node(workers=3, config=ROUTES)
    for name in ("front", "api", "admin", "europe", "shop"):
        serve(node, name)
    for _ in range(3):
        check_routes(node)
    assert metric(node, "piko_failures_total", cause="misdirected", port="proxy") == 9
    with Connection(node.proxy) as kept:
        asked = [("shop.customer.com", "/api/a"), ("shop.example.com", "/api/a"), ("shop.customer.com", "/a")]
        assert [kept.request(host=host, target=target).body for host, target in asked] == [b"api /a", b"shop /api/a", b"front /a"]


def test_routes_through_another_node_with_tokens(clusters, serve):
    arguments = [*CLUSTER_KEY, "--proxy.auth.hmac-secret-key", SECRET]
    entry = clusters.node(config=ROUTES, arguments=arguments)
    holder = clusters.node(join=[entry], config=ROUTES, arguments=arguments, workers=2)
    wait_all_active([entry, holder])
    names = ("front", "api", "admin", "europe", "shop")
    for name in names:
        serve(holder, name)
    anyone = bearer(token())
    wait_until(lambda: all(ask(entry, f"{name}.example.com", "/", anyone) == f"{name} /" for name in names), 15 * SLOW, "gossip")
    check_routes(entry, anyone)
    # The token counts for the endpoint that the route chose, not for the host's first label.
    assert ask(entry, "shop.customer.com", "/api/x", bearer(token(endpoints=["shop"]))) == 401
    assert ask(entry, "shop.customer.com", "/api/x", bearer(token(endpoints=["api"]))) == "api /x"
    assert counter(holder, "piko_failures_total", cause="token_missing", port="proxy") == 0


def test_http2_takes_routes(new_node, serve):
    node = new_node(config=ROUTES)
    recorder = serve(node, "api")
    with http2.Peer(node.proxy) as peer:
        stream = peer.streams[peer.begin(http2.head("shop.customer.com", "/api/two"))]
        peer.until(lambda: stream.get(":status"))
        unclear = ["/api/x/../admin", "/api%2fadmin", "/;%2fx/api", "//x/api"]
        refused = [peer.streams[peer.begin(http2.head("shop.customer.com", path))] for path in unclear]
        peer.until(lambda: all(each.get(":status") for each in refused))
    assert (stream.status, recorder.requests[0].target, recorder.requests[0].get("host")) == (200, "/two", "shop.customer.com")
    assert [each.status for each in refused] == [400] * len(unclear) and len(recorder.requests) == 1


@pytest.mark.parametrize("security", ["tls"])
def test_http2_with_tls_through_siblings_and_another_node(clusters, serve):
    entry = clusters.node(config=ROUTES, arguments=CLUSTER_KEY)
    holder = clusters.node(join=[entry], config=ROUTES, arguments=CLUSTER_KEY)
    wait_all_active([entry, holder])
    recorder = serve(holder, "api")
    wait_until(lambda: ask(entry, "shop.customer.com", "/api/0") == "api /0", 15 * SLOW, "gossip")
    context = ssl.create_default_context(cafile=entry.proxy.authority)
    context.set_alpn_protocols(["h2"])

    def is_relayed():
        for node in (entry, holder):
            with http2.Peer(node.proxy, tls=context) as peer:
                stream = peer.streams[peer.begin(http2.head("shop.customer.com", "/api/api/x", fields=[("x-piko-endpoint", "shop")]))]
                peer.until(lambda stream=stream: stream.get(":status"))
            # The path is stripped once, however many hops the request takes.
            assert (stream.status, recorder.requests[-1].target) == (200, "/api/x")
        return metric(holder, "piko_requests_relayed_total") > 0

    wait_until(is_relayed, 30 * SLOW, "a relayed request")


def test_tenants_keep_their_protection(new_node, serve):
    node = new_node(config=TENANTS)
    for tenant in ("acme", "beta"):
        serve(node, "web", tenant, headers=credentials(tenant))
    as_acme = [("x-piko-tenant-id", "acme"), *bearer(token(CLIENT_KEY))]
    assert ask(node, "beta.test") == ask(node, "beta.test", "/", as_acme) == "beta /"
    assert ask(node, "operator.test") == ask(node, "operator.test", "/", [("x-piko-tenant-id", "beta")]) == 401
    assert ask(node, "operator.test", "/", bearer(token(CLIENT_KEY))) == "acme /"
    assert ask(node, "nobody.test") == 404


def test_reload_and_upgrade_change_routes_and_cut_nothing(new_node, serve):
    node = new_node(config=ROUTES)
    for name in ("front", "api", "shop"):
        serve(node, name)
    node.expected_errors.append("not reloaded")
    many = "".join(f"    - {{host: site{number}.customer.com, path: /a/b, endpoint_id: api}}\n" for number in range(1_000))
    with Connection(node.proxy) as kept:
        assert kept.request(host="shop.customer.com").body == b"front /"
        configure(node, ROUTES + "    - {host: shop.customer.com, endpoint_id: api}\n")
        status, said = command(node, "reload")
        assert status == 1 and '"shop.customer.com" has two routes' in said and "server.yaml:9:" in said, said
        assert kept.request(host="shop.customer.com").body == b"front /"
        configure(node, ROUTES.replace("endpoint_id: front", "endpoint_id: api") + many)
        for step in ("reload", "upgrade"):
            changed(node, step)
            assert kept.request(host="shop.customer.com").body == b"api /"
            assert ask(node, "site999.customer.com", "/a/b") == "api /a/b"
        configure(node, "{}")
        changed(node, "reload")
        assert kept.request(host="shop.customer.com").body == b"shop /"


def test_a_tenants_file_cannot_take_another_host(new_node, serve, tmp_path):
    def write(tenant, host):
        text = f'auth: {{hmac_secret_key: "{KEYS[tenant]}"}}\npublic: true\nroutes:\n  - host: {host}\n    endpoint_id: web\n'
        (tmp_path / ".new").write_text(text)
        (tmp_path / ".new").rename(tmp_path / f"{tenant}.yaml")

    write("beta", "one.test")
    write("acme", "two.test")
    node = new_node(arguments=["--upstream.tenants-dir", tmp_path])
    node.expected_errors.append("has the host")
    for tenant in ("acme", "beta"):
        serve(node, "web", tenant, headers=credentials(tenant))
    write("beta", "three.test")
    wait_until(lambda: ask(node, "three.test") == "beta /", 15 * SLOW, "the changed route")
    assert ask(node, "one.test") == 502
    write("acme", "THREE.test")
    wait_until(lambda: "has the host" in node.tail(20), 15 * SLOW, node.tail)
    assert (ask(node, "three.test"), ask(node, "two.test")) == ("beta /", "acme /")


def test_check_prints_routes_that_it_reads_again(tmp_path):
    def check(*words):
        done = subprocess.run([BIN / "piko", "server", "check", *words], capture_output=True, text=True, timeout=30 * SLOW)
        assert done.returncode == 0, done.stderr
        return done.stdout

    printed = check("--proxy.routes", "a.test/api=api/,*.b.test=web")
    assert "strip_path: true" in printed and 'host: "*.b.test"' in printed
    (tmp_path / "server.yaml").write_text(printed)
    assert check("--config.path", tmp_path / "server.yaml") == printed
