"""Services on Unix sockets, and `piko forward` on one."""

import asyncio
import os
import socket
import stat

import pytest

from peer import agent as agents
from peer import http1
from peer.direct import TcpStream
from peer.http1 import request, wait_until
from programs import SLOW
from support.diagnose import agent as diagnose


@pytest.fixture
def unix_service(peers, tmp_path):
    """A factory: a service on a socket below `tmp_path`, whose path it returns."""
    servers = []

    def make(handler):
        path = tmp_path / f"app{len(servers)}.sock"

        async def serve(reader, writer):
            try:
                await handler(TcpStream(reader, writer))
            except (EOFError, OSError):
                pass
            finally:
                writer.close()

        async def start():
            return await asyncio.start_unix_server(serve, path, limit=1 << 20)
        servers.append(peers.call(start()))
        return path
    yield make
    for server in servers:
        server.close()


def test_http(node, real_agent, unix_service, endpoint, host):
    """The client's Host goes through; the log and the diagnosis name the socket."""
    recorder = agents.Recorder()
    path = unix_service(recorder)
    agent = real_agent(node.upstream, "http", endpoint, f"unix:{path}")
    assert agent.logged("starting listener")[0]["addr"] == f"unix:{path}"
    # Two answers on one connection show that a POST may use it too. Each POST ends its connection.
    assert request(node.proxy, host=host).status == request(node.proxy, host=host).status == 200
    for _ in range(3):
        assert request(node.proxy, host=host, method="POST", body=b"x" * 200_000).body == b"hello"
    assert {each.get("host") for each in recorder.requests} == {host} and recorder.connections == 3
    found = diagnose(node, f"{endpoint}-other", f"unix://{path}")
    assert found.results(f"{endpoint}-other: service", f"{endpoint}-other: service HTTP") == ["ok", "ok"]
    assert f"unix:{path}" in found[f"{endpoint}-other: service"]["found"]
    assert recorder.requests[-1].get("host") == "localhost"
    os.unlink(path)
    diagnose(node, f"{endpoint}-other", f"unix:{path}").assert_fails(f"{endpoint}-other: service", "No such file", "PrivateTmp")


def test_missing_host(node, real_agent, unix_service, endpoint):
    """A request without a Host gets one that services know."""
    recorder = agents.Recorder()
    real_agent(node.upstream, "http", endpoint, f"unix:{unix_service(recorder)}")
    with http1.Connection(node.proxy) as client:
        client.send(f"GET / HTTP/1.0\r\nx-piko-endpoint: {endpoint}\r\n\r\n")
        assert client.read_response("GET").status == 200
    assert recorder.requests[0].get("host") == "localhost"


def test_rewritten_host(node, real_agent, unix_service, endpoint, host):
    recorder = agents.Recorder()
    real_agent(node.upstream, "http", endpoint, f"unix:{unix_service(recorder)}", "--host-header", "rewrite")
    assert request(node.proxy, host=host).status == 200
    assert recorder.requests[0].get("host") == "localhost"


def test_service_that_is_away(node, real_agent, endpoint, host, tmp_path):
    agent = real_agent(node.upstream, "http", endpoint, f"unix:{tmp_path}/none.sock")
    assert request(node.proxy, host=host).status == 502
    line = agent.wait_log("^service unreachable$")
    assert line["addr"] == f"unix:{tmp_path}/none.sock" and "No such file or directory" in line["err"]


def test_tcp_and_forward(node, real_agent, program, backend, unix_service, endpoint, tmp_path):
    """Bytes and half-close from one Unix socket to another; the file of `forward` comes and goes with it."""
    async def handler(stream):
        data = await stream.read_to_end()
        await stream.write(b"got %d" % len(data))
        await stream.finish()
    real_agent(node.upstream, "tcp", endpoint, f"unix:{unix_service(handler)}")
    path = tmp_path / "forward.sock"
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(str(path))
    forward = program("forward", f"unix:{path}", endpoint, "--connect.url", node.proxy_url, "--io-backend", backend)
    assert forward.wait_log("^listening$")["addr"] == f"unix:{path}"
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    for size in (0, 5, 400_000):
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(10 * SLOW)
            client.connect(str(path))
            client.sendall(b"x" * size)
            client.shutdown(socket.SHUT_WR)
            assert client.makefile("rb").read() == b"got %d" % size
    second = program("forward", f"unix:{path}", endpoint, "--connect.url", node.proxy_url, "--io-backend", backend)
    assert second.wait() == 1 and f"cannot listen on unix:{path}: another program listens there" in second.log
    assert forward.stop() == 0
    assert not path.exists()


def test_proxy_protocol(node, real_agent, unix_service, endpoint):
    """The service learns who the client is, though its socket has no address."""
    got = []

    async def handler(stream):
        got.append(await stream.read_until(b"\r\n"))
        await stream.finish()
    real_agent(node.upstream, "tcp", endpoint, f"unix:{unix_service(handler)}", "--proxy-protocol", "v1")
    client = http1.Connection(node.proxy)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
    wait_until(lambda: got, 10 * SLOW, "the header")
    port = client.socket.getsockname()[1]
    assert got[0] == f"PROXY TCP4 127.0.0.1 127.0.0.1 {port} 0\r\n".encode()
    client.close()
