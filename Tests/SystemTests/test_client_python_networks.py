"""The Python client behind proxies and routers that are not ours."""

import asyncio
import importlib
import socket
import socketserver
import ssl
import threading
import types

import pytest

from peer.connect_proxy import ConnectProxy
from programs import SLOW
from support.domain import certificate
from support.poor_link import Threads
from support.python_client import SOURCE

DEADLINE = 30 * SLOW
REASON = b'{"error": "invalid token"}'
REFUSAL = b"HTTP/1.1 401 Unauthorized\r\n"
ANSWER = b"HTTP/1.1 101 Switching Protocols\r\n\r\n"


@pytest.fixture
def client(monkeypatch):
    monkeypatch.syspath_prepend(SOURCE)
    return types.SimpleNamespace(**{name: importlib.import_module(f"piko._{name}") for name in ("base", "listener", "server")})


class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        self.server.is_awake.wait()
        with self.server.tls.wrap_socket(self.request, server_side=True) as connection:
            connection.recv(65_536)
            for piece in self.server.pieces:
                connection.sendall(piece)
            if not self.server.cuts:
                connection.recv(1)


class Node(Threads):
    """Answers with one TLS record for each piece."""

    def __init__(self, *pieces, cuts=False):
        self.pieces, self.cuts = pieces, cuts
        self.is_awake = threading.Event()
        self.is_awake.set()
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(certificate() / "cert", certificate() / "key")
        super().__init__("127.0.0.1", Handler)


def connector(client, monkeypatch, *addresses, **options):
    """The first hop's name has these addresses."""
    async def resolve(host, port):
        return list(addresses)

    monkeypatch.setattr(client.server, "resolve", resolve)
    server = client.server.Server(f"https://127.0.0.1:{addresses[0][1]}", "token", root_cas=certificate() / "cert", **options)
    return client.server.Connector(server, client.server.Role.AGENT)


def peer_of(connector):
    """The address that a new tunnel leads to."""
    answer = asyncio.run(connector.open("web"))
    answer.connection.close(is_clean=True)
    return answer.connection.peer


@pytest.mark.parametrize("pieces, cuts", [
    ([REFUSAL, b"Content-Length: %d\r\n\r\n" % len(REASON), REASON[:5], REASON[5:]], False),
    ([REFUSAL + b"Transfer-Encoding: chunked\r\n\r\n", *(b"1\r\n%c\r\n" % byte for byte in REASON), b"0\r\n\r\n"], False),
    ([b"HTTP/1.1 100 Continue\r\n\r\n", REFUSAL + b"\r\n" + REASON], True),
    ([REFUSAL + b"\r\n" + REASON], False),
], ids=["split", "chunked", "cut", "endless"])
def test_a_refusal_is_named_however_it_is_framed(client, monkeypatch, pieces, cuts):
    with Node(*pieces, cuts=cuts) as node, pytest.raises(client.base.Refused, match="401: invalid token"):
        peer_of(connector(client, monkeypatch, node.server_address))


@pytest.mark.parametrize("rest", [b"Content-Length: 9\r\n\r\n", b"\r\n" + b" " * 2_000_000 + REASON], ids=["missing", "huge"])
def test_a_refusal_without_a_usable_body_names_its_status(client, monkeypatch, rest):
    with Node(REFUSAL, rest) as node, pytest.raises(client.base.Outage, match="answered 401, but not as Piko does"):
        peer_of(connector(client, monkeypatch, node.server_address))


def test_silence_alone_demotes_no_node(client, monkeypatch):
    monkeypatch.setattr(client.server, "DOUBTED_SECONDS", DEADLINE)
    with Node(ANSWER) as near, socket.create_server(("127.0.0.1", 0), backlog=0) as far, socket.create_connection(far.getsockname()):
        # The full listen queue keeps the other address from answering.
        monkeypatch.setattr("piko._channel.NEXT_ADDRESS_SECONDS", 10 * DEADLINE)
        way = connector(client, monkeypatch, far.getsockname(), near.server_address)
        way.doubt(near.server_address)
        assert peer_of(way) == near.server_address


