"""`piko server --domain`, invites, logins and the short commands. The domain is localhost, so no test asks a resolver."""
# ruff: noqa: F811

import json
import os
import socket
import ssl
import stat
import subprocess
import threading

import pytest

import programs
from peer import http1
from peer.http1 import request, wait_until
from programs import BIN
from support.domain import DEADLINE, Laptop, Site, certificate, new_site, own_certificate, piko, succeeds  # noqa: F401
from support.ports import free_port


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    one = Site(tmp_path_factory.mktemp("site"))
    yield one
    one.stop()


@pytest.fixture
def laptop(tmp_path, program):
    return Laptop(tmp_path / "home", program)


@pytest.fixture
def user(endpoint):
    return endpoint.replace("-", "x")


@pytest.fixture
def invited(site, laptop, user):
    """A laptop that has logged in."""
    result = laptop.log_in(site, site.invite(user))
    assert result.returncode == 0 and f"as {user} until" in result.stdout, result.stderr
    return laptop


@pytest.fixture
def canned():
    """A factory of services that greet each connection with the same bytes, after its first ones. They record what they get."""
    listeners = []

    def make(answer, context=None):
        listener, received = socket.create_server(("127.0.0.1", 0)), []
        listeners.append(listener)

        def serve():
            while listener.fileno() >= 0:
                try:
                    plain = listener.accept()[0]
                    with context.wrap_socket(plain, server_side=True) if context else plain as connection:
                        received.append(connection.recv(65_536))
                        connection.sendall(answer)
                except OSError:
                    pass
        threading.Thread(target=serve, daemon=True).start()
        return listener.getsockname()[1], received
    yield make
    for listener in listeners:
        listener.shutdown(socket.SHUT_RDWR)
        listener.close()


def page(*headers):
    return http1.response(headers=[("Connection", "close"), *headers], body=b"hello")


def test_check_prints_the_defaults_and_creates_nothing(tmp_path):
    text = succeeds("server", "check", "--domain", "Piko.Example.com", *own_certificate(), environment={"XDG_STATE_HOME": str(tmp_path)})
    for part in (":443", "https://*.piko.example.com", "route: redirect", "127.0.0.1:8002", "127.0.0.1:8003", f"{tmp_path}/piko/agents.key"):
        assert part in text
    assert list(tmp_path.iterdir()) == []


def test_strangers_open_no_tunnel(site, user):
    agents, clients = site.invite(user).split("~")

    def status(token, name=user):
        headers = [("Authorization", f"Bearer {token}")] if token else []
        return request(programs.secure(("localhost", site.port)), "GET", f"/piko/v1/upstream/{name}", headers, host="localhost").status
    assert [status(""), status(clients), status(agents, user + "x"), status(agents, "forward")] == [401] * 4
    assert status(agents) != 401
    for name in ("", "agents.key", "clients.key"):
        assert stat.S_IMODE((site.state / name).stat().st_mode) & 0o077 == 0


def test_http_has_the_same_address_next_time_and_sets_no_shared_cookie(site, invited, user, canned):
    port, _ = canned(page(("Set-Cookie", "all=1; Domain=.LocalHost"), ("Set-Cookie", "own=1")))
    first = invited.share("http", port)
    assert first.endpoint.startswith(user + "-")
    assert first.wait_log("public address")["url"] == f"https://{first.endpoint}.localhost:{site.port}"
    response = site.get(first.endpoint)
    assert (response.status, response.body, response.all("set-cookie")) == (200, b"hello", ["own=1"])
    browser = ssl.create_default_context(cafile=certificate() / "cert")
    browser.check_hostname = False  # the test certificate has no wildcard
    browser.set_alpn_protocols(["h2", "http/1.1"])
    with browser.wrap_socket(socket.create_connection(site.address, DEADLINE), server_hostname=f"{first.endpoint}.localhost") as client:
        assert client.selected_alpn_protocol() == "h2"
    # Nobody answers under another user's host.
    hosts = ("other", "forward", first.endpoint)
    assert [site.get(host, headers=[("x-piko-endpoint", first.endpoint)]).status for host in hosts] == [400, 200, 200]
    second = invited.share("http", port)
    assert second.endpoint == first.endpoint
    second.wait_log("another agent already serves")
    assert not first.logged("another agent") and not site.server.logged("agent rejected", **{"endpoint-id": user})


