"""Streams that stay open while the operator follows a procedure: those of a thief, and those of other owners."""

import contextlib
import http.client
import ssl
import threading

from machines import eventually


class Stream:
    def __init__(self, visit, node, trust):
        """Raises OSError if the node refuses it."""
        self.connection = visit.send(node, trust)
        self.socket = self.connection.sock
        try:
            self.answer = self.connection.getresponse()
        except http.client.HTTPException as error:
            raise ConnectionError(error) from error
        if self.answer.status != 101:
            self.connection.close()
            raise ConnectionError(f"{node.name} answers {self.answer.status} to {visit.host}{visit.path}")
        self.socket.setblocking(False)

    def is_open(self):
        try:
            while self.socket.recv(4096):
                pass
        except ssl.SSLWantReadError:
            return True
        except OSError:
            pass
        return False


def raw(visit):
    """Without WebSocket frames, a stream needs no answers to pings."""
    return visit.sending({"Upgrade": "piko-raw/1"})


@contextlib.contextmanager
def undisturbed(promises, *visits):
    streams = [(visit, Stream(raw(visit), node, promises.trust)) for visit in visits for node in promises.nodes]
    yield
    for visit, stream in streams:
        assert stream.is_open(), f"the stream to {visit.path} was cut"
        stream.connection.close()


class Thief:
    """Holds a stream at each node, and opens another whenever one is cut."""

    def __init__(self, promises, what, visit):
        self.promises = promises
        self.what = what
        self.visit = visit
        self.streams = {}
        self.admissions = 0
        self.gives_up = threading.Event()
        self.thread = threading.Thread(target=self.reconnect, daemon=True)
        self.thread.start()
        self.await_access()

    def reconnect(self):
        nodes = list(self.promises.nodes)
        while not self.gives_up.wait(0.1):
            for node in nodes:
                if node.name in self.streams and self.streams[node.name].is_open():
                    continue
                self.streams.pop(node.name, None)
                with contextlib.suppress(OSError):
                    self.streams[node.name] = Stream(self.visit, node, self.promises.trust)
                    self.admissions += 1

    def await_access(self):
        eventually(f"{self.what} opens streams", lambda: len(self.streams) == len(self.promises.nodes))

    def assert_locked_out(self, status=401):
        # A tunnel whose key is gone ends after 30 s, which must not be what cuts the streams.
        eventually(f"the streams of {self.what} are cut", lambda: not self.streams, seconds=15)
        self.promises.make(self.what, self.visit, status)
        self.gives_up.set()
        self.thread.join()
        assert not self.streams, f"{self.what} got in again"
        print(f"ok    {self.what} is locked out, after {self.admissions} streams")
