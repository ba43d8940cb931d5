"""The bytes that wait for the service: each stream's receive window, and a share's bounds on their sum."""

from __future__ import annotations

import asyncio
import time
from typing import Callable

from ._base import Error, log
from ._channel import PIECE_BYTES

MIB = 1024 * 1024
# The protocol fixes this.
FIRST_WINDOW_BYTES = 256 * 1024
WINDOW_BYTES_MAX = 4 * MIB
# A window that lasts longer than this does not limit its transfer.
FAST_WINDOW_SECONDS = 2

# For all streams of a share. Growth gets only half, so that a few stalled uploads can't fill the budget.
HELD_BYTES_MAX = 32 * MIB
GROWTH_BYTES_MAX = HELD_BYTES_MAX // 2
# A full budget also delays our answer to a ping, and the server waits 10 s for that.
PATIENCE_SECONDS = 5
POLL_SECONDS = 0.01


class Budget:
    """All sessions of a share use one budget."""

    def __init__(self) -> None:
        self.held_bytes = 0
        self.growth_bytes = 0
        # When each inbox with bytes last moved, the earliest first.
        self.moved_at: dict[Inbox, float] = {}

    async def wait_for_room(self) -> None:
        """Returns when another piece fits. The server may fill every window at once, so windows alone don't bound the sum."""
        # An empty inbox that gets a piece also starts to count the one in its reader's hand.
        while self.held_bytes + 2 * PIECE_BYTES > HELD_BYTES_MAX:
            inbox, moved_at = next(iter(self.moved_at.items()))
            if time.monotonic() - moved_at < PATIENCE_SECONDS:
                await asyncio.sleep(POLL_SECONDS)
                continue
            log.warning("Cut a stalled upload, because %d MiB wait for the service. Check that it reads its requests.", HELD_BYTES_MAX // MIB)
            inbox.abort_stream()


class Inbox:
    """One stream's received bytes. Its window doubles while the service keeps up."""

    def __init__(self, budget: Budget, abort_stream: Callable[[], None]) -> None:
        self.abort_stream = abort_stream
        self._budget = budget
        self._bytes = bytearray()
        self._window = FIRST_WINDOW_BYTES
        self._last_piece_bytes = 0
        self._counted_bytes = 0
        self._returnable_bytes = 0
        self._measured_bytes = 0
        self._measured_since = time.monotonic()

    def __len__(self) -> int:
        return len(self._bytes)

    def add(self, data: bytes) -> None:
        self._bytes += data
        self._count()
        if len(self._bytes) > self._window:
            raise Error("the server sent more than a stream's window")

    def take_piece(self) -> bytes:
        piece = bytes(self._bytes[:PIECE_BYTES])
        del self._bytes[:PIECE_BYTES]
        self._last_piece_bytes = len(piece)
        self._returnable_bytes += len(piece)
        self._measured_bytes += len(piece)
        self._budget.moved_at.pop(self, None)
        self._count()
        return piece

    def take_credit(self) -> int:
        """How much more the server may send. It is 0 until an update is worth a frame."""
        if self._returnable_bytes < FIRST_WINDOW_BYTES // 4:
            return 0
        credit = self._returnable_bytes + self._grow()
        self._returnable_bytes = 0
        return credit

    def release(self) -> None:
        self._bytes.clear()
        self._count()
        self._budget.growth_bytes -= self._window - FIRST_WINDOW_BYTES
        self._window = FIRST_WINDOW_BYTES
        # A reference cycle would keep the stream's last piece until the garbage collector runs.
        self.abort_stream = lambda: None

    def _grow(self) -> int:
        if self._measured_bytes < self._window:
            return 0
        now = time.monotonic()
        is_fast = now - self._measured_since < FAST_WINDOW_SECONDS
        service_keeps_up = len(self._bytes) < self._window // 2
        self._measured_bytes = 0
        self._measured_since = now
        if not (is_fast and service_keeps_up):
            return 0
        growth = min(self._window, WINDOW_BYTES_MAX - self._window, GROWTH_BYTES_MAX - self._budget.growth_bytes)
        self._window += growth
        self._budget.growth_bytes += growth
        return growth

    def _count(self) -> None:
        self._budget.held_bytes -= self._counted_bytes
        if self._bytes:
            # A reader that leaves bytes here is still writing its last piece.
            self._counted_bytes = len(self._bytes) + self._last_piece_bytes
            self._budget.moved_at.setdefault(self, time.monotonic())
        else:
            self._counted_bytes = 0
            self._budget.moved_at.pop(self, None)
        self._budget.held_bytes += self._counted_bytes
