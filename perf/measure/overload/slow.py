"""Ada's transfers that make a node hold bytes: one end is fast, and the other is slow or stalled. Each has a thread, which mostly sleeps."""

import select
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from io import BufferedIOBase

from ..deployment import DOMAIN
from .gateways import STREAM_PORT, Gateway

SLOW_BYTES_PER_SECOND = 62_500
PIECE_BYTES = 32_768
PHOTOS, PHOTO_BYTES = 60, 400_000
SCRIPTS, SCRIPT_BYTES = 30, 2_000
ARRIVAL_SECONDS = 4
TIMEOUT_SECONDS = 600
DATA, HEADERS, RESET, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM, ACK, END_HEADERS, INITIAL_WINDOW_SIZE = 1, 1, 4, 4
# As in Chrome.
STREAM_WINDOW, CONNECTION_WINDOW = 6 << 20, 15 << 20
ENDLESS_DOWNLOAD = f"GET /source HTTP/1.1\r\nHost: ada.{DOMAIN}\r\nConnection: Upgrade\r\nUpgrade: perf\r\n\r\n".encode()


def in_background(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def wait_for_hangup(peer: socket.socket) -> None:
    poller = select.poll()
    poller.register(peer, select.POLLRDHUP)
    poller.poll(TIMEOUT_SECONDS * 1000)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


GREETING = (
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
    + frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, STREAM_WINDOW))
    + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", CONNECTION_WINDOW))
)


def request_frame(stream: int, endpoint: str, path: str, upload_bytes: int = 0) -> bytes:
    def text(value: str) -> bytes:
        return bytes([len(value)]) + value.encode()

    # HPACK for https, the path and the authority. GET or POST goes before it, and Content-Length after it.
    target = b"\x87\x04" + text(path) + b"\x01" + text(f"{endpoint}.{DOMAIN}")
    if upload_bytes:
        return frame(HEADERS, END_HEADERS, stream, b"\x83" + target + b"\x0f\x0d" + text(str(upload_bytes)))
    return frame(HEADERS, END_STREAM | END_HEADERS, stream, b"\x82" + target)


def read_frame(reader: BufferedIOBase) -> tuple[int, int, int, bytes]:
    head = reader.read(9)
    if len(head) < 9:
        raise ConnectionResetError
    kind, flags, stream = struct.unpack(">BBI", head[3:])
    return kind, flags, stream, reader.read(int.from_bytes(head[:3], "big"))


