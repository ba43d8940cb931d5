"""/api/v1 at one node: who may do what, bad input, lists, the audit log, and the commands."""
# ruff: noqa: F811

import contextlib
import csv
import functools
import io
import json
import os
import re
import signal
import socket
import time
from urllib.parse import quote

import pytest

from peer.http1 import Connection, readable, request, wait_until
from programs import SLOW, secure
from support.api import Api, admin_of, admin_port, new_key
from support.domain import DEADLINE, piko, succeeds
from support.terminal import Terminal
from support.tokens import SECRET, bearer, token
from support.users import Member, team  # noqa: F401

LISTS = ("users", "tenants", "revocations")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Its admin port is open."""
    one = Member(tmp_path_factory.mktemp("api"))
    yield one
    one.stop()


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    one = Member(tmp_path_factory.mktemp("api"), "--admin.auth.hmac-secret-key", SECRET)
    yield one
    one.stop()


@pytest.fixture(scope="module")
def api(site):
    return admin_of(site)


def operations(api):
    """Every operation of the OpenAPI document and of the control socket, with a valid body. Removals come last."""
    paths = Api(api.address)("GET", "openapi.json")["paths"]
    found = [(method.upper(), path[1:]) for path, item in paths.items() for method in item if method != "parameters"]
    found += [("GET", "admin-keys"), ("POST", "admin-keys/{name}"), ("DELETE", "admin-keys/{name}")]
    for method, path in sorted(found, key=lambda one: (one[0] != "PUT", one[0] == "DELETE", "dry-run" not in one[1])):
        body = {"note": "new"} if method in ("PUT", "PATCH") else None
        if (method, path) == ("PUT", "devices/{name}/alias"):
            body = {"alias": "berlin"}
        if path == "users/{name}/reach":
            body = {"reach": ["*/ssh"], "expires_in": 3_600}
        if (method, path) == ("POST", "revocations"):
            body = {"jti": "x", "tenant": "*"}
        if method in ("POST", "PUT") and path.startswith("rules"):
            body = {"require_token": True} | ({"match": "mine"} if method == "POST" else {})
        if path == "orders":
            body = {"order": {"action": "diagnose"}}
        if method == "POST" and path.startswith("settings"):
            body = {"settings": {"version": 1, "values": {}}}
        if path.endswith("/reach"):
            body = {"reach": ["db"], "expires_in": 600}
        if "/define" in path:
            body = {"note": "new"}
        query = "?url=https://mine.localhost/" if path == "explain" else ""
        yield method, path.format(name="mine") + query, body


def stored(api):
    return [api("GET", path) for path in LISTS]


def success(path):
    if path == "events/test":
        return (409,)
    return (404,) if path.startswith(("claims/", "devices/", "nodes/")) else (200, 201)


@pytest.mark.parametrize("port", ["site", "guarded"])
def test_who_may_do_what_on_every_route(request, port):
    node = request.getfixturevalue(port)
    admin = admin_of(node)
    invite = admin("PUT", "users/mine")["invite"]["token"]
    admin("PUT", "tenants/mine")
    revoked, expired = new_key(node.control[1], "gone"), new_key(node.control[1], "brief", "--expires", "1s")
    succeeds("server", "admin-key", "--revoke", "gone", *node.control)
    wait_until(lambda: Api(admin.address, expired).send("GET", "access").status == 401, DEADLINE)
    reads, nothing = (None, 403), (401, 401)
    outsider = reads if port == "site" else nothing
    # The status of a read (None: it works) and of a change.
    table = {
        "a stranger": (None, outsider),
        "a user's agent": (invite.split("~")[0], outsider),
        "a user's client": (invite.split("~")[1], outsider),
        "a tenant's agent": (admin.token("mine"), outsider),
        "a tenant's client": (admin.token("mine", role="client"), outsider),
        "an admin token": (token(), reads),
        "an admin token for the fleet": (token(piko={"manage_fleet": True}), reads),
        "a mistyped key": (admin.credential[:-1], nothing),
        "a revoked key": (revoked, nothing),
        "an expired key": (expired, nothing),
    }
    before, routes = stored(admin), list(operations(admin))
    for who, (credential, (read, change)) in table.items():
        for method, path, body in routes:
            status = read if method == "GET" and path not in ("admin-keys", "visits", "settings") else change
            answer = Api(admin.address, credential).send(method, path, body)
            assert answer.status in ((status,) if status else success(path)), (who, method, path, answer)
            assert b'"settings"' not in answer.body
    assert stored(admin) == before
    for method, path, body in routes:
        needs_more = path.startswith(("admin-keys", "orders")) or (method == "POST" and path.startswith("settings"))
        assert admin.send(method, path, body).status in ((403,) if needs_more else success(path)), (method, path)
    for method, path, body in routes:
        answer = node.ask(command="api", method=method, target=f"/api/v1/{path}", body=body or {})
        assert answer["status"] in success(path), (method, path, answer)


def test_an_admin_key_reads_the_status_of_a_guarded_port(guarded):
    admin = admin_of(guarded)
    for path in ("/status/node", "/status/upstream/endpoints", "/metrics"):
        assert admin.send("GET", path).status == 200
        assert Api(admin.address, admin.credential + "x").send("GET", path).status == 401


def test_the_public_port_has_no_api(site, api):
    for host in ("localhost", "forward.localhost"):
        assert Api(site.address, api.credential, host).send("PUT", "tenants/outside", {}).status >= 400
    api("GET", "tenants/outside", status=404)


def test_a_page_of_another_site_changes_nothing(api):
    before = stored(api)
    rebound = Api(api.address, host="other.example:8002")
    for method, path, body in operations(api):
        preflight = rebound.send("OPTIONS", path, headers=[("Origin", "http://other.example"), ("Access-Control-Request-Method", method)])
        assert (preflight.status, preflight.get("access-control-allow-origin")) == (403, None)
        if method != "GET" or path.startswith(LISTS):
            # With DNS rebinding, the browser takes the port for the page's own origin.
            rebound(method, path, body, [("Origin", "http://other.example:8002"), ("Sec-Fetch-Site", "same-origin")], status=403)
        if method != "GET":
            # Even if a proxy in front adds the key.
            for field in [("Origin", "http://other.example"), ("Origin", "null"), ("Sec-Fetch-Site", "same-site")]:
                api(method, path, body, [field], status=403)
    assert stored(api) == before
    api("PUT", "tenants/own-page", headers=[("Origin", "http://localhost")])


BAD_TENANTS = [
    ({"domain": ["a.test"]}, "domain"),
    ({"domains": "a.test"}, "domains"),
    ({"domains": ["a.test", "b c"]}, "domains.1"),
    ({"domains": [None]}, "domains.0"),
    ({"domains": ["taken.test"]}, "domains"),
    ({"domains": ["localhost"]}, "domains"),
    ({"claims": {"ports": ["20005"]}}, "claims.ports"),
    ({"routes": [{"host": "a.taken.test", "endpoint_id": "a"}]}, "routes"),
    ({"routes": [{"host": "a.test"}]}, "routes.0"),
    ({"limits": {"max_streams": 0}}, "limits.max_streams"),
    ({"limits": {"max_streams": 2**64}}, "limits.max_streams"),
    ({"access": {"allow": ["everyone"]}}, "access.allow.0"),
    ({"id": "other"}, "id"),
    ({"owner_id": "1"}, "owner_id"),
    ({"note": "a\x1b[2J"}, "note"),
    ({"note": "ok", "suspended": "yes"}, "suspended"),
    ({"proxy_auth": {"hmac_secret_key": ""}}, "proxy_auth"),
    ({"auth": 1}, "auth"),
    ({"auth": {"hmac_secret_key": "short"}}, "auth.hmac_secret_key"),
    ({"auth": {"hmac_secret_key": "${A_VARIABLE_WITH_A_VERY_LONG_NAME_INDEED}"}}, "auth.hmac_secret_key"),
    ({"auth": {"rsa_public_key": "none"}}, "auth.rsa_public_key"),
    ({"auth.hmac_secret_key": SECRET}, "auth.hmac_secret_key"),
    ({"public": True, "proxy_auth": {"hmac_secret_key": SECRET}}, "public"),
]
BAD_OTHERS = [
    ("PUT", "tenants/a%20b", {}, "name"),
    ("PUT", "users/Ada", {}, "name"),
    ("PUT", "users/new", {"expires_in": -1}, "expires_in"),
    ("PUT", "users/new", {"hosts": ["a b"]}, "hosts"),
    ("PATCH", "users/kept", {"note": "ok", "ports": ["0"]}, "ports"),
    ("PATCH", "users/kept", {"reach": "a"}, "reach"),
    ("PATCH", "users/kept", {"max_endpoints": 0}, "max_endpoints"),
    ("PATCH", "users/kept", {"host": []}, "host"),
    ("POST", "tenants/kept/tokens", {"role": "admin"}, "role"),
    ("POST", "tenants/kept/tokens", {"endpoints": []}, "endpoints"),
    ("POST", "revocations", {}, "jti"),
    ("POST", "revocations", {"sub": "", "tenant": "*"}, "sub"),
    ("POST", "revocations", {"sub": "a"}, "tenant"),
    ("POST", "revocations", {"jti": "a", "tenant": ""}, "tenant"),
    ("POST", "revocations", {"jti": "a", "tenant": "a/b"}, "tenant"),
    ("GET", "users?limit=0", None, "limit"),
    ("GET", "devices?state=asleep", None, "state"),
    ("GET", "tenants?page=2", None, "page"),
]


def test_a_revocation_ends_only_the_tokens_of_its_tenant(site, api):
    headers = []
    for name in "north", "south":
        api("PUT", f"tenants/{name}")
        made = api("POST", f"tenants/{name}/tokens", {"role": "agent", "sub": "pump"})
        headers.append([*bearer(made["token"]), ("x-piko-tenant-id", name)])

    def answers():
        return [request(secure(("localhost", site.port)), "GET", "/piko/v1/upstream/web", one, host="localhost").status for one in headers]

    for tenant, expected in ("north", [401, 426]), ("*", [401, 401]):
        api("POST", "revocations", {"sub": "pump", "tenant": tenant})
        wait_until(lambda expected=expected: answers() == expected, DEADLINE, f"the revocation for {tenant}")


def test_bad_input_changes_nothing_and_names_the_field(api, tmp_path):
    api("PUT", "tenants/other", {"domains": ["taken.test"], "claims": {"ports": ["20000-20009"]}})
    api("PUT", "tenants/kept")
    api("PUT", "users/kept")
    before, file = stored(api), tmp_path / "key"
    file.write_text(SECRET)
    own = api.url.removeprefix("http://")
    urls = [f"file://{file}", f"http://{own}/", f"https://{own}/", f"https://localhost:{api.address[1]}/"]
    bodies = BAD_TENANTS + [({"proxy_auth": {"jwks": {"endpoint": url}}}, "proxy_auth.jwks.endpoint") for url in urls]
    bodies += [({"auth": {key: str(file)}}, f"auth.{key}") for key in ("hmac_secret_key_file", "extra_hmac_secret_key_files")]
    cases = [(*route, *bad) for route in (("PUT", "tenants/new"), ("PATCH", "tenants/kept")) for bad in bodies]
    for method, path, body, field in cases + BAD_OTHERS:
        answer = api.send(method, path, body)
        assert answer.status in (400, 409) and json.loads(answer.body).get("field") == field, (method, body, answer.body)
    for body, status in [(b"{", 400), (b"[]", 400), (b'{"note":"\xff"}', 400), (b"[" * 999, 400), (b"{}".ljust(49_153), 413)]:
        api("PUT", "tenants/new", body, status=status)
    assert api.send("DELETE", "revocations").get("allow") == "GET, POST"
    api("GET", "tenants/" + "a" * 9_000, status=414)
    assert stored(api) == before
    api("PUT", "tenants/largest", b"{}".ljust(49_152))


@pytest.fixture
def site_with_key_set(tmp_path):
    """The operator's own key set is at a private address, which refuses connections."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed.getsockname()[1]}/keys"
        one = Member(tmp_path, "--admin.auth.jwks.endpoint", url)
        yield one
        one.stop()