def test_tcp_needs_a_client_token_and_takes_no_http(site, invited, user, canned):
    port, received = canned(b"secret")
    name = invited.share("tcp", port).endpoint
    assert site.get(name).status == 403
    upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]
    for token in ([], [("Authorization", "Bearer " + site.invite("other").split("~")[1])]):
        assert site.get("forward", f"/_piko/v1/tcp/{name}", headers=upgrade + token).status == 401
    forward = invited.start("forward", "127.0.0.1:0", name, "--profile", "default")
    with http1.Connection(programs.address_of(forward.wait_log("listening")["addr"]), DEADLINE) as client:
        client.send(b"hello")
        assert client.read_exactly(6) == b"secret"
    assert [data for data in received if data] == [b"hello"]


def test_waiting_requests_do_not_reach_an_endpoint_that_becomes_tcp(new_site, laptop, canned):
    own = new_site("--proxy.reconnect-wait", "60s")
    assert laptop.log_in(own, own.invite("ada")).returncode == 0
    port, received = canned(page())
    laptop.share("http", "ada", canned(page())[0]).kill()
    visitors = [http1.Connection(own.address, DEADLINE) for _ in range(4)]
    for visitor in visitors:
        visitor.send(b"GET / HTTP/1.1\r\nHost: ada.localhost\r\n\r\n")
    laptop.share("tcp", "ada", port)
    for visitor in visitors:
        with visitor:
            assert visitor.read_response().status in (403, 502)
    assert not any(received)


def tls_service(canned):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate() / "cert", certificate() / "key")
    return canned(b"passed through", context)[0]


def first_bytes_by_name(site, name):
    context = ssl.create_default_context(cafile=certificate() / "cert")
    context.check_hostname = False
    with context.wrap_socket(socket.create_connection(site.address, DEADLINE), server_hostname=f"{name}.localhost") as client:
        client.sendall(f"GET / HTTP/1.1\r\nHost: {name}.localhost\r\n\r\n".encode())
        return client.recv(100)


def test_tls_is_passed_through(site, invited, user, canned):
    invited.share("tls", user, tls_service(canned))
    assert first_bytes_by_name(site, user) == b"passed through"


def test_own_client_keys_close_http_and_tls(new_site, laptop, canned, tmp_path):
    (tmp_path / "key").write_text(succeeds("token", "key"))
    private = new_site("--proxy.auth.hmac-secret-key-file", tmp_path / "key", "--proxy.public-url", "https://gateway.test")
    token = succeeds("token", "create", "--key-file", private.state / "agents.key", "--host", "*").strip()
    assert laptop.log_in(private, token).returncode == 0
    laptop.share("tls", "ada", tls_service(canned))
    assert first_bytes_by_name(private, "ada").startswith(b"HTTP/1.1 401")
    # The domain's names stay reserved, although public_url no longer covers them.
    claimant = laptop.start("http", "bob", 1, "--host", "ada.localhost")
    wait_until(lambda: "usual name" in claimant.log, DEADLINE, claimant.tail)


