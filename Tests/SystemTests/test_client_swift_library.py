"""The Swift library against real nodes, through the application in Tests/LibraryDriver."""
# ruff: noqa: F811

import contextlib
import random
import re
import signal
import socket
from pathlib import Path

import pytest

from clusters import wait_all_active
from peer import agent as agents
from peer import http1
from peer.connect_proxy import ConnectProxy
from peer.http1 import request, wait_until
from programs import ROOT, SLOW, SOAK, scaled
from support.certificates import certificates, port_tls  # noqa: F401
from support.library import Application, start, url  # noqa: F401
from support.original_server import original  # noqa: F401
from support.ports import free_port
from support.tenants import KEYS, TENANTS
from support.tokens import SECRET, token


@pytest.fixture
def app(start, backend, transport):
    """Like `start`, for each backend and transport. Waits until a listener is connected."""
    def make(command: str, urls: str, **options) -> Application:
        one = start(command, urls, backend, transport="auto" if transport == "direct" else "mux", **options)
        if command not in ("connect", "load"):
            one.wait_log("^connected$")
        return one
    return make


@pytest.fixture
def dial(node, real_forward, endpoint):
    """Opens a TCP connection to the endpoint, and optionally gives the driver's handler a command."""
    forward, opened = real_forward(node.proxy, endpoint), []

    def make(server: Application | None = None, command: str = "echo") -> http1.Connection:
        opened.append(http1.Connection(forward.address, timeout=20 * SLOW))
        if server:
            mark = server.mark()
            opened[-1].send(command.encode())
            assert server.wait_log("handling", after=mark, command=command)["client"].startswith("127.0.0.1:")
        return opened[-1]
    yield make
    for one in opened:
        one.close()


def echoes(client: http1.Connection) -> None:
    data = random.randbytes(20_000)
    client.send(data)
    assert client.read_exactly(len(data)) == data


@pytest.mark.timeout(scaled(900, 240))
def test_many_connections_leave_nothing_behind(node, app):
    server = app("serve", node.upstream_url)
    app("load", node.proxy_url, count=100).expect("ok")
    before = server.heap()
    count = scaled(10_000, 500)
    client = app("load", node.proxy_url, count=count)
    client.expect("ok")
    client.wait_no_connections()
    # `serve` returns only when all its tasks have ended.
    server.cancel()
    # One leaked task or connection each would be more than 1,000 bytes each.
    growth = [server.heap() - before, client.heap() - int(client.logged("progress")[0]["heap"])]
    print(f"heap growth over {count} connections: {growth}")
    assert max(growth) < 300_000


def test_many_connections_at_once(node, app):
    server = app("serve", node.upstream_url)
    client = app("load", node.proxy_url, parallel=scaled(1000, 100), bytes=20_000)
    client.expect("ok")
    client.wait_no_connections()
    server.cancel()


@pytest.mark.parametrize("command, pool", [("serve", 1), ("listen", 0)])
def test_large_transfers(node, app, command, pool):
    server = app(command, node.upstream_url, pool=pool)
    app("load", node.proxy_url, parallel=2, count=2, bytes=1_500_000, pool=pool).expect("ok")
    server.cancel()


def test_slow_readers_hold_up_only_themselves(node, app, dial):
    server = app("serve", node.upstream_url, handler="commands", grace=200)
    echoes(dial(server))
    before = server.heap()
    dial(server, "flood")
    stuck = dial(server, "sleep")
    stuck.socket.settimeout(1)
    with pytest.raises(TimeoutError):
        for _ in range(2000):
            stuck.socket.sendall(bytes(65536))
    echoes(dial(server))
    assert server.heap() - before < 8_000_000
    # The handlers are now reading, writing and sleeping. The end of the grace period stops them all.
    server.cancel()
    assert len(server.logged("handled")) == 4


def test_cancelled_serve_finishes_open_connections(node, app, dial, host):
    server = app("serve", node.upstream_url, handler="commands")
    clients = [dial(server) for _ in range(3)]
    server.tell("cancel")
    server.wait_log("draining")
    for client in clients:
        echoes(client)
        assert not server.logged("done")
        client.finish()
        assert client.read_to_end() == b""
    server.expect("ok")
    assert request(node.proxy, host=host).status in (502, 503)


def test_handler_mistakes_and_concurrent_writes(node, app, dial):
    server = app("serve", node.upstream_url, handler="commands")
    with pytest.raises(ConnectionResetError):
        dial(server, "throw").socket.recv(1)
    server.wait_log("handlerFailed")
    mark = server.mark()
    dial(server, "late")
    assert "already finished" in server.wait_log("handlerFailed", after=mark)["text"]
    data = dial(server, "writers").read_to_end()
    assert sorted(data[at:at + 2**20] for at in range(0, len(data), 2**20)) == [bytes([byte]) * 2**20 for byte in range(4)]


