"""Steady visitors of two endpoints, who must lose no request while a test disturbs the site."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

from gateway_site import PATIENCE, grpc_channel, visit

from peer.http1 import wait_until


@contextlib.contextmanager
def steady_visitors():
    """Yields a function that waits for more answers. Gateways may retry none of these requests."""
    is_over = threading.Event()
    answered = []

    def load(send):
        while not is_over.wait(0.1):
            send()
            answered.append(send)

    with grpc_channel() as channel, ThreadPoolExecutor() as pool:
        senders = [
            lambda: visit("ada-web", "/echo", b"body"),
            lambda: visit("ada-web", "/slow/200", b"body"),
            lambda: channel.unary_unary("/Echo/one")(b"hello", PATIENCE),
        ]
        loads = [pool.submit(load, send) for send in senders]

        def wait_for_traffic():
            answered.clear()
            wait_until(lambda: any(one.done() for one in loads) or min(map(answered.count, senders)) >= 6, PATIENCE, "requests")

        try:
            wait_for_traffic()
            yield wait_for_traffic
            wait_for_traffic()
        finally:
            is_over.set()
        for one in loads:
            one.result()