def test_revoking_ends_old_invites_and_survives_a_restart(new_site, laptop, canned):
    own = new_site()
    old, kept = [own.invite("ada"), own.invite("ada")], own.invite("bob")
    assert laptop.log_in(own, old[0]).returncode == 0
    laptop.share("http", "ada", canned(page())[0])
    succeeds("users", "revoke", "ada", *own.control)
    wait_until(lambda: own.get("ada").status == 502, DEADLINE, "the tunnel's end")
    own.stop()
    own.start()
    for token in old:
        assert "refused the token" in laptop.log_in(own, token).stderr
    # The running agent takes up the new login.
    assert laptop.log_in(own, own.invite("ada")).returncode == 0
    assert laptop.log_in(own, kept, "--profile", "bob").returncode == 0
    laptop.share("http", "ada", canned(page())[0])
    assert own.get("ada").status == 200
    succeeds("server", "reload", *own.control)


def test_a_lost_list_of_revocations_is_not_replaced_by_an_empty_one(new_site, tmp_path):
    (tmp_path / "key").write_text(succeeds("token", "key"))
    own = new_site(*(f"--{port}.auth.hmac-secret-key-file={tmp_path / 'key'}" for port in ("proxy", "upstream")))
    own.invite("ada")
    own.stop()
    (own.state / "revoked.yaml").unlink()
    own.start()
    own.server.expected_errors.append("last good")
    assert not (own.state / "revoked.yaml").exists()


def test_invites_and_revocations_follow_a_new_state_folder(new_site, laptop, tmp_path):
    own, config = new_site(), tmp_path / "server.yaml"
    ada, bob, eve = (own.invite(name) for name in ("ada", "bob", "eve"))
    succeeds("users", "revoke", "bob", *own.control)
    own.stop()
    place = own.flags.index("--server.state-dir")
    own.flags[place:place + 2] = ["--config.path", config]
    config.write_text(json.dumps({"server": {"state_dir": str(own.state)}}))
    own.start()
    own.server.expected_errors.append("lacks entries")

    def move(folder):
        config.write_text(json.dumps({"server": {"state_dir": str(folder)}}))
        return piko("server", "reload", *own.control)
    assert move(tmp_path / "new").returncode == 0
    assert laptop.log_in(own, ada).returncode == 0 and "refused the token" in laptop.log_in(own, bob).stderr
    wait_until((tmp_path / "new/invite-terms").exists, DEADLINE, own.server.tail)
    (tmp_path / "new/revoked.yaml").write_text("- sub: eve\n")
    wait_until(lambda: "refused the token" in laptop.log_in(own, eve).stderr, DEADLINE, own.server.tail)
    # The old folder's list would admit her again.
    assert "revoked tokens would work again" in move(own.state).stderr


def test_nodes_with_one_cluster_key_accept_the_same_invite(new_site, laptop, canned):
    shared = ["--cluster.gossip.secret-keys", "a key for the test's two nodes 0123456789", "--proxy.tls.client.root-cas",
              certificate() / "cert", "--proxy.tls.client.server-name", ""]
    first = new_site(*shared)
    second = new_site(*shared, "--cluster.join", first.ready["gossip_addr"])
    assert laptop.log_in(second, first.invite("ada")).returncode == 0
    laptop.share("http", "ada", canned(page())[0])
    wait_until(lambda: first.get("ada").status == 200, DEADLINE, "a request through the other node")


@pytest.mark.parametrize("change", [None, "reload", "upgrade"])
def test_nobody_joins_a_server_without_a_cluster_key(new_site, new_node, change):
    own = new_site()
    if change:
        succeeds("server", change, *own.control)
    admin = programs.address_of(own.ready["admin_addr"])
    local = new_node(workers=1, wait=False, arguments=["--cluster.join", own.ready["gossip_addr"]])

    def is_refused():
        lines = request(admin, target="/metrics", host="localhost").body.decode().splitlines()
        return any(line.startswith("piko_gossip_dropped_total") and "signature" in line and not line.endswith(" 0") for line in lines)
    wait_until(is_refused, DEADLINE, local.tail)
    assert len(json.loads(request(admin, target="/status/cluster/nodes", host="localhost").body)) == 1


