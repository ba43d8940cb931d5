"""Hosts and ports that agents claim: who gets them, how long they last, and what the losers are told."""
# ruff: noqa: F811

import contextlib
import socket
import ssl
import subprocess

import pytest

from clusters import counter, endpoints, status, status_command, wait_all_active
from peer import agent as agents
from peer.http1 import wait_until
from programs import BIN, SLOW
from support.claims import ALL, KEY, SHOP, claims, served, setup  # noqa: F401
from support.library import start  # noqa: F401
from support.ports import free_port
from support.reload import changed, command, configure, wait_for_generations
from support.tokens import token

pytestmark = pytest.mark.parametrize("transport", ["direct"])

CLUSTER_KEY = ["--cluster.gossip.secret-keys", "the key of the cluster, which is long enough"]


def wait_claims(node, expected):
    wait_until(lambda: claims(node) == expected, 20 * SLOW, lambda: f"{claims(node)}, not {expected}\n{node.tail(20)}", every=0.05)


def wait_served(address, expected):
    wait_until(lambda: served(address) == expected, 20 * SLOW, lambda: f"{served(address)}, not {expected}", every=0.05)


def port_of(agent):
    return int(agent.wait_log("^public address$")["url"].rpartition(":")[2])


def test_a_host_stays_with_its_endpoint_until_it_is_released(new_node, setup):
    config = setup.config(proxy="routes: [{host: fixed.test, path: /api, endpoint_id: api}]")
    node = new_node(config=config)
    owner = setup.agent(node, "http", "mine", "--host", SHOP.upper())
    assert owner.wait_log("^public address$")["url"] == f"http://{SHOP}"
    assert setup.offer(node, "shop", "kind=http") == "kind=http"
    assert {served(node.proxy) for _ in range(6)} == {"mine"}
    rows, _ = status_command(node, "routes")
    assert [(row["type"], row["name"], row["endpoint"], row["state"]) for row in rows] == [
        ("route", "fixed.test/api", "api", "configured"), ("host", SHOP, "mine", "active")]
    rival = setup.agent(node, "http", "rival", "--host", SHOP, wait=False)
    assert f"409: cannot claim host {SHOP}: another endpoint claimed it first" in rival.wait_log("^connect failed$")["err"]
    assert (rival.stop(), owner.stop()) == (0, 0)
    setup.disconnect()
    node.kill()

    node = new_node(config=config)
    setup.offer(node, "shop", "kind=http")
    assert claims(node)[SHOP] == ("mine", "held") and served(node.proxy) == 502
    assert setup.offer(node, "rival", f"host={SHOP}").startswith("409")
    code, said = command(node, "release", "--host", "other.test")
    assert code == 1 and "nobody has claimed host other.test" in said
    code, said = command(node, "release", "--host", SHOP)
    assert code == 0 and "mine" in said
    assert setup.offer(node, "rival", f"host={SHOP}") == "accepted" and served(node.proxy) == "rival"
    assert (counter(node, "piko_claims_granted_total"), counter(node, "piko_claims_refused_total")) == (1, 1)


def test_refusals_say_why(new_node, setup, tmp_path):
    node = new_node(workers=1, config=setup.config(
        proxy='public_url: "https://*.piko.test", routes: [{host: "*.eu.test", endpoint_id: eu}]',
        upstream=f'host: agents.test, auth: {{hmac_secret_key: "{KEY}"}}'))
    for offer, permits, expected in [
        (f"host={SHOP}", {"endpoints": ["web"]}, f"403 cannot claim host {SHOP}: the token does not permit it"),
        ("port=any", {"hosts": ["*"], "ports": "any"}, "403 cannot claim a host or port: the token does not permit it"),
        (f"port={setup.ports[0]}", {"ports": [setup.ports[1]]}, "the token does not permit it"),
        ("port=1", ALL, "403 cannot claim port 1: the server does not offer it"),
        ("host=AGENTS.test.", ALL, "403 cannot claim host agents.test: the name belongs to the server"),
        ("host=Other.PIKO.test", ALL, "the name belongs to"),
        ("host=a.EU.test", ALL, "a configured route has this host"),
        ("host=a.test,host=b.test", {**ALL, "max_claims": 1}, "host b.test: the token has reached its limit"),
        ("host=*.test", ALL, "400 "),
    ]:
        assert expected in setup.offer(node, "web", offer, **permits)
    assert claims(node) == {"*.eu.test": ("eu", "configured")} and status(node, "upstream/endpoints") == {}
    for config, expected in [(f'upstream: {{auth: {{hmac_secret_key: "{KEY}"}}}}', "set server.state_dir"), ("{}", "set upstream.auth")]:
        configure(node, config)
        changed(node, "reload")
        assert expected in setup.offer(node, "web", f"host={SHOP}")

    (tmp_path / "key").write_text(KEY)
    made = subprocess.run([BIN / "piko", "token", "create", "--key-file", tmp_path / "key", "--host", "*.A.test", "--port", "7-9",
                           "--port", "any", "--max-claims", "2"], capture_output=True, text=True, check=True)
    shown = subprocess.run([BIN / "piko", "token", "inspect"], input=made.stdout, capture_output=True, text=True, check=True)
    assert "hosts: *.a.test\nports: 7-9, any\nmax_claims: 2\n" in shown.stdout


