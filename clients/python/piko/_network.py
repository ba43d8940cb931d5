"""Notices that the machine no longer uses a connection's address."""

from __future__ import annotations

import asyncio
import errno
import socket
from typing import Callable

from ._base import Error
from ._channel import Address, Socket, family_of, within

CHECK_SECONDS = 2
PROBE_SECONDS = 5


async def watch_address(connection: Socket, is_silent: Callable[[], bool], on_change: Callable[[], None] = lambda: None) -> None:
    """Calls `on_change` while new connections would use another address. Raises an error once the old address or its link is gone too."""
    own = connection.source
    peer = connection.peer
    # Without a route, streams wait. A VPN may always route UDP differently from TCP.
    unchanged = (own, _source_towards(peer))
    while True:
        await asyncio.sleep(CHECK_SECONDS)
        preferred = _source_towards(peer)
        if preferred is None or preferred in unchanged:
            continue
        on_change()
        if not _is_assigned(own):
            raise Error(f"this machine no longer has the address {own[0]}")
        # Python has no portable way to ask for a link's state.
        if is_silent() and await _connects(preferred, peer) and not await _connects(own, peer):
            raise Error(f"the network of {own[0]} no longer reaches the server")


def _source_towards(peer: Address) -> Address | None:
    """Connecting a UDP socket sends nothing."""
    try:
        with socket.socket(family_of(peer[0]), socket.SOCK_DGRAM) as probe:
            probe.connect(peer)
            return Socket(probe).source
    except OSError:
        return None


def _is_assigned(source: Address) -> bool:
    try:
        with socket.socket(family_of(source[0]), socket.SOCK_DGRAM) as probe:
            probe.bind(source)
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True


async def _connects(source: Address, peer: Address) -> bool:
    try:
        with socket.socket(family_of(peer[0])) as probe:
            probe.setblocking(False)
            probe.bind(source)
            await within(PROBE_SECONDS, asyncio.get_running_loop().sock_connect(probe, peer))
    except OSError:
        return False
    return True
