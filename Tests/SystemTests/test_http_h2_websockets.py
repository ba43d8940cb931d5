"""WebSockets and TCP streams over HTTP/2 (RFC 8441), frame by frame and through haproxy."""

import base64
import os
import shutil
import socket

import abilities
import pytest
from clusters import endpoints
from peer import agent as agents
from peer import http1, websocket
from peer.http1 import wait_until
from peer.http2 import CANCEL, DATA, END_STREAM, NO_ERROR, PREFACE, PROTOCOL, RESET, SETTINGS, WINDOW, Peer, frame, head, headers, settings
from programs import SLOW, Program, metric
from support.certificates import certificates, port_tls  # noqa: F401
from support.reload import changed, wait_for_generations
from support.services import demo  # noqa: F401

HAPROXY = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")
KEY = base64.b64encode(bytes(16)).decode()


def connect(host, path="/ws", protocol="websocket", *fields):
    return head(host, path, "CONNECT", [(":protocol", protocol), ("sec-websocket-version", "13"), *fields])


def opened(peer, fields):
    number = peer.begin(fields, end=False)
    assert peer.until(lambda: peer.streams[number].status) == 200
    return number


def raw(endpoint):
    return connect("piko.example.com", f"/_piko/v1/tcp/{endpoint}", "piko-raw/1")


def assert_echoes(peer, number, text=b"hello"):
    stream = peer.streams[number]
    stream.body = b""
    peer.send(frame(DATA, 0, number, websocket.encode_frame(2, text, mask=b"mask")))
    assert peer.until(lambda: len(stream.body) >= len(text) + 2 and stream.body) == websocket.encode_frame(2, text)


def test_a_websocket_reaches_its_service_through_any_worker_and_node(clusters, real_agent, demo, endpoint, host):  # noqa: F811
    nodes = clusters.start(2, workers=2)
    real_agent(nodes[0].upstream, "http", endpoint, demo[0])
    wait_until(lambda: endpoint in endpoints(nodes[1], nodes[0].id), 15 * SLOW)
    for node in nodes:
        with Peer(node.proxy) as first, Peer(node.proxy) as second:
            for peer in (first, second):
                numbers = [opened(peer, connect(host)) for _ in range(2)]
                assert peer.seen(SETTINGS)[0].settings[8] == 1
                assert peer.request(head(host)).status == 200
                for number in numbers:
                    assert not {"sec-websocket-accept", "upgrade", "connection"} & set(peer.streams[number].sections[0])
                    assert_echoes(peer, number)


def test_what_the_service_sees_and_what_a_refusal_becomes(node, tunnel, host):
    recorder = agents.Recorder(lambda request: http1.response(int(request.target[1:]), body=b"no"))
    tunnel(node, recorder)
    smuggled = f"GET /201 HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
    with Peer(node.proxy) as peer:
        for path, expected, ends in (("/403", 403, False), ("/200", 502, False), ("/404", 404, True)):
            answer = peer.outcome(peer.begin(connect(host, path), smuggled, end=ends))
            assert (answer.status, answer.body) == (expected, b"no")
        peer.outcome(peer.begin(connect(host, "/400", "websocket", ("sec-websocket-key", KEY)), end=False))
    assert [(one.method, one.target, one.get("upgrade")) for one in recorder.requests] == [
        ("GET", path, "websocket") for path in ("/403", "/200", "/404", "/400")
    ]
    keys = [one.get("sec-websocket-key") for one in recorder.requests]
    assert len(set(keys)) == 4 and keys[-1] == KEY and all(len(base64.b64decode(key)) == 16 for key in keys)


def test_malformed_requests(node, host):
    with Peer(node.proxy) as peer:
        for fields in (
            connect(host, "/", "a, b"),
            connect(host, "/", "a,b"),
            connect(host, "/", "websocket", ("content-length", "1")),
            head(host, "/", "GET", [(":protocol", "websocket")]),
            [one for one in connect(host) if one[0] != ":path"],
        ):
            assert peer.outcome(peer.begin(fields, end=False)).reset == PROTOCOL, fields


def test_tcp_streams_keep_their_half_close(new_node, real_agent, service, endpoint):
    async def answer_at_the_end(stream):
        received = b""
        while data := await stream.read():
            received += data
        await stream.write(received * 100)
        await stream.finish()

    node = new_node(workers=1)
    real_agent(node.upstream, "tcp", endpoint, service(answer_at_the_end).port)
    payload = os.urandom(10_000)
    with Peer(node.proxy, greeting=PREFACE + settings((4, 1 << 24)) + frame(WINDOW, payload=1 << 24)) as peer:
        early = peer.begin(raw(endpoint), payload)
        late = opened(peer, raw(endpoint))
        peer.send(frame(DATA, END_STREAM, late, payload))
        for number in (early, late):
            assert peer.outcome(number).body == payload * 100 and peer.streams[number].reset is None
        framed = opened(peer, connect("piko.example.com", f"/_piko/v1/tcp/{endpoint}"))
        peer.send(frame(DATA, 0, framed, websocket.encode_frame(2, b"x", mask=b"mask") + websocket.encode_frame(8, mask=b"mask")))
        assert peer.outcome(framed).body.startswith(websocket.encode_frame(2, b"x" * 100))
        assert metric(node, "piko_connections_open", port="proxy") == 1
    wait_until(lambda: metric(node, "piko_connections_open", port="proxy") == 0, 10 * SLOW)


