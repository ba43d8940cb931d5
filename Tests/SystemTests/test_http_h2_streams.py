"""Many streams on one HTTP/2 connection: quiet ones are cheap, and busy ones share the memory of a hundred."""

import hpack
import pytest
from peer.http2 import ACK, CANCEL, DATA, GOAWAY, PREFACE, REFUSED, RESET, SETTINGS, WINDOW, Peer, frame, head, headers, message, settings
from programs import SLOW, metric
from support.grpc_calls import call, status, tool  # noqa: F401
from support.http2_gateway import GET, HOST, WAIT, gateway, reached  # noqa: F401
from support.services import demo  # noqa: F401


@pytest.fixture
def transport():
    return "direct"


def announced(peer):
    """The last SETTINGS_MAX_CONCURRENT_STREAMS."""
    return next((one.settings[3] for one in reversed(peer.seen(SETTINGS)) if 3 in one.settings), 0)


def make_room_for_150(peer):
    """Raises the limit with quiet calls, and ends them. The lower limit binds only after the peer has acknowledged it."""
    numbers = range(1, 101, 2)
    peer.last = numbers[-1]
    peer.send(*(headers(number, call(HOST, "stream_stream"), end=False) for number in numbers))
    peer.until(lambda: announced(peer) == 150)
    peer.send(*(frame(RESET, 0, number, CANCEL) for number in numbers))
    peer.until(lambda: announced(peer) == 100)


@pytest.mark.parametrize("transport", ["mux", "direct"])
def test_a_call_passes_500_watches(new_node, real_agent, tool, endpoint, host):  # noqa: F811
    node = new_node(arguments=["--proxy.access-log.disable"])
    real_agent(node.upstream, "http", endpoint, tool("serve", "grpcio").port, "--access-log.disable")
    with Peer(node.proxy, timeout=30 * SLOW) as peer:
        watches = []
        while len(watches) < 500:
            peer.until(lambda: announced(peer) > len(watches))
            watches.append(peer.streams[peer.begin(call(host, "stream_stream"), message(b"x"), end=False)])
        for watch in watches:
            peer.until(lambda watch=watch: watch.body or watch.ended)
        assert status(peer.request(call(host), message(b"x"))) == 0
        assert not any(watch.ended for watch in watches) and announced(peer) > 500
        assert not reached(node, "streams")


def test_a_full_connection_is_counted(gateway):  # noqa: F811
    node = gateway("--proxy.http2.max-streams", "3")
    with Peer(node.proxy) as peer:
        for expected in (0, 0, 1):
            peer.begin(WAIT)
            peer.ping()
            assert reached(node, "streams") == expected
    assert "max_streams" in node.wait_log("reached a limit")["reason"]


def test_ordinary_requests_raise_no_limit(gateway):  # noqa: F811
    node = gateway()
    with Peer(node.proxy) as peer:
        numbers = [peer.begin(WAIT) for _ in range(101)]
        assert peer.outcome(numbers[-1]).reset == REFUSED and len(peer.seen(RESET)) == 1 and announced(peer) == 100
        # A browser that leaves a page cancels requests and sends new ones at once.
        peer.send(frame(RESET, 0, 1, CANCEL), headers(203, GET))
        assert peer.outcome(203).status == 200
    with Peer(node.proxy) as peer:
        make_room_for_150(peer)
        for _ in range(100):
            peer.begin(WAIT)
        assert peer.request(GET).status == 200
        peer.send(frame(SETTINGS, ACK) * 3)
        assert peer.request(GET).reset == REFUSED


def test_the_limit_falls_while_calls_are_not_read(new_node, real_agent, tool, endpoint, host):  # noqa: F811
    node = new_node(arguments=["--proxy.access-log.disable"])
    real_agent(node.upstream, "http", endpoint, tool("serve", "grpcio").port, "--access-log.disable")
    with Peer(node.proxy, greeting=PREFACE + settings((4, 0)), timeout=30 * SLOW) as peer:
        numbers = [peer.begin(call(host, "stream_stream"), end=False) for _ in range(50)]
        peer.until(lambda: announced(peer) == 150)
        for number in numbers:
            peer.send(frame(DATA, 0, number, message(bytes(10_000))) * 2)
        peer.until(lambda: announced(peer) == 100)
        peer.send(frame(WINDOW, payload=1 << 24), settings((4, 1 << 20)))
        peer.until(lambda: announced(peer) == 150)


def test_stalled_uploads_share_one_window(gateway):  # noqa: F811
    """Content that follows an unanswered CONNECT stays in the connection."""
    node = gateway()
    upgrade = head(HOST, "/slow/60000", "CONNECT", [(":protocol", "example")])
    with Peer(node.proxy) as peer:
        make_room_for_150(peer)
        sent = 0
        while 65_535 + sum(one.window_increment for one in peer.seen(WINDOW) if one.stream_id == 0) - sent >= 60_000:
            number = peer.begin(upgrade, end=False)
            peer.send(frame(DATA, 0, number, bytes(15_000)) * 4)
            peer.ping()
            sent += 60_000
            assert sent < 8 << 20
        assert sent > 100 * 65_535 and reached(node, "window") == 1
        assert peer.request(GET).status == 200
        count = len(peer.seen(WINDOW))
        peer.send(*(frame(RESET, 0, number, CANCEL) for number in range(101, 200, 2)))
        peer.until(lambda: len(peer.seen(WINDOW)) > count)
        assert not peer.seen(GOAWAY)


def test_open_streams_share_the_memory_for_headers(gateway):  # noqa: F811
    node = gateway("--proxy.http2.max-header-bytes", "2048")
    encoder = hpack.Encoder()
    with Peer(node.proxy) as peer:
        make_room_for_150(peer)
        numbers = [peer.begin(encoder.encode([*WAIT, ("a", "x" * 1_800)])) for _ in range(110)]
        assert peer.outcome(numbers[-1]).reset == REFUSED and peer.streams[numbers[99]].reset is None
        assert reached(node, "header_list") > 0
        peer.send(frame(RESET, 0, numbers[0], CANCEL))
        assert peer.request(GET).status == 200
    assert metric(node, "piko_http2_protocol_errors_total") == 0
