"""A client's WebSocket as a byte stream (RFC 6455). A Close frame ends one direction."""

from __future__ import annotations

import asyncio
import contextlib
import enum
import functools
import os
import struct
import time

from ._base import Error, printable
from ._channel import Channel

FINAL = MASKED = 0x80
CONTROL_BYTES_MAX = 125
NORMAL_CLOSURE = struct.pack("!H", 1000)
# Proxies close quiet connections.
PING_SECONDS = 25


class Opcode(enum.IntEnum):
    CONTINUATION = 0
    BINARY = 2
    CLOSE = 8
    PING = 9
    PONG = 10


@functools.cache
def _xor_table(mask: int) -> bytes:
    return bytes(byte ^ mask for byte in range(256))


def frame(opcode: Opcode, data: bytes) -> bytes:
    size = len(data)
    if size < 126:
        length = struct.pack("!B", MASKED | size)
    elif size < 65536:
        length = struct.pack("!BH", MASKED | 126, size)
    else:
        length = struct.pack("!BQ", MASKED | 127, size)
    key = os.urandom(4)
    masked = bytearray(data)
    for start, byte in enumerate(key):
        masked[start::4] = masked[start::4].translate(_xor_table(byte))
    return bytes([FINAL | opcode]) + length + key + masked


class WebSocket(Channel):
    def __init__(self, inner: Channel) -> None:
        self._inner = inner
        self._writing = asyncio.Lock()
        self._left_in_frame = 0
        self._awaits_frame = False
        self._has_finished = False
        self._pings = 0
        # Whether the server has read everything from `write_confirmed`, and when it last confirmed a part.
        self.is_confirmed = True
        self.confirmed_at = 0.0

    async def _receive(self) -> bytes:
        while not self._left_in_frame:
            opcode, size = await self._read_header()
            if opcode in (Opcode.BINARY, Opcode.CONTINUATION):
                self._left_in_frame = size
                continue
            if opcode < Opcode.CLOSE or size > CONTROL_BYTES_MAX:
                raise Error("the server sent a malformed WebSocket frame")
            data = await self._inner.read_exactly(size)
            if opcode == Opcode.CLOSE:
                if data[:2] in (b"", NORMAL_CLOSURE):
                    return b""
                raise Error(printable(data[2:].decode(errors="replace")) or "the server closed the connection")
            if opcode == Opcode.PONG and data:
                self.is_confirmed = data == b"%d" % self._pings
                self.confirmed_at = time.monotonic()
            # Reading must not wait for a write that is stalled.
            if opcode == Opcode.PING and not self._writing.locked():
                await self._send(frame(Opcode.PONG, data))
        data = await self._inner.read_some(self._left_in_frame)
        self._left_in_frame -= len(data)
        return data

    async def _read_header(self) -> tuple[int, int]:
        self._awaits_frame = True
        first, size = await self._inner.read_exactly(2)
        self._awaits_frame = False
        if size >= 126:
            size = int.from_bytes(await self._inner.read_exactly(2 if size == 126 else 8), "big")
        return first & 0x0F, size

    async def _send(self, frames: bytes) -> None:
        async with self._writing:
            await self._inner.write(frames)

    def _next_ping(self) -> bytes:
        self._pings += 1
        self.is_confirmed = False
        return frame(Opcode.PING, b"%d" % self._pings)

    async def write(self, data: bytes) -> None:
        await self._send(frame(Opcode.BINARY, data))

    async def write_confirmed(self, data: bytes) -> None:
        """The answer to a ping shows that the server has read all bytes before it."""
        await self._send(frame(Opcode.BINARY, data) + self._next_ping())

    async def finish(self) -> None:
        self._has_finished = True
        ping = b"" if self.is_confirmed else self._next_ping()
        await self._send(ping + frame(Opcode.CLOSE, NORMAL_CLOSURE))

    async def wait_closed(self) -> None:
        """After its own Close frame, a server answers no ping. It hangs up once it has read ours."""
        with contextlib.suppress(OSError):
            while await self._inner.read():
                pass
            self.is_confirmed |= self._has_finished

    def close(self, *, is_clean: bool) -> None:
        self._inner.close(is_clean=is_clean)

    async def keep_alive(self) -> None:
        while True:
            await asyncio.sleep(PING_SECONDS)
            # A ping to a server that has finished would destroy the bytes that a slow reader has not taken yet.
            if self._awaits_frame:
                with contextlib.suppress(OSError):
                    await self._send(frame(Opcode.PING, b""))
