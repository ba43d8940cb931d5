"""gRPC from end to end, with grpcio and grpclib as clients and services."""
# ruff: noqa: F811

import os
import signal
import statistics
import subprocess
import time

import pytest

from clusters import endpoints
from peer.http1 import request, wait_until
from peer.http2 import CANCEL, DATA, END_STREAM, GRPC, RESET, Peer, frame, head, message
from programs import BIN, SLOW, metric, scaled
from support.certificates import certificates, port_tls  # noqa: F401
from support.grpc_calls import call, status, tool  # noqa: F401
from support.reload import changed, wait_for_generations
from support.tokens import SECRET, token


def begin_stream(peer, host, first, *fields):
    number = peer.begin(call(host, "stream_stream", *fields), message(first), end=False)
    peer.until(lambda: peer.streams[number].body == message(first))
    return number


@pytest.mark.timeout(600)
@pytest.mark.parametrize("count, secure", [(1, False), (3, True), *(pytest.param(*row, marks=pytest.mark.soak) for row in [(1, True), (3, False)])])
def test_all_kinds_of_calls(clusters, real_agent, tool, certificates, count, secure):
    authority = certificates / "authority.pem"
    flags = [*port_tls(certificates, "proxy", "upstream"), "--proxy.tls.client.root-cas", authority] if secure else []
    nodes = clusters.start(count, workers=2, arguments=["--proxy.access-log.disable", *flags])
    scheme = "https" if secure else "http"
    for library, node in (("grpcio", nodes[-1]), ("grpclib", nodes[count // 2])):
        port = tool("serve", library, *(["--certificate", certificates / "server"] if secure else [])).port
        trust = ["--connect.tls.root-cas", authority, "--tls.root-cas", authority] if secure else []
        real_agent(f"{scheme}://127.0.0.1:{node.upstream[1]}", "http", library, f"{scheme}://127.0.0.1:{port}", "--access-log.disable", *trust)
        wait_until(lambda: library in endpoints(nodes[0], node.id), 15 * SLOW)
    calls = scaled(5_000, 200)
    for library, other in (("grpcio", "grpclib"), ("grpclib", "grpcio")):
        trust = ["--authority", authority] if secure else []
        client = tool("call", library, "--port", nodes[0].proxy[1], "--endpoint", other, "--calls", calls, *trust)
        assert client.wait(280) == 0 and int(client.output) == calls, client.tail()


def test_cancellation_deadline_and_a_service_that_dies(node, real_agent, tool, endpoint, host):
    service = tool("serve", "grpclib")
    real_agent(node.upstream, "http", endpoint, service.port)
    with Peer(node.proxy) as peer:
        delays = []
        for count in range(1, 6):
            peer.send(frame(RESET, 0, begin_stream(peer, host, b"wait"), CANCEL))
            sent = time.monotonic()
            wait_until(lambda: service.output.count("\n") > count, 10 * SLOW)
            delays.append(float(service.output.split()[count]) - sent)
        assert statistics.median(delays) < scaled(0.1, 0.9 * SLOW)
        assert status(peer.request(call(host, "unary_stream", ("grpc-timeout", "200m")), message(b"wait"))) == 4
        failed = peer.request(call(host), message(b"fail"))
        assert status(failed) == 5 and len(failed.sections) == 1 and failed.get("content-length") is None
        assert node.wait_log("^request$", grpc_status=5, **{"endpoint-id": endpoint})["request"]["proto"] == "HTTP/2.0"
        number = begin_stream(peer, host, b"hello")
        service.kill()
        assert status(peer.outcome(number)) == 14
        down = peer.request(call(host), message(b""))
        assert status(down) == 14 and "connect to its service" in down.get("grpc-message")


@pytest.mark.timeout(900)
def test_calls_outlive_silence_reloads_and_upgrades(new_node, real_agent, tool, endpoint, host, tmp_path):
    times = [f"--proxy.{key}={2 * SLOW:g}s" for key in ("timeout", "http.read-timeout", "http.write-timeout", "http.idle-timeout")]
    node = new_node(arguments=["--proxy.access-log.disable", *times])
    real_agent(node.upstream, "http", endpoint, tool("serve", "grpcio").port, "--access-log.disable", "--timeout", f"{2 * SLOW:g}s")
    client = tool("call", "grpcio", "--port", node.proxy[1], "--endpoint", endpoint, "--until", tmp_path / "stop")
    with Peer(node.proxy) as peer:
        unanswered = peer.begin(call(host, "stream_unary"), message(b"one"), end=False)
        answered = begin_stream(peer, host, b"one")
        silent_until = time.monotonic() + scaled(600, 4.5)
        for change in ("reload", "new workers", "upgrade", None):
            before = metric(node, "piko_http2_streams_total")
            wait_until(lambda: metric(node, "piko_http2_streams_total") > before + 20, 30 * SLOW, client.tail, every=0.1)
            if change:
                changed(node, change)
        (tmp_path / "stop").touch()
        assert client.wait() == 0, client.tail()
        # The silence itself is under test.
        time.sleep(max(0, silent_until - time.monotonic()))
        peer.send(*(frame(DATA, END_STREAM, number, message(b"two")) for number in (unanswered, answered)))
        assert status(peer.outcome(answered)) == 0 and peer.streams[answered].body == message(b"one") + message(b"two")
        assert status(peer.outcome(unanswered)) == 0 and peer.streams[unanswered].body == message(b"onetwo")
        peer.until(lambda: peer.closed)
    wait_for_generations(node, 1)


def test_our_errors_are_grpc_statuses(new_node, real_agent, tool, endpoint, host):
    node = new_node(arguments=["--proxy.auth.hmac-secret-key", SECRET])
    real_agent(node.upstream, "http", endpoint, tool("serve", "grpclib").port)

    def bearer(**claims):
        return ("authorization", f"Bearer {token(**claims)}")
    limited = bearer(sub="one", piko={"limits": {"max_streams": 1}})
    with Peer(node.proxy) as peer:
        begin_stream(peer, host, b"hello", limited)
        for name, fields, expected in [
            (host, [], 16), (host, [bearer(seconds=-600)], 16), (host, [bearer(endpoints=["other"])], 7), (host, [limited], 8),
            ("nobody.example.com", [bearer()], 14),
        ]:
            answer = peer.request(call(name, "unary_unary", *fields), message(b"x"))
            assert status(answer) == expected and len(answer.sections) == 1 and answer.get("grpc-message").startswith("piko: "), answer
            node.wait_log("^request$", grpc_status=expected)


def test_agents_without_grpc(clusters, tunnel, real_agent, tool, endpoint, host):
    nodes = clusters.start(2)
    old = tunnel(nodes[1])
    wait_until(lambda: endpoint in endpoints(nodes[0], nodes[1].id), 15 * SLOW)
    with Peer(nodes[0].proxy) as far, Peer(nodes[1].proxy) as near:
        for peer in (far, near):
            answer = peer.request(call(host), message(b"x"))
            assert status(answer) == 14 and "can carry gRPC" in answer.get("grpc-message")
            assert peer.request(head(host, "/", "POST", [("content-type", "application/grpc-web+proto")]), b"x").body == b"hello"
        assert request(nodes[0].proxy, "POST", headers=GRPC[:1], host=host).body == b"hello"
        port = tool("serve", "grpclib").port
        for node in nodes:
            real_agent(node.upstream, "http", endpoint, port)
            wait_until(lambda: endpoint in endpoints(nodes[1], nodes[0].id), 15 * SLOW)
            assert [status(peer.request(call(host), message(b"x"))) for peer in (far, near) * 4] == [0] * 8
    assert len(old.handler.requests) == 3


@pytest.mark.parametrize("transport", ["direct"])
def test_health_checks_and_diagnosis(node, real_agent, tool, endpoint):
    port = tool("serve", "grpcio").port
    real_agent(node.upstream, "http", endpoint, port, "--health.grpc").wait_log("service is healthy")
    down = real_agent(node.upstream, "http", endpoint, port, "--health.grpc", "--health.grpc-service", "down")
    assert "not serving" in down.wait_log("service is not healthy")["err"]
    for address in (str(port), f"h2c://127.0.0.1:{port}"):
        words = [BIN / "piko", "agent", "diagnose", "http", endpoint, address, "--connect.url", node.upstream_url]
        assert "speaks HTTP/2" in subprocess.run(words, capture_output=True, text=True, timeout=60).stdout


def test_a_worker_that_hears_of_the_deadline_late_still_names_it(new_node, real_agent, tool, endpoint, host):
    node, service = new_node(workers=1), tool("serve", "grpclib")
    agent = real_agent(node.upstream, "http", endpoint, service.port)
    (worker,) = node.workers()
    with Peer(node.proxy) as peer:
        number = peer.begin(call(host, "unary_stream", ("grpc-timeout", "2S")), message(b"wait"))
        assert status(peer.request(call(host), message(b"fail"))) == 5
        os.kill(worker, signal.SIGSTOP)
        try:
            wait_until(lambda: len(agent.logged("^request$")) == 2, 10 * SLOW, agent.tail)
        finally:
            os.kill(worker, signal.SIGCONT)
        assert status(peer.outcome(number)) == 4
