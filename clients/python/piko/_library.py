"""The library's `share`."""

from __future__ import annotations

from typing import Literal

from ._base import log, printable
from ._listener import Listener
from ._loop import run
from ._profile import Claims, Profile, generated_name
from ._server import Connector, Role, Server
from ._service import HTTPService, TCPService
from ._shares import RunningShare

GRACE_SECONDS = 5


class Share:
    """A shared service. `name` is its endpoint. `url` is None for TCP, and if the server has no public URL."""

    def __init__(self, listener: Listener, url: str | None, running: RunningShare | None = None) -> None:
        self.name = listener.endpoint
        self.url = url
        self._listener = listener
        self._running = running

    def close(self, grace: float | None = None) -> None:
        """Takes no more visitors, and resets the connections that are still open after `grace` seconds.

        By default it waits 5 s, and longer while a slow link still carries the service's bytes.
        """
        if self._running:
            self._running.end()
        run(self._listener.stop(GRACE_SECONDS if grace is None else grace, extends=grace is None))

    def __enter__(self) -> Share:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def share(
    address: int | str,
    name: str | None = None,
    *,
    protocol: Literal["http", "tcp"] = "http",
    basic_auth: str | None = None,
    host_header: str | None = None,
    server: Server = Server(),
    timeout: float | None = 10,
) -> Share:
    """Shares a port or "HOST:PORT", and returns once it is online. An unreachable server is tried again for `timeout` seconds."""
    service: TCPService
    if protocol == "http":
        service = HTTPService(address, basic_auth, host_header)
    elif protocol == "tcp" and basic_auth is None and host_header is None:
        service = TCPService(address)
    else:
        raise ValueError('protocol must be "http" or "tcp", and only "http" takes basic_auth and host_header')
    if name == "":
        raise ValueError("the endpoint's name is empty; leave it out to get a generated one")
    connector = Connector(server, Role.AGENT)
    if name is None:
        spelling = str(service.address.port if service.address.host in ("localhost", "127.0.0.1") else address)
        name = generated_name(spelling if protocol == "http" else f"tcp {spelling}", Claims(connector.token()).endpoints)
    listener = Listener(connector, name, service)
    running = None if server.url else RunningShare(Profile(server.profile), name)
    try:
        acceptance = run(listener.start(timeout))
    except BaseException:
        if running:
            running.end()
        raise
    if acceptance.get("x-piko-other-tunnels"):
        log.warning("Another agent already serves %s, and gets a share of its visitors. Stop it, or choose another name.", name)
    url = printable(acceptance.get("x-piko-public-url"))
    return Share(listener, url if url and protocol == "http" else None, running)
