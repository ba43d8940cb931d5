"""`proxy.ports`, one port for clients and agents, TLS passed through by name, and `piko forward --stdio` (docs/ports.md)."""

import contextlib
import json
import os
import signal
import socket
import ssl
import subprocess

import pytest

from clusters import endpoints, status, status_command, wait_all_active
from peer import agent as agents
from peer import http1
from peer.hello import GSS_REQUEST, SSL_REQUEST, UNRECOGNIZED_NAME, client_hello, in_two_records
from peer.http1 import wait_until
from programs import BIN, SLOW, metric
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.ports import free_port
from support.reload import changed, command, configure, wait_for_generations
from support.tcp_ports import AGENT_KEY, CLIENT_KEY, answer_to, connect, echoes, entry, is_served, ports
from support.tenants import KEYS, credentials
from support.tokens import bearer, token


@pytest.fixture
def agent(peers):
    """A factory: the Python agent, with the options of `Agent.connect`."""
    made = []

    def make(address, name, handler=agents.echo, **options):
        made.append(peers.call(agents.Agent.connect(address, name, handler, **options)))
    yield make
    for one in made:
        peers.call(one.close())


def test_a_port_leads_to_its_endpoint_through_any_worker_and_node(clusters, tunnel, endpoint):
    here, there = free_port(), free_port()
    key = ["--cluster.gossip.secret-keys", "a key of the cluster, which is long enough", "--proxy.auth.hmac-secret-key", CLIENT_KEY]
    first = clusters.node(workers=2, arguments=key, config=ports(entry(here, endpoint_id=endpoint)))
    second = clusters.node(join=[first], arguments=key, config=ports(entry(there, endpoint_id=endpoint)))
    second.expected_errors.append('"connection"')
    assert not is_served(there)
    assert status_command(second, "ports")[0][2] == {
        "address": f"127.0.0.1:{there}", "route": "endpoint", "endpoint": endpoint, "tls": "off", "state": "no agent"}
    assert status(second, "failures")["failures"][0]["cause"] == "no_agent"

    async def greeter(stream):
        await stream.write(b"hi")
        await agents.echo(stream)
    tunnel(first, greeter)
    wait_until(lambda: endpoints(second, first.id), 10 * SLOW)
    data = os.urandom(100_000)
    clients = [connect(port, source="127.0.0.7") for port in (here, here, here, there, there)]
    for client in clients:
        with client:
            client.send(data)
            client.finish()
            assert client.read_exactly(len(data) + 2) == b"hi" + data and client.socket.recv(1) == b""
    assert status(second, "ports")[2]["state"] == "open"
    assert metric(first, "piko_port_connections_total", kind="tcp") == 3
    wait_until(lambda: len(first.logged("connection", client_addr="127.0.0.7", bytes_in=len(data), bytes_out=len(data) + 2)) == 5, 10 * SLOW, first.tail)
    for node in (first, second):
        wait_until(lambda node=node: status(node, "node")["connections"]["proxy"] == 0, 10 * SLOW)


def test_a_client_gets_the_agent_that_reaches_its_service(clusters, real_agent, service, endpoint):
    port = free_port()
    front = clusters.node(config=ports(entry(port, endpoint_id=endpoint)))
    broken, working = clusters.node(join=[front]), clusters.node(join=[front])
    for node in (front, broken):
        node.expected_errors.append('"connection"')
        real_agent(node.upstream, "tcp", endpoint, free_port())
    real_agent(working.upstream, "tcp", endpoint, service(agents.echo).port)
    wait_until(lambda: endpoints(front, broken.id) and endpoints(front, working.id), 10 * SLOW)
    # A worker learns of the other nodes' agents with its first client.
    wait_until(lambda: is_served(port), 10 * SLOW)
    assert all(is_served(port) for _ in range(8))


