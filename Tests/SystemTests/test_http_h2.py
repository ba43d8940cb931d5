"""HTTP/2 from clients and to services: what arrives at the other end, real programs, and the ends of connections."""

import filecmp
import os
import signal
import socket
import struct
import subprocess
import time

import hpack
import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from peer.http2 import (ACK, CALM, DATA, END_STREAM, GOAWAY, GRPC, HEADERS, HTTP_1_1, INTERNAL, LARGEST, NO_ERROR, PING, PREFACE, PROTOCOL,
                        REFUSED, RESET, WINDOW, Peer, frame, head, headers, settings)
from programs import BIN, HEAVY, SLOW, Program, metric, resident_bytes, scaled
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.ports import listening_port
from support.reload import changed, wait_for_generations
from support.services import demo  # noqa: F401

OK = [(":status", "200")]


def run(*words):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, check=True, timeout=300).stdout


def test_requests_reach_http1_services(node, tunnel, host):
    requests = tunnel(node).handler.requests
    with Peer(node.proxy) as peer:
        assert peer.request(head(host, "/a?b", fields=[("cookie", "a=1"), ("x", "y"), ("cookie", "b=2")])).body == b"hello"
        assert (requests[0].target, requests[0].all("cookie"), requests[0].get("host")) == ("/a?b", ["a=1; b=2"], host)
        assert requests[0].get("x-forwarded-for") == "127.0.0.1" and not requests[0].has("content-length")
        assert peer.request(head(host, method="POST")).status == 200 and requests[1].get("content-length") == "0"
        number = peer.begin(head(host, method="PUT"), b"body", end=False)
        peer.send(headers(number, [("checksum", "1")]))
        assert peer.outcome(number).status == 200 and (requests[2].body, requests[2].trailer("checksum")) == (b"body", "1")
        assert peer.request(head("nobody.example.com")).get("x-piko-cause") == "no_agent"


def test_responses_of_http1_services(node, tunnel, host):
    answers = {
        "/trailers": b"HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\nSum: 1\r\n\r\n",
        "/close": b"HTTP/1.0 200 OK\r\nKeep-Alive: 5\r\nLarge: " + b"x" * 40_000 + b"\r\n\r\nab",
        "/cut": b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 5\r\n\r\n",
    }

    async def serve(stream):
        await stream.write(answers[(await http1.read_message(stream)).target])
        await stream.finish()
    tunnel(node, serve)
    with Peer(node.proxy) as peer:
        closed = peer.request(head(host, "/close"))
        assert closed.body == b"ab" and closed.sections == [{":status": "200", "large": "x" * 40_000}]
        assert peer.request(head(host, "/cut")).reset == INTERNAL
        described = peer.request(head(host, "/cut", "HEAD"))
        assert described.ended and described.get("content-length") == "5"
        assert peer.request(head(host, "/trailers")).sections == [{":status": "103"}, {":status": "200"}, {"sum": "1"}]


def test_negotiation(new_node, certificates):  # noqa: F811
    context = client_context(certificates)
    context.set_alpn_protocols(["http/1.1", "h2"])
    flags = port_tls(certificates, "proxy", "upstream")
    on, off = new_node(workers=1, arguments=flags), new_node(workers=1, arguments=[*flags, "--proxy.http2.disable"])
    for address, expected in ((on.proxy, "h2"), (on.upstream, "http/1.1"), (off.proxy, "http/1.1")):
        with SecureConnection(address, context) as client:
            assert client.socket.selected_alpn_protocol() == expected
            client.send(PREFACE + settings())
            assert (client.read_exactly(5) == b"HTTP/") == (expected != "h2")
    with http1.Connection(new_node(workers=1, arguments=["--proxy.http2.disable"]).proxy) as client:
        client.send(PREFACE)
        assert client.read_response().status == 505


def test_alpn_h2_admits_no_http1(new_node, certificates):  # noqa: F811
    context = client_context(certificates)
    context.set_alpn_protocols(["h2"])
    node = new_node(workers=1, arguments=port_tls(certificates, "proxy"))
    for greeting in (b"GET / HTTP/1.1\r\nHost: a.example.com\r\n\r\n", b"POST / HTTP/1.1\r\nHost: a\r\n\r\n", b"x"):
        with Peer(node.proxy, greeting=greeting, tls=context) as peer:
            peer.until(lambda: peer.closed)
            assert [one.error_code for one in peer.seen(GOAWAY)] == [PROTOCOL]


