"""Agents, `forward` and the library choose a transport that works through the proxies in front of the server."""

import asyncio
import contextlib
import os
import shutil
import socket
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import Connection, request, response, wait_until
from programs import SLOW, Program, metric
from support.library import start, url  # noqa: F401
from support.ports import free_port

PROBE = b"GET /_piko/v1/tcp/_probe HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-probe/1\r\n"


@pytest.fixture
def transport() -> str:
    return "direct"  # the default setting, `auto`


class Balancer:
    """A relay. "http" respells a field of the request; "no-half-close" closes both directions together; "clear" does neither.
    "websocket-only" refuses every other upgrade, as Envoy does. "no-upgrades" removes the Upgrade header.
    "closes-raw" and "swallows-raw" pass the 101 of every other upgrade, but no data."""

    def __init__(self, target: tuple[str, int], kind: str) -> None:
        self.target, self.kind = target, kind
        self.heads: list[bytes] = []

    async def start(self) -> "Balancer":
        self.server = await asyncio.start_server(self.serve, "127.0.0.1", 0)
        self.address = self.server.sockets[0].getsockname()
        return self

    async def stop(self) -> None:
        self.server.close()

    def count(self, protocol: str) -> int:
        return sum(protocol.encode() in head for head in self.heads)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
            head = await reader.readuntil(b"\r\n\r\n")
            self.heads.append(head)
            if self.kind == "websocket-only" and b"\r\nUpgrade: websocket\r\n" not in head:
                return writer.write(response(403, "Forbidden"))
            if self.kind == "no-upgrades":
                head = head.replace(b"Upgrade: websocket\r\n", b"")
            from_server, to_server = await asyncio.open_connection(*self.target)
            with contextlib.closing(to_server):
                to_server.write(head.replace(b"Host:", b"host:") if self.kind == "http" else head)
                if self.kind.endswith("-raw") and b"\r\nUpgrade: websocket\r\n" not in head:
                    writer.write(await from_server.readuntil(b"\r\n\r\n"))
                    return await reader.read() if self.kind == "swallows-raw" else None
                copies = [asyncio.create_task(self.copy(*pair)) for pair in ((reader, to_server), (from_server, writer))]
                await asyncio.wait(copies, return_when=asyncio.ALL_COMPLETED if self.kind == "clear" else asyncio.FIRST_COMPLETED)
                for copy in copies:
                    copy.cancel()

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
            if self.kind == "clear":
                writer.write_eof()


@pytest.fixture
def balancer(peers):
    started = []

    def make(target: tuple[str, int], kind: str) -> Balancer:
        started.append(peers.call(Balancer(target, kind).start()))
        return started[-1]
    yield make
    for one in started:
        peers.call(one.stop())


def answers_after_the_end(pause: float = 0) -> Callable:
    async def serve(stream) -> None:
        received = b""
        while data := await stream.read():
            received += data
        await asyncio.sleep(pause)
        await stream.write(received)
        await stream.finish()
    return serve


def half_closes(address: tuple[str, int], timeout: float = 20 * SLOW) -> bool:
    data = os.urandom(50_000)
    with Connection(address, timeout=timeout) as client:
        client.send(data)
        client.finish()
        return client.read_to_end() == data


@pytest.mark.parametrize("kind", ["clear", "http", "no-half-close"])
def test_tcp_agent(node, balancer, service, real_agent, real_forward, endpoint, kind: str) -> None:
    front = balancer(node.upstream, kind)
    agent = real_agent(front.address, "tcp", endpoint, service(answers_after_the_end()).port)
    forward = real_forward(node.proxy, endpoint)
    assert half_closes(forward.address)
    if kind == "clear":
        wait_until(lambda: front.count("piko-direct/1"), 10 * SLOW, "a data connection")
    elif kind == "http":
        assert "HTTP proxy" in agent.wait_log("^connected$", transport="mux")["reason"]
    else:
        assert "half-closed" in agent.wait_log("^using the mux transport for TCP$")["reason"]
    assert all(half_closes(forward.address) for _ in range(5))
    assert (front.count("piko-direct/1") > 0, front.count("piko-probe/1")) == (kind == "clear", kind != "http")
    assert not agent.logged(level="warn")


@pytest.mark.parametrize("kind, setting, expected", [
    ("http", "auto", "mux"), ("http", "direct", "direct"), ("no-half-close", "auto", "direct")])
def test_http_agent(node, balancer, service, real_agent, endpoint, host, kind: str, setting: str, expected: str) -> None:
    front = balancer(node.upstream, kind)
    agent = real_agent(front.address, "http", endpoint, service().port, "--connect.transport", setting)
    assert agent.logged("^connected$", transport=expected) and len(front.heads) == 1
    assert request(node.proxy, "POST", host=host, body=bytes(300_000)).status == 200
    if expected == "direct":
        wait_until(lambda: front.count("piko-direct/1"), 10 * SLOW, "a data connection")
    assert (front.count("piko-probe/1"), front.count("piko-echo/1")) == (0, (setting, expected) == ("auto", "direct"))


