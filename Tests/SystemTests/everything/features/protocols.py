"""Connections that last: HTTP/1.1 with keep-alive, HTTP/2 and WebSockets, for a tenant with each transport."""

import contextlib
import functools
import os
import ssl

from peer import http2, websocket

from ..checks import PATIENCE, Check, require
from ..feature import Feature, Probe
from ..services import LABEL
from ..visits import NamedContext, Visit, check_echo, describe, paced
from .tenants import TENANTS
from support.logins import WEBSOCKET


class Protocols(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.context = ssl.create_default_context(cafile=site.authority.file)
        self.context.set_alpn_protocols(["h2"])

    def probes(self):
        visits = [Visit(self.site, f"{tenant}/web") for tenant in TENANTS]
        probes = [Probe(f"WebSocket of {visit.owner}", functools.partial(self.websocket, visit), True) for visit in visits]
        # One connection carries the requests of both tenants.
        return probes + [Probe(run.__name__, functools.partial(run, visits), True) for run in (self.keep_alive, self.http2)]

    def keep_alive(self, visits, address):
        with visits[0].connect(address) as connection:
            for turn, _ in enumerate(paced()):
                if "close" in visits[turn % 2].exchange(connection).options():
                    return

    def websocket(self, visit, address):
        with visit.connect(address) as connection:
            answer = visit.send(connection, visit.owner, headers=WEBSOCKET)
            require(answer.status == 101, Check.LOSS, describe(answer))
            for _ in paced():
                data = os.urandom(200)
                connection.send(websocket.encode_frame(2, data, mask=os.urandom(4)))
                echo = websocket.encode_frame(2, data)
                check_echo(visit.owner, answer.get("owner"), echo, connection.read_exactly(len(echo)))

    def http2(self, visits, address):
        """The next request begins before the last one ends, so the connection is never idle."""
        tls = NamedContext(self.context, visits[0].host)
        with http2.Peer((address, self.site.ports.proxy), tls=tls, timeout=PATIENCE) as peer:
            peer.until(lambda: peer.seen(http2.SETTINGS))
            peer.send(http2.frame(http2.SETTINGS, http2.ACK))
            running = []
            for turn, _ in enumerate(paced()):
                if peer.seen(http2.GOAWAY):
                    break
                visit = visits[turn % 2]
                with contextlib.suppress(OSError):  # reading shows whether GOAWAY came first
                    peer.begin(http2.head(visit.host, method="POST", fields=[(LABEL.lower(), visit.owner)]), end=False)
                running.append((peer.last, visit.owner))
                if len(running) == 2:
                    finish(peer, *running.pop(0))
            for request in running:
                finish(peer, *request)


def finish(peer, number, owner):
    """A request that GOAWAY excludes was never begun, and is no loss (RFC 9113, 6.8)."""

    def is_excluded():
        return any(frame.last_stream_id < number for frame in peer.seen(http2.GOAWAY))

    body, stream = os.urandom(1_000), peer.streams[number]
    with contextlib.suppress(OSError):
        peer.send(http2.frame(http2.DATA, http2.END_STREAM, number, body))
    peer.until(lambda: stream.ended or stream.reset is not None or is_excluded())
    if not (is_excluded() or stream.reset == http2.REFUSED and peer.seen(http2.GOAWAY)):
        require(stream.status == 200 and stream.ended, Check.LOSS, f"{stream.sections}, reset {stream.reset}: {stream.body[:120]!r}")
        check_echo(owner, stream.get("owner"), body, stream.body)
