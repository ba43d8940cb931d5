"""What browsers do to a TLS port: reuse connections, open spare ones, start slowly, and visit the agents' host."""
# ruff: noqa: F811

import json
import subprocess
import time

from peer import agent as agents
from peer.http1 import request, wait_until
from peer.http2 import GOAWAY, NO_ERROR, PREFACE, Peer
from programs import BIN, SLOW
from support.certificates import certificates, client_context, port_tls, secure_request  # noqa: F401
from support.http2_gateway import reached
from support.ports import free_port
from support.reload import changed, configure
from support.tcp_ports import CLIENT_KEY, connect, entry, ports

PAGE = [("Accept", "text/html")]


def test_a_reused_connection_gets_421_before_any_refusal(new_node, real_agent, service, certificates):
    node = new_node(workers=2, arguments=[
        *port_tls(certificates, "proxy"), "--proxy.tls.passthrough", "--proxy.public-url", "https://*.example.com",
        "--proxy.refuse-http-to-tcp", "--proxy.auth.hmac-secret-key", CLIENT_KEY])
    real_agent(node.upstream, "tls", "own", service(agents.echo).port)

    def status(host):
        return secure_request(node.proxy, client_context(certificates), host=host).status
    wait_until(lambda: [status("own.example.com") for _ in range(4)] == [421] * 4, 10 * SLOW)
    assert status("own.other.test") == status("nobody.example.com") == 401


def test_a_slow_hello_has_the_time_for_headers(new_node, tunnel, endpoint, certificates):
    port = free_port()
    tls = {"cert": str(certificates / "server.pem"), "key": str(certificates / "server.key")}
    node = new_node(workers=1, config=ports(
        entry(port, endpoint_id=endpoint, tls=tls), proxy={"tls": {**tls, "passthrough": True}, "http": {"read_header_timeout": "1m"}}))
    tunnel(node, agents.echo)
    with connect(port) as raw, connect(node.proxy[1]) as browser:
        time.sleep(3.5)  # two lost packets
        for client in (raw, browser):
            client.socket = client_context(certificates).wrap_socket(client.socket, server_hostname="localhost")
            assert client.socket.version() == "TLSv1.3"


def test_a_spare_http2_connection_ends_quietly(new_node, certificates):
    node = new_node(workers=1, arguments=[*port_tls(certificates, "proxy"), "--proxy.http.read-header-timeout", f"{SLOW}s"])
    context = client_context(certificates)
    context.set_alpn_protocols(["h2"])
    with Peer(node.proxy, b"", tls=context) as silent, Peer(node.proxy, PREFACE, tls=context) as begun:
        for peer in (silent, begun):
            peer.until(lambda peer=peer: peer.closed)
            assert [one.error_code for one in peer.seen(GOAWAY)] == [NO_ERROR]
    assert not reached(node, "time") and not node.logged("HTTP/2")


def test_the_agents_host_tells_people_where_they_are(new_node):
    def config(**proxy):
        return json.dumps({"proxy": {"public_url": "https://*.piko.test:8443", **proxy}, "upstream": {"host": "localhost"}})
    port = free_port()
    node = new_node(ports=(port, port, 0), config=config())
    page = request(node.proxy, host="localhost", headers=PAGE)
    assert page.status == 404 and page.get("content-type").startswith("text/html") and b"There is no site at this address" in page.body
    assert json.loads(request(node.proxy, host="localhost").body) == {"error": "not found"}
    assert request(node.proxy, target="/_piko/v1/tcp/db", host="localhost").get("x-piko-cause") == "misdirected"

    forward = subprocess.run([BIN / "piko", "forward", "--stdio", "db", "--connect.url", f"http://localhost:{port}"],
                             input=b"x", capture_output=True, timeout=30 * SLOW)
    assert forward.returncode == 1 and b"--connect.url to https://forward.piko.test:8443" in forward.stderr

    configure(node, config(error_page="Acme {{status}}"))
    changed(node, "reload")
    assert request(node.proxy, host="localhost", headers=PAGE).body == b"Acme 404"