@pytest.mark.parametrize("server", ["site", "site_with_key_set"])
def test_a_key_set_is_not_fetched_from_a_private_address(request, server):
    site = request.getfixturevalue(server)
    api = admin_of(site)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        # Only the resolver reads this host as the loopback address.
        url = f"https://127.1:{listener.getsockname()[1]}/keys"
        api("PUT", "tenants/fetched", {"auth": {"jwks": {"endpoint": url}}})
        assert "no public HTTPS address" in site.server.wait_log("a key set can't be fetched", url=url)["err"]
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    api("DELETE", "tenants/fetched")


@pytest.mark.parametrize("path", ["users/twice", "tenants/twice"])
def test_put_is_idempotent_and_conditions_prevent_lost_updates(api, path):
    api("PUT", path, headers=[("If-Match", "*")], status=412)
    first = api("PUT", path, {"note": "a"}, [("If-None-Match", "*")], status=201)
    first.pop("invite", None)
    assert api("PUT", path, {"note": "a"}, status=200) == first | ({"changed": False} if "tenants" in path else {})
    api("PUT", path, headers=[("If-None-Match", "*")], status=412)
    condition = [("If-Match", api.send("GET", path).get("etag"))]
    assert api("PATCH", path, {"suspended": True}, condition)["note"] == "a"
    for method in ("PUT", "PATCH", "DELETE"):
        api(method, path, headers=condition, status=412)
    replaced = api("PUT", path, {})
    assert (replaced["state"], replaced["note"]) == ("suspended", "")


