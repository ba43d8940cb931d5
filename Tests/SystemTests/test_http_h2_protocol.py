"""RFC 9113 and RFC 7541 on the proxy port, by section and frame by frame, and every limit with its metric."""
# ruff: noqa: F811

import hpack
import pytest

from peer.http1 import wait_until
from peer.http2 import (ACK, CALM, CANCEL, CLOSED, COMPRESSION, CONTINUATION, DATA, END_HEADERS, END_STREAM, FLOW_CONTROL, FRAME_SIZE, GOAWAY,
                        HEADERS, LARGEST, PADDED, PING, PREFACE, PRIORITISED, PRIORITY, PROTOCOL, PUSH, REFUSED, RESET, SETTINGS, WINDOW, Peer,
                        block, frame, head, headers, settings)
from programs import SLOW, metric
from support.http2_gateway import GET, HOST, POST, WAIT, gateway, reached  # noqa: F401
from support.services import demo  # noqa: F401

OPEN, HALF_CLOSED = headers(1, POST, end=False), headers(1, WAIT)
BEGUN = frame(HEADERS, END_STREAM, 1, block(GET))


@pytest.fixture
def transport():
    return "direct"


def replaced(name, value):
    return [(key, value if key == name else old) for key, old in GET if key != name or value is not None]


def get(*fields):
    return headers(1, [*GET, *fields])


CONNECTION_ERRORS = {
    "4.2 frame too large": (OPEN + frame(DATA, 0, 1, bytes(16385)), FRAME_SIZE),
    "4.3 other frame in a field block": (BEGUN + frame(PING, payload=bytes(8)), PROTOCOL),
    "4.3 other stream in a field block": (BEGUN + frame(CONTINUATION, END_HEADERS, 3), PROTOCOL),
    "5.1 DATA when idle": (frame(DATA, 0, 1, b"x"), PROTOCOL),
    "5.1 RST_STREAM when idle": (frame(RESET, 0, 1, CANCEL), PROTOCOL),
    "5.1 WINDOW_UPDATE when idle": (frame(WINDOW, 0, 1, 1), PROTOCOL),
    "5.1 HEADERS when closed": (OPEN + frame(RESET, 0, 1, CANCEL) + get(), CLOSED),
    "5.1.1 even stream": (headers(2, GET), PROTOCOL),
    "5.1.1 lower stream": (headers(5, WAIT) + headers(3, GET), PROTOCOL),
    "5.3 HEADERS depends on itself": (frame(HEADERS, END_HEADERS | PRIORITISED, 1, b"\0\0\0\1\0" + block(GET)), PROTOCOL),
    "5.3 PRIORITY on itself": (OPEN + frame(PRIORITY, 0, 1, b"\0\0\0\1\0"), PROTOCOL),
    "5.5 unknown frame in a field block": (BEGUN + frame(99), PROTOCOL),
    "6.1 DATA on stream 0": (frame(DATA, payload=b"x"), PROTOCOL),
    "6.1 too much padding": (OPEN + frame(DATA, PADDED, 1, b"\2x"), PROTOCOL),
    "6.2 HEADERS on stream 0": (headers(0, GET), PROTOCOL),
    "6.2 too much padding": (frame(HEADERS, END_HEADERS | PADDED, 1, b"\xff" + block(GET)), PROTOCOL),
    "6.2 no room for the priority": (frame(HEADERS, END_HEADERS | PRIORITISED, 1, b"\0"), FRAME_SIZE),
    "6.3 PRIORITY on stream 0": (frame(PRIORITY, payload=bytes(5)), PROTOCOL),
    "6.3 wrong length": (OPEN + frame(PRIORITY, 0, 1, bytes(4)), FRAME_SIZE),
    "6.4 RST_STREAM on stream 0": (frame(RESET, payload=CANCEL), PROTOCOL),
    "6.4 wrong length": (OPEN + frame(RESET, 0, 1, bytes(3)), FRAME_SIZE),
    "6.5 ACK with a payload": (frame(SETTINGS, ACK, 0, bytes(6)), FRAME_SIZE),
    "6.5 SETTINGS on a stream": (frame(SETTINGS, 0, 1), PROTOCOL),
    "6.5 wrong length": (frame(SETTINGS, payload=bytes(5)), FRAME_SIZE),
    "6.5.2 push of 2": (settings((2, 2)), PROTOCOL),
    "6.5.2 window too large": (settings((4, 2**31)), FLOW_CONTROL),
    "6.5.2 frames too small": (settings((5, 16383)), PROTOCOL),
    "6.5.2 frames too large": (settings((5, 2**24)), PROTOCOL),
    "6.7 PING on a stream": (frame(PING, 0, 1, bytes(8)), PROTOCOL),
    "6.7 wrong length": (frame(PING, payload=bytes(7)), FRAME_SIZE),
    "6.8 GOAWAY on a stream": (frame(GOAWAY, 0, 1, bytes(8)), PROTOCOL),
    "6.9 increment of 0": (frame(WINDOW, payload=0), PROTOCOL),
    "6.9 wrong length": (frame(WINDOW, payload=bytes(3)), FRAME_SIZE),
    "6.9.1 window overflows": (frame(WINDOW, payload=LARGEST), FLOW_CONTROL),
    "6.9.2 SETTINGS overflows a window": (HALF_CLOSED + frame(WINDOW, 0, 1, 1) + settings((4, LARGEST)), FLOW_CONTROL),
    "6.10 CONTINUATION alone": (OPEN + frame(CONTINUATION, END_HEADERS, 1), PROTOCOL),
    "8.4 push from a client": (OPEN + frame(PUSH, END_HEADERS, 1, 2), PROTOCOL),
    "HPACK 2.3.3 index beyond the table": (headers(1, b"\xbe"), COMPRESSION),
    "HPACK 4.2 late size update": (headers(1, block(GET) + b"\x20"), COMPRESSION),
    "HPACK 4.3 evicted entry": (headers(1, block(WAIT) + b"\x40\1a\1b") + headers(3, b"\x20\xbe"), COMPRESSION),
    "HPACK 5.1 endless number": (headers(1, b"\xff" * 12), COMPRESSION),
    "HPACK 5.2 string beyond the block": (headers(1, b"\0\5a"), COMPRESSION),
    "HPACK 5.2 long padding": (headers(1, b"\0\x82\x1f\xff\0"), COMPRESSION),
    "HPACK 5.2 padding of zeros": (headers(1, b"\0\x81\x18\0"), COMPRESSION),
    "HPACK 5.2 end-of-string symbol": (headers(1, b"\0\x84\xff\xff\xff\xff\0"), COMPRESSION),
    "HPACK 6.1 index 0": (headers(1, b"\x80"), COMPRESSION),
}

