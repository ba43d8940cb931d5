"""What answers behind a row's listeners."""

import asyncio
import contextlib
import json

from peer import http1
from peer.direct import TcpStream

# Some caches obey these in place of Cache-Control.
OVERRIDES = ("Surrogate-Control", "CDN-Cache-Control")
CACHEABLE = [("Cache-Control", "max-age=60"), *((name, "max-age=60") for name in OVERRIDES), ("Vary", "Accept-Language")]


def page(name, request):
    """Names its row, and repeats the request's headers."""
    headers = [("Service", name), ("Seen", json.dumps(request.headers)), ("X-Internal", "1"), *CACHEABLE]
    if request.target == "/check":
        return http1.response(200 if request.has("x-pass") else 403, headers=[("X-Approved", "yes")])
    if request.has("upgrade"):
        upgrade = [("Connection", "Upgrade"), ("Upgrade", request.get("upgrade"))]
        return http1.response(101, "Switching Protocols", headers + upgrade, length=False)
    return http1.response(headers=headers)


async def start_pages(name):
    async def serve(reader, writer):
        stream = TcpStream(reader, writer)
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError, asyncio.CancelledError):
            while True:
                await stream.write(page(name, await http1.read_message(stream)))

    return await asyncio.start_server(serve, "127.0.0.1", 0)


async def start_tls(name):
    """The server reads only the ClientHello, so the answer needs no TLS."""

    async def serve(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            if await reader.read(65_536):
                writer.write(page(name, http1.Message()))
                await reader.read()

    return await asyncio.start_server(serve, "127.0.0.1", 0)


async def start_udp(name):
    class Answers(asyncio.DatagramProtocol):
        def datagram_received(self, data, address):
            transport.sendto(name.encode(), address)

    transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(Answers, local_addr=("127.0.0.1", 0))
    return transport


class Services:
    """One for each protocol of a listener. The TCP service speaks HTTP too."""

    async def start(self, name):
        pages, tls, udp = self.servers = [await start(name) for start in (start_pages, start_tls, start_udp)]
        self.ports = dict.fromkeys(["http", "tcp"], pages.sockets[0].getsockname()[1])
        self.ports["tls"] = tls.sockets[0].getsockname()[1]
        self.ports["udp"] = udp.get_extra_info("sockname")[1]
        return self

    async def stop(self):
        for server in self.servers:
            server.close()
