"""TLS records in bulk, and how connections end. script/check kernel-tls runs these with kernel TLS too."""

import random
import socket
import ssl
import subprocess
import time
from pathlib import Path

import pytest
from clusters import counter
from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import SLOW
from support.certificates import certificates, client_context, port_tls  # noqa: F401

BODY = random.Random(24).randbytes(3_000_000)
STATISTICS = Path("/proc/net/tls_stat")


def respond(request):
    return http1.response(body=request.body or BODY[: int(request.target[1:])])


@pytest.fixture
def gateway(new_node, certificates, real_agent, service):  # noqa: F811
    """A factory of nodes with TLS for clients, and an agent. `connect` of the node opens a client's connection."""

    def make(secure_agent=False):
        node = new_node(workers=1, arguments=port_tls(certificates, "proxy", *["upstream"] * secure_agent))
        flags = ["--connect.tls.root-cas", certificates / "authority.pem"] * secure_agent
        url = f"{'https' if secure_agent else 'http'}://127.0.0.1:{node.upstream[1]}"
        real_agent(url, "http", "e1", str(service(agents.Recorder(respond)).port), *flags)

        def connect(version="TLSv1_3", **options):
            context = client_context(certificates)
            context.maximum_version = ssl.TLSVersion[version]
            context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
            client = http1.Connection(node.proxy, 10 * SLOW, **options)
            client.socket = context.wrap_socket(client.socket, server_hostname="localhost", suppress_ragged_eofs=False)
            return client

        node.connect = connect
        return node

    return make


@pytest.mark.parametrize("secure_agent", [False, True])
def test_bodies_of_every_size_arrive_whole(gateway, secure_agent):
    node = gateway(secure_agent)
    for version in ("TLSv1_2", "TLSv1_3"):
        with node.connect(version) as client:
            for size in (1, 8191, 16384, 16385, 65536, 65536, 5, 81920, 1_000_003, 0):
                assert client.request(target=f"/{size}").body == BODY[:size]
                assert client.request("POST", "/0", body=BODY[:size]).body == BODY[:size]


def test_a_slow_reader_gets_the_whole_response_and_then_close_notify(gateway):
    node = gateway()
    for size in (10, 200_000, len(BODY)):
        with node.connect(receive_buffer=8192) as client:
            assert client.request(target=f"/{size}", headers=[("Connection", "close")]).body == BODY[:size]
            assert client.socket.recv(1) == b""


@pytest.mark.soak
def test_a_very_slow_reader_outlasts_the_time_to_linger(gateway):
    with gateway().connect(receive_buffer=8192) as client:
        client.send("GET /400000 HTTP/1.1\r\nHost: e1.example.com\r\nConnection: close\r\n\r\n")
        received = b""
        for _ in range(36):
            received += client.socket.recv(3000)
            time.sleep(1)  # the reader's pace
        assert (received + client.read_to_end()).endswith(BODY[:400_000])


def test_a_client_may_ask_for_new_keys(gateway, tmp_path):
    node, path = gateway(), tmp_path / "output"
    command = ["openssl", "s_client", "-brief", "-connect", f"127.0.0.1:{node.proxy[1]}"]
    with path.open("wb") as output, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, bufsize=0) as client:
        client.stdin.write(b"K\n")
        wait_until(lambda: b"KEYUPDATE" in path.read_bytes(), 10 * SLOW, path.read_bytes)
        client.stdin.write(b"GET /100000 HTTP/1.1\r\nHost: e1.example.com\r\n\r\n")
        wait_until(lambda: BODY[:100_000] in path.read_bytes(), 10 * SLOW, "the response")


def test_a_forged_record_ends_the_connection(gateway):
    node = gateway()
    with node.connect() as client:
        assert client.request(target="/1").status == 200
        socket.socket.sendall(client.socket, b"\x17\x03\x03\x00\x20" + bytes(32))
        with pytest.raises(ssl.SSLError, match="BAD_RECORD_MAC"):
            client.socket.recv(1)


@pytest.mark.skipif(not STATISTICS.exists(), reason="the kernel has no TLS: runs in script/check kernel-tls")
@pytest.mark.parametrize("transport", ["direct"])
def test_bodies_are_spliced_to_kernel_tls(gateway, transport):
    node = gateway()
    with node.connect() as client:

        def is_spliced():
            assert client.request(target=f"/{len(BODY)}").body == BODY
            return counter(node, "piko_pump_bytes_total", how="spliced") > len(BODY)

        wait_until(is_spliced, 20 * SLOW, "spliced bytes")
        assert int(dict(line.split() for line in STATISTICS.read_text().splitlines())["TlsCurrTxSw"]) > 0