STREAM_ERRORS = {
    "5.1 DATA after END_STREAM": (HALF_CLOSED + frame(DATA, 0, 1, b"x"), CLOSED),
    "5.1 HEADERS after END_STREAM": (HALF_CLOSED + get(), CLOSED),
    "5.1 DATA after RST_STREAM": (OPEN + frame(RESET, 0, 1, CANCEL) + frame(DATA, 0, 1, b"x"), CLOSED),
    "6.9 increment of 0": (OPEN + frame(WINDOW, 0, 1, 0), PROTOCOL),
    "6.9.1 window overflows": (OPEN + frame(WINDOW, 0, 1, LARGEST), FLOW_CONTROL),
    "8.1 trailers that end nothing": (OPEN + headers(1, [("a", "b")], end=False), PROTOCOL),
    "8.2.2 te in trailers": (OPEN + headers(1, [("te", "trailers")]), PROTOCOL),
    "8.1 pseudo-header in trailers": (OPEN + headers(1, [(":path", "/")]), PROTOCOL),
    **{f"8.1 {name} in trailers": (OPEN + headers(1, [(name, "0")]), PROTOCOL) for name in ("host", "content-length")},
    "8.1.1 length without DATA": (get(("content-length", "1")), PROTOCOL),
    "8.1.1 two lengths": (get(("content-length", "0"), ("content-length", "0")), PROTOCOL),
    **{f"8.1.1 length {length} for 2 bytes": (headers(1, [*POST, ("content-length", length)], False) + frame(DATA, 1, 1, b"ab"), PROTOCOL)
       for length in ("0", "1", "3", "+2")},
    **{f"8.2.1 name {name!r}": (get((name, "x")), PROTOCOL) for name in ("Upper", "", "a b", "a:b", "a\r\nb", "é")},
    **{f"8.2.1 value {value!r}": (get(("a", value)), PROTOCOL) for value in ("a\rb", "a\nb: c", "a\0", " a", "a\t")},
    **{f"8.2.2 {name}": (get((name, "chunked")), PROTOCOL)
       for name in ("connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade", "te")},
    **{f"8.3 extra {name}": (get((name, "200")), PROTOCOL) for name in (":status", ":protocol", ":method", ":path", ":scheme", ":authority")},
    "8.3 late pseudo-header": (headers(1, [("a", "b"), *GET]), PROTOCOL),
    **{f"8.3.1 {name} {value!r}": (headers(1, replaced(name, value)), PROTOCOL) for name, value in [
        (":method", None), (":scheme", None), (":path", None), (":path", ""), (":path", "/ HTTP/1.1\r\n"), (":path", "http://other/"),
        (":method", "GET /admin"), (":scheme", "http://other/?"), (":authority", "a\r\nb: c"), (":method", "CONNECT")]},
}