def test_connections_beyond_the_limit_are_declined(node, app, dial):
    server = app("never-accept", node.upstream_url, max_connections=2)
    clients = [dial() for _ in range(2)]
    with contextlib.suppress(ConnectionResetError):  # the reset may come before connect(2) has returned
        clients.append(dial())
    server.wait_log("overloaded")
    server.cancel("CancellationError()")
    assert all(client.ends() for client in clients)


@pytest.mark.parametrize("handler", ["detach", "commands"])
def test_detach(node, app, dial, transport, handler):
    server = app("serve", node.upstream_url, handler=handler)

    def detaches(kind: str) -> bool:
        mark = server.mark()
        client = dial(server, "detach") if handler == "commands" else dial()
        found = server.wait_log("detached", after=mark)["kind"]
        echoes(client)
        client.finish()
        assert client.read_to_end() == b""
        return found == kind
    wait_until(lambda: detaches("tcp" if transport == "direct" else "pair"), 20 * SLOW)
    if handler == "detach":
        # These clients' bytes race with the detaching.
        app("load", node.proxy_url, parallel=4, count=15).expect("ok")
    server.cancel()


def test_forward_cuts_service_connections_after_grace(node, app, dial, service):
    origin = service(agents.echo)
    server = app("forward", node.upstream_url, port=origin.port, grace=200)
    for _ in range(8):
        echoes(dial())
    server.cancel()
    wait_until(lambda: not origin.open, 10 * SLOW)


def test_forward_carries_http(node, app, service, host):
    """With two listeners, the server must not hold back a long body for a 100 (Continue) that never comes."""
    origin = service()
    servers = [app("forward", node.upstream_url, port=origin.port) for _ in range(2)]
    for size in (0, 300_000, 0, 300_000):
        assert request(node.proxy, "POST", body=bytes(size), host=host).status == 200
    # Idle keep-alive connections must not use up the grace period.
    for server in servers:
        server.cancel()


def test_forward_reports_a_missing_service(node, app, host):
    server = app("forward", node.upstream_url, socket=node.control_socket.with_name("missing.sock"))
    assert request(node.proxy, host=host).status == 502
    assert "missing.sock" in server.wait_log("serviceUnreachable")["text"]


def test_written_bytes_survive_an_immediate_exit(node, app, tunnel):
    sizes = []

    async def count(stream) -> None:
        while data := await stream.read():
            sizes.append(len(data))
        await agents.echo(stream)
    tunnel(node, count, judged=False)
    app("connect", node.proxy_url, handler="send", bytes=2_000_000, exit=1).expect("ok")
    wait_until(lambda: sum(sizes) == 2_000_000, 20 * SLOW, lambda: sum(sizes))


@pytest.mark.parametrize("state", ["echo", "flood"])
def test_cancelling_an_outgoing_connection(node, app, state):
    with socket.create_server(("127.0.0.1", 0)) as origin:
        origin.settimeout(20 * SLOW)
        app("forward", node.upstream_url, port=origin.getsockname()[1])
        client = app("connect", node.proxy_url, handler="commands")
        with origin.accept()[0] as peer:
            peer.sendall(state.encode())
            client.wait_log("handling")
            client.cancel("cancelled")


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("command, result", [("serve", "ok"), ("listen", "cancelled"), ("connect", "cancelled")])
def test_a_silent_server(start, scheme, command, result):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(20 * SLOW)
        one = start(command, url(silent.getsockname(), scheme))
        with silent.accept()[0]:
            one.cancel(result)
        start(command, url(silent.getsockname(), scheme), timeout=200).expect("unreachable", "127.0.0.1")


def test_a_server_that_is_away(start):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        away = url(closed.getsockname())
        start("connect", away).expect("unreachable", "refused")
        start("serve", away, timeout=300).expect("unreachable")
        patient = start("serve", away)
        wait_until(lambda: len(patient.logged("refused")) >= 2, 20 * SLOW)
        patient.cancel()


@pytest.mark.parametrize("options, words", [
    ({"urls": ""}, "urls: is empty"), ({"urls": "ftp://127.0.0.1"}, "urls: "), ({"endpoint": "a\r\nb"}, "endpoint: "),
    ({"endpoint": ""}, "endpoint: "), ({"redundancy": 9}, "redundancy: "), ({"redundancy": 0}, "redundancy: "), ({"grace": -1}, "grace: "),
    ({"timeout": 2**62}, "timeout: "), ({"token": "a\nb"}, "token: "), ({"token_file": "/nonexistent"}, "token: "),
    ({"tenant": "a b"}, "tenant: "), ({"proxy": "socks4://127.0.0.1"}, "httpProxy: "), ({"root_cas": "/nonexistent"}, "tls.rootCAsFile"),
    ({"backend": "kqueue"}, "set the environment"), ({"command": "forward", "port": 70000}, "address: "),
])
def test_bad_configuration(start, options, words):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        one = start(**{"command": "serve", "urls": url(closed.getsockname(), "https"), **options})
        one.expect("invalidConfiguration", f"configuration: {words}")


