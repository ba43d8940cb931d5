"""A visitor's HTTP/2 stream, with the interface of a `Wire`."""

import contextlib

import h2.config
import h2.connection
import h2.events
import h2.exceptions

STREAM = 1
GOAWAY = 7
HTTP1_FIELDS = {"connection", "upgrade", "transfer-encoding", "sec-websocket-key"}


class HTTP2Wire:
    """Its response's head reads like one of HTTP/1.1. Only END_STREAM is a clean end."""

    def __init__(self, wire, host, line, fields):
        assert wire.tls.selected_alpn_protocol() == "h2"
        self.wire, self.socket = wire, wire.socket
        self.unsent = self.unread = b""
        self.has_ended = self.is_reset = False
        self.session = h2.connection.H2Connection(h2.config.H2Configuration(header_encoding="latin-1"))
        self.session.initiate_connection()
        method, target = line.split()
        headers = dict(field.lower().split(": ") for text in fields for field in text.split("\r\n"))
        request = {":method": method, ":scheme": "https", ":authority": host, ":path": target}
        if "upgrade" in headers:
            request |= {":method": "CONNECT", ":protocol": headers["upgrade"]}
        request |= {name: value for name, value in headers.items() if name not in HTTP1_FIELDS}
        is_whole = request[":method"] == "GET" or headers.get("content-length") == "0"
        self.session.send_headers(STREAM, request.items(), end_stream=is_whole)
        self.flush()

    def send(self, data):
        self.unsent += data
        self.flush()

    def flush(self):
        # `receive` reports a closed stream or connection.
        with contextlib.suppress(h2.exceptions.ProtocolError):
            while (count := min(len(self.unsent), self.session.local_flow_control_window(STREAM), 16384)) > 0:
                self.session.send_data(STREAM, self.unsent[:count])
                self.unsent = self.unsent[count:]
        with contextlib.suppress(OSError):
            if data := self.session.data_to_send():
                self.wire.send(data)
            self.wire.flush()

    def _whole_frames(self):
        """Leaves out GOAWAY, after which the h2 package would refuse the frames of running streams."""
        while len(self.wire.unread) >= (size := 9 + int.from_bytes(self.wire.unread[:3], "big")):
            frame, self.wire.unread = self.wire.unread[:size], self.wire.unread[size:]
            if frame[3] != GOAWAY:
                yield frame

    def receive(self):
        if self.is_reset or self.wire.has_ended:
            raise ConnectionResetError
        self.wire.receive()
        for event in self.session.receive_data(b"".join(self._whole_frames())):
            match event:
                case h2.events.ResponseReceived():
                    self.unread += f"HTTP/1.1 {dict(event.headers)[':status']}\r\n\r\n".encode()
                case h2.events.DataReceived():
                    self.unread += event.data
                    self.session.acknowledge_received_data(event.flow_controlled_length, STREAM)
                case h2.events.StreamEnded():
                    self.has_ended = True
                case h2.events.StreamReset():
                    self.is_reset = True

    def head(self):
        while not self.unread:
            self.receive()
        head, _, self.unread = self.unread.partition(b"\r\n\r\n")
        return head.decode().lower()

    def finish(self):
        with contextlib.suppress(h2.exceptions.ProtocolError):
            self.session.end_stream(STREAM)
        self.flush()