ANSWERS = {
    "4.1 unknown flags and the reserved bit": (frame(HEADERS, 0xd7, 2**31 + 1, block(GET)), 200),
    "4.2 largest frame": (OPEN + frame(DATA, END_STREAM, 1, bytes(16384)), 200),
    "5.3 PRIORITY when idle": (frame(PRIORITY, 0, 9, bytes(5)) + get(), 200),
    "5.5 unknown frame and setting": (frame(99, payload=b"x") + settings((99, 1)) + get(), 200),
    "6.1 padding": (OPEN + frame(DATA, END_STREAM | PADDED, 1, b"\2ab\0\0"), 200),
    "6.2 padding and priority": (frame(HEADERS, 5 | PADDED | PRIORITISED, 1, b"\1" + bytes(5) + block(GET) + b"\0"), 200),
    "6.10 eight CONTINUATION frames": (BEGUN + frame(CONTINUATION, 0, 1, b"\x90") * 7 + frame(CONTINUATION, END_HEADERS, 1), 200),
    "8.1 trailers": (OPEN + frame(DATA, 0, 1, b"x") + headers(1, [("a", "b")]), 200),
    "8.2.2 te: trailers": (get(("te", "trailers")), 200),
    "8.3.1 host alone": (headers(1, [*replaced(":authority", None), ("host", HOST)]), 200),
    "8.3.1 the same host": (get(("host", HOST.upper())), 200),
    "8.3.1 another host": (get(("host", "other.example.com")), 400),
    "8.3.1 no host": (headers(1, replaced(":authority", None)), 400),
    "8.3.1 user in the authority": (headers(1, replaced(":authority", f"me@{HOST}")), 400),
    "8.5 CONNECT": (headers(1, [(":method", "CONNECT"), (":authority", f"{HOST}:80")], end=False), 501),
    "10.5.1 large list": (get(("a", "x" * 70_000)), 431),
    "10.5.1 many fields": (get(*[("a", "b")] * 1_200), 431),
    "HPACK 4.2 two size updates": (headers(1, b"\x20\x3f\xe1\x1f" + block(GET)), 200),
}


def test_connection_errors(gateway):
    node = gateway()
    cases = {name: (PREFACE + settings() + frames, code) for name, (frames, code) in CONNECTION_ERRORS.items()}
    cases["3.4 wrong preface"] = (PREFACE.replace(b"SM", b"XX"), PROTOCOL)
    cases["3.4 no SETTINGS"] = (PREFACE + get(), PROTOCOL)
    with Peer(node.proxy) as other:
        for name, (frames, code) in cases.items():
            with Peer(node.proxy, greeting=frames) as peer:
                peer.until(lambda: peer.closed)
                assert [(one.error_code, bool(one.additional_data)) for one in peer.seen(GOAWAY)] == [(code, True)], name
        assert other.request(GET).status == 200
    assert metric(node, "piko_http2_protocol_errors_total") == len(cases)


def test_stream_errors_and_answers_leave_the_connection_usable(gateway):
    node = gateway()
    for table, read in ((STREAM_ERRORS, lambda stream: stream.reset), (ANSWERS, lambda stream: stream.status)):
        for name, (frames, expected) in table.items():
            with Peer(node.proxy) as peer:
                peer.send(frames)
                assert read(peer.outcome(1)) == expected, name
                peer.last = 1
                assert peer.request(POST, b"next").body == b"next", name


def test_windows_of_the_client(gateway):
    """Sections 6.9.1 and 6.9.2. A stream without a window holds up no other."""
    with Peer(gateway().proxy, greeting=PREFACE + settings((4, 3), (1, 0))) as peer:
        peer.decoder.max_allowed_table_size = 0
        stream = peer.streams[peer.begin(head(HOST, "/bytes/10"))]
        peer.until(lambda: stream.body)
        peer.send(settings((4, 1)), frame(WINDOW, 0, 1, 3))
        assert peer.request(head(HOST, "/bytes/1")).body == b"\0"
        assert stream.body == bytes(range(4))
        peer.send(settings((4, 7)))
        assert peer.outcome(1).body == bytes(range(10))


