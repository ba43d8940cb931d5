"""The Python client against a cluster. test_tunnel_streams.py has its long streams, and `script/check python` installs it."""

import base64
import contextlib
import hashlib
import http.server
import json
import os
import shutil
import socket
import struct
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, urlsplit

import jwt
import pytest

import abilities
from peer.connect_proxy import ConnectProxy
from peer.http1 import wait_until
from programs import BIN, ROOT, resident_bytes, secure
from support import python_client
from support.domain import piko as run_piko
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster
from support.ports import free_port

cluster = python_client.cluster
listening = python_client.listening
laptop = python_client.laptop
ada = python_client.ada
piko = python_client.piko
SWIFT = [BIN / "piko"]


def basic(credentials):
    return ("Authorization", "Basic " + base64.b64encode(credentials.encode()).decode())


class Handler(http.server.BaseHTTPRequestHandler):
    """Answers with the request's headers, and keeps its connection even when asked to close it."""

    protocol_version = "HTTP/1.1"

    def answer(self):
        self.server.seen.append(self.path)
        if self.path == "/endless":
            return self.send_endlessly()
        if self.path in self.server.canned:
            return self.wfile.write(self.server.canned[self.path])
        digest = hashlib.sha256(self.rfile.read(int(self.headers.get("Content-Length", 0)))).hexdigest()
        body = json.dumps({"digest": digest, **{name.lower(): value for name, value in self.headers.items()}}).encode()
        head = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\nLocation: http://{self.headers['Host']}/next\r\n\r\n"
        self.wfile.write(head.encode() + body * (self.command != "HEAD"))
        self.close_connection = False

    do_GET = do_HEAD = do_POST = do_OPTIONS = answer

    def send_endlessly(self):
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with contextlib.suppress(OSError):
            while True:
                self.wfile.write(bytes(65536))
                self.server.last_write = time.monotonic()


@pytest.fixture
def web():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.seen = []
        server.canned = {}
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server
        server.shutdown()


def test_it_has_the_version_of_the_programs(laptop):
    assert laptop.succeeds("--version").split()[-1] == succeeds("--version").split()[-1]


@pytest.mark.parametrize("words, text", [
    ("http 3000 --allow-ip 192.0.2.1", 'no flag "--allow-ip"'),
    ("http --secret-link=1d 3000", 'no flag "--secret-link"'),
    ("http 3000 --basic a:b", 'no flag "--basic"'),
    ("tcp db 5432 --basic-auth a:b", 'no flag "--basic-auth"'),
    ("http 3000 --basic-auth=", "USER:PASSWORD"),
    ("http 3000 --basic-auth guest:", "USER:PASSWORD"),
    ("http 3000 --connect.url=", "is empty"),
    ("http 3000 --connect.url localhost --profile work", "only to its server"),
    ("http ./site", "Linux agent"),
    ("http http://localhost:3000/docs", "Linux agent"),
    ("http 70000", "not valid"),
    ("logout --profile ..", "not valid"),
    ("connect db", "PORT or --stdio"),
    ("connect /db 0", "TENANT/NAME"),
    ("connect acme/ --stdio", "TENANT/NAME"),
    ("connect acme/db/x 0", "TENANT/NAME"),
    ("connect acme/db 0 --connect.tenant-id beta", "remove one of the two"),
    ("connect acme/* 0 --alias", "not an alias"),
    ("connect berlin 0 --alias --connect.url localhost", "server of your login"),
    ("status acme/*", "without *"),
])
def test_a_wrong_command_line_is_refused(laptop, words, text):
    done = laptop.run(*words.split())
    assert done.returncode == 2 and text in done.stderr


def test_both_clients_have_the_same_logins_and_names(ada, cluster, web, program):
    def files():
        return {path.name: path.stat().st_mode for path in (ada.home / ".config/piko/profiles/default").iterdir()}

    before = files()
    assert "ada-*" in ada.succeeds("status", command=SWIFT)
    ada.succeeds("logout")
    assert "not logged in" in ada.run("status").stderr
    assert "as ada" in ada.log_in(cluster, command=SWIFT)
    assert files() == before
    share = ada.start("http", web.server_port)
    url = share.output.strip()
    cluster.other.wait_status(urlsplit(url).hostname)
    assert url in ada.succeeds("status")
    assert share.stop() == 0
    assert program("http", web.server_port, environment=ada.environment).wait_log("public address")["url"] == url