def test_printing_the_configuration_hides_secrets(start):
    assert "hidden" not in start("print", "", token="hidden", proxy="http://user:hidden@127.0.0.1").wait_log("configuration")["text"]


def test_refusals_say_what_to_do(new_node, start):
    node = new_node(workers=1, arguments=["--upstream.auth.hmac-secret-key", SECRET])
    start("serve", node.upstream_url).expect("refused", "set token")
    start("serve", node.upstream_url, token=token(seconds=-600)).expect("refused", "expired token; ")
    start("listen", node.upstream_url, token=token(endpoints=["other"])).expect("notPermitted", "piko.endpoints")
    start("serve", node.proxy_url).expect("refused", "upstream port")
    start("connect", node.upstream_url, token=token()).expect("refused", "proxy port")
    start("connect", node.proxy_url).expect("refused", "no available upstreams; ")


def test_tls_tenant_token_file_and_proxy(new_node, app, peers, certificates, tmp_path):
    authority = certificates / "authority.pem"
    node = new_node(workers=1, config=TENANTS, arguments=port_tls(certificates, "proxy", "upstream", client_cas=authority))
    proxy = peers.call(ConnectProxy("user:word").start())
    (tmp_path / "token").write_text(token(KEYS["acme"]))
    options = dict(root_cas=authority, cert=certificates / "client.pem", key=certificates / "client.key", tenant="acme", proxy=proxy.url("user:word"))
    server = app("serve", url(node.upstream, "https"), token_file=tmp_path / "token", **options)
    mark = server.mark()
    peers.call(proxy.cut())
    server.wait_log("disconnected", after=mark)
    server.wait_log("^connected$", after=mark)
    app("load", url(node.proxy, "https"), count=4, bytes=500_000, **options).expect("ok")
    assert len(set(proxy.tunnels)) == 2
    app("connect", url(node.proxy, "https")).expect("unreachable", "certificate")
    ignored = int(re.search(r"SigIgn:\s*(\w+)", Path(f"/proc/{server.pid}/status").read_text())[1], 16)
    assert not ignored >> (signal.SIGPIPE - 1) & 1, "the library changed how the process handles SIGPIPE"
    server.cancel()
    peers.call(proxy.stop())


def test_the_original_protocol(original, start):
    assert "mux" in start("serve", url(original.upstream_address)).wait_log("^connected$")["text"]
    start("load", url(original.proxy_address), count=3, bytes=100_000).expect("ok")


def test_rolling_restart_refuses_no_connection(clusters, app, backend):
    if backend != "epoll" and not SOAK:
        pytest.skip("the other backend runs in script/check sdk")
    ports = [[free_port() for _ in range(4)] for _ in range(3)]

    def launch(index: int, others):
        return clusters.node(id=f"n{index}", ports=ports[index][:3], gossip=f"127.0.0.1:{ports[index][3]}", join=others,
                             arguments=["--shutdown-delay", "1s", "--proxy.access-log.disable"])
    nodes = []
    for index in range(3):
        nodes.append(launch(index, nodes))
    wait_all_active(nodes)
    server = app("serve", ",".join(node.upstream_url for node in nodes), redundancy=2)
    wait_until(lambda: len(server.logged("^connected$")) == 2, 20 * SLOW)
    client = app("load", ",".join(node.proxy_url for node in nodes), parallel=4, count=10**9)
    client.wait_log("progress")
    for index in range(3):
        assert nodes.pop(0).stop() == 0
        nodes.append(launch(index, nodes))
        wait_all_active(nodes, 30)
        client.wait_log("progress", after=client.mark())
    # The first failed connection would have ended the load.
    assert not client.logged("done") and server.logged("draining")
    print(f"{100 * len(client.logged('progress'))} connections")
    client.cancel("cancelled")
    server.cancel()


def test_the_manual_quotes_the_examples():
    def words(text: str) -> str:
        return " ".join(text.split())
    examples = [words(path.read_text()) for path in (ROOT / "docs/examples/swift/Sources").glob("*/*.swift")]
    blocks = re.findall(r"```swift\n(.*?)```", (ROOT / "docs/sdk.md").read_text(), re.S)
    assert blocks and all(any(words(block) in example for example in examples) for block in blocks)


def test_an_interrupted_write_is_no_clean_end(node, app, dial):
    server = app("serve", node.upstream_url, handler="commands")
    client = dial(server, "interrupt")
    client.read_exactly(1)
    client.send(b"stop")
    server.wait_log("handled")
    with pytest.raises(ConnectionResetError):
        client.read_to_end()
    dial(server, "aborted")
    server.wait_log("handlerFailed")


def test_a_dropped_connection_is_no_clean_end(node, app, dial):
    app("listen", node.upstream_url, drop=1)
    with pytest.raises(ConnectionResetError):
        dial().read_to_end()


def test_an_empty_token_is_refused(node, start):
    start("serve", node.upstream_url, token="").expect("invalidConfiguration", "token: is empty")
