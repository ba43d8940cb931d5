"""The services behind the agents. Each request carries a label, by which a service sees that it should never have got it."""

import asyncio
import contextlib
import ssl

from cryptography.hazmat.primitives.asymmetric import ec

from peer import agent as agents
from peer import http1, websocket
from peer.background import Background
from peer.direct import TcpStream

from .checks import Check
from support.acme_ca import key_pem, pem

LABEL = "X-Label"
# A label is an owner's name, or one of these. ANYONE is for requests that race with a change of their guard.
FORBIDDEN, ANYONE = "forbidden", "anyone"


class Services:
    """Each factory returns the address of a new service. An owner is written TENANT/ENDPOINT."""

    def __init__(self, findings, folder, authority):
        self.findings, self.folder, self.authority = findings, folder, authority
        self.background, self.servers = Background(), []

    def http(self, owner):
        """Echoes the body, the target and the X- headers. It also echoes on a WebSocket."""

        async def serve(stream):
            while not (request := await self._request(stream, owner)).has("sec-websocket-key"):
                seen = [(f"Seen-{name}", value) for name, value in request.headers if name.lower().startswith("x-")]
                headers = [("Owner", owner), ("Seen-Target", request.target), ("X-Internal", "1"), *seen]
                await stream.write(http1.response(headers=headers, body=request.body))
            accept = websocket.accept_key(request.get("sec-websocket-key").encode()).decode()
            headers = [("Owner", owner), ("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Accept", accept)]
            await stream.write(http1.response(101, "Switching Protocols", headers, length=False))
            decoder = websocket.FrameDecoder(expects_masked=True)
            while data := await stream.read():
                for frame in decoder.feed(data):
                    await stream.write(websocket.encode_frame(frame.opcode, frame.payload, fin=frame.fin))

        return self.custom(serve)

    def tcp(self, owner, tls_name=None):
        """Reads a line with the label, answers with its owner's name, and then echoes."""

        async def serve(stream):
            self._judge(owner, (await stream.read_until(b"\n")).decode("latin-1").strip())
            await stream.write(f"{owner}\n".encode())
            await agents.echo(stream)

        context = None
        if tls_name:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.certificate(tls_name))
        return self.custom(serve, context)

    def custom(self, handler, context=None):
        async def serve(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(EOFError, OSError, asyncio.CancelledError):
                await handler(TcpStream(reader, writer))

        self.servers.append(self.background.call(asyncio.start_server(serve, "127.0.0.1", 0, ssl=context)))
        return f"127.0.0.1:{self.servers[-1].sockets[0].getsockname()[1]}"

    def certificate(self, name):
        """The path of a file with a new key and its certificate from the test CA."""
        key, path = ec.generate_private_key(ec.SECP256R1()), self.folder / f"{name}.pem"
        path.write_bytes(key_pem(key) + pem(self.authority.sign(name, key.public_key())))
        return str(path)

    def stop(self):
        for server in self.servers:
            self.background.loop.call_soon_threadsafe(server.close)
        self.background.stop()

    async def _request(self, stream, owner):
        try:
            return await http1.read_message(stream, on_head=lambda head: self._judge(owner, head.get(LABEL, "")))
        except http1.BadMessage as error:
            self.findings.add(Check.OWNER, f"{owner} got bytes that are no request: {error}")
            raise EOFError from None

    def _judge(self, owner, label):
        if label.startswith(FORBIDDEN):
            self.findings.add(Check.GUARD, f"{owner} got a request with the label {label!r}")
        elif label not in (owner, ANYONE):
            self.findings.add(Check.OWNER, f"{owner} got a request for {label[:100]!r}")
