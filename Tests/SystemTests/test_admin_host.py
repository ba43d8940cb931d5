"""`admin.host` serves the page and the API at the public port, and only an admin key opens anything there."""

import concurrent.futures
import contextlib
import json
import re
import ssl

import pytest

from peer.http1 import Connection, wait_until
from programs import BIN, ROOT, Program
from support.api import Api, new_key
from support.domain import certificate, own_certificate, piko, succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster, joined  # noqa: F401
from support.tokens import bearer

HOST = f"admin.{DOMAIN}"
DENIED = "127.0.0.9"


def set_host(node, host=HOST):
    done = node.apply({"admin": {"host": host}})
    assert done.returncode == 0, done
    return done.stdout + done.stderr


def metric(node, name):
    return sum(int(value) for value in re.findall(rf"^{name}\S* (\d+)", node.ask_admin("/metrics").body.decode(), re.M))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Two nodes whose admin ports are open to loopback. Only the first one denies an address."""
    config = {
        "admin": {"access": {"deny": [f"{DENIED}/32"]}, "limits": {"max_connections": 8}},
        "proxy": {"routes": [{"host": host, "endpoint_id": "web"} for host in ("shop.test", "*.sites.test")]},
    }
    made = JoinedCluster(tmp_path_factory.mktemp("host"), "--proxy.tls.passthrough", config=config, workers=2)
    first = made.nodes[0]
    made.join()
    made.applied = set_host(first)
    made.key = new_key(first.control[1])
    made.api = Api(first.admin, made.key)
    made.invite = first.invite("ada", "--host", "*.ada.test", "--host", "own.test")
    made.api("PUT", "tenants/acme", {"domains": ["acme.test"], "public": True})
    yield made
    made.close()


def all_routes(cluster):
    """Those of the OpenAPI document, and every path that the admin port's source names."""
    paths = cluster.api("GET", "openapi.json")["paths"]
    routes = {
        (method.upper(), "/api/v1/" + re.sub(r"{\w+}", "acme" if "tenants" in path else "ada", path.removeprefix("/api/v1").lstrip("/")))
        for path in paths
        for method in paths[path]
        if method != "parameters"
    }

    def source(name):
        return next((ROOT / "Sources").rglob(f"{name}.swift")).read_text()

    others = re.findall(r'"(/\w{3}[\w/]*)"', source("AdminTarget"))
    for line in re.findall(r"^    case (.*)", source("StatusRoute"), re.M):
        for name in re.findall(r'"(.*)"', line) or line.split(", "):
            others += [folder + re.sub("/$", "/ada", name) for folder in ("/", "/status/")]
    others += ["/api/v1/openapi.json", "/ui/openapi.json", "/api/v1/admin-keys", f"/status/node?forward={cluster.nodes[1].id}"]
    routes |= {(method, path) for path in others for method in ("GET", "POST")}
    assert {("DELETE", "/api/v1/users/ada"), ("GET", "/ready"), ("GET", "/debug/loops"), ("GET", "/status/cluster/nodes")} <= routes
    return sorted(routes)


def test_no_route_opens_without_a_valid_key_and_connection(cluster):
    node = cluster.nodes[0]
    revoked = new_key(node.control[1], "former")
    assert node.get(HOST, "/api/v1/users", headers=bearer(revoked)).status == 200
    succeeds("server", "admin-key", "--revoke", "former", *node.control)
    agent, visitor = cluster.invite.split("~")
    as_node = [("x-piko-node", cluster.nodes[1].id), ("x-piko-forward", "true"), ("X-Forwarded-For", "127.0.0.1")]
    callers = [(HOST, fields, 401) for fields in ([], bearer(visitor), bearer(agent), bearer(revoked), as_node)]
    callers += [(HOST, [("Cookie", f"key={cluster.key}")], 401), (HOST, [*bearer(cluster.key), ("Origin", f"https://ada.{DOMAIN}")], 403)]
    callers += [(name, bearer(cluster.key), 421) for name in (f"ada.{DOMAIN}", DOMAIN)]
    routes = all_routes(cluster)
    calls = metric(node, "piko_api_requests_total")

    for name, fields, status in callers:
        bodies = set()
        with node.connect(name) as client:
            for method, path in routes:
                answer = client.request(method, path, fields, b"" if method == "GET" else b"{}", HOST)
                assert answer.status == status, (name, fields, method, path, answer)
                assert not answer.has("set-cookie") and not answer.has("access-control-allow-origin")
                bodies.add(answer.body)
        assert len(bodies) == 1, "a refusal tells nothing about its route"

    assert metric(node, "piko_api_requests_total") == calls
    assert (cluster.api.names("users"), cluster.api.names("tenants")) == (["ada"], ["acme"])


