"""HTTPS services with outdated TLS, and the advice for handshakes that fail."""

import http.server
import socketserver
import ssl
import subprocess
import threading

import pytest

from peer.http1 import request
from support import diagnose
from support.domain import DEADLINE, piko


@pytest.fixture
def transport():
    return "direct"


class Page(http.server.BaseHTTPRequestHandler):
    """The body ends with the connection, which gets no close_notify."""

    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\npage")


@pytest.fixture(scope="module")
def key_and_certificate(tmp_path_factory):
    path = tmp_path_factory.mktemp("device") / "both.pem"
    command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=Office -keyout - -out -"
    path.write_bytes(subprocess.run(command.split(), check=True, capture_output=True).stdout)
    return path


@pytest.fixture
def device(key_and_certificate):
    server = socketserver.TCPServer(("127.0.0.1", 0), Page)

    def start(cipher, version=ssl.TLSVersion.TLSv1_2, curve="prime256v1"):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.set_ciphers(f"{cipher}:@SECLEVEL=0")
        tls.set_ecdh_curve(curve)
        tls.minimum_version = tls.maximum_version = version
        tls.load_cert_chain(key_and_certificate)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        return f"https://127.0.0.1:{server.server_address[1]}"
    yield start
    server.shutdown()
    server.server_close()


@pytest.mark.parametrize("tls, cause", [
    ({"cipher": "AES128-GCM-SHA256"}, "no cipher in common"),
    ({"cipher": "ECDHE-RSA-AES128-SHA"}, "no cipher in common"),
    ({"cipher": "ECDHE-RSA-AES128-GCM-SHA256", "curve": "secp521r1"}, "no cipher in common"),
    ({"cipher": "AES128-SHA", "version": ssl.TLSVersion.TLSv1}, "protocol version"),
])
def test_an_old_service_needs_the_flag(node, real_agent, device, endpoint, host, tls, cause):
    url = device(**tls)
    diagnose.agent(node, endpoint, url, "--no-register").assert_fails(f"{endpoint}: service TLS", cause, "--tls.insecure-skip-verify")
    real_agent(node.upstream, "http", endpoint, url, "--tls.insecure-skip-verify")
    assert request(node.proxy, host=host, timeout=DEADLINE).body == b"page"


def test_the_way_to_the_server_keeps_modern_ciphers(device):
    found = diagnose.Diagnosis("agent", "diagnose", "--connect.url", device("AES128-SHA"), "--connect.tls.insecure-skip-verify")
    found.assert_fails("TLS", "no cipher in common", "")
    assert found.results("server") == ["skipped"]


def test_an_unknown_issuer_is_named(device, tmp_path):
    url = device("DEFAULT")
    diagnose.Diagnosis("agent", "diagnose", "--connect.url", url).assert_fails("TLS", "issued by CN = Office", "system's store")
    said = piko("login", url, environment={"HOME": str(tmp_path), "XDG_CONFIG_HOME": ""}).stderr
    assert "issued by CN = Office" in said and "system's store" in said, said
