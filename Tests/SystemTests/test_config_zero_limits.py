"""Time limits whose 0 means none. The tests outwait the fixed limits that could take their place, so they are slow."""

import contextlib
import socket
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer import agent as agents
from peer import http1
from peer.hello import client_hello
from support import certificates as certificate_support
from support.certificates import client_context, port_tls
from support.ports import free_port
from support.tcp_ports import entry, ports

certificates = certificate_support.certificates
pytestmark = pytest.mark.soak


def test_a_hello_and_a_handshake_may_take_any_time(new_node, certificates):
    port = free_port()
    flags = [*port_tls(certificates, "proxy"), "--proxy.http.read-header-timeout", "0s"]
    nodes = [new_node(workers=1, arguments=flags, config=ports(entry(port, route="sni"))), new_node(workers=2, arguments=flags)]
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(http1.Connection(address)) for address in (("127.0.0.1", port), *(tuple(one.proxy) for one in nodes))]
        for client in clients:
            client.send(client_hello("localhost")[:20])
        assert not http1.readable([client.socket for client in clients], 12)


def test_a_service_may_take_any_time_for_its_handshake(node, real_agent, endpoint, host, certificates):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / "server.pem", certificates / "server.key")
    with socket.create_server(("127.0.0.1", 0)) as listening, http1.Connection(node.proxy) as client:
        url = f"https://127.0.0.1:{listening.getsockname()[1]}"
        real_agent(node.upstream, "http", endpoint, url, "--timeout", "0s", "--tls.insecure-skip-verify")
        client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        assert client.silent(12)
        with context.wrap_socket(listening.accept()[0], server_side=True) as service:
            service.recv(4096)
            service.sendall(http1.response(body=b"late"))
            assert client.read_response().body == b"late"


@pytest.mark.timeout(300)
def test_a_download_may_pause_for_any_time(new_node, real_agent, service, endpoint, host, certificates):
    sizes = range(40_000, 600_000, 40_000)
    port = service(agents.Recorder(lambda request: http1.response(body=b"x" * int(request.target[1:])))).port
    downloads = []
    with contextlib.ExitStack() as stack:
        for flags in [], port_tls(certificates, "proxy"):
            node = new_node(arguments=[*flags, "--proxy.http.write-timeout", "0s"])
            real_agent(node.upstream, "http", endpoint, port)
            for size in sizes:
                client = stack.enter_context(http1.Connection(tuple(node.proxy), receive_buffer=4096))
                if flags:
                    client.socket = client_context(certificates).wrap_socket(client.socket, server_hostname="localhost")
                client.send(f"GET /{size} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
                downloads.append(client)
        # The kernel would give up a closed socket after about 100 s.
        time.sleep(130)
        with ThreadPoolExecutor(len(downloads)) as pool:
            assert list(pool.map(lambda client: len(client.read_response().body), downloads)) == [*sizes] * 2
