"""A busy, healthy day: slow downloads hold a part of the budget, and ordinary visits must not notice."""

import math
import re
import select
import socket
import ssl
import statistics
import struct
import time
from collections import Counter, deque
from collections.abc import Callable
from contextlib import closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from ..deployment import DOMAIN
from ..processes import Failure
from . import slow
from .gateways import Gateway

ENDLESS = f"/bytes/{1 << 40}"
FRAME_BYTES, FIRST_WINDOW = 16_384, 65_535
VISIT_SECONDS_MAX = 40
DOWNLOADS_MAX = 1_000


class Handler(BaseHTTPRequestHandler):
    """Answers /bytes/COUNT at once, and /bytes/COUNT/MILLISECONDS after that time."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        with suppress(OSError):
            super().handle()

    def do_GET(self) -> None:
        size, milliseconds, *_ = [*map(int, re.findall(r"\d+", self.path)), 0, 0]
        time.sleep(milliseconds / 1000)
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % size)
        for left in range(size, 0, -slow.PIECE_BYTES):
            self.wfile.write(bytes(min(left, slow.PIECE_BYTES)))

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


class Service(ThreadingHTTPServer):
    request_queue_size = 4096

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        slow.in_background(self.serve_forever)

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class SlowDownload(slow.Visitor):
    def transfer(self, peer: socket.socket) -> None:
        peer.sendall(f"GET {ENDLESS} HTTP/1.1\r\nHost: {self.owner}.{DOMAIN}\r\n\r\n".encode())
        while piece := peer.recv(slow.PIECE_BYTES):
            time.sleep(4 * len(piece) / slow.SLOW_BYTES_PER_SECOND)


class Client:
    """One HTTP/2 connection, which never renews its windows. It sees the node's frames `delay` seconds late."""

    def __init__(self, gateway: Gateway, endpoint: str, delay: float = 0) -> None:
        self.endpoint = endpoint
        self.delay = delay
        self.deadline = time.monotonic() + VISIT_SECONDS_MAX
        self.peer = gateway.visit(endpoint, VISIT_SECONDS_MAX, "h2")
        self.peer.sendall(slow.GREETING)
        self.unread = b""
        self.arriving: deque[tuple[float, bytes]] = deque()
        self.began: dict[int, float] = {}
        self.took: dict[int, float] = {}
        self.received: Counter[int] = Counter()
        self.granted: Counter[int] = Counter()

    def ask(self, path: str, upload_bytes: int = 0) -> int:
        stream = 2 * len(self.began) + 1
        self.began[stream] = time.monotonic()
        self.peer.sendall(slow.request_frame(stream, self.endpoint, path, upload_bytes))
        return stream

    def read(self) -> None:
        if time.monotonic() > self.deadline:
            raise TimeoutError
        poller = select.poll()
        poller.register(self.peer, select.POLLIN)
        if (isinstance(self.peer, ssl.SSLSocket) and self.peer.pending()) or poller.poll(5):
            if not (piece := self.peer.recv(slow.PIECE_BYTES)):
                raise ConnectionResetError
            self.arriving.append((time.monotonic() + self.delay, piece))
        while self.arriving and self.arriving[0][0] <= time.monotonic():
            self.unread += self.arriving.popleft()[1]
        while len(self.unread) >= (end := 9 + int.from_bytes(self.unread[:3], "big")):
            kind, flags, stream = struct.unpack(">BBI", self.unread[3:9])
            self.take(kind, flags, stream, self.unread[9:end])
            self.unread = self.unread[end:]

    def take(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == slow.SETTINGS and not flags & slow.ACK:
            self.peer.sendall(slow.frame(kind, slow.ACK, 0))
        if kind == slow.WINDOW_UPDATE:
            self.granted[stream] += int.from_bytes(payload, "big")
        if kind == slow.DATA:
            self.received[stream] += len(payload)
        if kind == slow.RESET or (stream and flags & slow.END_STREAM):
            self.took.setdefault(stream, time.monotonic() - self.began[stream])

    def seconds(self, stream: int, size: int) -> float:
        """Waits for the response. Its length proves its status."""
        while stream not in self.took:
            self.read()
        return self.took[stream] if self.received[stream] == size else math.inf

    def close(self) -> None:
        self.peer.close()


def small_files(gateway: Gateway) -> float:
    with closing(Client(gateway, "ada")) as client:
        streams = [client.ask("/bytes/10000/500") for _ in range(60)]
        return max(client.seconds(stream, 10_000) for stream in streams)


def page_beside_paused_videos(gateway: Gateway) -> float:
    with closing(Client(gateway, "ada")) as client:
        videos = [client.ask(ENDLESS) for _ in range(2)]
        while any(client.received[video] < slow.STREAM_WINDOW for video in videos):
            client.read()
        time.sleep(2)
        return client.seconds(client.ask("/bytes/1000"), 1000)


def slow_api(gateway: Gateway) -> float:
    """The median of 90 calls at once, on a new connection."""
    sizes = [100] * 9 + [40_000]
    with closing(Client(gateway, "ada")) as client:
        calls = {client.ask(f"/bytes/{size}/2500"): size for size in sizes * 9}
        times = [client.seconds(stream, size) for stream, size in calls.items()]
        return math.inf if math.inf in times else statistics.median(times)


def distant_upload(gateway: Gateway) -> float:
    size = 6 << 20
    with closing(Client(gateway, "bob", delay=0.1)) as client:
        stream = client.ask("/bytes/100", size)
        for sent in range(FRAME_BYTES, size + 1, FRAME_BYTES):
            while sent > FIRST_WINDOW + min(client.granted[0], client.granted[stream]):
                client.read()
            client.peer.sendall(slow.frame(slow.DATA, slow.END_STREAM if sent == size else 0, stream, bytes(FRAME_BYTES)))
        return client.seconds(stream, 100)


VISITS: dict[str, Callable[[Gateway], float]] = {
    "60 small files": small_files,
    "page beside paused videos": page_beside_paused_videos,
    "slow API": slow_api,
    "neighbour's distant upload": distant_upload,
}


def time_visits(gateway: Gateway) -> dict[str, float]:
    """The slower of two tries, because each worker decides by itself. A failed visit takes for ever."""
    times = dict.fromkeys(VISITS, math.inf)
    for name, visit in VISITS.items():
        with suppress(OSError):
            times[name] = max(visit(gateway) for _ in range(2))
    return times


def used_share(gateway: Gateway) -> float:
    """How much of its budget the fullest node uses."""
    shares = []
    for node in gateway.nodes:
        values = dict(re.findall(r"(?m)^piko_(buffered|buffer_budget)_bytes (\d+)", node.ask_admin("/metrics") or ""))
        if not values:
            raise Failure("the node does not report its buffers")
        shares.append(int(values["buffered"]) / int(values["buffer_budget"]))
    return max(shares)


def settled_share(gateway: Gateway) -> float:
    """A download's buffers grow for some seconds, and the metric follows late."""
    before = -1.0
    while (share := used_share(gateway)) > before + 0.02:
        before = share
        time.sleep(4)
    return share


def fill(gateway: Gateway, crowd: slow.SlowCrowd, share: float) -> None:
    wanted = 8
    while wanted <= DOWNLOADS_MAX:
        while len(crowd.visitors) < wanted:
            crowd.add(SlowDownload(gateway))
            time.sleep(0.1)
        if (used := settled_share(gateway)) >= share:
            return
        wanted = math.ceil(wanted * share / max(used, share / 2))
    raise Failure(f"{DOWNLOADS_MAX} downloads don't fill the budget; lower --memory")