def test_a_failed_login_says_why_and_stores_nothing(laptop, cluster):
    trust = ["--ca", cluster.ca.file]
    for words, token, text in [
        ([cluster.url], cluster.invite, "pip install certifi"),
        ([cluster.url], cluster.invite, "inspects TLS, add its CA to the system's store"),
        ([f"https://127.0.0.1:{cluster.port}", *trust], cluster.invite, "cannot verify"),
        ([cluster.url, *trust], cluster.invite[:-3], "cut short"),
        ([cluster.url, *trust], "wrong", "401"),
    ]:
        done = laptop.run("login", *words, stdin=token)
        assert done.returncode == 1 and text in done.stderr
    assert not (laptop.home / ".config").exists()


def test_the_single_file_suggests_commands_that_exist(laptop, cluster):
    laptop.succeeds("-ec", 'cd "$0"; . script/lib/pyz.sh; pack_pyz ~/piko.pyz', ROOT, command=["bash"])
    laptop.command = [sys.executable, "piko.pyz"]
    assert "run python3 piko.pyz login" in laptop.run("status").stderr
    assert "see python3 piko.pyz http --help" in laptop.run("http", "--inspect").stderr
    assert "python3 piko.pyz http 3000" in laptop.log_in(cluster)


def test_a_tenant_is_told_its_own_flag_for_a_private_ca(laptop, cluster):
    assert "--connect.tls.root-cas" in laptop.run("http", "web", 3000, "--connect.url", cluster.url).stderr


def test_no_stranger_gets_past_the_password(ada, cluster, web):
    share = ada.start("http", "ada-private", "--basic-auth", "guest:sésame", web.server_port)
    cluster.other.wait_status("ada-private", 401)
    host = f"ada-private.{DOMAIN}"
    strangers = [
        {},
        {"method": "HEAD"},
        {"method": "OPTIONS", "headers": [("Origin", "https://example.com"), ("Access-Control-Request-Method", "PUT")]},
        {"method": "POST", "body": b"GET /stranger HTTP/1.1\r\nHost: x\r\n\r\n"},
        {"headers": [basic("guest:wrong")]},
        {"headers": [basic("other:sésame")]},
        {"headers": [("Authorization", "Basic")]},
        {"headers": [("Connection", "Upgrade"), ("Upgrade", "websocket")]},
    ]

    def visit(node):
        with node.connect(host) as guest, node.connect(host) as stranger:
            for turn in range(250):
                if turn % 3 == 0:
                    answer = guest.request(target="/guest", host=host, headers=[basic("guest:sésame")])
                    assert (answer.status, answer.get("cache-control")) == (200, "private")
                assert stranger.request(target="/stranger", host=host, **strangers[turn % len(strangers)]).status == 401

    with ThreadPoolExecutor() as pool:
        list(pool.map(visit, cluster.nodes * 2))
    assert set(web.seen) == {"/guest"}
    assert share.log.count("Connected") == 1, share.tail()