def test_the_preface_must_come_first(node):
    with http1.Connection(node.proxy) as client:
        assert client.request(host="nobody.example.com").status == 502
        client.send(PREFACE)
        assert client.read_response().status == 505


@pytest.mark.parametrize("change", ["new workers", "end"])
def test_goaway_loses_no_request(new_node, real_agent, demo, endpoint, host, change):  # noqa: F811
    node = new_node()
    real_agent(node.upstream, "http", endpoint, demo[0])
    with Peer(node.proxy) as peer:
        running = peer.begin(head(host, "/echo", "POST"), b"a", end=False)
        peer.until(lambda: peer.streams[running].body)
        assert metric(node, "piko_connections_open", port="proxy") >= 1
        node.send_signal(signal.SIGTERM) if change == "end" else changed(node, change)
        ping = peer.until(lambda: peer.seen(PING))[0]
        late = peer.begin(head(host))
        peer.send(frame(PING, ACK, 0, ping.opaque_data), frame(DATA, END_STREAM, running, b"b"))
        peer.until(lambda: peer.closed)
        first, last = [one.last_stream_id for one in peer.seen(GOAWAY)]
        assert first == LARGEST and peer.streams[running].body == b"ab" and peer.streams[running].ended
        assert peer.streams[late].ended == (last == late)
    if change == "end":
        assert node.wait() == 0
    else:
        wait_for_generations(node, 1)
        wait_until(lambda: metric(node, "piko_connections_open", port="proxy") == 0, 10 * SLOW)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("secure", [False, True])
def test_real_programs(new_node, real_agent, demo, certificates, tmp_path, secure):  # noqa: F811
    """curl, nghttp and h2load against an HTTP/1.1 service and nghttpd, with a large body both ways."""
    keys = [certificates / "server.key", certificates / "server.pem"] if secure else ["--no-tls"]
    (tmp_path / "small").write_text("small")
    with open(tmp_path / "large", "wb") as file:
        file.writelines(os.urandom(1 << 20) for _ in range(scaled(1024, 24)))
    origin = Program(["/usr/sbin/nghttpd", "--address=127.0.0.1", "--echo-upload", "-d", tmp_path, 0, *keys])
    try:
        port = wait_until(lambda: listening_port(origin.pid), 10 * SLOW, origin.tail)
        node = new_node(arguments=["--proxy.access-log.disable", *(port_tls(certificates, "proxy") if secure else [])])
        address = [f"https://127.0.0.1:{port}", "--tls.root-cas", certificates / "authority.pem"] if secure else [f"h2c://127.0.0.1:{port}"]
        url = f"http{'s' * secure}://127.0.0.1:{node.proxy[1]}"
        for name, words in (("one", [demo[0]]), ("two", address)):
            # On a busy machine, 200 handshakes with the service take longer than the default timeout.
            processes = [real_agent(node.upstream, "http", name, *words, "--timeout", "2m", "--access-log.disable").pid, *node.workers()]
            route = ["-H", f"x-piko-endpoint: {name}"]
            assert "small" in run("nghttp", *route, f"{url}/small")
            assert "600 2xx" in run("h2load", *route, "-n600", "-c2", "-m100", f"{url}/small")
            before, sizes = sum(map(resident_bytes, processes)), []
            curl = Program(["curl", "-sSk", "--noproxy", "*", "--http2" if secure else "--http2-prior-knowledge", *route,
                            "-w", "%{http_version}", "-T", tmp_path / "large", "-o", tmp_path / "echo", f"{url}/echo"])
            wait_until(lambda: sizes.append(sum(map(resident_bytes, processes))) or curl.process.poll() is not None, 280, every=0.05)
            assert curl.stop() == 0 and curl.output == "2", curl.tail()
            assert filecmp.cmp(tmp_path / "large", tmp_path / "echo", shallow=False)
            assert max(sizes) - before < HEAVY * (64 << 20)
    finally:
        origin.kill()
        for name in ("large", "echo"):
            (tmp_path / name).unlink(missing_ok=True)