def test_a_port_survives_new_workers_and_an_upgrade(new_node, setup):
    node = new_node(config=setup.config(proxy="refuse_http_to_tcp: true"))
    agent = setup.agent(node, "tcp", "db", "--port", "any")
    port = port_of(agent)
    address = ("127.0.0.1", port)
    for change in ("reload", "new workers", "upgrade"):
        changed(node, change)
        wait_for_generations(node, 1)
        assert served(address) == "db" and served(node.proxy, "db.piko.test") == 403
    # Another endpoint's port closes a moment after its agent leaves. By then, a claim that the upgrade had lost would have ended too.
    other, = set(setup.ports) - {port}
    assert setup.offer(node, "other", "kind=tcp,port=any") == f"kind=tcp,port={other}"
    assert "no permitted port is free" in setup.offer(node, "third", "port=any")
    setup.disconnect()
    wait_claims(node, {str(port): ("db", "active"), str(other): ("other", "held")})
    assert served(address) == "db" and len(agent.logged("^connected$")) == 1

    assert agent.stop() == 0
    setup.agent(node, "tcp", "db")
    wait_served(address, None)      # what agents claimed before an upgrade counts for a few more seconds
    assert port_of(setup.agent(node, "tls", "db", "--port", "any")) == port


def test_a_port_closes_at_once_for_an_agent_that_returns_without_its_claim(new_node, setup):
    node = new_node(config=setup.config())
    agent = setup.agent(node, "tcp", "db", "--port", "any")
    address = ("127.0.0.1", port_of(agent))
    assert served(address) == "db" and agent.stop() == 0
    wait_until(lambda: not status(node, "upstream/endpoints"), 20 * SLOW)
    setup.agent(node, "tcp", "db")
    assert served(address) is None


def test_after_a_partition_the_older_claim_wins(clusters, setup):
    first = clusters.node(config=setup.config(1), arguments=CLUSTER_KEY)
    second = clusters.node(config=setup.config(2, proxy="refuse_http_to_tcp: true"), arguments=CLUSTER_KEY)
    port = setup.ports[0]
    setup.agent(first, "http", "older", "--host", SHOP)
    setup.agent(first, "tcp", "db", "--port", port)
    loser = setup.agent(second, "http", "newer", "--host", SHOP)
    assert served(second.proxy) == "newer"
    configure(second, setup.config(2, proxy="refuse_http_to_tcp: true") + f'cluster: {{join: ["127.0.0.1:{first.gossip[1]}"]}}\n')
    changed(second, "reload")
    assert "another endpoint claimed it first" in loser.wait_log("^connect failed$")["err"]
    assert second.wait_log("^claim lost", owner="older") and counter(second, "piko_claims_lost_total") == 1
    for node in (first, second):
        wait_claims(node, {SHOP: ("older", "active"), str(port): ("db", "active")})
    wait_served(second.proxy, "older")
    wait_served(("127.0.0.2", port), "db")
    assert served(second.proxy, "db.piko.test") == 403
    assert endpoints(second, first.id) == {"db": 1, "older": 1}
    assert [(one["endpoints"], one["upstreams"]) for one in status(second, "cluster/nodes") if one["id"] == first.id] == [(2, 2)]


@pytest.mark.parametrize("other", ["kind=tcp", "kind=http"])
def test_tls_is_passed_through_only_while_all_agents_speak_it(clusters, setup, other):
    def config(number):
        sni = f'{{bind_addr: "127.0.0.{number}:{port}", route: sni}}, '
        return setup.config(number, proxy='public_url: "https://*.piko.test"').replace("ports: [", f"ports: [{sni}")

    def is_passed():
        """The service echoes the ClientHello. The gateway would send an alert."""
        sent = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, server_hostname="db.piko.test").do_handshake()
        with socket.create_connection(("127.0.0.1", port), timeout=10 * SLOW) as client:
            client.sendall(sent.read())
            return client.recv(1) == b"\x16"

    port = free_port()
    first = clusters.node(config=config(1), arguments=CLUSTER_KEY)
    second = clusters.node(config=config(2), arguments=CLUSTER_KEY, join=[first])
    setup.real_agent(first.upstream, "tls", "db", setup.service(agents.echo).port, "--connect.token", token(KEY))
    assert is_passed()
    setup.offer(second, "db", other)
    wait_until(lambda: not is_passed(), 10 * SLOW, every=0.05)
    setup.disconnect()
    wait_until(is_passed, 20 * SLOW, every=0.1)