@pytest.mark.parametrize("path, credentials", [("users/former", "invites"), ("tenants/earlier", "tokens")])
def test_an_outdated_request_gets_no_credential(api, path, credentials):
    api("PUT", path, status=201)
    condition = [("If-Match", api.send("GET", path).get("etag"))]
    api("POST", f"{path}/{credentials}", {}, condition, status=201)
    condition = [("If-Match", api.send("GET", path).get("etag"))]
    api("DELETE", path)
    assert api.send("POST", f"{path}/{credentials}", {}, condition).status in (404, 412)
    api("PUT", path, status=201)
    api("POST", f"{path}/{credentials}", {}, condition, status=412)
    api("DELETE", path)


@pytest.mark.parametrize("path, settings", [("users/full", {"reach": ["a"]}), ("tenants/full", {"access": {"allow": ["192.0.2.0/24"]}})])
def test_an_empty_body_erases_nothing(api, path, settings):
    api("PUT", path, status=201)
    api("PUT", path, status=200)
    revision = api("PUT", path, settings)["revision"]
    api("PUT", path, status=400)
    assert api("PATCH", path)["revision"] == revision
    assert api("PATCH", path, dict.fromkeys(settings))["revision"] != revision


def test_generated_clients_can_leave_out_every_list_of_a_change(api):
    """They send [] for a list that may not be null."""
    document = api("GET", "openapi.json")

    def check(schema):
        if "$ref" in schema:
            schema = functools.reduce(dict.get, schema["$ref"].split("/")[1:], document)
        assert schema.get("type") != "array" and "default" not in schema, schema
        for member in schema.get("properties", {}).values():
            check(member)

    for path, method in ("/users/{name}", "patch"), ("/tenants/{name}", "patch"), ("/users/{name}/invites", "post"):
        check(document["paths"][path][method]["requestBody"]["content"]["application/json"]["schema"])