def test_a_visitor_cannot_forge_forwarding_headers(site, invited, user, canned):
    port, received = canned(page())
    invited.share("http", user, port)
    names = ["X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Forwarded", "X-Real-IP"]
    assert site.get(user, headers=[(name, "203.0.113.9") for name in names]).status == 200
    seen = b"".join(received).lower()
    assert b"203.0.113.9" not in seen and b"x-forwarded-proto: https" in seen


def test_a_stored_token_goes_only_to_its_server(site, invited, canned, tmp_path):
    port, received = canned(http1.response(404, "Not Found"))
    other = f"http://127.0.0.1:{port}"
    invited.start("http", "x", 1, "--connect.url", other)
    wait_until(lambda: received, DEADLINE, "the other server's request")
    assert b"authorization" not in received[0].lower()
    assert invited.run("http", 1, "--profile", "default", "--connect.url", other).returncode == 2
    (tmp_path / "agent.yaml").write_text(json.dumps({"connect": {"urls": [other, site.url]}, "listeners": [{"endpoint_id": "x", "addr": "1"}]}))
    check = ["agent", "check", "--config.path", tmp_path / "agent.yaml"]
    with_login = invited.run(*check, "--profile", "default").stdout
    assert "agent.token" in with_login and other not in with_login
    assert "agent.token" not in invited.run(*check).stdout


def test_logins_are_private_and_can_be_removed(site, invited):
    files = list((invited.home / ".config/piko/profiles/default").iterdir())
    assert len(files) == 4 and all(stat.S_IMODE(file.stat().st_mode) == 0o600 for file in files)
    assert invited.run("logout").returncode == 0
    assert not any(file.exists() for file in files)
    result = invited.run("http", 3000)
    assert result.returncode == 1 and "piko login" in result.stderr


def test_mistakes_say_what_to_do(site, laptop, canned, tmp_path):
    invite = ["users", "invite", *site.control]
    (tmp_path / "key.pub").write_text('command="sh" ssh-ed25519 AAAA' + "A" * 64)
    for words, status, advice in [
        (["server", "check", "--domain", "localhost"], 1, "--acme.accept-terms"),
        (["server", "check", "--domain", "https://localhost"], 1, "without https://"),
        (["server", "check", "--domain", ".".join(["a" * 58] * 4), "--acme.accept-terms"], 1, "choose a shorter"),
        (["server", "check", "--domain", "localhost", *own_certificate(), "--cluster.join", "127.0.0.1"], 1, "secret_key_files"),
        (["server", "--domain", "localhost", *own_certificate(), "--proxy.bind-addr", "127.0.0.1:0"], 1, "needs a fixed port"),
        (["server", "--domain", "localhost", *own_certificate(), "--server.state-dir", "/dev/null/x"], 1, "--server.state-dir"),
        (["server", "invite", "ada"], 2, "piko users invite"),
        ([*invite, "ada-b"], 1, "lower-case letters"), ([*invite, "forward"], 1, "reserved"),
        (["users", "revoke", "nobody", *site.control], 1, "no user"), ([*invite, "ada", "--ssh-key", tmp_path / "key.pub"], 1, "public SSH key"),
        (["login", site.url, "--token", "x"], 1, "--ca FILE"),
        (["login", site.url, "--ca", certificate() / "cert"], 1, "needs a token"),
        (["login", f"http://127.0.0.1:{free_port()}"], 1, "firewall"),
        (["login", f"http://127.0.0.1:{canned(page())[0]}"], 1, "not a Piko server"),
        (["logout", "--profile", "../x"], 2, "valid name"),
        (["agent", "http", "x", "./no-such-folder"], 1, "name a folder"),
        (["agent", "http", "x", "/"], 1, "a folder inside your home folder"),
    ]:
        result = laptop.run(*words)
        assert (result.returncode, advice in result.stderr) == (status, True), (words, result.stderr)
    assert not (laptop.home / ".config").exists()


@pytest.fixture
def folder(tmp_path):
    path = tmp_path / "dist"
    (path / "sub").mkdir(parents=True)
    return path


