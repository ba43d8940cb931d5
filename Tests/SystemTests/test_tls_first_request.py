"""With Nagle's algorithm, a client sends the rest of its request only after a packet from us. So the session ticket must not wait."""

import contextlib
import socket
import ssl

import pytest

from programs import SLOW

REQUEST = b"GET / HTTP/1.1\r\nHost: nobody.example.com\r\n\r\n"


class Client:
    """Has made the handshake, but has not yet sent its last message."""

    def __init__(self, peer, context, session=None):
        self.peer = peer
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, session=session)
        self.complete(self.tls.do_handshake)

    def exchange(self):
        self.peer.sendall(self.outgoing.read())
        received = self.peer.recv(65_536)
        assert received
        self.incoming.write(received)

    def complete(self, step):
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            self.exchange()


@pytest.mark.parametrize("early_bytes", [0, 20])
def test_the_ticket_comes_before_the_request_is_whole(new_node, early_bytes):
    node = new_node(tls=True)
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    session = None
    for _ in range(3):
        with socket.create_connection(tuple(node.proxy), 10 * SLOW) as peer:
            client = Client(peer, context, session)
            if early_bytes:
                client.tls.write(REQUEST[:early_bytes])
            client.exchange()
            client.tls.write(REQUEST[early_bytes:])
            assert client.complete(client.tls.read).startswith(b"HTTP/1.1 502")
            assert client.tls.session_reused == (session is not None)
            session = client.tls.session
