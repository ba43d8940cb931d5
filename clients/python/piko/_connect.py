"""The library's `connect`: a socket that delivers its last bytes when it is closed, or when the program ends."""

from __future__ import annotations

import atexit
import contextlib
import functools
import multiprocessing.reduction
import multiprocessing.util
import os
import socket
import sys
import threading
import weakref
from typing import Any, Callable

from ._channel import Socket, resets_on_close, together
from ._connection import Connection, reach
from ._loop import LoopThread, run
from ._server import Connector, Role, Server, split_tenant


def _noting_cuts(method: Callable[..., Any]) -> Any:
    """A program that has seen a cut or a timeout gets no second error or wait from `close`."""

    def call(self: EndpointSocket, *arguments: Any, **options: Any) -> Any:
        self._has_timed_out = False
        try:
            return method(self, *arguments, **options)
        except socket.timeout:
            self._has_timed_out = True
            raise
        except ConnectionError:
            self._connection = None
            raise

    return call


class EndpointSocket(socket.socket):
    _connection: Connection | None = None
    _process = 0
    _has_timed_out = False

    recv = _noting_cuts(socket.socket.recv)
    recv_into = _noting_cuts(socket.socket.recv_into)
    send = _noting_cuts(socket.socket.send)
    sendall = _noting_cuts(socket.socket.sendall)
    sendfile = _noting_cuts(socket.socket.sendfile)

    def __exit__(self, *exception: object) -> None:
        # Neither delay nor hide the block's own exception.
        if exception[0] not in (None, SystemExit):
            self._connection = None
        self.close()

    def _real_close(self) -> None:
        """`socket` calls this once the socket and all its files are closed."""
        connection = self._connection if self._may_wait() else None
        self._connection = None
        try:
            if connection:
                run(connection.prepare_close())
        finally:
            socket.SocketType.close(self)
        if connection:
            run(connection.deliver())
            if connection.loss:
                raise connection.loss

    def _may_wait(self) -> bool:
        # The garbage collector may close a file at any time, in any thread.
        if sys.is_finalizing() or isinstance(threading.current_thread(), LoopThread):
            return False
        if self._process != os.getpid() or self.fileno() < 0 or not self.getblocking():
            return False
        return not (self._has_timed_out or resets_on_close(self))


# multiprocessing passes sockets between processes only if it knows their exact type.
multiprocessing.reduction.register(EndpointSocket, multiprocessing.reduction._reduce_socket)  # type: ignore[attr-defined]


def connect(name: str, *, server: Server = Server()) -> socket.socket:
    """Returns a socket that is connected to the TCP endpoint NAME or TENANT/NAME.

    Its `close` waits until the server has all bytes, or raises `Error`.
    """
    name, server = split_tenant(name, server)
    connector = Connector(server, Role.CLIENT)
    running = _running(os.getpid())
    theirs, ours = _tcp_pair()

    async def begin() -> Connection:
        connection = Connection(name, Socket(ours), await reach(connector, name))
        running[connection] = weakref.ref(theirs)
        connection.task.add_done_callback(lambda _: running.pop(connection))
        return connection

    try:
        theirs._connection = run(begin())
    except BaseException:
        theirs.close()
        ours.close()
        raise
    theirs._process = os.getpid()
    return theirs


def _tcp_pair() -> tuple[EndpointSocket, socket.socket]:
    """A pair of Unix sockets could not carry a reset."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        one = EndpointSocket()
        one.connect(listening.getsockname())
        while True:
            other, peer = listening.accept()
            if peer == one.getsockname():
                return one, other
            other.close()


@functools.cache
def _running(process: int) -> dict[Connection, weakref.ref[EndpointSocket]]:
    """The connections of one process, each with the program's socket."""
    if multiprocessing.parent_process():
        # A forked worker skips atexit.
        multiprocessing.util.Finalize(None, _end_worker, exitpriority=0)
    return {}


def _end_worker() -> None:
    if all(thread.daemon or thread is threading.current_thread() for thread in threading.enumerate()):
        _end_program()
        return
    # Other threads may still use their connections.
    for connection in _running(os.getpid()).copy():
        run(connection.deliver())


@atexit.register
def _end_program() -> None:
    """Delivers for sockets whose `close` could not wait, or was never called."""
    running = _running(os.getpid()).copy()
    # After an uncaught exception, an open socket may hold half a message. The process's end resets it.
    has_crashed = hasattr(sys, "last_value")
    for connection, reference in running.copy().items():
        theirs = reference()
        if theirs is None or theirs.fileno() < 0:
            continue
        if has_crashed or resets_on_close(theirs):
            del running[connection]
            continue
        # Only daemon threads are left. One that still uses the socket would print a traceback.
        threading.excepthook = lambda _: None
        with contextlib.suppress(OSError):
            theirs.shutdown(socket.SHUT_WR)
    if running:
        run(together(*(connection.stop() for connection in running)))
