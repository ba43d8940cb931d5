"""One background thread carries the traffic of all shares and connections."""

from __future__ import annotations

import asyncio
import concurrent.futures
import os
import threading
from collections.abc import Coroutine
from typing import Any

from ._channel import T

_lock = threading.Lock()
# By process, because a forked child lacks its parent's thread.
_loops: dict[int, asyncio.AbstractEventLoop] = {}


class LoopThread(threading.Thread):
    """Code in this thread must not call `run`."""


def run(work: Coroutine[Any, Any, T]) -> T:
    with _lock:
        loop = _loops.get(os.getpid())
        if loop is None:
            loop = _loops[os.getpid()] = asyncio.new_event_loop()
            LoopThread(target=loop.run_forever, name="piko", daemon=True).start()
    future = asyncio.run_coroutine_threadsafe(work, loop)
    try:
        # On Windows, Ctrl-C does not interrupt a wait.
        while not future.done():
            concurrent.futures.wait([future], timeout=0.5)
        return future.result()
    finally:
        future.cancel()
