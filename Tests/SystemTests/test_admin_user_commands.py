"""piko connect, piko status and its route, and what the operator's commands print at a terminal."""
# ruff: noqa: F811

import json
import subprocess
import time

import pytest
import yaml

import namespaces
from clusters import endpoints
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import BIN, ENVIRONMENT, address_of, secure
from support.domain import DEADLINE, Laptop, certificate, new_site, succeeds  # noqa: F401
from support.ports import free_port
from support.tenants import CLIENT_KEY, KEYS, TENANTS, credentials
from support.terminal import Terminal
from support.tokens import SECRET, bearer, token
from support.users import team  # noqa: F401

ROUTE = "/_piko/v1/status"


def online(address, headers):
    answer = request(address, "GET", ROUTE, headers)
    return [row["name"] for row in json.loads(answer.body)["online"]] if answer.status == 200 else answer.status


def test_an_invited_user_connects_and_sees_only_their_own(new_site, tmp_path, program, service):
    port, config = free_port(), tmp_path / "server.yaml"
    rules = [{"match": "*-private", "token": "required"}]
    config.write_text(yaml.dump({"proxy": {"ports": [{"bind_addr": f"127.0.0.1:{port}", "route": "agents"}]}, "endpoints": rules}))
    site, ada, bob = new_site("--config.path", config), Laptop(tmp_path / "ada", program), Laptop(tmp_path / "bob", program)
    for words in ["status"], ["connect", "ada-db", 1]:
        done = ada.run(*words)
        assert done.returncode == 1 and "piko login" in done.stderr
    assert ada.log_in(site, site.invite("ada", "--host", "shop.test", "--port", "any")).returncode == 0
    assert bob.log_in(site, site.invite("bob")).returncode == 0
    ada.share("tcp", "ada-db", service(agents.echo).port, "--port", "any")
    ada.share("http", "ada-web", 1, "--host", "shop.test")
    ada.share("udp", "ada-dns", 1)
    ada.share("tls", "ada-tls", 1)
    ada.share("tls", "ada-private", 1)

    with Connection(address_of(ada.start("connect", "ada-db", "127.0.0.1:0").wait_log("listening")["addr"]), DEADLINE) as connection:
        connection.send(b"ping")
        assert connection.read_exactly(4) == b"ping"
    assert ada.run("connect", "ada-db", "--stdio", stdin="ping").stdout == "ping"
    refused = bob.run("connect", "--stdio", "ada-db", stdin="ping")
    assert refused.returncode == 1 and "piko users change bob --reach" in refused.stderr
    assert "--connect.tenant-id" in bob.log_in(site, token()).stderr
    assert 'PORT: "ada-db"' in ada.run("connect", 5432, "ada-db").stderr

    text = succeeds("status", environment=ada.environment)
    for line in "User       ada", "May reach  ada, ada-*", "Own hosts  shop.test", "piko connect ada-db PORT", "https://ada-web.localhost":
        assert line in text
    assert f"(also at the public port tcp://ada-db.localhost:{port})" in text and "(also at host shop.test)" in text
    assert f"tls://ada-tls.localhost:{site.port}" in text and "piko connect ada-private PORT" in text
    status = json.loads(bob.run("status", "--output", "json").stdout)
    assert status["share"]["online"] == status["reach"]["online"] == []
    assert site.get("ada-web", ROUTE).status == 401

    succeeds("users", "change", "bob", "--reach", "ada-d*", *site.control)
    text = succeeds("status", environment=bob.environment)
    assert "ada-d*" in text and "piko connect ada-db PORT\n" in text and "piko connect ada-dns PORT --udp" in text and "ada-web" not in text

    succeeds("users", "revoke", "bob", *site.control)
    wait_until(lambda: (done := bob.run("status")).returncode == 1 and "revoked" in done.stdout, DEADLINE, "the revocation")


def test_a_login_without_a_token_is_no_failure_of_the_server(team, tmp_path, program):
    """This is how `piko users invite --ssh-key` tests the server's address."""
    node = team.add()
    assert "needs a token" in Laptop(tmp_path / "home", program).run("login", node.url, "--ca", certificate() / "cert").stderr
    assert request(secure(("localhost", node.port)), "GET", "/piko/v1/upstream/stranger", host="localhost").status == 401
    wait_until(lambda: "stranger" in str(node.status("failures")), DEADLINE, "the agent's failure")
    assert '"login"' not in json.dumps(node.status("failures"))


