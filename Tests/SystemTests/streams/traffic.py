"""Long streams on every way of a site, and the verdicts on them."""

import contextlib
import dataclasses
import itertools
import random
import re
import select
import threading
import time

from peer import websocket
from peer.http1 import wait_until
from programs import SLOW, metric
from streams.agents import Make, Path
from streams.ends import DEADLINE, End, Ending, Framing
from streams.site import Kind

# More than the first window of a session's stream.
SIZE = 300_000
TICK = 0.2
KEY = "AAAAAAAAAAAAAAAAAAAAAA=="
COUNTERS = {Path.DATA_CONNECTION: "piko_direct_streams_total", Path.ZERO_COPY: "piko_zero_copy_streams_total"}
numbers = itertools.count()


class Stream:
    """A busy stream always has bytes on their way, and its HTTP body has a length.

    A quiet one has neither. So no write draws a reset from the kernel, and no length reveals a cut.
    """

    def __init__(self, site, way, is_busy):
        self.site, self.way, self.is_busy = site, way, is_busy
        number = next(numbers)
        self.target = f"/{number}"
        source = random.Random(number)
        self.up, self.down = source.randbytes(SIZE), source.randbytes(SIZE)
        openers = {Kind.WEBSOCKET: self._open_websocket, Kind.DOWNLOAD: self._open_download, Kind.UPLOAD: self._open_upload}
        self.ends = self.visitor, self.service = openers.get(way.kind, self._open_raw)()

    def _open_raw(self):
        visitor = self.site.ask(self.way, f"GET {self.target}")
        service, _ = self.site.service.take(self.target)
        return End(visitor, self.up, expects=self.down), End(service, self.down, expects=self.up)

    def _open_websocket(self):
        upgrade = "Connection: Upgrade\r\nUpgrade: websocket"
        visitor = self.site.ask(self.way, f"GET {self.target}", upgrade, "Sec-WebSocket-Version: 13", f"Sec-WebSocket-Key: {KEY}")
        service, _ = self.site.service.take(self.target)
        accept = websocket.accept_key(re.search(rb"(?i)sec-websocket-key: (\S+)", service.last_head)[1]).decode()
        service.send(f"HTTP/1.1 101 Switching Protocols\r\n{upgrade}\r\nSec-WebSocket-Accept: {accept}\r\n\r\n".encode())
        assert visitor.head().startswith("http/1.1 200" if self.way.is_http2 else "http/1.1 101")
        up = websocket.encode_frame(websocket.BINARY, self.up, mask=b"mask")
        down = websocket.encode_frame(websocket.BINARY, self.down)
        return End(visitor, up, expects=down), End(service, down, expects=up)

    def _open_download(self):
        visitor = self.site.ask(self.way, f"GET {self.target}")
        service, _ = self.site.service.take(self.target)
        length = f"content-length: {SIZE}\r\n" if self.is_busy else ""
        service.send(f"HTTP/1.1 200 OK\r\nConnection: close\r\n{length}\r\n".encode())
        head = visitor.head()
        assert head.startswith("http/1.1 200"), head
        return End(visitor, expects=self.down, expects_as=Framing.of(head)), End(service, self.down, Framing.of(length))

    def _open_upload(self):
        field = f"content-length: {SIZE}" if self.is_busy else "transfer-encoding: chunked"
        framing = Framing.CLOSE if self.way.is_http2 else Framing.of(field)
        visitor = End(self.site.ask(self.way, f"POST {self.target}", field), self.up, framing, expects_as=Framing.STATUS)
        visitor.send(1000)
        service, head = self.site.service.take(self.target)
        return visitor, End(service, sends_as=Framing.STATUS, expects=self.up, expects_as=Framing.of(head))

    @property
    def judged_ends(self):
        """What an original agent does to its service is not ours to promise."""
        return [self.visitor] if self.way.agent.make is Make.ORIGINAL else self.ends

    @property
    def is_open(self):
        return not any(end.ending for end in self.ends)

    @property
    def is_complete(self):
        receivers = [self.visitor] if self.way.kind is Kind.DOWNLOAD else self.ends
        return all(end.ending is Ending.CLEAN and end.received == len(end.expects) for end in receivers)

    def finish(self):
        """One step towards an orderly end. The service sends its rest after the visitor's half-close."""
        if self.way.kind is not Kind.DOWNLOAD:
            self.visitor.finish()
        if self.way.kind is Kind.DOWNLOAD or self.service.ending:
            self.service.finish()

    def close(self):
        for end in self.ends:
            end.wire.socket.close()

    def __str__(self):
        return f"{'busy' if self.is_busy else 'quiet'} {self.way}: visitor saw {self.visitor}; service saw {self.service}"


def listed(streams):
    return "".join(f"\n  {stream}" for stream in streams)


