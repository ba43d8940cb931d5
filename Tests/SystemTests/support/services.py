"""Services to put behind an agent."""

import hashlib
import socket
import threading

import pytest

from peer import http1
from peer.http1 import Connection, wait_until
from programs import BIN, Program, scaled
from tools.digest_stream import blocks

SIZE = scaled(1 << 30, 64 << 20)
RESIDENT_MAX = 64 << 20


@pytest.fixture
def demo(program, backend):
    """The demo service: (HTTP port, port of the TCP echo)."""
    one = Program([BIN / "piko-demo-service", "--listen", "127.0.0.1:0", "--tcp-echo", "127.0.0.1:0"], name="demo service")
    try:
        def ports():
            found = [int(word.rsplit(":", 1)[1].rstrip("/,.")) for word in (one.output + " " + one.log).replace("\n", " ").split()
                     if "127.0.0.1:" in word and word.rsplit(":", 1)[1].rstrip("/,.").isdigit()]
            return found[:2] if len(found) >= 2 else None
        yield wait_until(ports, what="the demo service's ports")
    finally:
        one.stop()


class BlockingService:
    """A plain threaded HTTP service: fast enough for gigabytes. POST answers the digest of its body; GET sends `SIZE` bytes."""

    def __init__(self):
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.failures = []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                accepted, _ = self.listener.accept()
            except OSError:
                return
            threading.Thread(target=self._serve, args=(accepted,), daemon=True).start()

    def _serve(self, accepted):
        connection = Connection.__new__(Connection)
        connection.socket, connection.buffer, connection.timeout = accepted, b"", 120
        accepted.settimeout(300)
        try:
            while True:
                state = hashlib.sha256()
                machine = http1.parse_message(False, body_sink=state.update)
                wish = next(machine)
                try:
                    while True:
                        kind, what = wish
                        wish = machine.send(connection.read_until(what) if kind == "until" else connection.read_exactly(what) if kind == "exactly" else connection.read(what))
                except StopIteration as stop:
                    seen = stop.value
                if seen.method == "POST":
                    connection.send(http1.response(body=state.hexdigest().encode()))
                elif seen.target == "/chunked":
                    connection.send(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
                    for block in blocks(SIZE):
                        connection.send(http1.chunk(block))
                    connection.send(b"0\r\n\r\n")
                else:
                    connection.send(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % SIZE)
                    for block in blocks(SIZE):
                        connection.send(block)
        except (EOFError, OSError):
            pass
        except Exception as error:
            self.failures.append(error)
        finally:
            accepted.close()

    def close(self):
        self.listener.close()