def test_a_probe_is_no_connection_of_its_own(new_node):
    node = new_node(workers=1)
    with Peer(node.proxy) as peer:
        for _ in range(2):
            assert peer.outcome(peer.begin(connect("piko.example.com", "/_piko/v1/tcp/_probe", "piko-probe/1"))).status == 200
        assert metric(node, "piko_connections_open", port="proxy") == 1
    wait_until(lambda: metric(node, "piko_connections_open", port="proxy") == 0, 10 * SLOW)


def test_a_stream_ends_when_its_client_leaves_a_service_that_only_writes(new_node, real_agent, service, endpoint):
    async def flood(stream):
        await stream.read()
        while True:
            await stream.write(bytes(65_536))

    node, origin = new_node(workers=1), service(flood)
    real_agent(node.upstream, "tcp", endpoint, origin.port)
    with Peer(node.proxy) as peer:
        number, sent = opened(peer, raw(endpoint)), 0

        def room():
            peer.ping()
            return min(65_535 + sum(one.window_increment for one in peer.seen(WINDOW) if one.stream_id == which) for which in (0, number)) - sent
        # Upload until the windows stay closed.
        while size := min(16_384, next(filter(None, (room() for _ in range(200))), 0)):
            peer.send(frame(DATA, 0, number, bytes(size)))
            sent += size
        peer.send(frame(DATA, END_STREAM, number))
        peer.ping()
    wait_until(lambda: b"stream" not in http1.request(node.admin, target="/debug/connections").body, 10 * SLOW, "the end of the stream", 0.1)


def test_the_service_can_tell_an_end_from_a_cut(new_node, real_agent, endpoint):
    node = new_node(workers=1)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(10 * SLOW)
        real_agent(node.upstream, "tcp", endpoint, f"127.0.0.1:{listener.getsockname()[1]}")

        def begin(peer):
            number = opened(peer, raw(endpoint))
            peer.send(frame(DATA, 0, number, b"1"))
            while True:
                accepted = listener.accept()[0]
                accepted.settimeout(10 * SLOW)
                if accepted.recv(1):
                    return number, accepted
                accepted.close()

        with Peer(node.proxy) as peer:
            number, ended = begin(peer)
            peer.send(frame(DATA, END_STREAM, number, b"last"), frame(RESET, 0, number, NO_ERROR))
            number, reset = begin(peer)
            peer.send(frame(RESET, 0, number, CANCEL))
            number, with_trailers = begin(peer)
            peer.send(headers(number, [("a", "b")]))
            _, lost = begin(peer)
        with ended, ended.makefile("rb") as reader:
            assert reader.read() == b"last"
        for cut in (reset, with_trailers, lost):
            with cut, pytest.raises(ConnectionResetError):
                cut.recv(1)


@pytest.mark.parametrize("transport", ["direct"])
def test_a_websocket_outlives_its_workers_generation(new_node, real_agent, demo, endpoint, host):  # noqa: F811
    node = new_node()
    real_agent(node.upstream, "http", endpoint, demo[0])
    with Peer(node.proxy) as peer:
        number = opened(peer, connect(host))
        changed(node, "new workers")
        assert_echoes(peer, number)
        peer.send(frame(RESET, 0, number, CANCEL))
        peer.until(lambda: peer.closed)
    wait_for_generations(node, 1)


@abilities.PROGRAMS["haproxy"].needed
@pytest.mark.parametrize("words", ["proto h2", "ssl verify none alpn h2 ws h2"], ids=["plain", "tls"])
def test_behind_haproxy(new_node, real_agent, real_forward, demo, certificates, endpoint, host, tmp_path, words):  # noqa: F811
    node = new_node(arguments=port_tls(certificates, "proxy") if "ssl" in words else [])
    real_agent(node.upstream, "http", endpoint, demo[0])
    real_agent(node.upstream, "tcp", f"{endpoint}-raw", demo[1])
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        # haproxy refuses a descriptor whose number is far above maxconn.
        lines = ["global", f"maxconn {100 + listener.fileno()}", "listen clients", "mode http"]
        lines += ["timeout connect 1m", "timeout client 1m", "timeout server 1m"]
        lines += [f"bind fd@{listener.fileno()}", f"server piko 127.0.0.1:{node.proxy[1]} {words}"]
        (tmp_path / "haproxy.cfg").write_text("\n".join(lines) + "\n")
        haproxy = Program([HAPROXY, "-db", "-f", tmp_path / "haproxy.cfg"], name="haproxy", inherits=[listener.fileno()])
    try:
        with http1.Connection(address, 10 * SLOW) as client:
            fields = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", KEY)]
            answer = client.request(target="/ws", host=host, headers=fields)
            assert answer.status == 101 and answer.all("sec-websocket-accept") == [websocket.accept_key(KEY.encode()).decode()]
            client.send(websocket.encode_frame(2, b"hello", mask=b"mask"))
            assert client.read_exactly(7) == websocket.encode_frame(2, b"hello")
        with http1.Connection(real_forward(address, f"{endpoint}-raw").address, 10 * SLOW) as client:
            for size in (1, 100_000, 100_000, 100_000):
                client.send(payload := os.urandom(size))
                assert client.read_exactly(size) == payload
        assert metric(node, "piko_http2_streams_total") >= 2
    finally:
        haproxy.kill()