def test_dynamic_table_and_huffman_code(gateway):
    encoder = hpack.Encoder()
    with Peer(gateway().proxy) as peer:
        for number in range(150):
            fields = head(HOST, f"/bytes/{number % 20}", fields=[(f"x-{number % 9}", "v" * (number % 7 * 800) + "é~")])
            assert len(peer.request(encoder.encode(fields)).body) == number % 20


def test_limits_that_end_the_connection(gateway):
    node = gateway("--proxy.http.read-header-timeout", "3s")
    for limit, frames, code in [
        ("continuations", BEGUN + frame(CONTINUATION, 0, 1, b"\x90") * 9, CALM),
        ("header_table", headers(1, b"\x3f\xe2\x1f"), COMPRESSION),
        ("header_list", headers(1, hpack.Encoder().encode([("a", "x" * 4000)] * 100)), CALM),
        ("settings", settings(*[(99, 1)] * 33), CALM),
        ("empty_frames", OPEN + frame(DATA, 0, 1) * 2, CALM),
        ("control_frames", frame(PRIORITY, 0, 1, bytes(5)) * 30_000, CALM),
        ("time", BEGUN, CALM),
    ]:
        with Peer(node.proxy) as peer:
            peer.send(frames)
            assert peer.until(lambda: peer.seen(GOAWAY))[0].error_code == code and reached(node, limit) == 1, limit


def test_limit_of_streams(gateway):
    node = gateway("--proxy.http2.max-streams", "100")
    with Peer(node.proxy) as peer:
        for _ in range(100):
            peer.begin(WAIT)
        # Once when the connection becomes full, and once for the refusal.
        assert peer.request(GET).reset == REFUSED and reached(node, "streams") == 2
        peer.send(frame(RESET, 0, 1, CANCEL))
        assert peer.request(GET).status == 200


def test_resets_of_both_sides_share_one_budget(gateway):
    """Rapid reset (CVE-2023-44487) and MadeYouReset (CVE-2025-8671). A stream that was running still ends."""
    node = gateway()
    ways = [(RESET, 0, CANCEL), (WINDOW, 0, 0), (WINDOW, 0, LARGEST), (DATA, 0, b"x"), (HEADERS, END_HEADERS, b"\x90")]
    request = block(WAIT)
    for count, (kind, flags, payload) in enumerate(ways, 1):
        with Peer(node.proxy) as peer:
            peer.send(OPEN, *(headers(stream, request) + frame(kind, flags, stream, payload) for stream in range(3, 4_000, 2)))
            last = peer.until(lambda: peer.frames and peer.frames[-1].type == GOAWAY and peer.frames[-1])
            assert last.error_code == CALM and last.last_stream_id > 2_000 and reached(node, "resets") == count
            peer.send(frame(DATA, END_STREAM, 1, b"still"))
            assert peer.outcome(1).body == b"still"


def test_data_beyond_the_window(gateway):
    node = gateway()
    with Peer(node.proxy, greeting=PREFACE + settings((4, 0))) as peer:
        peer.send(OPEN)
        wait_until(lambda: peer.send(frame(DATA, 0, 1, bytes(16384)) * 64) or reached(node, "window"), 30 * SLOW)
        assert peer.outcome(1).reset == FLOW_CONTROL


def test_answers_that_nobody_reads(gateway):
    node = gateway()
    with Peer(node.proxy, greeting=PREFACE + settings((4, LARGEST)) + frame(WINDOW, payload=2**30)) as peer:
        peer.begin(head(HOST, "/bytes/100000000"))
        wait_until(lambda: peer.send(frame(PING, payload=bytes(8)) * 100) or reached(node, "answers"), 30 * SLOW, every=0.1)


def test_clients_that_stand_still(gateway):
    node = gateway("--proxy.http.write-timeout", "1s", "--proxy.http.read-timeout", "1s", "--proxy.http.idle-timeout", "1s")
    with Peer(node.proxy, greeting=PREFACE + settings((4, 0)) + OPEN) as peer:
        peer.send(headers(3, head(HOST, "/bytes/10")), headers(5, head(HOST, "/bytes/10000000")))
        peer.until(lambda: peer.closed)
        assert all(peer.streams[number].reset for number in (1, 3, 5))
        assert [(one.last_stream_id, one.error_code) for one in peer.seen(GOAWAY)] == [(LARGEST, 0), (5, 0)]