class Traffic:
    """A thread moves the streams' bytes while the test causes its event."""

    def __init__(self, site):
        self.site = site
        self.streams = []
        self.finishing = []
        self.lock = threading.Lock()
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        site.stack.callback(self._close)
        for path in Path:
            self.counted = self._count(path)
            for way, is_busy in itertools.product([way for way in site.ways if way.path is path], (True, False)):
                self.streams.append(wait_until(lambda: self._open(way, is_busy), DEADLINE, f"a stream on its path: {way}"))
        self.thread.start()
        self.assert_flowing(self.streams)

    def _open(self, way, is_busy):
        """Returns nothing if the stream took the session because no data connection was idle."""
        stream = Stream(self.site, way, is_busy)
        before = self.counted
        self.counted = self._count(way.path)
        if way.path is Path.SESSION or self.counted > before:
            return stream
        stream.close()
        if way.kind is Kind.UPLOAD:
            # A POST takes only a data connection that has just been used.
            self.site.failure(dataclasses.replace(way, kind=Kind.DOWNLOAD))
            self.counted = self._count(way.path)
        return None

    def _count(self, path):
        return metric(self.site.holder, COUNTERS[path]) if path in COUNTERS else 0

    def _run(self):
        while not self.stopping.wait(TICK):
            with self.lock:
                self._receive()
                for stream in self.streams:
                    for end in stream.ends:
                        end.flush()
                        if stream.is_busy and not end.ending:
                            end.send(100)
                for stream in self.finishing:
                    stream.finish()

    def _receive(self):
        ends = {end.wire.socket.fileno(): end for stream in self.streams for end in stream.ends if not end.ending}
        poll = select.poll()
        for descriptor in ends:
            poll.register(descriptor, select.POLLIN)
        for descriptor, _ in poll.poll(0):
            ends[descriptor].receive()

    def _close(self):
        self.stopping.set()
        if self.thread.is_alive():
            self.thread.join()
        for stream in self.streams:
            stream.close()

    def split(self, is_hit):
        """The streams whose way the event hits, and the others."""
        hit = [stream for stream in self.streams if is_hit(stream.way)]
        return hit, [stream for stream in self.streams if stream not in hit]

    def assert_flowing(self, streams, within=DEADLINE):
        """New bytes arrive in both directions."""
        with self.lock:
            for stream in streams:
                for end in stream.ends:
                    end.send(1000)
            sent = {stream: (stream.visitor.sent, stream.service.sent) for stream in streams}

        def behind():
            return [one for one, (up, down) in sent.items() if one.is_open and (one.service.received < up or one.visitor.received < down)]

        wait_until(lambda: not behind(), within, lambda: f"these streams hang:{listed(behind())}")
        self.assert_open(streams)

    def assert_open(self, streams, seconds=0):
        end = time.monotonic() + seconds
        wait_until(lambda: time.monotonic() >= end or not all(stream.is_open for stream in streams), seconds + DEADLINE)
        ended = [stream for stream in streams if not stream.is_open]
        assert not ended, f"these streams should go on:{listed(ended)}"

    def assert_go_on(self, streams, within=DEADLINE):
        """They still carry bytes, and an orderly end then delivers every one."""
        self.assert_flowing(streams, within)
        self.finishing = streams

        def incomplete():
            return [stream for stream in streams if not stream.is_complete]

        wait_until(lambda: not incomplete(), DEADLINE, lambda: f"these streams should end whole:{listed(incomplete())}")

    def assert_cut(self, streams, since, earliest=0, latest=10, ends=lambda stream: stream.judged_ends):
        """The ends learn of the cut in this span of seconds, and none could take it for an end."""
        deadline = since + latest * SLOW
        assert streams

        def is_right(end):
            return end.ending in (Ending.RESET, Ending.ERROR_STATUS) and since + earliest <= end.ended_at <= deadline

        def all_ended():
            return all(end.ending for stream in streams for end in ends(stream))

        def describe(stream):
            return f"{stream}; seconds: {[round(end.ended_at - since, 1) for end in ends(stream) if end.ending]}"

        wait_until(lambda: all_ended() or time.monotonic() > deadline, latest * SLOW + DEADLINE)
        wrong = [describe(stream) for stream in streams if not all(map(is_right, ends(stream)))]
        assert not wrong, f"{len(wrong)} of {len(streams)} streams were not reset after {earliest} to {latest} s:{listed(wrong)}"


@contextlib.contextmanager
def none_fails(site, ways):
    """New requests and connections take these ways during the block, and each way once more after it."""
    failures = []
    stopping = threading.Event()

    def visit():
        for way in itertools.cycle(random.Random(1).sample(ways, len(ways))):
            failures.append(site.failure(way))
            if stopping.wait(0.02):
                return

    thread = threading.Thread(target=visit, daemon=True)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()
    failures += map(site.failure, ways)
    assert not any(failures), f"new visitors failed:{listed(filter(None, failures))}"
