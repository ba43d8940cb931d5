"""`piko forward` has a connection to the server ready for whoever comes next."""

import socket
import threading

import pytest

from peer import agent as agents
from peer.http1 import Connection, wait_until
from programs import SLOW
from support.forward import echoes
from support.middlebox import lose_packets


class Way:
    """A TCP relay in front of a server, that knows what came over each connection."""

    def __init__(self, target):
        self.target = target
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = self.listener.getsockname()
        self.clients = []
        self.sent = []
        self.dying = None                                   # the number of a connection that ends with its first bytes
        self.last_words = b""                               # what that one says
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            number = len(self.clients)
            self.sent.append(b"")
            self.clients.append(client)
            server = socket.create_connection(self.target)
            threading.Thread(target=self.copy, args=(client, server, number), daemon=True).start()
            threading.Thread(target=self.copy, args=(server, client, None), daemon=True).start()

    def copy(self, source, target, number):
        try:
            while data := source.recv(65536):
                if number is not None:
                    self.sent[number] += data
                    if self.dying == number:
                        source.sendall(self.last_words)
                        source.close()
                        break
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)
        except OSError:
            pass

    def close(self):
        self.listener.close()
        for client in self.clients:
            client.close()


@pytest.fixture
def way(node):
    one = Way(node.proxy)
    yield one
    one.close()


@pytest.fixture
def real_forward(real_forward, transport):
    """Without the probe of `auto`, whose connection the relay would count."""
    return lambda proxy, endpoint, *flags: real_forward(proxy, endpoint, "--connect.transport", transport, *flags)


def test_a_connection_waits_for_the_next_client(way, tunnel, node, real_forward, endpoint):
    """The server hears nothing on it before there is a client."""
    tunnel(node, agents.echo)
    forward = real_forward(way.address, endpoint)
    for number in range(3):
        wait_until(lambda number=number: len(way.clients) == number + 1, 10 * SLOW, "a connection that waits")
        assert way.sent[number] == b""
        assert echoes(forward, b"hello")
        assert way.sent[number].startswith(b"GET ")


@pytest.mark.parametrize("last_words", [b"", b"HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"])
def test_a_client_does_not_notice_that_it_was_dead(way, tunnel, node, real_forward, endpoint, last_words):
    tunnel(node, agents.echo)
    forward = real_forward(way.address, endpoint)
    wait_until(lambda: way.clients, 10 * SLOW, "a connection that waits")
    way.dying, way.last_words = 0, last_words
    assert echoes(forward, b"hello")
    assert way.sent[0].startswith(b"GET ")


@pytest.mark.parametrize("early_data", [False, True])
def test_a_silent_connection_is_replaced_unless_it_took_early_data(way, tunnel, node, real_forward, endpoint, early_data):
    tunnel(node, agents.echo)
    forward = real_forward(way.address, endpoint, "--connect.transport", "direct", *["--connect.early-data"] * early_data)
    wait_until(lambda: way.clients, 10 * SLOW, "a connection that waits")
    assert echoes(forward, b"first")
    wait_until(lambda: len(way.clients) == 2, 10 * SLOW, "the next connection")
    lose_packets(way.clients[way.sent.index(b"")])
    if early_data:
        with Connection(forward.address) as client:
            client.send(b"lost")
            assert "did not acknowledge early data" in forward.wait_log("connect failed")["err"]
            assert client.ends()
    assert echoes(forward, b"again")
    assert b"lost" not in b"".join(way.sent)