@pytest.mark.parametrize("has_terminator", [False, True])
def test_a_silent_node_that_hangs_gets_one_short_chance(client, monkeypatch, has_terminator):
    monkeypatch.setattr(client.server, "DOUBTED_SECONDS", 0.5)
    with Node() as hung, Node(ANSWER) as other:
        if not has_terminator:
            hung.is_awake.clear()
        way = connector(client, monkeypatch, hung.server_address, other.server_address)
        # A recent failure of the other node lets the hung one win the race.
        way.avoid(other.server_address)
        way.doubt(hung.server_address)
        with pytest.raises(client.base.Outage, match="no answer within") as caught:
            peer_of(way)
        assert f"within {client.server.ANSWER_SECONDS} s" not in str(caught.value)
        assert peer_of(way) == other.server_address
        hung.is_awake.set()


def test_the_only_address_gets_the_usual_time(client, monkeypatch):
    monkeypatch.setattr(client.server, "DOUBTED_SECONDS", 0)
    with Node(ANSWER) as node:
        node.is_awake.clear()
        threading.Timer(0.5, node.is_awake.set).start()
        way = connector(client, monkeypatch, node.server_address)
        way.doubt(node.server_address)
        assert peer_of(way) == node.server_address


def test_a_proxy_gets_the_usual_time(client, monkeypatch, peers):
    monkeypatch.setattr(client.server, "DOUBTED_SECONDS", 0)
    proxy = peers.call(ConnectProxy().start())
    with Node(ANSWER) as node:
        node.is_awake.clear()
        threading.Timer(0.5, node.is_awake.set).start()
        way = connector(client, monkeypatch, proxy.address, proxy.address, proxy_url="http://proxy.test:3128")
        way.url = client.server.URL(f"127.0.0.1:{node.server_address[1]}", "the server", "https")
        way.doubt(proxy.address)
        assert peer_of(way) == proxy.address
    peers.call(proxy.stop())


def test_a_broken_proxy_gives_way_to_its_other_address(client, monkeypatch, peers):
    broken = peers.call(ConnectProxy(answers=[b"HTTP/1.1 503 Service Unavailable\r\n\r\n"] * 2).start())
    working = peers.call(ConnectProxy().start())
    with Node(ANSWER) as node:
        way = connector(client, monkeypatch, broken.address, working.address, proxy_url="http://proxy.test:3128")
        way.url = client.server.URL(f"127.0.0.1:{node.server_address[1]}", "the server", "https")
        with pytest.raises(client.base.Outage, match="the proxy answered 503"):
            peer_of(way)
        assert peer_of(way) == working.address
    for proxy in broken, working:
        peers.call(proxy.stop())


def test_a_socks_proxy_is_refused_without_its_password(client, monkeypatch):
    with pytest.raises(ValueError, match="SOCKS proxy needs the Linux agent") as caught:
        connector(client, monkeypatch, ("127.0.0.1", 1), proxy_url="socks5://ada:hunter2@proxy.test")
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize("status, retries", [(401, True), (407, False)])
def test_a_lost_tunnel_does_not_wait_out_an_earlier_refusal(client, monkeypatch, status, retries):
    monkeypatch.setitem(client.listener.LONG_WAITS, 401, 10 * DEADLINE)

    async def run():
        listener = client.listener.Listener(None, "web", types.SimpleNamespace(offer=""))
        old = types.SimpleNamespace(task=asyncio.get_running_loop().create_future())

        async def connect():
            if old.task.done():
                return "connected"
            asyncio.get_running_loop().call_later(0.05, old.task.set_result, None)
            raise client.base.Refused("refused", status)

        listener._connect = connect
        done, _ = await asyncio.wait([asyncio.ensure_future(listener._replace(old))], timeout=DEADLINE if retries else 0.5)
        return bool(done)

    assert asyncio.run(run()) == retries