def test_a_second_request_on_a_stream_never_reaches_the_service(piko, web):
    with piko.share(web.server_port, "ada-once", basic_auth="a:b"), piko.connect("ada-once") as raw:
        head = f"Host: x\r\nUpgrade: websocket\r\n{': '.join(basic('a:b'))}"
        raw.sendall(f"GET /guest HTTP/1.1\r\n{head}\r\n\r\nGET /stranger HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        assert raw.makefile("rb").read().count(b"200 OK") == 1
    assert web.seen == ["/guest"]


def test_stalled_downloads_take_little_memory_and_hold_up_nobody(ada, cluster, web):
    share = ada.start("http", "ada-large", web.server_port)
    node = cluster.nodes[0]
    with contextlib.ExitStack() as visitors:
        for _ in range(100):
            visitor = visitors.enter_context(node.connect(f"ada-large.{DOMAIN}"))
            visitor.send(f"GET /endless HTTP/1.1\r\nHost: ada-large.{DOMAIN}\r\n\r\n".encode())
            assert visitor.read_exactly(12) == b"HTTP/1.1 200"
        wait_until(lambda: time.monotonic() - web.last_write > 1, 3 * DEADLINE, "all downloads stall")
        assert resident_bytes(share.pid) < 100e6
        assert node.get("ada-large").status == 200
    assert share.stop() == 0


def test_bodies_and_odd_answers(piko, cluster, web):
    node = cluster.nodes[0]
    upload = os.urandom(1_000_000)
    answers = {
        b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2;x\r\nhi\r\n0\r\nA: b\r\n\r\n": 200,
        b"HTTP/1.0 200 OK\n\nhi": 200,
        b"HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n": 304,
        b"HTTP/1.1 101 Switching Protocols\r\n\r\n": 502,
        b"SSH-2.0\r\n": 502,
        b"": 502,
    }
    with piko.share(web.server_port, "ada-odd"), piko.share(free_port(), "ada-down"):
        assert json.loads(node.get("ada-odd", method="POST", body=upload).body)["digest"] == hashlib.sha256(upload).hexdigest()
        assert node.get("ada-odd", method="HEAD").status == 200
        for canned, status in answers.items():
            web.canned["/odd"] = canned
            answer = node.get("ada-odd", "/odd")
            assert answer.status == status and (status != 200 or answer.body == b"hi"), canned
        assert node.get("ada-down").get("x-piko-cause") == "service_unreachable"


def test_a_visitor_who_leaves_frees_the_service(piko, cluster, listening):
    with piko.share(listening.getsockname()[1], "ada-events"), cluster.nodes[0].connect(f"ada-events.{DOMAIN}") as visitor:
        visitor.send(f"GET / HTTP/1.1\r\nHost: ada-events.{DOMAIN}\r\n\r\n".encode())
        with listening.accept()[0] as service:
            service.settimeout(DEADLINE)
            service.sendall(b"HTTP/1.1 200 OK\r\n\r\nhi")
            visitor.read_until(b"hi\r\n")
            visitor.close()
            with contextlib.suppress(ConnectionResetError):
                service.makefile("rb").read()


@pytest.mark.parametrize(("statuses", "advised"), [((200, 403, 421, 421), [421]), ((403, 421), [403])])
def test_the_first_421_gets_the_hint_even_after_successes(piko, statuses, advised):
    request = piko._http.Head("POST / HTTP/1.1", [("Host", "web.test"), ("Origin", "http://web.test")])
    advice = piko._host_header.HostAdvice()
    assert [status for status in statuses if advice.is_due(request, status)] == advised


def test_host_rewrite_changes_only_the_endpoints_own_origin(piko, cluster, web):
    host = f"ada-dev.{DOMAIN}"
    local = f"localhost:{web.server_port}"
    with piko.share(web.server_port, "ada-dev", host_header="rewrite"):
        for origin, rewritten in (f"https://{host}", f"http://{local}"), (f"http://{host}", None), (f"https://{host}.example.com", None):
            headers = [("Origin", origin), ("Referer", f"{origin}/form"), ("Destination", f"{origin}/copy")]
            answer = cluster.nodes[0].get(host, headers=headers)
            seen = json.loads(answer.body)
            assert seen["destination"] == f"{rewritten or origin}/copy"
            assert (seen["host"], seen["origin"], seen["referer"]) == (local, rewritten or origin, f"{rewritten or origin}/form")
            assert answer.get("location") == f"//{host}/next"


def test_connect_carries_a_half_close_and_a_reset(piko, ada, listening):
    with piko.share(listening.getsockname()[1], "ada-db", protocol="tcp"):
        port = int(ada.start("connect", "ada-db", 0).output.rpartition(":")[2])
        for connect in lambda: piko.connect("ada-db"), lambda: socket.create_connection(("127.0.0.1", port)):
            with connect() as client:
                client.sendall(b"hello")
                client.shutdown(socket.SHUT_WR)
                with listening.accept()[0] as service:
                    service.sendall(service.makefile("rb").read().upper())
                assert client.makefile("rb").read() == b"HELLO"
            with connect() as client:
                with listening.accept()[0] as service:
                    service.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                with pytest.raises(ConnectionResetError):
                    client.recv(1)


def test_a_program_that_writes_closes_and_exits_loses_nothing(piko, ada, listening):
    code = "import piko\nwith piko.connect('ada-sink') as sink: sink.sendall(bytes(2_000_000))"
    with piko.share(listening.getsockname()[1], "ada-sink", protocol="tcp"), ThreadPoolExecutor() as pool:
        sender = pool.submit(ada.succeeds, "-c", code, command=[sys.executable])
        with listening.accept()[0] as service:
            assert len(service.makefile("rb").read()) == 2_000_000
        sender.result()


def test_the_library_raises_refusals(piko, web):
    for call in lambda: piko.share(web.server_port, "bob"), lambda: piko.connect("bob"):
        with pytest.raises(piko.Refused, match="your token covers ada"):
            call()
    with pytest.raises(ValueError, match="basic_auth"):
        piko.share(web.server_port, protocol="tcp", basic_auth="a:b")
    with pytest.raises(piko.Error, match="connection refused"):
        piko.share(web.server_port, server=piko.Server(f"http://127.0.0.1:{free_port()}"), timeout=0)


def test_an_invite_names_the_client_and_is_still_one_command(cluster):
    done = run_piko("users", "invite", "mac", *cluster.nodes[0].control)
    [command] = done.stdout.splitlines()
    assert "piko.pyz" in done.stderr and command.startswith("piko login ")


def test_a_login_is_no_rejected_agent(laptop, new_node):
    node = new_node(workers=1)
    laptop.succeeds("login", node.upstream_url)
    node.stop()
    assert not node.logged("agent rejected")


def test_piko_login_stands_in_for_the_default_login(laptop, cluster, web):
    line = succeeds("users", "invite", "ci", "--output", "env", *cluster.nodes[0].control).strip()
    laptop.environment["PIKO_LOGIN"] = f"{line},later=1,ca={quote(Path(cluster.ca.file).read_text())}\n"
    laptop.start("tcp", "ci-db", web.server_port)
    assert "200 OK" in laptop.succeeds("connect", "ci-db", "--stdio", stdin="GET / HTTP/1.0\r\n\r\n")
    assert not (laptop.home / ".config").exists()
    laptop.log_in(cluster)
    assert "ci-db" in laptop.succeeds("status")
    assert "not logged in" in laptop.run("status", "--profile", "work").stderr
    assert "401" in laptop.run("http", "ci", 3000, "--connect.token", "wrong").stderr
    assert "401" in laptop.run("http", "ci", 3000, "--connect.url", cluster.url, "--connect.tls.root-cas", cluster.ca.file).stderr
    assert "PIKO_LOGIN" in laptop.run("logout").stderr


def test_a_damaged_piko_login_is_neither_quoted_nor_skipped(piko, cluster, monkeypatch):
    good = f"url={cluster.url},token=SECRET"
    for value in "SECRET", "token=SECRET", f"{good},token=b", f"{good}%zz", f"{good},ca=SECRET", f"{good},forward_url=SECRET://a":
        monkeypatch.setenv("PIKO_LOGIN", value)
        with pytest.raises(piko.Error, match="^PIKO_LOGIN: (?!.*SECRET)"):
            piko.share(3000, "ada-never")


@pytest.mark.parametrize("paths, hints", [(["/refused", "/refused"], 1), (["/", "/refused"], 0)])
def test_a_refused_host_gets_one_hint(piko, cluster, web, caplog, paths, hints):
    web.canned["/refused"] = b"HTTP/1.0 403 Forbidden\r\n\r\n"
    caplog.set_level("INFO", "piko")
    with piko.share(web.server_port, "ada-vite"):
        for path in paths:
            cluster.nodes[0].get("ada-vite", path if path in web.canned else "/?key=SECRET", headers=[("X-Api-Key", "SECRET")])
    assert caplog.text.count("--host-header rewrite") == hints
    assert "SECRET" not in caplog.text


def test_a_missing_certificate_is_reported(laptop, tmp_path_factory):
    with contextlib.closing(JoinedCluster(tmp_path_factory.mktemp("acme"), acme=True)) as site:
        laptop.succeeds("login", f"{DOMAIN}:{site.port}", "--ca", site.ca.file, "--token", site.nodes[0].invite("ada"))
        share = laptop.start("http", "ada-my_app", 3000)
        wait_until(lambda: f"ada-my_app.{DOMAIN} has no certificate" in share.log, DEADLINE, share.tail)


@abilities.IPV6.needed
def test_connect_also_listens_on_ipv6(ada):
    forward = ada.start("connect", "bob", 0)
    with pytest.raises(ConnectionResetError), socket.create_connection(("::1", forward.output.split(":")[-1].strip()), DEADLINE) as client:
        client.recv(1)
    assert forward.stop() == 0


def test_renewed_roots_are_read_after_a_failed_handshake(ada, cluster):
    roots = ada.home / "roots.pem"
    shutil.copy(secure(("127.0.0.1", 0)).authority, roots)
    forward = ada.start("connect", "bob", 0, "--connect.tls.root-cas", roots)
    renewed = Path(cluster.ca.file).read_text()
    steps = [(roots.read_text(), "Only the CAs that you named"), (renewed[:200], "cannot verify"), (renewed, "your token covers")]
    for number, (text, reason) in enumerate(steps):
        roots.write_text(text)
        socket.create_connection(("127.0.0.1", int(forward.output.split(":")[-1]))).close()
        wait_until(lambda number=number: len(forward.lines) > number, DEADLINE)
        assert reason in forward.log.splitlines()[number]


def tenant_token(cluster, *flags):
    control = cluster.nodes[0].control
    succeeds("tenants", "put", "acme", *control)
    return succeeds("tenants", "token", "acme", *flags, *control)


def test_staff_reach_a_tenant_with_their_own_login(piko, ada, cluster, web):
    control = cluster.nodes[0].control
    for tenant in "north", "south":
        succeeds("tenants", "put", tenant, *control)
        token = succeeds("tenants", "token", tenant, *control).strip()
        server = piko.Server(cluster.url, token, tenant_id=tenant, root_cas=cluster.ca.file)
        for name in "db", "ssh":
            ada.callback(piko.share(web.server_port, name, protocol="tcp", server=server).close, grace=0)
    succeeds("users", "change", "ada", "--reach", "north/*", *control)
    ada.callback(succeeds, "users", "change", "ada", "--reach", "", *control)
    wait_until(lambda: "north/ssh" in ada.succeeds("status"), DEADLINE)

    listed = ada.succeeds("status", "North/d")
    assert "north/db" in listed and "north/ssh" not in listed
    assert "south" not in ada.succeeds("status")
    request = "GET / HTTP/1.0\r\n\r\n"
    assert "200 OK" in ada.succeeds("connect", "north/db", "--stdio", stdin=request)
    port = int(ada.start("connect", "north/db", 0).output.rpartition(":")[2])
    for connection in piko.connect("north/db"), socket.create_connection(("127.0.0.1", port), DEADLINE):
        with connection:
            connection.sendall(request.encode())
            assert b"200 OK" in connection.recv(100)
    for closed in "south/db", "nobody/db":
        with pytest.raises(piko.Refused, match="you may not reach this endpoint of .*, or there is no such tenant"):
            piko.connect(closed)

    former = piko.Server(token=cluster.nodes[0].invite("former").split("~")[1])
    cluster.nodes[0].revoke("former")

    def is_told_why():
        with pytest.raises(piko.Refused) as refusal:
            piko.connect("north/db", server=former)
        return "the token is revoked; ask its operator" in str(refusal.value)

    wait_until(is_told_why, DEADLINE)


def test_staff_reach_a_device_by_its_alias(ada, cluster, web, program, tmp_path):
    node = cluster.nodes[0]
    assert node.apply({"fleet": {"key": [os.urandom(32).hex()]}}).returncode == 0
    succeeds("tenants", "put", "east", *node.control)
    (tmp_path / "enrol.token").write_text(succeeds("tenants", "token", "east", "--fleet", "box", *node.control))
    flags = ["--connect.tenant-id", "east", "--enrol.token-file", tmp_path / "enrol.token", "--state-dir", tmp_path / "device"]
    agent = program("agent", "tcp", "{device}-ssh", web.server_port, *flags, *node.agent_flags())
    device = agent.wait_log("^connected")["endpoint-id"].removesuffix("-ssh")
    naming = ["fleet", "name", device, "berlin-1", "--tenant-id", "east", *node.control]
    wait_until(lambda: run_piko(*naming).returncode == 0, DEADLINE, every=0.2)
    assert "see piko-py status" in ada.run("connect", "--alias", "east/berlin-1-ssh", "--stdio").stderr

    succeeds("users", "change", "ada", "--reach", "east/*", *node.control)
    ada.callback(succeeds, "users", "change", "ada", "--reach", "", *node.control)
    wait_until(lambda: f"east/{device}-ssh (alias east/berlin-1-ssh)" in ada.succeeds("status", "berlin"), DEADLINE)
    assert "200 OK" in ada.succeeds("connect", "--alias", "east/berlin-1-ssh", "--stdio", stdin="GET / HTTP/1.0\r\n\r\n")


def test_a_tenant_behind_a_proxy(laptop, cluster, web, peers):
    proxy = peers.call(ConnectProxy("me:p@ss").start())
    laptop.callback(lambda: peers.call(proxy.stop()))
    (laptop.home / "token").write_text(tenant_token(cluster), "utf-16")
    tenant = ["--connect.tenant-id", "acme", "--connect.tls.root-cas", cluster.ca.file]
    share = ["tcp", "db", web.server_port, *tenant, "--connect.url", cluster.url, "--connect.token-file", laptop.home / "token"]
    refusal = laptop.run(*share, "--connect.proxy-url", proxy.url("me:mistyped")).stderr
    assert "valid password" in refusal and "mistyped" not in refusal
    laptop.start(*share, "--connect.proxy-url", proxy.url("me:p%40ss"))
    assert (len(proxy.targets), len(proxy.tunnels)) == (2, 1)
    client = ["--connect.url", f"forward.{DOMAIN}:{cluster.port}", "--connect.token", tenant_token(cluster, "--client")]
    assert "200 OK" in laptop.succeeds("connect", "db", "--stdio", *tenant, *client, stdin="GET / HTTP/1.0\r\n\r\n")


def test_connect_does_not_repeat_a_password_that_the_proxy_rejected(ada, peers):
    proxy = peers.call(ConnectProxy("me:secret").start())
    ada.callback(lambda: peers.call(proxy.stop()))
    port = int(ada.start("connect", "ada-db", 0, "--connect.proxy-url", proxy.url("me:mistyped")).output.rpartition(":")[2])

    def visit(_):
        with pytest.raises(ConnectionResetError), socket.create_connection(("127.0.0.1", port), DEADLINE) as client:
            client.recv(1)

    with ThreadPoolExecutor(6) as pool:
        list(pool.map(visit, range(12)))
    assert len(proxy.targets) == 1


@pytest.mark.soak
def test_a_renewed_token_keeps_streams_open(piko, new_node, listening, tmp_path):
    key = os.urandom(32).hex()
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", key])
    client = piko.Server(f"http://127.0.0.1:{node.proxy[1]}")
    agent = piko.Server(f"http://127.0.0.1:{node.upstream[1]}", token_file=tmp_path / "token")
    agent.token_file.write_text(jwt.encode({"exp": int(time.time()) + 10}, key))
    with piko.share(listening.getsockname()[1], "long", protocol="tcp", server=agent), piko.connect("long", server=client) as connection:
        agent.token_file.write_text(jwt.encode({"exp": int(time.time()) + 3600}, key))
        connection.settimeout(15)
        with listening.accept()[0], pytest.raises(TimeoutError):
            connection.recv(1)