def test_a_folder_has_an_index_types_and_ranges(site, invited, folder):
    data = os.urandom(3_000_000)
    for name, content in {"index.html": b"<p>home", "sub/a b<i>.JS": b"let a", "sub/empty": b"", "film.mp4": data}.items():
        (folder / name).write_bytes(content)
    name = invited.share("http", folder).endpoint
    home = site.get(name)
    assert (home.body, home.get("content-type")) == (b"<p>home", "text/html; charset=utf-8")
    assert site.get(name, headers=[("If-None-Match", home.get("etag"))]).status == 304
    assert site.get(name, "/sub?x=1").get("location") == "./sub/?x=1"
    listing = site.get(name, "/sub/").body
    assert b'href="./a%20b%3Ci%3E.JS"' in listing and b"<i>" not in listing
    assert site.get(name, "/sub/a%20b%3Ci%3E.JS").get("content-type").startswith("text/javascript")
    assert (site.get(name, "/sub/empty").body, site.get(name, "/film.mp4").body) == (b"", data)
    part = site.get(name, "/film.mp4", headers=[("Range", "bytes=70000-")])
    assert (part.status, part.get("content-range"), part.body) == (206, "bytes 70000-2999999/3000000", data[70_000:])
    assert site.get(name, "/film.mp4", headers=[("Range", "bytes=3000000-")]).status == 416
    assert site.get(name, "/film.mp4", headers=[("Range", "bytes=0-0"), ("If-Range", '"old"')]).status == 200
    assert request(site.address, "HEAD", "/film.mp4", host=f"{name}.localhost").get("content-length") == "3000000"
    assert request(site.address, "PUT", "/index.html", body=b"x", host=f"{name}.localhost").status == 405
    # Build tools replace the whole folder.
    folder.rename(folder.with_name("old"))
    folder.mkdir()
    (folder / "index.html").write_text("new")
    assert site.get(name).body == b"new"


def test_a_folder_serves_nothing_outside_or_hidden(site, invited, folder):
    (folder / ".git").mkdir()
    for path in (folder.parent / "secret", folder / ".env", folder / ".git/config"):
        path.write_text("secret")
    (folder / "open").write_text("open")
    links = {"up": "..", "out": "../secret", "absolute": folder.parent / "secret", "env": ".env", "git": ".git", "loop": "loop",
             "zero": "/dev/zero", "sub/index.html": "../../secret", "sub/inside": "../open"}
    for name, target in links.items():
        (folder / name).symlink_to(target)
    os.mkfifo(folder / "pipe")
    name = invited.share("http", folder).endpoint
    for target in ["/../secret", "/%2e%2e/secret", "/..%2fsecret", "/sub/../../secret", f"/{folder.parent}/secret", "/.env", "/%2eenv",
                   "/.git/config", "/up/secret", "/up/", "/out", "/absolute", "/env", "/git/config", "/git/", "/loop", "/zero", "/pipe",
                   "/open%00", "/open/", "/%ff", "/%zz", "/sub/index.html", "/" + "a" * 5_000]:
        response = site.get(name, target)
        assert response.status in (400, 404) and b"secret" not in response.body, target
    assert site.get(name, "/sub/inside").body == b"open"
    assert [site.get(name, target).body.count(b"<a ") for target in ("/", "/sub/")] == [2, 2]


def test_the_agent_can_end_with_its_output(site, invited, user):
    agent = subprocess.Popen([*programs.DIES_WITH_US, BIN / "piko", "http", user, "1", "--until-hangup"], stdout=subprocess.PIPE,
                             stderr=subprocess.PIPE, env={**os.environ, **invited.environment})
    try:
        assert any(b'"connected"' in line for line in agent.stderr)
        agent.stdout.close()
        assert agent.wait(DEADLINE) == 0
    finally:
        agent.kill()
        agent.stderr.close()
