"""TCP through `piko forward`."""

from peer import http1, websocket
from peer.http1 import Connection


class TcpTunnel:
    """A blocking client of /_piko/v1/tcp."""

    def __init__(self, node, endpoint, headers="", source=None):
        self.connection = http1.Connection(node.proxy, source=source)
        self.connection.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                             f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n{headers}\r\n")
        self.answer = self.connection.read_response()
        self.decoder = websocket.FrameDecoder(expects_masked=False)
        self.data = b""
        self.close_code = "none yet"

    def send(self, data, opcode=websocket.BINARY, **options):
        self.connection.send(websocket.encode_frame(opcode, data, mask=b"\x01\x02\x03\x04", **options))

    def fill(self):
        """More data; False at the end."""
        piece = self.connection.read()
        for frame in self.decoder.feed(piece):
            if frame.opcode == websocket.CLOSE:
                self.close_code = websocket.parse_close(frame.payload)
            elif frame.opcode in (websocket.BINARY, websocket.CONTINUATION):
                self.data += frame.payload
            else:
                assert frame.opcode == websocket.PONG, frame
        return bool(piece)

    def read_exactly(self, count):
        while len(self.data) < count:
            assert self.fill() and self.close_code == "none yet", f"ended with {self.data!r}, {self.close_code}"
        data, self.data = self.data[:count], self.data[count:]
        return data

    def read_to_close(self):
        while self.close_code == "none yet" and self.fill():
            pass
        data, self.data = self.data, b""
        return data


def echoes(forward, text):
    with Connection(forward.address) as client:
        client.send(text)
        return client.read_exactly(len(text)) == text