def test_a_cluster_needs_a_key(clusters, setup):
    first = clusters.node(config=setup.config(1))
    wait_all_active([first, clusters.node(join=[first])])
    assert "set cluster.gossip.secret_keys" in setup.offer(first, "web", f"host={SHOP}")


def test_the_operator_caps_each_tenant(new_node, setup):
    def config(acme_hosts):
        tenants = [f'{{id: {name}, public: true, auth: {{hmac_secret_key: "{KEY}{name}"}}, domains: [{name}.test], '
                   f"claims: {{hosts: [{hosts}], ports: [{port}]}}}}"
                   for name, hosts, port in [("acme", acme_hosts, setup.ports[0]), ("beta", "", setup.ports[1])]]
        return setup.config(proxy="infer_tenant: true", upstream=f"tenants: [{', '.join(tenants)}]")

    def offer(tenant, name, text):
        return setup.offer(node, name, text, key=KEY + tenant, tenant=tenant)

    node = new_node(config=config('"*.test"'))
    assert "the tenant may not claim it" in offer("beta", "web", f"host={SHOP}")
    assert "the tenant may not claim it" in offer("beta", "web", f"port={setup.ports[0]}")
    assert "the name belongs to" in offer("acme", "web", "host=web.BETA.test")
    assert offer("beta", "shop", "port=any") == f"port={setup.ports[1]}"
    assert offer("acme", "web", f"host={SHOP}") == "accepted"
    assert served(node.proxy) == "acme" and served(("127.0.0.1", setup.ports[1])) == "beta"
    configure(node, config(""))
    changed(node, "reload")
    node.wait_log("^claim lost", **{"endpoint-id": "acme/web"})
    offer("acme", "web", "kind=http")
    # Neither its former owner nor beta's endpoint "shop" gets the host.
    assert claims(node)[SHOP] == ("web", "blocked") and served(node.proxy) == 502


def test_an_unreadable_file_is_not_overwritten(new_node, setup, tmp_path):
    config = setup.config()
    (tmp_path / "state1" / "leases").write_text("piko-leases 2\n")
    node = new_node(workers=1, config=config)
    node.expected_errors.append("cannot use the file of claims")
    assert setup.offer(node, "web", f"host={SHOP}").startswith("503")
    assert (tmp_path / "state1" / "leases").read_text() == "piko-leases 2\n"


def test_an_agent_says_that_the_server_knows_no_claims(python_server, real_agent, transport):
    server = python_server()
    agent = real_agent(server.upstream_address, "http", "web", 1, "--host", SHOP, wait=False)
    assert f"cannot claim host {SHOP}: the server does not support claims" in agent.wait_log("^connect failed$")["err"]
    agent = real_agent(server.upstream_address, "tls", "db", 1, wait=False)
    assert "can't pass TLS through" in agent.wait_log("^connect failed$")["err"]


def test_the_library_claims_a_port(new_node, setup, start):
    node = new_node(workers=1, config=setup.config())
    options = {"token": token(KEY, piko=ALL), "port": setup.ports[0]}
    assert f"tcp://127.0.0.1:{setup.ports[0]}" in start("claim", node.upstream_url, **options).wait_log("^connected$")["text"]
    with socket.create_connection(("127.0.0.1", setup.ports[0]), timeout=10 * SLOW) as client:
        client.sendall(b"x")
        assert client.recv(1) == b"x"
    rival = start("claim", node.upstream_url, endpoint="rival", **options)
    assert "another endpoint claimed it first" in rival.wait_log("^done$")["text"]


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_more_claims_than_one_message_holds_survive_an_upgrade(new_node, setup):
    node = new_node(workers=1, config=setup.config())
    hosts = [[f"{'h' * 60}.n{number}.e{agent}.test" for number in range(32)] for agent in range(40)]
    for agent, own in enumerate(hosts):
        assert setup.offer(node, f"e{agent}", ",".join(f"host={host}" for host in own)) == "accepted"
    changed(node, "upgrade")
    wait_for_generations(node, 1)
    # The last agent's claims end a moment after it leaves. By then, those that the upgrade had lost would have ended too.
    setup.peers.call(setup.connected.pop().abort())
    wait_claims(node, {host: (f"e{agent}", "held" if own is hosts[-1] else "active") for agent, own in enumerate(hosts) for host in own})
    assert [served(node.proxy, own[-1]) for own in hosts[:-1]] == [f"e{agent}" for agent in range(39)]