def test_a_key_opens_what_the_page_and_the_api_need(cluster):
    scripts = "".join(file.read_text() for file in (ROOT / "Sources/CAssets/page").glob("*.js"))
    reports = {re.sub("/$", "/ada", path) for path in re.findall(r"\bask(?:IfKnown)?\([\"`]([\w/]+)", scripts)}
    assert "cluster/nodes" in reports
    # These are for `piko fleet`.
    reports |= {"devices", "devices/0"}
    for node, other in (cluster.nodes, cluster.nodes[::-1]):
        with node.connect(HOST) as client:

            def ask(path, method="GET", body=b"", client=client):
                return client.request(method, path, bearer(cluster.key), body, f"{HOST.upper()}:{cluster.port}")

            for report in reports:
                answer = ask(f"/status/{report}")
                assert (answer.status, answer.all("cache-control")) == (200, ["no-store"]), report
            assert json.loads(ask(f"/status/node?forward={other.id}").body)["node_id"] == other.id
            assert ask("/api/v1/openapi.json").status == 200
            assert ask("/api/v1/users/ada", "PATCH", json.dumps({"note": node.host}).encode()).status == 200
            assert cluster.api("GET", "users/ada")["note"] == node.host
            assert ask("/api/v1/admin-keys/more", "POST").status == 403
            for path in ("/ready", "/metrics", "/debug/connections", "/status/gossip/nodes", f"/metrics?forward={other.id}"):
                assert ask(path).status == 404, path


def test_the_link_leads_to_a_page_that_nobody_can_frame(cluster):
    node = cluster.nodes[1]
    done = node.run("ui")
    assert done.stdout.startswith(f"https://{HOST}:{cluster.port}/ui/#key=") and "ssh" not in done.stderr
    page = node.get(HOST, "/ui/")
    assert page.status == 200 and "frame-ancestors 'none'" in page.get("content-security-policy")
    assert page.get("cross-origin-opener-policy") == "same-origin"
    assert node.get(HOST).status == 308
    with node.connect(HOST) as client:
        assert client.request(target="/api/v1/users", host="localhost").status == 421


def test_commands_take_the_key_or_name_the_admin_port(cluster):
    flags = ["--server.url", f"https://{HOST}:{cluster.port}", "--server.tls.root-cas", cluster.ca.file]
    environment = {"PIKO_ADMIN_KEY": cluster.key}
    for command in ("users list", "fleet list", "server status", "server status endpoints"):
        succeeds(*command.split(), *flags, environment=environment)
    done = piko("server", "usage", *flags, environment=environment)
    assert done.returncode == 1 and "use the admin port" in done.stderr


def test_a_key_expires(cluster):
    node = cluster.nodes[0]
    fields = bearer(new_key(node.control[1], "brief", "--expires", "1s"))
    wait_until(lambda: node.get(HOST, "/status/node", headers=fields).status == 401, DEADLINE, every=0.2)


def test_a_browsers_try_at_a_sites_connection_is_no_failure(cluster):
    node = cluster.nodes[0]
    for host, path in ((DOMAIN, "/listed"), (HOST, "/unlisted")):
        with node.connect(f"site.{DOMAIN}") as client:
            assert client.request("GET", path, host=host).status == 421
    paths = wait_until(lambda: {one.get("path") for one in node.status("failures")["failures"]} & {"/listed", "/unlisted"}, DEADLINE)
    assert paths == {"/listed"}


