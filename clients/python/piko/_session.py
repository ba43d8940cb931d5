"""The agent's side of a yamux session (docs/dev/protocol.md)."""

from __future__ import annotations

import asyncio
import enum
import itertools
import json
import math
import struct
import time
from collections.abc import Awaitable
from typing import Any, Callable

from ._base import Error, json_object, log
from ._channel import PIECE_BYTES, STALL_SECONDS, Channel, Socket, spawn, together
from ._inbox import FIRST_WINDOW_BYTES, WINDOW_BYTES_MAX, Budget, Inbox
from ._network import watch_address

HEADER = struct.Struct("!BBHII")
SYN, ACK, FIN, RST = 1, 2, 4, 8
STREAMS_MAX = 1024
# Idle streams don't count towards that limit, so they have their own. The server opens a new stream for each POST.
KEPT_STREAMS_MAX = 256
# Data waits long before this. Only a server that pings and never reads gets there.
UNSENT_BYTES_MAX = 4 * 1024 * 1024
# The value of the ping behind our go-away. No stream or request follows its answer.
LAST_PING = 1

# In seconds of silence from the server.
PING_AFTER = 10
RECONNECT_AFTER = 20
CUT_AFTER = 15 * 60


class Frame(enum.IntEnum):
    DATA = 0
    WINDOW = 1
    PING = 2
    GO_AWAY = 3


class Stream(Channel):
    def __init__(self, session: Session, number: int) -> None:
        self.task: asyncio.Task[None] | None = None
        self.service: Socket | None = None
        self._delivery: asyncio.Task[None] | None = None
        self._is_writing = False
        self._session = session
        self._number = number
        self._inbox = Inbox(session.budget, self._abort)
        self._credit = FIRST_WINDOW_BYTES
        self._changed = asyncio.Event()
        self._has_finished = False
        self._peer_has_finished = False
        self._is_cut = False

    def take_data(self, data: bytes) -> None:
        self._inbox.add(data)
        self._changed.set()

    def take_header(self, flags: int, credit: int) -> None:
        """A frame's flags apply after its data."""
        self._credit += credit
        self._peer_has_finished |= bool(flags & FIN)
        self._changed.set()
        if flags & RST and not self._peer_has_finished:
            self.cut()
        elif flags & RST and not self._delivery:
            self._delivery = spawn(self._cut_after_delivery())

    async def _cut_after_delivery(self) -> None:
        """The visitor has ended cleanly and left. A slow service still gets its bytes."""
        left = -1
        deadline = math.inf
        while left and time.monotonic() < deadline and self.task and not self.task.done():
            await asyncio.sleep(0.05)
            before = left
            left = len(self._inbox) + (self.service.unsent_bytes if self.service else 0)
            if left != before:
                deadline = time.monotonic() + STALL_SECONDS
        self.cut()

    @property
    def is_sending(self) -> bool:
        """Whether the service's bytes wait for room, or its last ones may be on their way."""
        return self._is_writing or self._has_finished

    @property
    def may_be_kept(self) -> bool:
        return self._session.stream_count <= KEPT_STREAMS_MAX

    async def wait_for_request(self) -> bool:
        """Rests between two requests. Returns False if no other will come."""
        self._session.idle_count += 1
        try:
            await self._wait(lambda: self._unread or self._inbox or self._peer_has_finished or not self._session.expects_streams)
        finally:
            self._session.idle_count -= 1
        return bool(self._unread or self._inbox)

    def wake(self) -> None:
        self._changed.set()

    def end_task(self) -> None:
        self.close(is_clean=False)
        # A cancelled task keeps its frames, and they refer to this stream and its last piece.
        self.task = None

    def cut(self) -> None:
        # After both clean ends, a slow service still gets the rest.
        if self._is_cut or (self._has_finished and self._peer_has_finished):
            return
        self._stop()

    def _abort(self) -> None:
        self.close(is_clean=False)
        self._stop()

    def _stop(self) -> None:
        self._is_cut = True
        self._changed.set()
        if self.task:
            self.task.cancel()

    async def _wait(self, is_ready: Callable[[], object]) -> None:
        while not (self._is_cut or is_ready()):
            self._changed.clear()
            await self._changed.wait()
        if self._is_cut:
            raise Error("the stream was reset")

    def _send(self, kind: Frame, flags: int, length: int, data: bytes = b"") -> None:
        if not (self._is_cut or self._delivery):
            self._session.send(kind, flags, self._number, length, data)

    async def _receive(self) -> bytes:
        await self._wait(lambda: self._inbox or self._peer_has_finished)
        data = self._inbox.take_piece()
        if not self._peer_has_finished and (credit := self._inbox.take_credit()):
            self._send(Frame.WINDOW, 0, credit)
        return data

    async def write(self, data: bytes) -> None:
        self._is_writing = True
        while data:
            await self._wait(lambda: self._credit)
            await self._session.wait_for_room()
            piece, data = data[:self._credit], data[self._credit:]
            self._credit -= len(piece)
            self._send(Frame.DATA, 0, len(piece), piece)
            self._session.sent_bytes += len(piece)
        self._is_writing = False

    async def finish(self) -> None:
        self._has_finished = True
        self._send(Frame.WINDOW, FIN, 0)

    def close(self, *, is_clean: bool) -> None:
        self._inbox.release()
        if self._session.forget(self._number) and not is_clean:
            self._send(Frame.WINDOW, RST, 0)


