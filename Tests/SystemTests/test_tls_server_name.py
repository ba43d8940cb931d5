"""Every TLS client can connect to an address and verify a certificate for another name."""

import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from peer import agent as agents
from peer.http1 import request
from programs import BIN
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.forward import echoes
from support.library import start, url  # noqa: F401
from support.ports import free_port

NAME = "other.test"


@pytest.fixture
def transport() -> str:
    return "direct"


class TellsName(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = str(self.connection.asked).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def test_https_service(node, certificates, real_agent, endpoint, host) -> None:  # noqa: F811
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "other.pem", certificates / "other.key")
    context.sni_callback = lambda peer, name, _: setattr(peer, "asked", name)
    with ThreadingHTTPServer(("127.0.0.1", 0), TellsName) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        address, trust = f"https://127.0.0.1:{server.server_port}", ["--tls.root-cas", certificates / "authority.pem"]
        real_agent(node.upstream, "http", endpoint, address, *trust, "--tls.server-name", NAME, "--health.path", "/").wait_log("is healthy")
        assert request(node.proxy, host=host).body == NAME.encode()
        real_agent(node.upstream, "http", f"wrong-{endpoint}", address, *trust, "--tls.server-name", "wrong.test")
        assert request(node.proxy, host=f"wrong-{host}").status == 502
        server.shutdown()


def test_clients_of_the_server(new_node, certificates, service, real_agent, program, start, endpoint) -> None:  # noqa: F811
    node = new_node(arguments=port_tls(certificates, "proxy", "upstream", "admin", name="other"))
    authority = certificates / "authority.pem"
    flags = ["--connect.tls.root-cas", authority, "--connect.tls.server-name", NAME]
    upstream = url(node.upstream, "https")
    real_agent(upstream, "tcp", endpoint, service(agents.echo).port, *flags)
    forward = program("forward", "127.0.0.1:0", endpoint, "--connect.url", url(node.proxy, "https"), *flags)
    forward.address = ("127.0.0.1", int(forward.wait_log("listening")["addr"].split(":")[1]))
    assert echoes(forward, b"hello")
    start("serve", upstream, root_cas=authority, server_name=NAME).wait_log("^connected$")

    status = [BIN / "piko", "server", "status", "upstream", "endpoints", "--server.url", url(node.admin, "https"), "--server.tls.root-cas", authority]
    for name, words in [(NAME, endpoint), ("", "certificate is not for 127.0.0.1"), (f"{NAME}:443", "without a port")]:
        result = subprocess.run([*status, f"--server.tls.server-name={name}"], capture_output=True, text=True, timeout=60)
        assert words in result.stdout + result.stderr and (result.returncode == 0) == (name == NAME), result


@pytest.mark.parametrize("place", ["127.0.0.1", "localhost"])
def test_agent_names_one_node_at_a_shared_port(new_node, certificates, service, real_agent, endpoint, host, place) -> None:  # noqa: F811
    port, authority = free_port(), certificates / "authority.pem"
    node = new_node(ports=(port, port, 0), arguments=[
        "--upstream.host", NAME, *port_tls(certificates, "proxy"), *port_tls(certificates, "upstream", name="other")])
    real_agent(f"https://{place}:{port}", "http", endpoint, service().port, "--connect.tls.root-cas", authority, "--connect.tls.server-name", NAME)
    for name, expected in ((host, 200), (NAME, 421)):
        with SecureConnection(node.proxy, client_context(certificates), name) as client:
            assert client.request(host=host).status == expected