@pytest.fixture
def scripted(node, real_agent, endpoint):
    """Accepts the agent's next connection, for a service that the test plays by hand."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(20)
        real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{listener.getsockname()[1]}")

        def accept():
            while True:
                accepted = listener.accept()[0]
                if accepted.recv(1, socket.MSG_PEEK):
                    return accepted
                accepted.close()
        yield accept


def test_unprocessed_streams_are_sent_again(node, scripted, host):
    with Peer(node.proxy) as client:
        number = client.begin(head(host, method="POST", fields=GRPC), b"once", end=False)
        with Peer(accepted=scripted()) as first:
            first.until(lambda: first.streams[1].body)
            assert first.streams[1].get("te") == "trailers" and first.streams[1].get("x-piko-transport") is None
            first.send(frame(RESET, 0, 1, REFUSED))
            first.until(lambda: first.streams[3].body)
            first.send(frame(GOAWAY, payload=struct.pack(">II", 1, NO_ERROR)))
            with Peer(accepted=scripted()) as second:
                assert second.until(lambda: second.streams[1].body) == b"once"
                second.send(headers(1, OK + GRPC[:1], end=False), headers(1, [("grpc-status", "0")]), frame(RESET, 0, 1, NO_ERROR))
                assert client.outcome(number).get("grpc-status") == "0"


def test_what_a_service_does_wrong_becomes_a_status(node, scripted, host):
    answers = [
        (lambda stream: frame(RESET, 0, stream, CALM), "8"),
        (lambda stream: headers(stream, OK + GRPC[:1], end=False) + frame(RESET, 0, stream, INTERNAL), "13"),
        (lambda stream: headers(stream, [(":status", "404")]), "12"),
        (lambda stream: headers(stream, [(":status", "429")]), "14"),
        (lambda stream: headers(stream, [(":status", "501")]), "2"),
        (lambda stream: headers(stream, OK + GRPC[:1], end=False) + headers(stream, [("grpc-status", "0"), ("a", "x" * 20_000)]), "8"),
        (lambda stream: headers(stream, OK + [("a", "b\r\nc: d")]), "14"),
    ]
    with Peer(node.proxy) as client:
        number = client.begin(head(host, method="POST", fields=GRPC), b"x")
        with Peer(accepted=scripted()) as service:
            for answer, expected in answers:
                service.outcome(number)
                service.send(answer(number))
                assert client.outcome(number).get("grpc-status") == expected
                number = client.begin(head(host, method="POST", fields=GRPC), b"x")
            service.outcome(number)
            service.send(frame(RESET, 0, number, HTTP_1_1))
            with scripted() as plain:
                assert plain.recv(5) == b"POST "


def test_metadata_loses_its_padding_and_is_never_indexed(node, scripted, host):
    def is_never_indexed(peer, name):
        return not next(one for one in hpack.Decoder().decode(peer.seen(HEADERS)[0].data) if one[0] == name).indexable

    with Peer(node.proxy) as client:
        number = client.begin(head(host, method="POST", fields=[("authorization", "Bearer "), *GRPC, ("user", " Ann B ")]), b"x")
        with Peer(accepted=scripted()) as service:
            assert [service.outcome(1).get(name) for name in ("authorization", "user")] == ["Bearer", "Ann B"]
            service.send(headers(1, [*OK, GRPC[0], ("grpc-status", "0"), ("secret", "x")]))
            assert client.outcome(number).get("grpc-status") == "0"
            assert all(is_never_indexed(*one) for one in ((service, "authorization"), (service, "user"), (client, "secret")))


def test_a_large_refused_upload_is_sent_again(node, scripted, host):
    body = os.urandom(200_000)
    with http1.Connection(node.proxy) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/grpc\r\nContent-Length: 200000\r\n\r\n".encode() + body)
        with Peer(accepted=scripted(), greeting=settings((4, 1 << 20)) + frame(WINDOW, payload=1 << 20)) as service:
            service.outcome(1)
            service.send(frame(RESET, 0, 1, REFUSED))
            assert service.outcome(3).body == body


@pytest.mark.parametrize("value", ["x" * 9_000, "ä"], ids=["long", "not ASCII"])
def test_odd_requests_share_no_connection(node, scripted, host, value):
    with Peer(node.proxy) as client:
        ordinary = client.begin(head(host, method="POST", fields=GRPC), b"x")
        with Peer(accepted=scripted()) as shared:
            odd = client.begin(head(host, method="POST", fields=[*GRPC, ("a", value)]), b"x")
            with Peer(accepted=scripted()) as own:
                assert own.outcome(1).get("a") == value
            assert client.outcome(odd).get("grpc-status") == "14" and shared.outcome(1).ended
            shared.send(headers(1, [*OK, GRPC[0], ("grpc-status", "0")]))
            assert client.outcome(ordinary).get("grpc-status") == "0"


def test_a_silent_connection_is_given_up(node, scripted, host):
    with Peer(node.proxy) as client:
        number = client.begin(head(host, method="POST", fields=[*GRPC, ("grpc-timeout", "2S")]), b"x")
        with Peer(accepted=scripted()) as service:
            assert client.outcome(number).get("grpc-status") == "4"
            service.until(lambda: service.closed)


def test_the_content_type_alone_lifts_no_limit(new_node, real_agent, demo, endpoint, host):  # noqa: F811
    node = new_node(arguments=["--proxy.http.read-timeout", "1s", "--proxy.http2.max-streams", "1"])
    real_agent(node.upstream, "http", endpoint, demo[0])
    with http1.Connection(node.proxy) as client:
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/grpc\r\nContent-Length: 9\r\n\r\nx")
        assert client.read_response().status == 408
    with Peer(node.proxy) as peer:
        # An endless response that is not gRPC must free its slot.
        assert [peer.request(head(host, "/events", "POST", GRPC)).get("grpc-status") for _ in range(2)] == ["2", "2"]


@pytest.mark.parametrize("transport", ["direct"])
def test_a_slow_reader_gets_the_end_after_goaway(new_node, real_agent, demo, endpoint, host):  # noqa: F811
    node = new_node()
    real_agent(node.upstream, "http", endpoint, demo[0])
    with Peer(node.proxy, greeting=PREFACE + settings((4, 1 << 20)) + frame(WINDOW, payload=1 << 20)) as peer:
        stream = peer.streams[peer.begin(head(host, "/bytes/400000"))]
        peer.until(lambda: stream.status)
        changed(node, "new workers")
        # Slower than a closed socket lingers.
        peer.until(lambda: stream.ended or time.sleep(0.35) or peer.send(frame(WINDOW, payload=1)))
        assert len(stream.body) == 400_000


def test_a_service_without_http2(node, real_agent, service, endpoint, host):
    async def serve(stream):
        try:
            await agents.Recorder()(stream)
        except http1.BadMessage:
            await stream.write(http1.response(505))
    port = service(serve).port
    real_agent(node.upstream, "http", endpoint, port)
    assert http1.request(node.proxy, "POST", headers=GRPC[:1], body=b"x", host=host).body == b"hello"
    forced = real_agent(node.upstream, "http", f"x{endpoint}", port, "--http-version", "2")
    assert http1.request(node.proxy, host=f"x{host}").status == 502
    assert "does not speak HTTP/2" in forced.wait_log("service unreachable")["err"]


@pytest.mark.parametrize("keys, words", [
    ("addr: 'h2c://localhost:1', http_version: 1.1", "contradicts"), ("addr: 1, http_version: 3", "http_version"),
    ("addr: 1, protocol: tcp, http_version: 2", "http listener"), ("addr: 1, health: {grpc: true, path: /}", "not both"),
    ("addr: 1, health: {grpc_service: a}", "also set health.grpc"),
])
def test_wrong_keys(tmp_path, keys, words):
    (tmp_path / "agent.yaml").write_text(f"listeners:\n- {{endpoint_id: a, {keys}}}\n")
    done = subprocess.run([BIN / "piko", "agent", "check", "--config.path", tmp_path / "agent.yaml"], capture_output=True, text=True)
    assert done.returncode != 0 and words in done.stderr, done
