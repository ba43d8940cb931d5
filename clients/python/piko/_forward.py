"""`connect`: reaches an endpoint through a local port, or through standard input and output."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import math
import os
import queue
import socket
import stat
import threading
import time
from typing import Callable

from ._base import Error, log
from ._channel import PIECE_BYTES, Socket, cancel, family_of, set_reset_on_close, spawn
from ._connection import POLL_SECONDS, Connection, reach
from ._server import Connector
from ._service import local_address

IDLE_INPUT_SECONDS = 1


class PortForward:
    def __init__(self, connector: Connector, name: str) -> None:
        self._connector = connector
        self._name = name
        self._accepting: list[asyncio.Task[None]] = []
        self._forwarding: set[asyncio.Task[None]] = set()
        self._losses = 0

    async def start(self, port: str) -> str:
        """Returns the address that it listens on."""
        # As in the Linux command, ":PORT" means all interfaces.
        address = local_address("0.0.0.0" + port if port.startswith(":") else port)
        host = "127.0.0.1" if address.host == "localhost" else address.host
        try:
            sockets = [socket.create_server((host, address.port), family=family_of(host))]
        except OSError as error:
            raise Error(f"cannot listen on {address.host_and_port}: {error.strerror}; choose another port") from error
        number = sockets[0].getsockname()[1]
        if address.host == "localhost":
            try:
                sockets.append(socket.create_server(("::1", number), family=socket.AF_INET6))
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    log.warning("Another program listens on [::1]:%d. Connect to 127.0.0.1, not to localhost.", number)
        self._stopping: asyncio.Future[None] = asyncio.Future()
        self._accepting = [spawn(self._accept(listening)) for listening in sockets]
        return f"{host}:{number}"

    async def stop(self) -> None:
        """Delivers what programs have sent. They may have closed long ago, so only the exit status can report a loss."""
        # Accept the connections that are already waiting.
        await asyncio.sleep(POLL_SECONDS)
        await cancel(self._accepting)
        self._stopping.set_result(None)
        await asyncio.gather(*self._forwarding)
        if self._losses:
            raise Error(f"{self._losses} of the connections to {self._name} may have lost data; the log says why")

    async def _accept(self, listening: socket.socket) -> None:
        listening.setblocking(False)
        with listening:
            while True:
                try:
                    connection, _ = await asyncio.get_running_loop().sock_accept(listening)
                except OSError as error:
                    log.warning("Cannot accept a connection: %s", error)
                    await asyncio.sleep(1)
                else:
                    task = spawn(self._forward(Socket(connection)))
                    self._forwarding.add(task)
                    task.add_done_callback(self._forwarding.discard)

    async def _forward(self, local: Socket) -> None:
        try:
            connection = Connection(self._name, local, await reach(self._connector, self._name))
        except Exception as error:
            log.warning("Cannot connect to %s: %s", self._name, error)
            if local.has_unread:
                self._losses += 1
            local.close(is_clean=False)
            return
        await asyncio.wait([connection.task, self._stopping], return_when=asyncio.FIRST_COMPLETED)
        await connection.stop()
        if connection.loss:
            self._losses += 1


def forward_stdio(connection: socket.socket) -> None:
    """Returns when both directions have ended, and the server has all input."""
    outcomes: queue.Queue[OSError | None] = queue.Queue()
    idle_since = time.monotonic()

    def upload() -> None:
        nonlocal idle_since
        while data := os.read(0, PIECE_BYTES):
            idle_since = math.inf
            connection.sendall(data)
            idle_since = time.monotonic()
        idle_since = -math.inf
        # macOS takes no options once both directions have ended.
        set_reset_on_close(connection, False)
        # If the connection is cut, `close` says whether bytes were lost.
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_WR)

    def download() -> None:
        has_answered = False
        while data := connection.recv(PIECE_BYTES):
            has_answered = True
            while data:
                data = data[os.write(1, data):]
        _end_output()
        # The caller may never close our input. But a service that ends without an answer may still be receiving.
        if has_answered or os.isatty(0):
            while time.monotonic() < idle_since + IDLE_INPUT_SECONDS:
                time.sleep(POLL_SECONDS)
            outcomes.put(None)

    def report(direction: Callable[[], None]) -> None:
        try:
            direction()
            outcomes.put(None)
        except OSError as error:
            outcomes.put(error)

    set_reset_on_close(connection, True)
    for direction in upload, download:
        threading.Thread(target=report, args=[direction], daemon=True).start()
    directions = 2
    try:
        while directions:
            # On Windows, Ctrl-C does not interrupt a wait.
            with contextlib.suppress(queue.Empty):
                if error := outcomes.get(timeout=0.5):
                    raise error
                directions -= 1
    finally:
        set_reset_on_close(connection, directions > 0)
    connection.close()


def _end_output() -> None:
    """The reader must see the end, even if standard input is the same socket."""
    if stat.S_ISSOCK(os.fstat(1).st_mode):
        with contextlib.suppress(OSError), socket.socket(fileno=os.dup(1)) as output:
            output.shutdown(socket.SHUT_WR)
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