def test_settings_can_be_written_back_without_their_secrets(api):
    first = api("PUT", "tenants/masked", {"auth": {"hmac_secret_key": SECRET, "extra_hmac_secret_keys": [SECRET + "2"]}, "note": "a"})
    assert SECRET not in json.dumps(first)
    assert api("PUT", "tenants/masked", first["settings"]) == first | {"changed": False}
    assert api("PATCH", "tenants/masked", {"public": True})["settings"]["proxy_auth"] == {}
    assert api("PATCH", "tenants/masked", {"public": None})["settings"] == first["settings"]


def test_a_connection_serves_several_calls_with_any_framing(api):
    head = f"PUT /api/v1/tenants/framed HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {api.credential}\r\n"
    with Connection(api.address, DEADLINE) as client:
        client.send(
            f'{head}Transfer-Encoding: chunked\r\n\r\n1\r\n{{\r\nb\r\n"note":"a"}}\r\n0\r\n\r\n{head}Content-Length: 2\r\n\r\n{{}}'.encode()
        )
        assert [json.loads(client.read_response().body)["note"] for _ in range(2)] == ["a", ""]
        assert client.request("GET", "/status/node").get("etag") is None


@pytest.mark.parametrize("kind", ["users", "tenants"])
def test_pages_lose_nothing_while_the_list_changes(api, kind):
    for name in ("p1", "p10", "p2", "p3", "p4"):
        api("PUT", f"{kind}/{name}", {"note": "On Pages", "suspended": name == "p3"})
    first = api("GET", f"{kind}?search=on+pages&limit=2")
    assert ([one["name"] for one in first["items"]], first["total"]) == (["p1", "p10"], 5)
    api("DELETE", f"{kind}/p10")
    rest = api("GET", f"{kind}?search=PAGES&limit=3&after={quote(first['next'])}")
    assert ([one["name"] for one in rest["items"]], rest["next"], rest["total"]) == (["p2", "p3", "p4"], None, 4)
    assert api.names(f"{kind}?search=pages&state=suspended") == ["p3"]


