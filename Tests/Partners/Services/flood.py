"""Makes a listener busy with small POSTs, and keeps it so."""

import contextlib
import threading
import time

from peer.http1 import BadMessage, Connection, wait_until
from servers import DEADLINE

# A listener is busy beyond 1,000 bodies, and then 50 a second. The rest is a margin.
BURST, RATE = 1_200, 50
# Enough connections to reach every worker, because the workers divide the budget of a TCP listener.
VISITORS = 8
# After the burst, all visitors together send about three times the rate.
PAUSE = 0.05
BODY = b"name=ada"


class Flood(contextlib.ExitStack):
    """It is entered once the listener is busy. `failures` lists what went wrong with its own requests."""

    def __init__(self, address, headers):
        super().__init__()
        self.address, self.headers = address, headers
        self.requests, self.failures = 0, []
        self.lock = threading.Lock()
        self.is_busy, self.is_over = threading.Event(), threading.Event()
        self.began = time.monotonic()
        for _ in range(VISITORS):
            visitor = threading.Thread(target=self._visit, daemon=True)
            visitor.start()
            self.callback(visitor.join)
        self.callback(self.is_over.set)
        wait_until(self.is_busy.is_set, DEADLINE, lambda: f"a busy listener; this machine sent only {self.requests} POSTs")

    def _visit(self):
        while not self.is_over.is_set():
            try:
                with Connection(self.address, DEADLINE) as client:
                    self._post_until_close(client)
            except (OSError, EOFError, BadMessage) as error:
                self.failures.append(type(error).__name__)
                self._count()

    def _post_until_close(self, client):
        while not self.is_over.is_set():
            answer = client.request("POST", "/count", self.headers.items(), BODY, host=self.address[0])
            if answer.body != b"%d" % len(BODY):
                self.failures.append(str(answer.status))
            self._count()
            if "close" in answer.options():
                return

    def _count(self):
        with self.lock:
            self.requests += 1
            if self.requests > BURST + RATE * (time.monotonic() - self.began):
                self.is_busy.set()
        if self.is_busy.is_set():
            self.is_over.wait(PAUSE)
