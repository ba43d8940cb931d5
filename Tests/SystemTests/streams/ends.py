"""One end of a stream. It checks every byte that arrives, and notes how and when the stream ended."""

import contextlib
import enum
import socket
import ssl
import time

from programs import SLOW

DEADLINE = 30 * SLOW


class Ending(enum.Enum):
    CLEAN = "a clean end"
    RESET = "a reset"
    ERROR_STATUS = "a response with an error"
    WRONG_BYTES = "wrong bytes"


class Wire:
    """A socket, with or without TLS. It runs TLS in memory, because `SSLSocket` reports a reset and a bare FIN alike."""

    def __init__(self, connection, context=None, host=None):
        self.socket = connection
        self.socket.settimeout(DEADLINE)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unsent = b""
        self.unread = b""
        self.has_ended = False
        self.tls = None
        if context:
            self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
            self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname=host)
            self._shake_hands()

    def _shake_hands(self):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return self.tls.do_handshake()
            self.flush()
            if not (data := self.socket.recv(65536)):
                raise EOFError("the handshake was closed")
            self.incoming.write(data)

    def send(self, data):
        if self.tls:
            self.tls.write(data)
        else:
            self.unsent += data
        self.flush()

    def flush(self):
        if self.tls:
            self.unsent += self.outgoing.read()
        with contextlib.suppress(BlockingIOError):
            while self.unsent:
                self.unsent = self.unsent[self.socket.send(self.unsent):]

    def receive(self):
        """Reads the socket once, into `unread`."""
        data = self.socket.recv(1 << 17)
        self.has_ended = not data
        if not self.tls:
            self.unread += data
            return
        self.incoming.write(data)
        with contextlib.suppress(ssl.SSLWantReadError):
            with contextlib.suppress(ssl.SSLZeroReturnError):
                while plain := self.tls.read(65536):
                    self.unread += plain
            self.has_ended = True

    def head(self):
        while b"\r\n\r\n" not in self.unread:
            if self.has_ended:
                raise EOFError(f"the connection ended after {self.unread!r}")
            self.receive()
        head, _, self.unread = self.unread.partition(b"\r\n\r\n")
        self.last_head = head
        return head.decode("latin-1").lower()

    def finish(self):
        if self.tls:
            with contextlib.suppress(ssl.SSLWantReadError):
                self.tls.unwrap()
            self.flush()
        self.socket.shutdown(socket.SHUT_WR)


class Framing(enum.Enum):
    """What marks the end of the bytes in one direction."""

    CLOSE = enum.auto()
    LENGTH = enum.auto()
    CHUNKS = enum.auto()
    # The visitor of an upload receives only a response's head.
    STATUS = enum.auto()

    @classmethod
    def of(cls, head):
        if "transfer-encoding: chunked" in head:
            return cls.CHUNKS
        return cls.LENGTH if "content-length:" in head else cls.CLOSE


class End:
    def __init__(self, wire, sends=b"", sends_as=Framing.CLOSE, expects=b"", expects_as=Framing.CLOSE):
        self.wire = wire
        self.sends, self.sends_as = sends, sends_as
        self.expects, self.expects_as = expects, expects_as
        self.sent = 0
        self.received = 0
        self.has_finished = False
        self.ending = None
        self.ended_at = None
        wire.socket.setblocking(False)

    def _end(self, ending):
        if self.ending is None:
            self.ending = ending
            self.ended_at = time.monotonic()

    @contextlib.contextmanager
    def _noting_errors(self):
        try:
            yield
        except BlockingIOError:
            pass
        except BrokenPipeError:
            # Linux reports this in place of a reset if a FIN came first.
            self._end(Ending.CLEAN)
        except OSError:
            self._end(Ending.RESET)

    def send(self, count):
        data = self.sends[self.sent:self.sent + count]
        self.sent += len(data)
        with self._noting_errors():
            if data:
                self.wire.send(b"%x\r\n%s\r\n" % (len(data), data) if self.sends_as is Framing.CHUNKS else data)

    def finish(self):
        """Sends the rest, and then its end. Call it again until `has_finished`."""
        self.send(len(self.sends))
        if self.has_finished or self.wire.unsent:
            return
        self.has_finished = True
        with self._noting_errors():
            match self.sends_as:
                case Framing.CLOSE:
                    self.wire.finish()
                case Framing.CHUNKS:
                    self.wire.send(b"0\r\n\r\n")
                case Framing.STATUS:
                    self.wire.send(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")

    def flush(self):
        with self._noting_errors():
            self.wire.flush()

    def receive(self):
        with self._noting_errors():
            while self.ending is None:
                self.wire.receive()
                self._take_unread()
                if self.wire.has_ended:
                    self._end(Ending.CLEAN)

    def _take_unread(self):
        wire = self.wire
        if self.expects_as is Framing.STATUS:
            if b"\r\n\r\n" in wire.unread:
                self._end(Ending.CLEAN if wire.head().startswith("http/1.1 204") else Ending.ERROR_STATUS)
        elif self.expects_as is Framing.CHUNKS:
            self._take_chunks()
        else:
            self._compare(wire.unread)
            wire.unread = b""
            if self.expects_as is Framing.LENGTH and self.received == len(self.expects):
                self._end(Ending.CLEAN)

    def _take_chunks(self):
        while b"\r\n" in self.wire.unread:
            line, _, rest = self.wire.unread.partition(b"\r\n")
            size = int(line, 16)
            if len(rest) < size + 2:
                return
            self._compare(rest[:size])
            self.wire.unread = rest[size + 2:]
            if size == 0:
                self._end(Ending.CLEAN)

    def _compare(self, data):
        if not self.expects.startswith(data, self.received):
            self._end(Ending.WRONG_BYTES)
        self.received += len(data)

    def __str__(self):
        return f"{self.ending.value if self.ending else 'no end'} after {self.received} of {len(self.expects)} bytes"