def test_the_next_page_has_a_revocation_that_came_meanwhile(api):
    for name in "paged-1", "paged-3":
        api("POST", "revocations", {"jti": name, "tenant": "*"})
    first = api("GET", "revocations?search=paged-&limit=1")
    api("POST", "revocations", {"jti": "paged-2", "tenant": "*"})
    rest = api("GET", f"revocations?search=paged-&after={quote(first['next'])}")
    assert [one["jti"] for one in first["items"] + rest["items"]] == ["paged-1", "paged-2", "paged-3"]


def test_each_change_has_one_audit_line_without_secrets(site):
    api = Api(admin_port(site), new_key(site.control[1], "billing"))
    site.server.wait_log("^audit$", action="admin_key.create", object="billing")
    mark = site.server.mark()
    api("PUT", "tenants/audited", {"auth": {"hmac_secret_key": SECRET + "3"}})
    secrets = [api.credential, api.token("audited"), *api("PUT", "users/audited", {"note": '"}{'})["invite"]["token"].split("~")]
    api("PATCH", "tenants/audited", {"wrong": 1}, status=400)
    api("DELETE", "tenants/audited")
    site.server.wait_log("^audit$", after=mark, action="tenant.remove")
    lines = site.server.logged("^audit$", after=mark)
    assert [line["action"] for line in lines] == ["tenant.put", "tenant.token", "user.put", "tenant.remove"]
    assert {(line["object"], line["author"].split()[1], line["client"]) for line in lines} == {("audited", "billing", "127.0.0.1")}
    assert not any(secret in site.server.log for secret in [SECRET, *secrets])
    assert not any(secret.encode() in (site.state / "records").read_bytes() for secret in secrets)


def test_the_commands_for_users(site):
    def users(*words):
        return succeeds("users", *words, *site.control)

    note = '=SUM(1), "<b>"'
    invite = users("invite", "carol", "--note", note, "--expires", "2d").split()[-1]
    assert site.admits(invite, "carol-web")
    changed = json.loads(users("change", "carol", "--reach", "ada-db,pump-*", "--port", "any"))
    assert (changed["reach"], changed["ports"], changed["note"]) == (["ada-db", "pump-*"], ["any"], note)
    (row,) = csv.DictReader(io.StringIO(users("list", "--search", "carol", "--output", "csv")))
    assert (row["note"], row["reach"]) == ("'" + note, "ada-db pump-*")
    terminal = Terminal("users", "list", "--search", "carol", *site.control)
    terminal.wait(r"NAME +STATE .*\ncarol +offline .* ada-db pump-\* .*" + re.escape(note))
    assert terminal.process.wait(DEADLINE) == 0
    assert json.loads(users("change", "carol", "--reach", ""))["reach"] == []
    for verb, is_admitted in [("suspend", False), ("resume", True), ("revoke", False)]:
        users(verb, "carol")
        wait_until(lambda wanted=is_admitted: site.admits(invite, "carol-web") == wanted, DEADLINE, verb)
    missing = piko("users", "show", "a\x1b[2J\nb", *site.control)
    assert (missing.returncode, missing.stderr) == (1, "piko: no user is called a\\u{1B}[2J\\nb\n")
    assert "piko users list" in site.run_invite("list").stderr


def test_the_commands_for_tenants_work_from_another_machine(site, api, tmp_path):
    link = succeeds("server", "ui", *site.control)
    key = re.fullmatch(rf"http://localhost:{api.address[1]}/ui/#key=(\S+)\n", link)[1]

    def tenants(*words):
        return piko("tenants", *words, "--server.url", api.url, environment={"PIKO_ADMIN_KEY": key})

    (tmp_path / "far.yaml").write_text("public: no\nlimits: {max_tunnels: 3}\nauth: {audience: 007}\n")
    for flags in ["--note", "kept"], []:
        assert json.loads(tenants("put", "far", tmp_path / "far.yaml", *flags).stdout)["note"] == "kept"
    settings = json.loads(tenants("put", "far", "--domain", "far.test").stdout)["settings"]
    assert (settings["limits"], settings["domains"], settings["auth"]["audience"]) == ({"max_tunnels": 3}, ["far.test"], "007")
    client = [("x-piko-tenant-id", "far"), ("Authorization", "Bearer " + tenants("token", "far", "--client", "--sub", "me").stdout.strip())]
    assert site.get("web", headers=client).status == 502
    assert tenants("revoke", "far", "--sub", "me").returncode == 0
    wait_until(lambda: site.get("web", headers=client).status == 401, DEADLINE)
    succeeds("server", "admin-key", "--revoke", "page", *site.control)
    refused = tenants("remove", "far")
    assert (refused.returncode, refused.stderr) == (1, "piko: the admin key is unknown, expired or revoked\n")