def test_a_node_without_an_address_list_is_a_warning(joined):  # noqa: F811
    cluster = joined(1, config={"admin": {"access": {"allow": ["127.0.0.0/8"]}}})
    first = cluster.nodes[0]
    set_host(first)
    cluster.join("--admin.access.allow", "0.0.0.0/0,::/0")
    bare = cluster.join()

    def warned():
        return [(one["other_node"], one["severity"]) for one in first.status("problems")["problems"] if "admin.access" in one["text"]]

    wait_until(lambda: warned() == [(bare.id, "warning")], DEADLINE, warned, 0.2)
    assert first.apply({"admin.host": None}).returncode == 0
    wait_until(lambda: not warned(), DEADLINE, warned, 0.2)


def test_each_node_applies_its_own_address_list(cluster):
    assert "admin.access: differs" in cluster.applied and cluster.nodes[1].id in cluster.applied
    for node, status in zip(cluster.nodes, (403, 200), strict=True):
        with Connection(node.address, DEADLINE, source=DENIED) as client:
            client.socket = cluster.context.wrap_socket(client.socket, server_hostname=HOST)
            for path in ("/ui/", "/api/v1/users"):
                assert client.request("GET", path, bearer(cluster.key), host=HOST).status == status


def test_strangers_at_the_admin_host_lock_nobody_out(cluster):
    """They hold more connections than the admin port permits, and more than the workers have places for calls."""
    node = cluster.nodes[0]
    refused = metric(node, "piko_admin_host_refused_total")
    heads = ["GET /status/node", "GET /api/v1/users", "POST /api/v1/users", "GET /api/v1/openapi.json"]
    batch = "".join(f"{head} HTTP/1.1\r\nHost: {HOST}\r\nAuthorization: Bearer piko_admin_guess\r\n\r\n" for head in heads)
    batch += f"GET /ready HTTP/1.1\r\nHost: {HOST}\r\n\r\n"
    with contextlib.ExitStack() as stack:
        strangers = []
        for _ in range(200):
            strangers.append(stack.enter_context(node.connect(HOST)))
            # A connection has only ten seconds for its first request.
            assert strangers[-1].request(host=HOST).status == 308
        for _ in range(10):
            for stranger in strangers:
                stranger.send(batch.encode())
            assert node.get(HOST, "/api/v1/users", headers=bearer(cluster.key)).status == 200
            assert node.ask_admin("/ready").status == 200
            assert cluster.api.names("users") == ["ada"]
            assert {stranger.read_response().status for stranger in strangers for _ in range(5)} == {401}
    assert metric(node, "piko_admin_host_refused_total") == refused + 10_000


@pytest.mark.parametrize(
    "host, reason",
    [
        (f"ADA-panel.{DOMAIN}.", 'user "ada"'),
        ("own.test", 'user "ada"'),
        ("deep.panel.ada.test", 'user "ada"'),
        ("admin.acme.test", 'tenant "acme"'),
        ("shop.test", "proxy.routes"),
        ("admin.sites.test", "the route for"),
        (DOMAIN, "upstream.host"),
        (f"forward.{DOMAIN}", "already uses"),
        ("https://admin.test", "not a host name"),
        ("*.test", "not a host name"),
        ("127.0.0.1", "not a host name"),
    ],
)
def test_apply_refuses_a_host(cluster, host, reason):
    node = cluster.nodes[0]
    before = (node.state / "shared.yaml").read_text()
    done = node.apply({"admin": {"host": host}})
    assert done.returncode != 0 and reason in done.stderr, done
    assert (node.state / "shared.yaml").read_text() == before