def test_the_route_lists_what_the_token_permits_in_the_cluster(clusters, tunnel):
    def keys(key):
        return {"hmac_secret_key": key}

    tenants = [{"id": "acme", "auth": keys(KEYS["acme"]), "proxy_auth": keys(CLIENT_KEY)}, {"id": "beta", "auth": keys(KEYS["beta"])}]
    a, b = clusters.start(2, config=yaml.dump({"upstream": {"tenants": tenants}, "proxy": {"auth": keys(SECRET)}}))
    for node, tenant, name in (a, "acme", "db"), (b, "acme", "pump-1"), (b, "beta", "pump-2"):
        tunnel(node, name=name, headers=credentials(tenant))
    wait_until(lambda: len(endpoints(a, b.id)) == 2, DEADLINE, "gossip")
    for address, headers, expected in [
        (a.upstream, credentials("acme"), ["db", "pump-1"]),
        (a.upstream, credentials("beta"), ["pump-2"]),
        (a.upstream, credentials("beta", endpoints=["x acme/*", "acme/*", "pump"]), []),
        (a.upstream, credentials("beta", KEYS["acme"]), 401),
        (a.proxy, credentials("acme", CLIENT_KEY, endpoints=["pump-*"]), ["pump-1"]),
        (a.proxy, credentials("acme", CLIENT_KEY, endpoints=["db", *(f"name-{n}" for n in range(150)), "pump-1"]), ["db", "pump-1"]),
        (a.proxy, credentials("acme", CLIENT_KEY, seconds=-600), 401),
        (a.proxy, credentials("acme"), 401),
        (a.proxy, bearer(token(endpoints=["a*"])), []),
        (a.proxy, [], 401),
    ]:
        assert online(address, headers) == expected
    wait_until(lambda: online(a.upstream, credentials("beta")) == 429, DEADLINE, "the rate limit", every=0, slowest=0)
    assert online(a.upstream, credentials("acme")) == ["db", "pump-1"]


def test_all_subjects_of_a_tenant_share_one_rate(new_node):
    node = new_node(workers=1, config=TENANTS)
    began = time.monotonic()
    with Connection(node.upstream, DEADLINE) as client:
        statuses = [client.request("GET", ROUTE, credentials("beta", sub=f"user-{number}")).status for number in range(100)]
    seconds_touched = int(time.monotonic() - began) + 2
    assert set(statuses) <= {200, 429} and 10 <= statuses.count(200) <= 10 * seconds_touched
    assert online(node.upstream, credentials("acme", sub="user-0")) == []
    wait_until(lambda: online(node.upstream, credentials("beta")) == [], DEADLINE, "the next second")


def test_a_port_without_tokens_lists_nothing(node):
    assert online(node.proxy, []) == online(node.upstream, []) == 404


def test_a_terminal_gets_tables_and_a_pipe_gets_yaml(node):
    server = ["--server.url", f"http://127.0.0.1:{node.admin[1]}"]
    for words, shown, piped in [
        (["status", *server], "Nodes +1 active", "nodes:\n  active: 1"),
        (["status", "cluster", "nodes", *server], "ID +STATUS", "- id:"),
        (["status", "cluster", "nodes", "--output", "yaml", *server], "- id:", "- id:"),
        (["info", "--server.control-socket", node.control_socket], "PID +ID", "version:"),
    ]:
        terminal = Terminal("server", *words)
        terminal.wait(shown)
        assert terminal.process.wait(DEADLINE) == 0 and succeeds("server", *words).startswith(piped)


def test_commands_find_the_server_on_this_machine(new_node, tmp_path):
    if reason := namespaces.missing():
        pytest.skip(reason)
    with namespaces.hosts() as (host, _):
        node = new_node(workers=1, command=host.command)
        (tmp_path / "piko").mkdir(mode=0o700)
        (tmp_path / "piko/server.sock").symlink_to(node.control_socket)

        def run(*words, **variables):
            environment = ENVIRONMENT | {"XDG_RUNTIME_DIR": str(tmp_path)} | variables
            return subprocess.run(host.command(BIN / "piko", *words), env=environment, capture_output=True, text=True, timeout=DEADLINE)

        assert "active: 1" in run("server", "status").stdout and run("fleet", "list").returncode == 0
        assert "localhost:8002" in run("server", "status", PIKO_TOKEN="of-another-server").stderr
