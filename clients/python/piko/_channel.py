"""Two-way byte streams: sockets and TLS, and the relay between two of them.

These use plain sockets, because asyncio's transports turn a reset into a clean end on Windows.
"""

from __future__ import annotations

import abc
import asyncio
import concurrent.futures
import contextlib
import errno
import os
import re
import socket
import ssl
import struct
import sys
import threading
import time
from collections.abc import Awaitable, Coroutine, Iterable
from typing import Any, Callable, TypeVar

from ._base import Error

T = TypeVar("T")
Address = tuple[Any, ...]

PIECE_BYTES = 64 * 1024
# A socket lets other tasks run after this many reads, or after a quarter of a piece.
READS_IN_A_ROW = 8
BLANK_LINE = re.compile(rb"\n\r?\n")
# How long the last bytes of a connection may make no progress.
STALL_SECONDS = 60
# From macOS's sys/socket.h.
SO_NWRITE = 0x1024
LINGER = struct.Struct("HH" if sys.platform == "win32" else "ii")
# RFC 8305 section 5.
NEXT_ADDRESS_SECONDS = 0.25
# A hung node's kernel still accepts connections, and must not overtake a distant node that works.
HEAD_START_SECONDS = 1.5
DEMOTION_SECONDS = 300

# The loop holds its tasks only weakly.
_tasks: set[asyncio.Task[Any]] = set()
# A name has one lookup at a time, so a silent resolver cannot pile up threads.
_lookups: dict[tuple[object, str, int], asyncio.Future[list[Address]]] = {}