def test_reloads_and_upgrades_cut_nothing(new_node, agent, endpoint):
    old, new = free_port(), free_port()
    node = new_node(config=ports(entry(old, endpoint_id=endpoint)))
    agent(node.upstream, endpoint)
    with connect(old) as client, socket.create_server(("127.0.0.1", 0)) as taken:
        assert echoes(client)
        node.expected_errors.append("not reloaded")
        configure(node, ports(entry(new, endpoint_id=endpoint), entry(taken.getsockname()[1], route="sni")))
        code, said = command(node, "reload")
        assert code == 1 and "proxy.ports.1.bind_addr: cannot listen on" in said
        assert is_served(old) and not is_served(new)
        configure(node, ports(entry(new, endpoint_id=endpoint)))
        changed(node, "reload")
        assert echoes(client) and is_served(new) and not is_served(old)
        changed(node, "upgrade")
        assert echoes(client) and is_served(new)
    wait_for_generations(node, 1)


@pytest.mark.parametrize("config, message", [
    (ports(entry(5432, endpoint_id="a"), entry("5430-5440", route="agents")), "proxy.ports.1.bind_addr: 127.0.0.1:5430-5440 overlaps proxy.ports.0"),
    (ports(entry(8002, route="sni")), "is taken by admin.bind_addr"),
    (ports(entry(0, route="sni")), "has port 0"),
    (ports(entry("9-1", route="agents")), "ends before it starts"),
    (ports(entry("1-2000", route="agents")), "more than 1024 ports"),
    (ports(entry("1-2", endpoint_id="a")), "a range needs route: agents"),
    (ports(entry(1)), "leads nowhere"),
    (ports(entry(1, route="sni", endpoint_id="a")), "has no effect"),
    (ports(entry(1, route="sni", tls={"cert": "a", "key": "b"})), "does not terminate TLS"),
    (ports(entry(1, endpoint_id="a", tls={"cert": "/missing", "key": "/missing"})), "proxy.ports.0.tls"),
    (ports(entry(1, route="sni", proxy_protocol=True)), "needs trusted_proxies"),
    (ports(proxy={"tls": {"passthrough": True}}), "needs proxy.tls.cert"),
    (ports(upstream={"bind_addr": ":8000"}), "upstream.host to share it"),
    (ports(upstream={"bind_addr": ":8000", "host": "a.test", "proxy_protocol": True}), "differs from proxy.proxy_protocol"),
    (ports(upstream={"bind_addr": ":8000", "host": "a.test", "tls": {"cert": "a", "key": "b"}}), "set proxy.tls too"),
])
def test_mistakes(tmp_path, config, message):
    (tmp_path / "server.yaml").write_text(config)
    done = subprocess.run([BIN / "piko", "server", "check", "--config.path", tmp_path / "server.yaml"], capture_output=True, text=True)
    assert done.returncode == 1 and message in done.stderr, done.stderr


def test_each_port_has_its_own_rules(new_node, agent, endpoint):
    listed, limited, announced, free = (free_port() for _ in range(4))
    node = new_node(config=ports(
        entry(listed, endpoint_id=endpoint, access={"allow": ["127.0.0.7"]}),
        entry(limited, endpoint_id=endpoint, limits={"max_connections": 2, "max_connections_per_ip": 1}),
        entry(announced, endpoint_id=endpoint, proxy_protocol=True, access={"deny": ["192.0.2.2"]}),
        entry(free, route="agents"), proxy={"limits": {"max_connections": 2}}, trusted_proxies=["127.0.0.9"]))
    agent(node.upstream, endpoint)
    assert is_served(listed, source="127.0.0.7") and not is_served(listed) and not is_served(free)
    with connect(limited) as one, connect(limited, source="127.0.0.2") as two:
        assert echoes(one) and echoes(two) and http1.request(node.proxy, host="single").status == 400
        assert not is_served(limited) and not is_served(limited, source="127.0.0.3")
    wait_until(lambda: is_served(limited), 10 * SLOW)
    header = b"PROXY TCP4 192.0.2.%d 127.0.0.1 1 2\r\n"
    assert is_served(announced, header % 1, source="127.0.0.9")
    assert not is_served(announced, header % 2, source="127.0.0.9") and not is_served(announced, source="127.0.0.9")
    node.wait_log("connection", client_addr="192.0.2.1")


