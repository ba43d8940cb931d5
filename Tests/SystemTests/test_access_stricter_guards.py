"""A stricter guard closes what it would refuse, and nothing else."""
# ruff: noqa: F811

import json
import signal
import ssl

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from support.api import Api, new_key
from support.certificates import SecureConnection, certificates, client_context  # noqa: F401
from support.domain import succeeds
from support.joined import DEADLINE, DOMAIN, joined  # noqa: F401
from support.login_site import APP, DENIED, HOST, REQUIRED, logged_in, provider, site  # noqa: F401
from support.logins import ADA, STAFF, WEBSOCKET, Browser, entry, settings, verdict
from support.ports import free_port
from support.reload import changed, configure
from support.services import demo  # noqa: F401
from support.tokens import SECRET, bearer, token

pytestmark = pytest.mark.timeout(300)
one_transport = pytest.mark.parametrize("transport", ["direct"])


def websocket(client, host, headers=()):
    assert client.request("GET", "/ws", [*WEBSOCKET, *headers], host=host).status == 101
    return client


def echoes(client):
    client.send(b"\x81\x82\0\0\0\0hi")
    return client.read_exactly(4) == b"\x81\x02hi"


def closes(client):
    try:
        return client.ends(DEADLINE)
    except ssl.SSLEOFError:
        return True


def tls_settings(certificates, **more):
    return {"cert": str(certificates / "server.pem"), "key": str(certificates / "server.key"), **more}


@one_transport
def test_client_cas_close_the_clients_that_they_do_not_admit(new_node, tunnel, certificates, tmp_path):
    node = new_node(workers=2, config=json.dumps({"proxy": {"tls": tls_settings(certificates)}}))
    tunnel(node, agents.demo, name="app")

    def trust(*names):
        (tmp_path / "new").write_text("".join((certificates / f"{name}.pem").read_text() for name in names))
        bundle = (tmp_path / "new").replace(tmp_path / "cas.pem")
        configure(node, json.dumps({"proxy": {"tls": tls_settings(certificates, client_cas=str(bundle))}}))
        changed(node, "reload")

    def connect(name):
        return SecureConnection(node.proxy, client_context(certificates, name))

    with websocket(connect(None), HOST) as stream, connect(None) as idle:
        assert idle.request(host=HOST).status == 200
        trust("authority", "stranger")
        assert closes(stream) and closes(idle)
    with websocket(connect("client"), HOST) as kept, websocket(connect("strange"), HOST) as lost:
        trust("authority")
        assert closes(lost) and echoes(kept)


@one_transport
@pytest.mark.parametrize("is_proxy", [True, False])
def test_a_plain_port_that_gains_client_cas_closes_its_clients(new_node, tunnel, certificates, is_proxy):
    number = free_port()
    port = {"bind_addr": f"127.0.0.1:{number}", "endpoint_id": "app"}
    node = new_node(workers=2, config=json.dumps({"proxy": {"ports": [port]}}))
    tunnel(node, agents.demo, name="app")
    with websocket(Connection(node.proxy), HOST) as http, websocket(Connection(("127.0.0.1", number)), HOST) as raw:
        for guard in {}, {"client_cas": str(certificates / "authority.pem")}:
            assert echoes(http) and echoes(raw)
            tls = {"tls": tls_settings(certificates, **guard)}
            configure(node, json.dumps({"proxy": {"ports": [port]} | tls if is_proxy else {"ports": [port | tls]}}))
            changed(node, "reload")
        lost, kept = (http, raw) if is_proxy else (raw, http)
        assert closes(lost) and echoes(kept)


@one_transport
def test_a_reload_leaves_tls_ports_without_client_cas_open(new_node, tunnel, certificates):
    """The certificates stay the same, so the workers get only the settings."""
    number, tls = free_port(), tls_settings(certificates)
    proxy = {"tls": tls, "ports": [{"bind_addr": f"127.0.0.1:{number}", "endpoint_id": "app", "tls": tls}]}
    node = new_node(workers=1, config=json.dumps({"proxy": proxy}))
    tunnel(node, agents.demo, name="app")
    configure(node, json.dumps({"proxy": proxy | {"timeout": "99s"}}))
    changed(node, "reload")
    for address in node.proxy, ("127.0.0.1", number):
        with websocket(SecureConnection(address, client_context(certificates), "localhost", DEADLINE), HOST) as client:
            assert echoes(client)


