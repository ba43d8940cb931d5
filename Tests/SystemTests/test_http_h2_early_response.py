"""An HTTP/2 client gets a response that comes before the end of its upload."""

import itertools
import subprocess
import time

import pytest
from peer import http1
from peer.http2 import DATA, END_STREAM, GRPC, NO_ERROR, PING, WINDOW, Peer, frame, head
from programs import SLOW, metric
from support.certificates import certificates, port_tls  # noqa: F401

POST = head("nobody.example.com", method="POST")


def upload(peer, number, size):
    """Sends as fast as the stream's window allows."""
    for sent in range(0, size, 16_384):
        peer.until(lambda sent=sent: 65_535 + sum(one.window_increment for one in peer.seen(WINDOW) if one.stream_id == number) > sent + 16_384)
        peer.send(frame(DATA, 0, number, bytes(16_384)))


def test_the_rest_of_the_upload_is_discarded(new_node):
    node = new_node(workers=1, arguments=["--proxy.http2.max-streams", "1", "--proxy.http2.max-header-bytes", "1024"])
    with Peer(node.proxy) as peer:
        for fields, expected in ((POST, 502), ([*POST, ("content-length", str(1 << 21))], 502), ([*POST, ("a", "x" * 2_000)], 431)):
            number = peer.begin(fields, end=False)
            assert peer.outcome(number).status == expected
            upload(peer, number, 1 << 21)
            pings = len(peer.seen(PING))
            peer.send(frame(DATA, END_STREAM, number))
            peer.until(lambda pings=pings: len(peer.seen(PING)) > pings)
            assert peer.streams[number].reset is None
        call = peer.streams[peer.begin([*POST, *GRPC], end=False)]
        peer.until(lambda: call.reset is not None)
        assert (call.get("grpc-status"), call.reset) == ("14", NO_ERROR)


@pytest.mark.soak
def test_discarding_ends(new_node):
    node = new_node(workers=1)
    with Peer(node.proxy) as peer:
        silent, endless = peer.begin(POST, end=False), peer.begin(POST, end=False)
        start = time.monotonic()
        for second in itertools.takewhile(lambda _: peer.streams[endless].reset is None, range(60)):
            assert second != 20 or peer.streams[silent].reset == NO_ERROR
            peer.send(frame(DATA, 0, endless, b"x"))
            time.sleep(1)  # the sender's pace
            peer.ping()
        assert peer.streams[endless].reset == NO_ERROR and time.monotonic() - start > 29
        assert metric(node, "piko_http2_limits_reached_total", limit="time") == 1


def test_curl_shows_the_status(new_node, real_agent, service, certificates, tmp_path):  # noqa: F811
    async def refuse(stream):
        await stream.read()
        await stream.write(http1.response(413))
        while await stream.read():
            pass

    node = new_node(arguments=port_tls(certificates, "proxy"))
    port = service(refuse).port
    real_agent(node.upstream, "http", "locked", port, "--basic-auth", "alice:example")
    real_agent(node.upstream, "http", "small", port)
    with open(tmp_path / "body", "wb") as file:
        file.truncate(40_000_000)
    for name, expected in (("nobody", 502), ("locked", 401), ("small", 413)):
        words = ["curl", "-sSk", "--noproxy", "*", "-o", "/dev/null", "-w", "%{http_version} %{http_code}", "-H", f"x-piko-endpoint: {name}"]
        words += ["--data-binary", f"@{tmp_path / 'body'}", f"https://127.0.0.1:{node.proxy[1]}/"]
        done = subprocess.run(words, capture_output=True, text=True, timeout=30 * SLOW)
        assert (done.stdout, done.returncode) == (f"2 {expected}", 0), done