def test_a_tenants_port_passes_admission(new_node, agent, endpoint):
    port = free_port()

    def config(**more):
        tenant = {"id": "acme", "auth": {"hmac_secret_key": KEYS["acme"]}, "public": True, "proxy_access": {"deny": ["127.0.0.7"]},
                  "limits": {"max_streams": 1}, **more}
        return ports(entry(port, endpoint_id=f"acme/{endpoint}"), upstream={"tenants": [tenant]})
    node = new_node(config=config())
    agent(node.upstream, endpoint, headers=credentials("acme"))
    assert not is_served(port, source="127.0.0.7")
    with connect(port) as client:
        assert echoes(client) and not is_served(port)
        configure(node, config(suspended=True))
        changed(node, "reload")
        with pytest.raises((ConnectionError, EOFError)):
            echoes(client)
    assert not is_served(port)
    for cause in ("address_denied", "stream_limit", "tenant_suspended"):
        node.wait_log("connection", cause=cause)
    assert [(row["connections"], row["bytes_in"], row["refused"]) for row in status(node, "usage")] == [(1, 5, 1)]


def test_a_port_with_tls_and_client_certificates(new_node, agent, endpoint, certificates):  # noqa: F811
    port, opened = free_port(), []
    tls = {"cert": f"{certificates}/server.pem", "key": f"{certificates}/server.key", "client_cas": f"{certificates}/authority.pem"}
    node = new_node(config=ports(entry(port, endpoint_id=endpoint, tls=tls)))

    async def counted(stream):
        opened.append(stream)
        await agents.echo(stream)
    agent(node.upstream, endpoint, counted)
    with pytest.raises((ssl.SSLError, ConnectionError)), SecureConnection(("127.0.0.1", port), client_context(certificates)) as stranger:
        echoes(stranger)
    assert not is_served(port)
    clients = [connect(port) for _ in range(3)]
    for client in clients:
        client.send(SSL_REQUEST)
        assert client.read_exactly(1) == b"S"
        client.socket = client_context(certificates, "client").wrap_socket(client.socket, server_hostname="localhost")
        assert echoes(client)
    for client in clients:
        client.close()
    assert len(opened) == 3


def test_a_stream_goes_on_while_the_node_drains(new_node, real_agent, service, endpoint):
    port = free_port()
    node = new_node(config=ports(entry(port, endpoint_id=endpoint)))
    real_agent(node.upstream, "tcp", endpoint, service(agents.echo).port)
    with connect(port) as client:
        assert echoes(client)
        node.send_signal(signal.SIGTERM)
        wait_until(lambda: not is_served(port), 10 * SLOW)
        assert all(echoes(client) for _ in range(500))
    assert node.wait() == 0


def test_redirect(new_node):
    port = free_port()
    new_node(workers=1, config=ports(entry(port, route="redirect")))
    answer = http1.request(("127.0.0.1", port), target="/a?b=c", host="shop.example.com:80")
    assert (answer.status, answer.get("location")) == (308, "https://shop.example.com/a?b=c")
    for request in (b"GET / HTTP/1.0\r\n\r\n", client_hello("a.test")):
        assert answer_to(port, request).startswith(b"HTTP/1.1 400")


