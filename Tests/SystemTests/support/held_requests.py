"""Requests that stay in flight while an agent reloads or upgrades."""

import asyncio
import threading

from peer.http1 import request, response
from programs import SLOW


class Held:
    """A service whose answers wait until they are released."""

    def __init__(self):
        self.events = []

    async def __call__(self, seen):
        event = asyncio.Event()
        self.events.append(event)
        await event.wait()
        return response(body=b"in time")

    def release(self, peers):
        async def set_all():
            for event in self.events:
                event.set()
        peers.call(set_all())


class Asking:
    """A request in a thread."""

    def __init__(self, address, host):
        self.answer = None

        def ask():
            try:
                self.answer = request(address, host=host, timeout=60 * SLOW, headers=[("Connection", "close")])
            except (OSError, EOFError) as error:
                self.answer = error
        self.thread = threading.Thread(target=ask)
        self.thread.start()

    def result(self):
        self.thread.join(60 * SLOW)
        return self.answer


def metrics(port):
    return request(("127.0.0.1", port), target="/metrics", host="m", headers=[("Connection", "close")])