@pytest.mark.parametrize("kind", ["closes-raw", "swallows-raw", "websocket-only"])
def test_http_agent_on_a_path_that_carries_only_websockets(node, balancer, service, real_agent, endpoint, host, kind: str) -> None:
    front = balancer(node.upstream, kind)
    agent = real_agent(front.address, "http", endpoint, service().port)

    def uploads() -> bool:
        return request(node.proxy, "POST", host=host, body=bytes(300_000), timeout=20 * SLOW).status == 200

    assert uploads() and uploads()
    assert "proxy" in agent.wait_log("^using the mux transport$")["reason"]
    assert uploads() and uploads()
    assert (front.count("piko-echo/1"), front.count("piko-direct/1")) == (1, 0)
    assert not agent.logged(level="warn")


def test_data_connections_that_close_unused_are_retried_slowly(node, balancer, service, real_agent, endpoint, host) -> None:
    front = balancer(node.upstream, "closes-raw")
    agent = real_agent(front.address, "http", endpoint, service().port, "--connect.transport", "direct")
    assert request(node.proxy, host=host).status == 200
    assert "closed unused" in agent.wait_log("no direct connection")["err"]
    assert front.count("piko-direct/1") < 10


def test_echo_on_the_wire(node) -> None:
    with Connection(node.upstream) as client:
        client.send(b"GET /piko/v1/data/_probe HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-echo/1\r\n\r\n")
        assert b"\r\nUpgrade: piko-echo/1\r\n" in client.read_until(b"\r\n\r\n")
        for piece in b"a" * 30, b"bc":
            client.send(piece)
            assert client.read_exactly(len(piece)) == piece
        client.send(b"d")
        assert client.ends()


@pytest.mark.parametrize("kind", ["clear", "http", "no-half-close", "websocket-only"])
def test_forward(node, balancer, tunnel, real_forward, endpoint, kind: str) -> None:
    tunnel(node, answers_after_the_end())
    front = balancer(node.proxy, kind)
    forward = real_forward(front.address, endpoint)
    assert all(half_closes(forward.address) for _ in range(3))
    assert (front.count("piko-raw/1"), front.count("piko-probe/1")) == (3 if kind == "clear" else 0, 1)
    assert bool(forward.logged("using the mux transport")) == (kind != "clear")


@pytest.mark.parametrize("kind", ["clear", "http", "no-half-close", "websocket-only"])
def test_first_connection_of_the_library(node, balancer, tunnel, start, kind: str) -> None:  # noqa: F811
    echoed = []

    async def ask(stream) -> None:
        await stream.write(b"hello")
        await stream.finish()
        echoed.append(await stream.read())

    tunnel(node, ask)
    front = balancer(node.proxy, kind)
    start("connect", url(front.address)).expect("ok")
    wait_until(lambda: echoed == [b"hello"], 10 * SLOW, "the echo")
    assert front.count("piko-raw/1") == (kind == "clear")


def test_diagnose_names_the_proxy(node, balancer, service, program, endpoint) -> None:
    front = balancer(node.upstream, "http")
    diagnose = program("agent", "diagnose", "http", endpoint, service().port, "--connect.url", url(front.address))
    assert diagnose.wait() == 0 and "mux: an HTTP proxy" in diagnose.output, diagnose.tail()


@pytest.mark.parametrize("kind, status, says", [("websocket-only", 0, "upgrades reach it"), ("no-upgrades", 1, "Upgrade headers")])
def test_diagnose_asks_the_server_without_a_listener(node, balancer, program, kind: str, status: int, says: str) -> None:
    diagnose = program("agent", "diagnose", "--connect.url", url(balancer(node.upstream, kind).address))
    assert diagnose.wait() == status and says in " ".join(diagnose.output.split()), diagnose.tail()


def test_forward_keeps_direct_with_tls_and_tokens(new_node, service, real_agent, real_forward, endpoint) -> None:
    node = new_node(tls=True, arguments=["--proxy.auth.hmac-secret-key", "a secret that is long enough for a test"])
    forward = real_forward(node.proxy, endpoint)
    with Connection(forward.address) as client:
        assert client.ends()
    assert forward.wait_log("connect failed")["status"] == 401
    assert not forward.logged("using the mux transport")
    wait_until(lambda: metric(node, "piko_proxy_requests_total") == 1, 10 * SLOW, "only the client is counted, not the probe")