class Session:
    """Runs `serve` for each stream. A stream that `serve` leaves open is reset."""

    def __init__(self, carrier: Channel, connection: Socket, serve: Callable[[Stream], Awaitable[None]], budget: Budget) -> None:
        # Set when the server has asked us to leave, is silent or is gone.
        self.needs_successor = asyncio.Event()
        self.takes_calls = False
        self.expects_streams = True
        self.has_cut_streams = False
        self.has_lost_bytes = False
        self.sent_bytes = 0
        self.idle_count = 0
        self.budget = budget
        self._carrier = carrier
        self._connection = connection
        self._serve = serve
        self._streams: dict[int, Stream] = {}
        self._own_numbers = itertools.count(1, 2)
        self._unsent = bytearray()
        self._has_work = asyncio.Event()
        self._has_room = asyncio.Event()
        self._silence = 0
        self._is_retired = False
        self.task = spawn(self._run())

    def send(self, kind: Frame, flags: int, number: int, length: int, data: bytes = b"") -> None:
        self._unsent += HEADER.pack(0, kind, flags, number, length) + data
        self._has_work.set()

    async def wait_for_room(self) -> None:
        while len(self._unsent) >= PIECE_BYTES:
            self._has_room.clear()
            await self._has_room.wait()

    def forget(self, number: int) -> bool:
        self._has_work.set()
        return self._streams.pop(number, None) is not None

    def announce_stop(self) -> None:
        """Lets the server move our sticky clients at once. Nothing waits for its answer."""
        if self.takes_calls and not self._is_retired:
            number = next(self._own_numbers)
            line = b'{"call":"stop"}\n'
            self.send(Frame.DATA, SYN, number, len(line), line)
            self.send(Frame.WINDOW, RST, number, 0)

    def retire(self) -> None:
        """Asks for no more streams. The session ends with its last one."""
        if not self._is_retired:
            self._is_retired = True
            self.send(Frame.GO_AWAY, 0, 0, 0)
            self.send(Frame.PING, SYN, 0, LAST_PING)

    @property
    def stream_count(self) -> int:
        return len(self._streams)

    @property
    def is_silent(self) -> bool:
        return self._silence >= RECONNECT_AFTER

    @property
    def is_sending(self) -> bool:
        """A retired session without streams is sending their last bytes."""
        return not self._streams or any(stream.is_sending for stream in self._streams.values())

    async def call(self, request: dict[str, object]) -> dict[str, Any]:
        number = next(self._own_numbers)
        stream = self._streams[number] = Stream(self, number)
        self.send(Frame.WINDOW, SYN, number, 0)
        try:
            await stream.write(json.dumps(request).encode() + b"\n")
            return json_object(await stream.read_line())
        finally:
            stream.close(is_clean=False)

    async def _run(self) -> None:
        try:
            address_watch = watch_address(self._connection, lambda: self.is_silent, self.needs_successor.set)
            await together(self._read(), self._write(), self._watch(), address_watch)
        except Exception as error:
            was_leaving = self._is_retired or self.needs_successor.is_set()
            if self._streams or not was_leaving:
                log.warning("Lost the connection to the server: %s", error)
        finally:
            self.needs_successor.set()
            self.has_cut_streams = bool(self._streams)
            self.has_lost_bytes = self.has_cut_streams and self.is_sending
            self._carrier.close(is_clean=not self._streams)
            streams = list(self._streams.values())
            for stream in streams:
                stream.cut()
            await asyncio.gather(*(stream.task for stream in streams if stream.task), return_exceptions=True)

    async def _write(self) -> None:
        while self.expects_streams or self._streams or self._unsent:
            await self._has_work.wait()
            self._has_work.clear()
            data = bytes(self._unsent)
            self._unsent.clear()
            self._has_room.set()
            if data:
                await self._carrier.write(data)
        await self._carrier.finish()

    async def _watch(self) -> None:
        # Counting ticks leaves out the time that a laptop sleeps.
        while self._silence < (CUT_AFTER if self._streams else RECONNECT_AFTER):
            await asyncio.sleep(1)
            self._silence += 1
            if self._silence == PING_AFTER:
                self.send(Frame.PING, SYN, 0, 0)
            if self._silence == RECONNECT_AFTER and self._streams:
                self.needs_successor.set()
        raise Error("it does not answer")

    async def _read(self) -> None:
        while len(self._unsent) < UNSENT_BYTES_MAX:
            version, kind, flags, number, length = HEADER.unpack(await self._carrier.read_exactly(HEADER.size))
            self._silence = 0
            if version != 0 or kind > Frame.GO_AWAY or (kind == Frame.DATA and length > WINDOW_BYTES_MAX):
                raise Error("it sent a malformed frame")
            if kind == Frame.GO_AWAY:
                self.needs_successor.set()
            elif kind == Frame.PING:
                self._take_ping(flags, length)
            else:
                if flags & SYN:
                    self._accept(number)
                if kind == Frame.DATA:
                    await self._read_data(number, length)
                if stream := self._streams.get(number):
                    stream.take_header(flags, credit=length if kind == Frame.WINDOW else 0)
        raise Error("it does not read")

    async def _read_data(self, number: int, length: int) -> None:
        while length:
            data = await self._carrier.read_some(min(length, PIECE_BYTES))
            length -= len(data)
            await self.budget.wait_for_room()
            if stream := self._streams.get(number):
                stream.take_data(data)

    def _take_ping(self, flags: int, value: int) -> None:
        if flags & SYN:
            self.send(Frame.PING, ACK, 0, value)
        elif value == LAST_PING:
            self.expects_streams = False
            self._has_work.set()
            for stream in self._streams.values():
                stream.wake()

    def _accept(self, number: int) -> None:
        if number in self._streams:
            raise Error("it opened a stream twice")
        if self.stream_count - self.idle_count >= STREAMS_MAX:
            log.warning("Refused a visitor, because %d connections are open. The Linux agent can carry more.", STREAMS_MAX)
            self.send(Frame.WINDOW, RST, number, 0)
            return
        stream = self._streams[number] = Stream(self, number)
        self.send(Frame.WINDOW, ACK, number, 0)
        stream.task = spawn(self._carry(stream))
        stream.task.add_done_callback(lambda _: stream.end_task())

    async def _carry(self, stream: Stream) -> None:
        try:
            await self._serve(stream)
        except OSError:
            pass
        except Exception as error:
            log.exception("Cut a visitor's connection: %r", error)
