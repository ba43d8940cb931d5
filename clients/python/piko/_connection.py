"""Carries a local connection to an endpoint, and knows whether its bytes have arrived.

A kernel goes on sending after its program has closed a socket or ended. Here the program must stay until the server has everything.
"""

from __future__ import annotations

import asyncio
import contextlib
import time

from ._base import Error, Outage, log
from ._channel import STALL_SECONDS, Socket, cancel, spawn, together
from ._network import watch_address
from ._server import Answer, Connector

ATTEMPTS = 3
# More than the kernel holds of one local connection.
BUFFERED_BYTES_MAX = 64 * 1024 * 1024
# In seconds without progress.
SILENT_AFTER = 20
# Once the server has all bytes, the service has this long to refuse them. It need not answer or close.
REFUSAL_SECONDS = 2
POLL_SECONDS = 0.01


async def reach(connector: Connector, name: str) -> Answer:
    """Another attempt goes to another node, if the server's name has several addresses."""
    for _ in range(ATTEMPTS - 1):
        with contextlib.suppress(Outage):
            return await connector.open(name)
    return await connector.open(name)


class Connection:
    def __init__(self, name: str, local: Socket, answer: Answer) -> None:
        # Set if the connection was cut with bytes on their way.
        self.loss: Error | None = None
        self._name = name
        self._local = local
        self._remote = answer.websocket
        self._carrier = answer.connection
        self._sent_bytes = 0
        self._sent_at = time.monotonic()
        self._awaits_answer = False
        # The bytes sent before the program's own `close`. A reset at that point is a clean end.
        self._closed_after: int | None = None
        self._has_finished = False
        self._service_has_finished = False
        self.task = spawn(self._run())

    async def prepare_close(self) -> None:
        """Takes all of the program's bytes first, because closing a socket with unread bytes discards the unsent ones."""
        if await self._wait(for_server=False):
            self._closed_after = self._sent_bytes

    async def deliver(self) -> None:
        """Returns when the server has what was sent so far, or `loss` is set."""
        if not await self._wait(for_server=True):
            return
        deadline = time.monotonic() + REFUSAL_SECONDS - self._idle_seconds
        while self._awaits_answer and not self.task.done() and time.monotonic() < deadline:
            await asyncio.wait([self.task], timeout=POLL_SECONDS)

    async def stop(self) -> None:
        await self.deliver()
        if not (self._has_finished and self._remote.is_confirmed):
            self._note_cut("it was still open at the program's end")
        await cancel([self.task])

    @property
    def _idle_seconds(self) -> float:
        return time.monotonic() - max(self._sent_at, self._remote.confirmed_at)

    async def _wait(self, *, for_server: bool) -> bool:
        """Returns whether the bytes have passed. Another holder of the socket may keep sending, so the amount has a limit."""
        began = time.monotonic()
        limit = self._sent_bytes + BUFFERED_BYTES_MAX
        drained_at = None
        while not self.task.done() and self._sent_bytes < limit:
            is_drained = not self._local.has_unread and (self._remote.is_confirmed or not for_server)
            # Bytes may be between two buffers, so look twice.
            if is_drained and (self._has_finished or drained_at == self._sent_bytes):
                return True
            drained_at = self._sent_bytes if is_drained else None
            if min(self._idle_seconds, time.monotonic() - began) > STALL_SECONDS:
                self._note_cut(f"nothing passed for {STALL_SECONDS} s")
                self.task.cancel()
            await asyncio.wait([self.task], timeout=POLL_SECONDS)
        return False

    def _note_cut(self, reason: object) -> None:
        if not self.task.done() and (self._awaits_answer or self._local.has_unread):
            self.loss = Error(f"the last bytes for {self._name} may not have arrived: {reason}")
            log.error("Cut a connection, so %s", self.loss)

    async def _run(self) -> None:
        def is_silent() -> bool:
            return not self._remote.is_confirmed and self._idle_seconds > SILENT_AFTER

        try:
            await together(self._relay(), self._remote.keep_alive(), watch_address(self._carrier, is_silent), until=asyncio.FIRST_COMPLETED)
        except Exception as error:
            self._note_cut(error)
        finally:
            is_sent = self._has_finished and not self.loss
            self._local.close(is_clean=is_sent and self._service_has_finished)
            self._remote.close(is_clean=is_sent)

    async def _relay(self) -> None:
        await together(self._upload(), self._download())
        if not self._remote.is_confirmed:
            raise Error("the server closed the connection")

    async def _upload(self) -> None:
        while data := await self._read_local():
            self._sent_bytes += len(data)
            self._sent_at = time.monotonic()
            self._awaits_answer = True
            await self._remote.write_confirmed(data)
        self._has_finished = True
        await self._remote.finish()
        self._carrier.reset_on_close(False)

    async def _read_local(self) -> bytes:
        try:
            return await self._local.read()
        except OSError:
            if self._closed_after == self._sent_bytes:
                return b""
            raise

    async def _download(self) -> None:
        while True:
            data = await self._remote.read()
            if self._remote.is_confirmed:
                self._awaits_answer = False
            if not data:
                break
            try:
                await self._local.write(data)
            except OSError:
                # The program has closed, but its last bytes still need the connection.
                if self._has_finished and self._remote.is_confirmed:
                    raise
        self._service_has_finished = True
        await self._local.finish()
        await self._remote.wait_closed()