@pytest.mark.parametrize("port", ["proxy", "upstream"])
def test_probe_on_the_wire(node, port: str) -> None:
    digest = 0x811C9DC5
    for byte in PROBE:
        digest = (digest ^ byte) * 0x01000193 & 0xFFFFFFFF
    for ending, is_intact in [(f"x-piko-head: {digest}\r\n", True), (f"x-piko-head: {digest}\r\nVia: 1.1 a\r\n", False), ("", False)]:
        with Connection(getattr(node, port)) as client:
            client.send(PROBE + ending.encode() + b"\r\n")
            head = client.read_until(b"\r\n\r\n")
            assert head.startswith(b"HTTP/1.1 101") and (b"rewritten/1" not in head) == is_intact
            client.finish()
            assert client.read_to_end() == b"\x06"
    with Connection(getattr(node, port)) as client:
        client.send(PROBE + b"\r\n")
        client.read_until(b"\r\n\r\n")
        client.send(b"a probe carries no data")
        assert client.ends()


@pytest.mark.soak
def test_a_probe_cannot_hold_a_connection(node) -> None:
    with Connection(node.proxy) as client:
        client.send(PROBE + b"\r\n")
        client.read_until(b"\r\n\r\n")
        assert client.ends(within=15 * SLOW)


@pytest.fixture
def real_balancer(tmp_path):
    """nginx with its default timeouts, or haproxy in HTTP mode with those of Debian's configuration."""
    started = []

    def make(name: str, target: tuple[str, int]) -> tuple[str, int]:
        program = shutil.which(name, path=os.environ["PATH"] + ":/usr/sbin") or pytest.skip(f"script/soak installs {name}")
        port = free_port()
        path, server = tmp_path / f"{port}.conf", f"{target[0]}:{target[1]}"
        if name == "nginx":
            path.write_text(f"""daemon off; master_process off; pid {path}.pid; events {{}}
                http {{ access_log off; server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://{server}; proxy_http_version 1.1;
                proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }} }} }}""")
            started.append(Program([program, "-e", "stderr", "-c", path]))
        else:
            path.write_text(f"listen piko\n mode http\n timeout connect 5s\n timeout client 50s\n timeout server 50s\n"
                            f" bind 127.0.0.1:{port}\n server node {server}\n")
            started.append(Program([program, "-db", "-f", path]))

        def listens() -> bool:
            with socket.socket() as one:
                return one.connect_ex(("127.0.0.1", port)) == 0
        wait_until(listens, 10 * SLOW, started[-1].tail)
        return ("127.0.0.1", port)
    yield make
    for one in started:
        one.kill()


@pytest.mark.soak
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_quiet_streams(new_node, real_balancer, service, tunnel, real_agent, real_forward, start, endpoint, name: str) -> None:  # noqa: F811
    quiet, patience = 100, 160
    node = new_node(arguments=["--proxy.timeout", "3m"])
    upstream, proxy = real_balancer(name, node.upstream), real_balancer(name, node.proxy)

    async def web(stream) -> None:
        is_events = b"/events" in await stream.read()
        answer = response(headers=[("Connection", "close")], body=b"one two")
        await stream.write(answer[:-3] if is_events else b"")
        await asyncio.sleep(quiet)
        await stream.write(answer[-3:] if is_events else answer)

    async def speaks_late(stream) -> None:
        await asyncio.sleep(quiet)
        await stream.write(b"late")
        echoed.append(await stream.read())
        await stream.finish()

    def fetches(target: str) -> bool:
        return request(node.proxy, target=target, host=f"{endpoint}-web.example.com", timeout=patience).body == b"one two"

    def echoes_later(address: tuple[str, int]) -> bool:
        with Connection(address, timeout=patience) as client:
            time.sleep(quiet)
            client.send(b"hello")
            return client.read_exactly(5) == b"hello"

    echoed: list[bytes] = []
    real_agent(upstream, "http", f"{endpoint}-web", service(web).port, "--timeout", "3m")
    real_agent(upstream, "tcp", f"{endpoint}-tcp", service(answers_after_the_end(quiet)).port)
    start("serve", url(upstream), endpoint=f"{endpoint}-echo").wait_log("^connected$")
    tunnel(node, speaks_late)
    library = start("connect", url(proxy))
    tcp, echo = (real_forward(proxy, f"{endpoint}-{kind}").address for kind in ("tcp", "echo"))
    with ThreadPoolExecutor(8) as pool:
        results = []
        # The first round would make the agents open data connections, and the second would use them.
        for _ in range(2):
            results += [pool.submit(fetches, "/events"), pool.submit(fetches, "/slow"), pool.submit(half_closes, tcp, patience),
                        pool.submit(echoes_later, echo)]
            time.sleep(2)
        assert [one.result() for one in results] == [True] * 8
    library.expect("ok")
    assert echoed == [b"late"]