def test_one_plain_port(new_node, agent, endpoint, host):
    port = free_port()
    node = new_node(ports=(port, port, 0), config=json.dumps({
        "proxy": {"auth": {"hmac_secret_key": CLIENT_KEY}, "access": {"deny": ["127.0.0.7"]}, "limits": {"max_connections": 8}},
        "upstream": {"auth": {"hmac_secret_key": AGENT_KEY}, "access": {"deny": ["127.0.0.8"]}, "host": "piko.test"}}))
    service = agents.Recorder()
    agent(node.upstream, endpoint, service, host="PIKO.test:80", headers=bearer(token(AGENT_KEY)), transport="direct")
    path, as_client = f"/piko/v1/upstream/{endpoint}", bearer(token(CLIENT_KEY))
    with connect(port, source="127.0.0.8") as client:
        assert client.request(target=path, host=host, headers=as_client).status == 200 and service.requests[0].target == path
        assert client.request(host=host, headers=bearer(token(AGENT_KEY))).status == 401
        changed(node, "upgrade")
        assert client.request(host=host, headers=as_client).status == 200
        assert client.request(target=path, host="piko.test").status == 421
    with connect(port, source="127.0.0.7") as other:
        assert other.request(target=path, host="piko.test", headers=as_client).status == 401
        assert other.request(host=host, headers=as_client).status == 421
    for source, name in (("127.0.0.7", host), ("127.0.0.8", "piko.test")):
        with pytest.raises((ConnectionError, EOFError)), connect(port, source=source) as denied:
            denied.request(host=name)
    wait_until(lambda: status(node, "node")["connections"]["proxy"] == 0, 10 * SLOW)
    with contextlib.ExitStack() as stack:
        for _ in range(8):
            assert stack.enter_context(connect(port)).request(host=host).status == 401
        assert answer_to(port, f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n") == b""
        assert http1.request(node.proxy, target=path, host="piko.test").status == 401


def test_a_reload_joins_and_parts_the_ports(new_node, agent, endpoint, host):
    port, own = free_port(), free_port()

    def config(upstream):
        return json.dumps({"proxy": entry(port), "upstream": entry(upstream, host="piko.test"), "admin": entry(0)})
    node = new_node(ports=(), config=config(own))
    agent(node.upstream, endpoint, agents.Recorder())
    for upstream in (port, own):
        configure(node, config(upstream))
        changed(node, "reload")
        agent(("127.0.0.1", upstream), f"at{upstream}", agents.Recorder(), host="piko.test")
        assert [http1.request(node.proxy, host=name).status for name in (host, f"at{upstream}.example.com")] == [200, 200]
        assert bool(answer_to(own, b"?\r\n\r\n")) == (upstream == own)


def test_one_tls_port(new_node, real_agent, service, endpoint, host, certificates):  # noqa: F811
    port = free_port()
    node = new_node(ports=(port, port, 0), arguments=["--upstream.host", "localhost", *port_tls(certificates, "proxy")])
    real_agent(f"https://localhost:{port}", "http", endpoint, service().port, "--connect.tls.root-cas", certificates / "authority.pem")
    context = client_context(certificates)
    with SecureConnection(node.proxy, context, host) as client:
        assert client.request(host=host).status == 200 and client.request(host="localhost").status == 421
        ticket = client.socket.session
    with SecureConnection(node.proxy, context, "localhost", session=ticket) as other:
        assert not other.socket.session_reused and other.request(host=host).status == 421
    with SecureConnection(node.proxy, context, "127.0.0.1") as nameless:
        assert nameless.request(host=host).status == 200
    assert http1.request(node.proxy, host=host).status == 400


def test_agents_on_a_shared_port_can_need_certificates(new_node, host, certificates):  # noqa: F811
    port = free_port()
    node = new_node(workers=1, ports=(port, port, 0), arguments=[
        "--upstream.host", "localhost", "--upstream.tls.client-cas", certificates / "authority.pem", *port_tls(certificates, "proxy")])
    for name, certificate, expected in ((host, None, 400), ("localhost", "client", 404)):
        with SecureConnection(node.proxy, client_context(certificates, certificate), name) as client:
            assert client.request(target="/", host=name if certificate else "single").status == expected
    with pytest.raises((ssl.SSLError, ConnectionError)), SecureConnection(node.proxy, client_context(certificates)) as stranger:
        stranger.request(host="localhost")


def test_tls_is_passed_through_by_name(clusters, real_agent, service, endpoint, host, certificates):  # noqa: F811
    port = free_port()
    flags = [*port_tls(certificates, "proxy"), "--proxy.tls.client.root-cas", certificates / "authority.pem", "--proxy.tls.passthrough",
             "--proxy.public-url", "https://*.example.com", "--proxy.tls.client.server-name", "node.example.com"]
    far = clusters.node(arguments=flags)
    node = clusters.node(join=[far], workers=2, arguments=flags, config=ports(entry(port, route="sni")))
    wait_all_active([far, node])

    async def database(stream):
        first = await stream.read()
        await stream.write(b"S" if first == SSL_REQUEST else first)
        await agents.echo(stream)
    real_agent(far.upstream, "tcp", "plain", service(agents.echo).port)
    for name in ("node", "forward"):
        real_agent(far.upstream, "tls", name, service(database).port)
    real_agent(far.upstream, "tls", endpoint, service(database).port)
    real_agent(node.upstream, "tls", "near", service(database).port)
    hello = client_hello(host, ("acme-tls/1",))

    def is_passed(number, data):
        with connect(number) as client:
            client.send(data)
            return (first := client.read_exactly(7)) != UNRECOGNIZED_NAME and first + client.read_exactly(len(data) - 7) == data
    wait_until(lambda: is_passed(port, hello) and is_passed(port, client_hello("near.example.com")), 10 * SLOW)
    assert is_passed(port, in_two_records(hello, 3)) and is_passed(node.proxy[1], hello)
    clients = [(connect(number), name) for number in (port, node.proxy[1]) for name in (host, "near.example.com", "near.example.com")]
    for client, name in clients:
        with client:
            for request, answer in ((GSS_REQUEST, b"N"), (SSL_REQUEST, b"S")):
                client.send(request)
                assert client.read_exactly(1) == answer
            assert echoes(client, client_hello(name))
    for name in ("plain.example.com", "node.example.com", "forward.example.com", f"{endpoint}.other.test", "nobody.example.com", None):
        assert answer_to(port, client_hello(name)) == UNRECOGNIZED_NAME
    with SecureConnection(node.proxy, client_context(certificates), "other.example.com") as browser:
        assert browser.request(host=host).status == 421


def test_bad_hellos(new_node):
    port = free_port()
    node = new_node(workers=1, config=ports(entry(port, route="sni"), proxy={"http": {"read_header_timeout": "2s"}}))
    assert answer_to(port, b"GET / HTTP/1.1\r\n\r\n") == b""
    assert answer_to(port, bytes([22, 3, 1, 0, 4, 1, 1, 0, 0]))[:1] == b"\x15"
    assert answer_to(port, client_hello("a.test")[:-1]) == b""
    assert [metric(node, "piko_port_unrouted_total", reason=reason) for reason in ("invalid", "timeout")] == [2, 1]
    assert status(node, "node")["connections"]["proxy"] == 0


def test_forward_stdio(node, tunnel, endpoint, transport, tmp_path):
    def forward(name, *more, **options):
        return subprocess.run([BIN / "piko", "forward", "--stdio", name, "--connect.url", node.proxy_url, "--connect.transport", transport, *more],
                              capture_output=True, timeout=30 * SLOW, **options)
    data = os.urandom(2_000_000)

    async def counter(stream):
        received = b""
        while len(received) < len(data):
            received += await stream.read()
        await stream.write(received)
        await stream.finish()
    tunnel(node, counter)
    (tmp_path / "input").write_bytes(data)
    with open(tmp_path / "input") as file:
        runs = [forward(endpoint, input=data), forward(endpoint, stdin=file)]
    for done in runs:
        assert (done.returncode, done.stderr, len(done.stdout)) == (0, b"", len(data)) and done.stdout == data
    assert forward(endpoint, "3000").returncode == 2


def test_forward_stdio_fails_without_an_agent(new_node):
    node = new_node(workers=1)
    node.expected_errors.append('"connection"')
    with subprocess.Popen([BIN / "piko", "forward", "--stdio", "nobody", "--connect.url", node.proxy_url],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as forward:
        assert forward.wait(20 * SLOW) == 1
        assert forward.stdout.read() == b"" and b"no available upstreams" in forward.stderr.read()