@pytest.mark.parametrize("section", ["auth", "proxy_auth"])
def test_a_demanded_claim_closes_the_tokens_without_it(joined, program, demo, section):
    first, second = joined(2).nodes
    api = Api(first.admin, new_key(first.control[1]))
    keys = {"auth": SECRET, "proxy_auth": SECRET[::-1]}
    assert api.send("PUT", "tenants/acme", {name: {"hmac_secret_key": key} for name, key in keys.items()}).status == 201
    claims = {"aud": ["other", "piko"], "iss": "us", "endpoints": ["*"]}
    host = f"forward.{DOMAIN}"

    def connect(lacking):
        agent, client = (token(key, **{name: value for name, value in claims.items() if name != lacking}) for key in keys.values())
        program("agent", "http", lacking, demo[0], "--connect.tenant-id", "acme", *second.agent_flags(agent)).wait_log("^connected")
        return websocket(second.connect(host), host, [("x-piko-tenant-id", "acme"), ("x-piko-endpoint", lacking), *bearer(client)])

    clients = [connect(lacking) for lacking in [*claims, "nothing"]]
    for demand in {"audience": "piko"}, {"issuer": "us"}, {"require_endpoints": True}:
        assert api.send("PATCH", "tenants/acme", {section: demand}).status == 200
        with clients.pop(0) as lost:
            assert closes(lost) and all(map(echoes, clients)), demand
    clients[0].close()


def test_tls_that_was_passed_through_closes_when_the_server_turns_private(joined, program, demo):
    cluster = joined(1)
    (node,) = cluster.nodes
    program("agent", "tls", "ada", demo[1], *node.agent_flags(node.invite("ada"))).wait_log("^connected")
    outgoing = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        cluster.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=f"ada.{DOMAIN}").do_handshake()
    hello = outgoing.read()
    with Connection(node.address, DEADLINE) as client:
        client.send(hello)
        assert client.read_exactly(len(hello)) == hello
        assert node.apply({"proxy": {"public_http": False}}).returncode == 0
        assert closes(client)


@one_transport
@pytest.mark.parametrize("change", [{"groups_claim": "roles"}, {"client_id": "other"}])
def test_sessions_and_their_streams_end_with_the_providers_terms(site, provider, change):
    node, _ = site(handler=agents.demo)
    browser = logged_in(provider, node)
    with websocket(Connection(node.proxy), HOST, browser.cookies(HOST)) as client:
        configure(node, settings(provider, {"match": "app*", "login": STAFF}, login={"providers": [entry(provider) | change]}))
        changed(node, "reload")
        assert closes(client)
    assert verdict(browser.ask(f"{APP}/", [])) == REQUIRED


@pytest.mark.parametrize("guard", [{"basic_auth": "ada:secret"}, {"allow_ip": ["192.0.2.1"]}])
def test_an_agents_new_guard_closes_the_streams_of_all_earlier_listeners(joined, program, demo, tmp_path, guard):
    (node,) = joined(1).nodes
    file = tmp_path / "agent.yaml"
    host = f"ada.{DOMAIN}"

    def write(more):
        file.write_text(json.dumps({"listeners": [{"endpoint_id": "ada", "addr": f"127.0.0.1:{demo[0]}", **more}]}))

    write({})
    agent = program("agent", "start", "--config.path", file, *node.agent_flags(node.invite("ada")))
    agent.wait_log("^connected")
    with websocket(node.connect(host), host) as older:
        write({"timeout": "77s"})
        agent.process.send_signal(signal.SIGHUP)
        agent.wait_log("listener drains")
        wait_until(lambda: node.get("ada").status == 200, DEADLINE)
        with websocket(node.connect(host), host) as newer:
            assert echoes(older)
            write(guard)
            agent.process.send_signal(signal.SIGHUP)
            assert closes(older) and closes(newer)


@one_transport
def test_a_new_first_provider_ends_agents_logins_and_moves_no_rule(new_node, real_agent, demo, provider, tmp_path):
    providers = [entry(provider), entry(provider) | {"id": "lax", "trust_unverified_email": True}]

    def config():
        return settings(provider, login={"providers": providers}, server={"state_dir": str(tmp_path)})

    node = new_node(workers=1, config=config())
    real_agent(node.upstream, "http", "app", demo[0], "--allow-email", ADA["email"])
    succeeds("rules", "add", "wiki", "--allow-email", ADA["email"], "--server.control-socket", node.control_socket)
    with websocket(Connection(node.proxy), HOST, logged_in(provider, node).cookies(HOST)) as client:
        providers.reverse()
        configure(node, config())
        changed(node, "reload")
        assert closes(client)
    succeeds("rules", "add", "wiki", "--allow-email", "bob@example.com", "--server.control-socket", node.control_socket)
    provider.claims = ADA | {"email_verified": False}
    assert verdict(Browser(provider, node).follow("https://wiki.piko.test/")) == DENIED