def test_the_commands_suggest_next_steps_that_work(site, api):
    api("PUT", "tenants/hinted", {})
    assert f" --connect.url {site.url} --connect.tenant-id hinted\n" in piko("tenants", "token", "hinted", *site.control).stderr
    for pattern, name in {"db": "db", "api*": "api", "box-*": "box-web", "*": "web"}.items():
        assert f"piko-agent http {name} 3000 " in piko("tenants", "token", "hinted", "--endpoint", pattern, *site.control).stderr
    pod = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "POD_NAME": "piko-0"}
    assert f"run: kubectl port-forward piko-0 {api.address[1]}\n" in piko("server", "ui", *site.control, environment=pod).stderr


def test_calls_that_wait_for_the_supervisor_are_limited(new_node):
    node = new_node(workers=1)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.admin, DEADLINE)) for _ in range(65)]
        assert {client.request("GET", "/api/v1/access").status for client in clients} == {200}
        node.send_signal(signal.SIGSTOP)
        for client in clients:
            client.send(b"GET /api/v1/access HTTP/1.1\r\nHost: a\r\n\r\n")
        readable([client.socket for client in clients], DEADLINE)
        node.send_signal(signal.SIGCONT)
        assert sorted(client.read_response().status for client in clients) == [200] * 64 + [429]


def test_unfinished_bodies_count_and_give_way(new_node):
    node = new_node(workers=1)
    head = b"PUT /api/v1/tenants/a HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer piko_admin_x\r\nContent-Length: 2\r\n\r\n"
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.admin, DEADLINE)) for _ in range(100)]
        for client in clients:
            client.send(head + b"{")

        def answered():
            return [client for client in clients if readable([client.socket], 0)]

        wait_until(lambda: len(answered()) == 100 - 64, DEADLINE)
        assert {client.read_response().status for client in answered()} == {429}
        Api(node.admin)("GET", "access")


@pytest.mark.soak
def test_a_thousand_tenants(team):
    node, count = team.add(), int(os.environ.get("PIKO_TENANTS", "1000"))
    api, times = admin_of(node), []
    for number in range(count):
        started = time.monotonic()
        api("PUT", f"tenants/t{number}", {"domains": [f"t{number}.test"]})
        times.append(time.monotonic() - started)
    print(f"the first tenants took {min(times[:20]):.3f} s each, and the last {min(times[-20:]):.3f} s")
    assert min(times[-20:]) < 0.1 * SLOW
    node.stop()
    node.start()
    assert [one["state"] for one in json.loads(succeeds("tenants", "list", *node.control))] == ["offline"] * count


def test_a_node_without_a_state_folder_refuses_changes(new_node):
    node = new_node(workers=1, arguments=["--upstream.auth.hmac-secret-key", SECRET])
    done = piko("tenants", "put", "acme", "--server.control-socket", node.control_socket)
    assert done.returncode == 1 and "state_dir" in done.stderr


def test_a_node_that_admits_any_agent_takes_no_tenant(new_node, tmp_path):
    node = new_node(workers=1, arguments=["--server.state-dir", tmp_path])
    done = piko("tenants", "put", "acme", "--server.control-socket", node.control_socket)
    assert done.returncode == 1 and "upstream.auth" in done.stderr
    assert Api(node.admin).names("tenants") == []


@pytest.mark.soak
def test_slow_bodies_and_admin_keys_are_limited(team):
    node = team.add()
    api = admin_of(node)

    def keys(method, name):
        return node.ask(command="api", method=method, target=f"/api/v1/admin-keys/{name}")["status"]

    with Connection(api.address, DEADLINE) as slow:
        head = f"PUT /api/v1/tenants/slow HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {api.credential}\r\nContent-Length: 3\r\n\r\n"
        slow.send(head.encode() + b"{}")
        assert [keys("POST", "many") for _ in range(1_000)] == [201] * 999 + [409]
        assert (keys("DELETE", "many"), keys("POST", "more")) == (200, 201)
        assert slow.read_response().status == 408
    assert api.names("tenants") == []