def test_no_agent_claim_or_route_gets_the_host(joined):  # noqa: F811
    cluster = joined(1, "--proxy.tls.passthrough")
    node = cluster.nodes[0]
    token = succeeds("token", "create", "--key-file", node.state / "agents.key", "--host", "*").strip()

    with contextlib.ExitStack() as stack:

        def agent(*words):
            program = Program([BIN / "piko", "agent", *words, *node.agent_flags(token)], name="agent")
            stack.callback(program.kill)
            return program

        agent("http", "panel", 9, "--host", "panel.test").wait_log("connected")
        assert 'the endpoint "panel"' in node.apply({"admin": {"host": f"panel.{DOMAIN}"}}).stderr
        assert "has claimed it" in node.apply({"admin": {"host": "panel.test"}}).stderr

        set_host(node)
        agent("tls", "admin", 9).wait_log("connected")
        earlier = stack.enter_context(node.connect(HOST))
        assert earlier.request(target="/ui/", host=HOST).status == 200

        assert "no certificate covers" in set_host(node, "admin.test")
        assert earlier.request(target="/ui/", host=HOST).status == 421
        claimant = agent("http", "other", 9, "--host", "admin.test")
        claimant.expected_errors.append("cannot claim")
        wait_until(lambda: "belongs to the server" in claimant.tail(), DEADLINE, claimant.tail)
    routes = [{"host": "admin.test", "endpoint_id": "web"}]
    assert "admin.host" in node.apply({"proxy": {"routes": routes}}).stderr
    answer = Api(node.admin, new_key(node.control[1])).send("PUT", "tenants/acme", {"routes": routes})
    assert answer.status in (400, 409) and b"admin.host" in answer.body


def test_a_guard_that_it_cannot_enforce_closes_the_host(tmp_path_factory):
    assert "needs TLS" in piko("server", "check", "--admin.host", HOST).stderr
    folder = certificate()
    guard = [f"--admin.tls.cert={folder}/cert", f"--admin.tls.key={folder}/key", f"--admin.tls.client-cas={folder}/cert"]
    done = piko("server", "check", "--admin.host", HOST, *own_certificate(), *guard)
    assert done.returncode != 0 and "admin.tls.client_cas" in done.stderr

    with contextlib.closing(JoinedCluster(tmp_path_factory.mktemp("closed"))) as cluster:
        node = cluster.nodes[0]
        set_host(node)
        key = new_key(node.control[1])
        cluster.config.write_text("cluster.gossip.bind_addr: 127.0.0.1:0")
        for flags in (guard, ["--admin.access.allow="]):
            node.server.kill()
            node.server = Program([BIN / "piko", "server", *cluster.first_words, *flags], name="node")
            node.server.expected_errors.append("admin.access.allow|admin.host")
            node.server.wait_log("server ready")
            answer = node.get(HOST, "/api/v1/users", headers=bearer(key))
            assert answer.status == 503 and b"closed" in answer.body


def test_the_host_gets_a_certificate_and_answers_through_an_upgrade(joined):  # noqa: F811
    node = joined(1, acme=True).nodes[0]
    fields = bearer(new_key(node.control[1]))
    set_host(node)
    node.wait_status(HOST, 308)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        upgrade = pool.submit(node.run, "upgrade")
        is_over = False
        while not is_over:
            is_over = bool(concurrent.futures.wait([upgrade], timeout=0.05).done)
            assert node.get(HOST, "/status/node", headers=fields).status == 200
    assert upgrade.result().returncode == 0


def test_a_server_without_a_domain(new_node, tmp_path):
    """With one worker and separate ports, nothing else makes the node read the TLS name first."""
    node = new_node(workers=1, arguments=["--admin.host", HOST, "--server.state-dir", tmp_path, *own_certificate()])
    context = ssl.create_default_context(cafile=certificate() / "cert")
    context.check_hostname = False
    fields = bearer(new_key(node.control_socket))
    for name, status in ((HOST, 200), (None, 421)):
        with Connection(tuple(node.proxy), DEADLINE) as client:
            client.socket = context.wrap_socket(client.socket, server_hostname=name)
            assert client.request("GET", "/api/v1/access", fields, host=HOST).status == status
