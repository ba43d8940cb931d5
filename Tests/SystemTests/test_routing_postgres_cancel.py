"""PostgreSQL's CancelRequest, which most clients send without TLS (docs/ports.md)."""

import contextlib
import socket
import struct

import pytest

from clusters import endpoints
from peer.hello import SSL_REQUEST
from peer.http1 import wait_until
from programs import SLOW, metric
from support.certificates import certificates, client_context  # noqa: F401
from support.ports import free_port
from support.tcp_ports import answer_to, connect, entry, ports

WARNING = "dropped a PostgreSQL cancel request"


def cancel(length=16):
    return struct.pack("!II", length, 80877102) + b"k" * (length - 8)


@pytest.fixture
def database():
    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.settimeout(10 * SLOW)
        yield listening


def accept(database):
    connection, _ = database.accept()
    connection.settimeout(10 * SLOW)
    return connection


def own_tls(certificates, **more):  # noqa: F811
    return {"cert": f"{certificates}/server.pem", "key": f"{certificates}/server.key", **more}


def test_only_the_cancel_request_passes_a_port_with_tls(clusters, real_agent, database, certificates):  # noqa: F811
    near, far = free_port(), free_port()
    back = clusters.node(workers=2, config=ports(entry(near, endpoint_id="db", tls=own_tls(certificates))))
    front = clusters.node(join=[back], workers=2, config=ports(entry(far, endpoint_id="db", tls=own_tls(certificates))))
    real_agent(back.upstream, "tcp", "db", database.getsockname()[1])
    wait_until(lambda: endpoints(front, back.id), 10 * SLOW, "the route")
    for port in near, far:
        for packet in cancel(), cancel(17), cancel(256), cancel(268):
            with connect(port) as client:
                client.send(packet[:5])
                client.send(packet[5:] + b"plain text")
                with accept(database) as service:
                    assert service.recv(len(packet), socket.MSG_WAITALL) == packet
                    service.sendall(b"a secret")
                    service.shutdown(socket.SHUT_WR)
                    with contextlib.suppress(ConnectionResetError):
                        assert client.socket.recv(100) == b""
                    assert service.recv(100) == b""
        for wrong in cancel(15), cancel(269), cancel().replace(b"\x16.", b"\x00\x00"):
            assert answer_to(port, wrong) == b""
        assert answer_to(port, SSL_REQUEST + cancel()) == b"S"
        with connect(port) as client:
            client.socket = client_context(certificates).wrap_socket(client.socket, server_hostname="localhost")
            client.send(b"direct TLS")
            with accept(database) as service:
                assert service.recv(100) == b"direct TLS"
    assert not back.logged(WARNING)
    # The other node may keep connections to `back`, but none to `front`.
    wait_until(lambda: metric(front, "piko_connections_open", port="proxy") == 0, 20 * SLOW, "the end of all clients")
    assert metric(front, "piko_failures_total", cause="service_timeout") == 0, "a delivered request is no failure"


def test_guarded_ports_drop_a_strangers_request_with_one_warning(new_node, real_agent, database, certificates):  # noqa: F811
    mutual, by_name, listed, ruled, plain = (free_port() for _ in range(5))
    entries = [
        entry(mutual, endpoint_id="db", tls=own_tls(certificates, client_cas=f"{certificates}/authority.pem")),
        entry(by_name, route="sni"),
        entry(listed, endpoint_id="db", tls=own_tls(certificates), access={"allow": ["203.0.113.0/24"]}),
        entry(ruled, endpoint_id="office", tls=own_tls(certificates)),
        entry(plain, endpoint_id="db"),
    ]
    rules = [{"match": "office", "access": {"allow": ["203.0.113.0/24"]}}]
    node = new_node(workers=1, config=ports(*entries, proxy={"public_url": "https://*"}, endpoints=rules))
    for name in "db", "office":
        real_agent(node.upstream, "tcp", name, database.getsockname()[1])
    for port in mutual, by_name, listed, ruled:
        assert answer_to(port, cancel()) == b""
    with connect(plain) as client:
        client.send(b"the first")
        with accept(database) as service:
            assert service.recv(100) == b"the first"
    assert "piko connect" in node.wait_log(WARNING)["hint"] and len(node.logged(WARNING)) == 1