def spawn(work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    task = asyncio.ensure_future(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


async def cancel(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Returns when the tasks have ended, so that their sockets may be closed."""
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)


async def together(*work: Coroutine[Any, Any, None], until: str = asyncio.FIRST_EXCEPTION) -> None:
    """Runs the coroutines side by side. A failure ends all of them."""
    tasks = [spawn(one) for one in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=until)
        for task in done:
            task.result()
    finally:
        await cancel(tasks)


async def within(seconds: float | None, work: Awaitable[T]) -> T:
    if seconds is None:
        return await work
    try:
        if sys.version_info >= (3, 11):
            # This needs no task.
            async with asyncio.timeout(seconds):
                return await work
        else:
            return await asyncio.wait_for(work, seconds)
    except asyncio.TimeoutError:
        raise Error(f"no answer within {seconds:g} s") from None


class Channel(abc.ABC):
    """A clean end reads as no bytes. A cut raises OSError."""

    _unread = b""

    @abc.abstractmethod
    async def _receive(self) -> bytes: ...

    @abc.abstractmethod
    async def write(self, data: bytes) -> None: ...

    @abc.abstractmethod
    async def finish(self) -> None:
        """Ends the sending direction cleanly."""

    @abc.abstractmethod
    def close(self, *, is_clean: bool) -> None:
        """Unless the end is clean, the peer gets a reset."""

    async def read(self, most: int = PIECE_BYTES) -> bytes:
        data = self._unread or await self._receive()
        self._unread = data[most:]
        return data[:most]

    async def read_some(self, most: int = PIECE_BYTES) -> bytes:
        data = self._unread or await self._receive()
        if not data:
            raise Error("the connection was closed")
        self._unread = data[most:]
        return data[:most]

    async def read_exactly(self, count: int) -> bytes:
        data, self._unread = self._unread[:count], self._unread[count:]
        while len(data) < count:
            data += await self.read_some(count - len(data))
        return data

    async def read_line(self, most: int = PIECE_BYTES) -> bytes:
        """Returns the line without its ending."""
        data = b""
        while b"\n" not in data:
            if len(data) >= most:
                raise Error("a line is too long")
            data += await self.read_some(most - len(data))
        line, _, rest = data.partition(b"\n")
        self._unread = rest + self._unread
        return line.removesuffix(b"\r")

    async def read_paragraph(self, most: int) -> bytes:
        """Returns the lines before the next blank one, with their endings."""
        data = bytearray(b"\n")
        searched = 0
        while not (end := BLANK_LINE.search(data, searched)):
            if len(data) > most:
                raise Error("a head is too long")
            searched = max(0, len(data) - 2)
            data += await self.read_some(most + 1 - len(data))
        self._unread = bytes(data[end.end():]) + self._unread
        return bytes(data[1:end.start() + 1])


def _try_option(connection: socket.socket, level: int, option: int, value: int | bytes) -> None:
    # contextlib.suppress costs more than the system call.
    try:
        connection.setsockopt(level, option, value)
    except OSError:
        pass


def set_reset_on_close(connection: socket.socket, resets: bool) -> None:
    _try_option(connection, socket.SOL_SOCKET, socket.SO_LINGER, LINGER.pack(resets, 0))


def resets_on_close(connection: socket.socket) -> bool:
    lingers, seconds = LINGER.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER.size))
    return bool(lingers) and not seconds


class Socket(Channel):
    def __init__(self, connection: socket.socket, peer: Address = ()) -> None:
        self.peer = peer
        self._socket = connection
        self._was_reset = False
        # Other tasks run before the first read too. If the answer comes meanwhile, the loop need not watch the socket.
        self._reads_left = 0
        # The latest wait for bytes. It is set while the loop watches the socket.
        self._piece: asyncio.Future[bytes] | None = None
        connection.setblocking(False)
        _try_option(connection, socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # This also covers a process that is killed.
        self.reset_on_close(True)

    def reset_on_close(self, resets: bool) -> None:
        set_reset_on_close(self._socket, resets)

    @property
    def source(self) -> Address:
        """Our own address, without its port."""
        host, _, *scope = self._socket.getsockname()
        return (host, 0, *scope)

    @property
    def unsent_bytes(self) -> int:
        """What the kernel has not delivered yet. Windows does not tell."""
        with contextlib.suppress(OSError, ValueError):
            if sys.platform == "darwin":
                return self._socket.getsockopt(socket.SOL_SOCKET, SO_NWRITE)
            if sys.platform == "linux":
                import fcntl
                import termios

                return int.from_bytes(fcntl.ioctl(self._socket, termios.TIOCOUTQ, bytes(4)), sys.byteorder)
        return 0

    @property
    def has_unread(self) -> bool:
        try:
            return bool(self._socket.recv(1, socket.MSG_PEEK))
        except OSError as error:
            self._was_reset |= isinstance(error, ConnectionResetError)
            return False

    async def _receive(self) -> bytes:
        # A socket that always has bytes would otherwise keep the loop to itself.
        if not self._reads_left:
            self._reads_left = READS_IN_A_ROW
            await asyncio.sleep(0)
        data = await self._recv()
        self._reads_left = self._reads_left - 1 if len(data) < PIECE_BYTES // 4 else 0
        if not data and self._was_reset:
            raise Error("the connection was reset")
        return data

    async def _recv(self) -> bytes:
        loop = asyncio.get_running_loop()
        if sys.platform == "win32":
            return await loop.sock_recv(self._socket, PIECE_BYTES)
        # sock_recv would register the socket anew for each wait, which costs more than the read.
        try:
            return self._socket.recv(PIECE_BYTES)
        except BlockingIOError:
            pass
        if self._piece is None:
            loop.add_reader(self._socket.fileno(), self._deliver)
        self._piece = loop.create_future()
        return await self._piece

    def _deliver(self) -> None:
        if self._piece is None or self._piece.done():
            return self._unregister()
        try:
            self._piece.set_result(self._socket.recv(PIECE_BYTES))
        except BlockingIOError:
            pass
        except OSError as error:
            self._piece.set_exception(error)

    def _unregister(self) -> None:
        if self._piece is not None:
            self._piece.get_loop().remove_reader(self._socket.fileno())
            self._piece = None

    async def write(self, data: bytes) -> None:
        try:
            await asyncio.get_running_loop().sock_sendall(self._socket, data)
        except ConnectionResetError:
            # The kernel reports a reset only once.
            self._was_reset = True
            raise

    def write_if_room(self, data: bytes) -> None:
        with contextlib.suppress(OSError):
            self._socket.send(data)

    async def finish(self) -> None:
        self.reset_on_close(False)
        # If the peer has already gone, reading tells how.
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def close(self, *, is_clean: bool) -> None:
        self._unregister()
        self.reset_on_close(not is_clean)
        self._socket.close()


class TLS(Channel):
    def __init__(self, inner: Socket, context: ssl.SSLContext, host: str) -> None:
        self._inner = inner
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._session = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    async def shake_hands(self) -> None:
        """The last message leaves with the first write."""
        while True:
            try:
                return self._session.do_handshake()
            except ssl.SSLWantReadError:
                await self._inner.write(self._outgoing.read())
            self._incoming.write(await self._inner.read_some())

    async def _receive(self) -> bytes:
        while True:
            try:
                return self._session.read(PIECE_BYTES)
            except ssl.SSLWantReadError:
                pass
            self._incoming.write(await self._inner.read_some())

    async def write(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._session.write(rest):]
        await self._inner.write(self._outgoing.read())

    async def finish(self) -> None:
        await self._inner.finish()

    def close(self, *, is_clean: bool) -> None:
        if is_clean:
            # Without close_notify, the server takes the end for a cut.
            with contextlib.suppress(ssl.SSLError):
                self._session.unwrap()
            self._inner.write_if_room(self._outgoing.read())
        self._inner.close(is_clean=is_clean)


def is_local_name(host: str) -> bool:
    """RFC 6761 section 6.3. Many systems don't resolve these names."""
    return host.lower().rstrip(".").rpartition(".")[2] == "localhost"


async def resolve(host: str, port: int, seconds: float | None = None) -> list[Address]:
    if is_local_name(host):
        return [("127.0.0.1", port), ("::1", port)]
    # An address needs no lookup, and so no thread.
    with contextlib.suppress(OSError, ValueError):
        family = family_of(host)
        return [(socket.inet_ntop(family, socket.inet_pton(family, host)), port)]
    key = (asyncio.get_running_loop(), host, port)
    if key not in _lookups:
        _lookups[key] = asyncio.wrap_future(_look_up(host, port))
        _lookups[key].add_done_callback(lambda _: _lookups.pop(key).exception())
    return await within(seconds, asyncio.shield(_lookups[key]))


def _look_up(host: str, port: int) -> concurrent.futures.Future[list[Address]]:
    """asyncio's own lookups share a few threads, and fail once the main thread has ended."""
    found: concurrent.futures.Future[list[Address]] = concurrent.futures.Future()

    def ask() -> None:
        try:
            found.set_result([address for *_, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)])
        except Exception as error:
            found.set_exception(error)

    try:
        threading.Thread(target=ask, name="piko-dns", daemon=True).start()
    except RuntimeError:
        # Early versions of Python 3.12 start no thread after the main thread's end.
        ask()
    return found


def family_of(host: str) -> socket.AddressFamily:
    return socket.AF_INET6 if ":" in host else socket.AF_INET


async def dial(address: Address, seconds: float | None = None) -> Socket:
    connection = socket.socket(family_of(address[0]))
    try:
        connection.setblocking(False)
        if not _connect_at_once(connection, address):
            await within(seconds, _connect(connection, address))
    except BaseException:
        connection.close()
        raise
    return Socket(connection, address)


def _connect_at_once(connection: socket.socket, address: Address) -> bool:
    """Linux completes a connection on loopback within the call, which saves a timer and two turns of the loop."""
    status = errno.EINPROGRESS
    if sys.platform == "linux":
        status = connection.connect_ex(address)
        # Only a second call tells the outcome.
        if status == errno.EINPROGRESS:
            status = connection.connect_ex(address)
    if status in (errno.EINPROGRESS, errno.EALREADY):
        return False
    if status not in (0, errno.EISCONN):
        raise OSError(status, os.strerror(status))
    return True


async def _connect(connection: socket.socket, address: Address) -> None:
    try:
        await asyncio.get_running_loop().sock_connect(connection, address)
    except OSError as error:
        if error.errno != errno.EISCONN:
            raise


async def dial_any(addresses: list[Address], failed_at: Callable[[Address], float] = lambda _: 0, *, races: bool = False) -> Socket:
    """Connects to the first address that answers. The latest to fail comes last; `failed_at` is monotonic time, or 0 for never.

    With `races`, all that have not failed lately start together, so the nearest wins.
    """
    addresses = sorted(addresses, key=failed_at)
    families: set[socket.AddressFamily] = set()
    attempts: list[asyncio.Task[Socket]] = []

    def delay_of(address: Address) -> float:
        is_demoted = failed_at(address) > max(0, time.monotonic() - DEMOTION_SECONDS)
        if races and not is_demoted:
            return 0
        # An address of the other family is often the same server, over a path that may never work.
        return HEAD_START_SECONDS if is_demoted and family_of(address[0]) in families else NEXT_ADDRESS_SECONDS

    try:
        while addresses or not all(task.done() for task in attempts):
            if addresses:
                families.add(family_of(addresses[0][0]))
                attempts.append(spawn(dial(addresses.pop(0))))
            delay = delay_of(addresses[0]) if addresses else None
            running = [task for task in attempts if not task.done()]
            done, _ = await asyncio.wait(running, timeout=delay, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if not task.exception():
                    attempts.remove(task)
                    return task.result()
        error = attempts[0].exception()
        raise Error("connection refused" if isinstance(error, ConnectionRefusedError) else str(error))
    finally:
        for task in attempts:
            task.add_done_callback(_close_loser)
            task.cancel()


def _close_loser(attempt: asyncio.Task[Socket]) -> None:
    if not attempt.cancelled() and not attempt.exception():
        attempt.result().close(is_clean=True)


async def copy(source: Channel, sink: Channel) -> None:
    while data := await source.read():
        await sink.write(data)
    await sink.finish()


async def relay(one: Channel, other: Channel) -> None:
    """Carries bytes both ways, and closes both channels. If one is cut, so is the other."""
    is_clean = False
    try:
        with contextlib.suppress(OSError):
            await together(copy(one, other), copy(other, one))
            is_clean = True
    finally:
        one.close(is_clean=is_clean)
        other.close(is_clean=is_clean)