class UploadService:
    """Reads the body of a POST to /slow at a slow link's speed. Other bodies stall until `resume` is set. It never answers."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=4096)
        self.port: int = self.listener.getsockname()[1]
        self.resume = threading.Event()
        in_background(self.accept)

    def accept(self) -> None:
        with self.listener, suppress(OSError):
            while True:
                in_background(self.serve, self.listener.accept()[0])

    def serve(self, peer: socket.socket) -> None:
        with peer, suppress(OSError):
            if not peer.recv(PIECE_BYTES).startswith(b"POST /slow "):
                self.resume.wait()
            while piece := peer.recv(PIECE_BYTES):
                self.resume.wait(len(piece) / SLOW_BYTES_PER_SECOND)

    def close(self) -> None:
        self.resume.set()
        self.listener.shutdown(socket.SHUT_RDWR)


class Visitor:
    """A transfer that ends before the visitor leaves is either complete or lost."""

    transfers = 1

    def __init__(self, gateway: Gateway, owner: str = "ada") -> None:
        self.gateway = gateway
        self.owner = owner
        self.peer: socket.socket | None = None
        self.complete = 0
        self.lost = 0
        self.is_slow = True
        self.has_left = False

    def connect(self) -> socket.socket:
        return self.gateway.visit("ada", TIMEOUT_SECONDS)

    def transfer(self, peer: socket.socket) -> None:
        """Downloads at full speed."""
        peer.sendall(ENDLESS_DOWNLOAD)
        while peer.recv(PIECE_BYTES):
            pass

    def run(self) -> None:
        with suppress(OSError), self.connect() as self.peer:
            # Closing resets the connection, so that it ends even behind unsent bytes.
            self.peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            if not self.has_left:
                self.transfer(self.peer)
        self.lost = self.transfers - self.complete

    def leave(self) -> None:
        self.has_left = True
        self.is_slow = False
        if self.peer:
            # The method of a TLS socket would also drop the TLS state, which the visitor's thread is using.
            with suppress(OSError):
                socket.socket.shutdown(self.peer, socket.SHUT_RDWR)


class StalledStream(Visitor):
    def connect(self) -> socket.socket:
        return self.gateway.connect(STREAM_PORT, TIMEOUT_SECONDS)

    def transfer(self, peer: socket.socket) -> None:
        peer.sendall(ENDLESS_DOWNLOAD)
        wait_for_hangup(peer)


class StalledUpload(Visitor):
    path = "/stalled"

    def connect(self) -> socket.socket:
        return self.gateway.visit("ada-uploads", TIMEOUT_SECONDS)

    def transfer(self, peer: socket.socket) -> None:
        peer.sendall(f"POST {self.path} HTTP/1.1\r\nHost: ada-uploads.{DOMAIN}\r\nContent-Length: {1 << 34}\r\n\r\n".encode())
        piece = bytes(PIECE_BYTES)
        while True:
            peer.sendall(piece)


class SlowUpload(StalledUpload):
    path = "/slow"


class Browser(Visitor):
    """Asks for all photos of a page at once over HTTP/2. A body's length proves its status."""

    transfers = PHOTOS

    def connect(self) -> socket.socket:
        return self.gateway.visit(self.owner, TIMEOUT_SECONDS, "h2")

    def transfer(self, peer: socket.socket) -> None:
        self.received: Counter[int] = Counter()
        streams = range(1, 2 * self.transfers, 2)
        peer.sendall(GREETING)
        with peer.makefile("rb") as reader:
            self.load(peer, reader, streams[:-PHOTOS], SCRIPT_BYTES)
            self.load(peer, reader, streams[-PHOTOS:], PHOTO_BYTES)

    def load(self, peer: socket.socket, reader: BufferedIOBase, streams: range, size: int) -> None:
        waiting = set(streams)
        since_pause = 0
        peer.sendall(b"".join(request_frame(stream, self.owner, f"/bytes/{size}") for stream in streams))
        while waiting:
            kind, flags, stream, payload = read_frame(reader)
            if kind in (SETTINGS, PING) and not flags & ACK:
                peer.sendall(frame(kind, ACK, 0, payload if kind == PING else b""))
            if kind == DATA:
                self.received[stream] += len(payload)
                since_pause += len(payload)
            if stream in waiting and (kind == RESET or flags & END_STREAM):
                waiting.remove(stream)
                self.end_file(is_whole=self.received[stream] == size)
            if self.is_slow and since_pause >= PIECE_BYTES:
                time.sleep(since_pause / SLOW_BYTES_PER_SECOND)
                since_pause = 0
            # The window reopens when half of it is used.
            if kind == DATA and self.received.total() % (CONNECTION_WINDOW // 2) < len(payload):
                peer.sendall(frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", CONNECTION_WINDOW // 2)))

    def end_file(self, is_whole: bool) -> None:
        if is_whole:
            self.complete += 1
        else:
            self.lost += 1


class BrowserWithScripts(Browser):
    """Loads small files first, so that its connection looks harmless when it asks for the photos."""

    transfers = SCRIPTS + PHOTOS


class SlowCrowd:
    def __init__(self, gateway: Gateway, kind: type[Visitor], count: int) -> None:
        owners = gateway.heavy_owners
        self.visitors = [kind(gateway, owners[number % len(owners)]) for number in range(count)]
        self.threads: list[threading.Thread] = []

    def arrive(self) -> None:
        began = time.monotonic()
        for index, visitor in enumerate(self.visitors):
            time.sleep(max(0, began + ARRIVAL_SECONDS * index / len(self.visitors) - time.monotonic()))
            self.threads.append(in_background(visitor.run))

    def add(self, visitor: Visitor) -> None:
        self.visitors.append(visitor)
        self.threads.append(in_background(visitor.run))

    def finish(self, timeout: float) -> None:
        """Reads the rest at full speed."""
        deadline = time.monotonic() + timeout
        for visitor in self.visitors:
            visitor.is_slow = False
        for thread in self.threads:
            thread.join(max(0, deadline - time.monotonic()))

    def summary(self) -> str:
        complete = sum(visitor.complete for visitor in self.visitors)
        lost = sum(visitor.lost for visitor in self.visitors)
        total = sum(visitor.transfers for visitor in self.visitors)
        return f"{complete} complete, {lost} lost, {total - complete - lost} open"

    def close(self) -> None:
        for visitor in self.visitors:
            visitor.leave()
