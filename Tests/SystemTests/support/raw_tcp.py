"""Clients that upgrade an HTTP connection to a byte stream."""

import json
import socket

from peer import http1
from peer.http1 import request, response


async def switch_and_echo(stream):
    """Answers 101 to any upgrade and echoes; a plain request is answered 200."""
    head = (await stream.read_until(b"\r\n\r\n")).decode("latin-1").lower()
    if "upgrade:" not in head:
        await stream.write(response(body=b"plain"))
        await stream.finish()
        return
    await stream.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: proto/2\r\nX-More: kept\r\n\r\nfirst bytes ")
    while data := await stream.read():
        await stream.write(data)
    await stream.write(b" last bytes")
    await stream.finish()


def upgrade_request(host, extra=""):
    return f"GET /up HTTP/1.1\r\nHost: {host}\r\nConnection: Upgrade\r\nUpgrade: proto/2\r\n{extra}\r\n"


def endpoints(node):
    return json.loads(request(node.admin, target="/status/upstream/endpoints", host="admin").body)


class RawClient:
    """A raw connection through the proxy port, as forward makes it."""

    def __init__(self, node, endpoint, early=b"", offer="piko-raw/1, websocket"):
        self.connection = http1.Connection(node.proxy)
        self.socket = self.connection.socket
        self.connection.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nUpgrade: {offer}\r\nConnection: Upgrade\r\n"
                             "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n".encode() + early)
        self.answer = self.connection.read_response()

    def read_exactly(self, count):
        while len(self.connection.buffer) < count:
            piece = self.socket.recv(65536)
            assert piece, f"ended with {self.connection.buffer!r}"
            self.connection.buffer += piece
        data, self.connection.buffer = self.connection.buffer[:count], self.connection.buffer[count:]
        return data

    def finish(self):
        self.socket.shutdown(socket.SHUT_WR)

    def read_to_end(self):
        data = self.connection.buffer
        while piece := self.socket.recv(65536):
            data += piece
        return data
