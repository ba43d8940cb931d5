"""Bytes that were sent before a clean close reach a slow reader, and nothing else looks like a clean close.

test_tunnel_streams.py has the events that cut many streams at once.
"""

# ruff: noqa: F811

import contextlib
import fcntl
import random
import re
import select
import signal
import socket
import struct
import time
from pathlib import Path

import pytest

from peer import http1, websocket
from peer.http1 import wait_until
from programs import SLOW, metric
from support.forward import TcpTunnel
from support.library import start, url  # noqa: F401

DEADLINE = 30 * SLOW
DATA = memoryview(random.Random(1).randbytes(1_000_003))
# Piko looks for a reset on a paused socket once a second.
PAUSE = 1.5
# SIOCOUTQ and SIOCOUTQNSD.
UNACKNOWLEDGED, UNSENT = 0x5411, 0x894B


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


class Service:
    """A listening socket whose connections the test serves itself."""

    def __init__(self, stack):
        self.stack = stack
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32_768)
        self.listener.settimeout(DEADLINE)
        self.port = self.listener.getsockname()[1]

    def accept(self):
        """Returns the next connection without its first bytes. The agent's own checks send none, and are skipped."""
        while True:
            served = self.stack.enter_context(self.listener.accept()[0])
            served.settimeout(DEADLINE)
            if served.recv(65_536):
                return served

    def visit(self, address, first=b"x"):
        """Both ends of a new stream."""
        visitor = self.stack.enter_context(http1.Connection(address, timeout=DEADLINE, receive_buffer=32_768))
        visitor.send(first)
        return visitor.socket, self.accept()


@pytest.fixture
def origin(stack):
    return Service(stack)


@pytest.fixture
def tcp(new_node, real_agent, real_forward, endpoint, transport, origin):
    """Returns the agent, and a function that opens a stream through `piko forward`."""
    node = new_node(workers=1, arguments=["--grace-period", "1s"])
    agent = real_agent(node.upstream, "tcp", endpoint, origin.port, "--connect.transport", transport)
    forward = real_forward(node.proxy, endpoint)

    def attempt():
        """A stream takes the session while no data connection is idle."""
        before = metric(node, "piko_direct_streams_total")
        ends = origin.visit(forward.address)
        return ends if transport == "mux" or metric(node, "piko_direct_streams_total") > before else None

    yield agent, lambda: wait_until(attempt, DEADLINE, "a stream on a data connection")
    agent.kill()


def reset(end):
    end.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    end.close()


def queued(end, kind):
    return struct.unpack("i", fcntl.ioctl(end, kind, bytes(4)))[0]


def assert_reset(end):
    with pytest.raises(ConnectionResetError):
        while end.recv(65_536):
            pass


def cannot_send(end):
    try:
        end.send(b"x")
    except ConnectionError:
        return True
    return False


class Transfer:
    """Fills every buffer between a sender and a reader."""

    def __init__(self, sender, reader):
        self.sender, self.reader = sender, reader
        self.sent = bytearray()
        self.received = bytearray()
        self.fill(sender)

    def fill(self, sender):
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
        poll = select.poll()
        poll.register(sender, select.POLLOUT)
        while poll.poll(300):
            self.sent += DATA[:sender.send(DATA)]

    def finish(self):
        """The reader takes just enough for Piko's kernel to acknowledge the sender's FIN."""
        self.sender.shutdown(socket.SHUT_WR)
        while queued(self.sender, UNSENT) and self.read():
            time.sleep(0.01)  # the reader's pace
        time.sleep(0.1)  # a delayed acknowledgement
        while queued(self.sender, UNACKNOWLEDGED) and self.read():
            time.sleep(0.01)

    def read(self):
        data = self.reader.recv(65_536)
        self.received += data
        return data

    def read_all_but(self, count):
        while len(self.sent) - len(self.received) > count:
            assert self.read()

    def assert_arrives(self, talks=False):
        while self.read():
            if talks:
                cannot_send(self.reader)
        assert len(self.received) == len(self.sent)
        is_same = self.received == self.sent
        assert is_same


class PausedTransfer(Transfer):
    """Sends only until Piko stops reading, so that the last bytes and the FIN fit into its socket."""

    def fill(self, sender):
        while self.is_read():
            sender.sendall(DATA[:40_001])
            self.sent += DATA[:40_001]

    def is_read(self):
        ports = self.sender.getpeername()[1], self.sender.getsockname()[1]
        empty_socket = re.compile(r":%04X \w+:%04X 01 \w+:0+ " % ports)
        deadline = time.monotonic() + 0.3
        while time.monotonic() < deadline:
            if empty_socket.search(Path("/proc/net/tcp").read_text()):
                return True
            time.sleep(0.01)
        return False


@pytest.mark.also_tls
@pytest.mark.parametrize("step", [1, -1], ids=["upload", "download"])
def test_a_slow_reader_gets_all_that_came_before_a_close(tcp, step):
    """The sender's kernel forgets a closed socket, and then resets it at a keep-alive probe or at any byte."""
    _, visit = tcp
    silent, talking, closing, cut = [Transfer(*visit()[::step]) for _ in range(4)]
    for transfer in silent, talking, closing:
        transfer.finish()
        reset(transfer.sender)
    reset(cut.sender)
    talking.reader.send(b"x")
    closing.reader.shutdown(socket.SHUT_WR)
    time.sleep(PAUSE)

    silent.assert_arrives()
    closing.assert_arrives()
    talking.assert_arrives(talks=True)
    wait_until(lambda: cannot_send(talking.reader), DEADLINE, "a reset for the bytes that nobody reads")
    assert_reset(cut.reader)


@pytest.mark.soak
@pytest.mark.also_tls
def test_a_reader_may_pause_after_both_sides_have_closed(tcp):
    """Each stream has its last bytes at another place on the way."""
    _, visit = tcp
    transfers = []
    for rest in 400_000, 600_000, 1_200_000, 2_500_000, 5_000_000:
        visitor, served = visit()
        visitor.shutdown(socket.SHUT_WR)
        transfers.append(Transfer(served, visitor))
        transfers[-1].finish()
        transfers[-1].read_all_but(rest)
    time.sleep(65)  # twice as long as a closed socket lingers
    for transfer in transfers:
        transfer.assert_arrives()


@pytest.mark.parametrize("transport", ["mux"])
def test_a_stopping_agent_delivers_the_rest_of_a_finished_stream(tcp):
    agent, visit = tcp
    visitor, served = visit()
    served.shutdown(socket.SHUT_WR)
    transfer = Transfer(visitor, served)
    transfer.finish()
    transfer.read_all_but(450_000)
    agent.send_signal(signal.SIGTERM)
    time.sleep(3.5)  # longer than an agent waits for its peers to close
    transfer.assert_arrives()
    assert agent.wait() == 0


@pytest.mark.parametrize("transport", ["mux"])
def test_a_reader_that_takes_nothing_keeps_no_agent_beyond_its_grace_period(new_node, real_agent, real_forward, endpoint, origin):
    node = new_node(workers=1, arguments=["--grace-period", "1s"])
    agent = real_agent(node.upstream, "tcp", endpoint, origin.port, "--connect.transport", "mux", "--grace-period", "1s")
    visitor, served = origin.visit(real_forward(node.proxy, endpoint).address)
    served.shutdown(socket.SHUT_WR)
    transfer = Transfer(visitor, served)
    transfer.finish()
    transfer.read_all_but(450_000)
    began = time.monotonic()
    agent.send_signal(signal.SIGTERM)
    assert agent.wait() == 0
    assert time.monotonic() - began < 10 * SLOW


def test_a_download_that_ends_with_its_connection(new_node, real_agent, endpoint, host, origin):
    node = new_node(workers=1)
    real_agent(node.upstream, "http", endpoint, origin.port)

    def download():
        visitor, served = origin.visit(node.proxy, f"GET / HTTP/1.0\r\nHost: {host}\r\n\r\n")
        served.sendall(b"HTTP/1.0 200 OK\r\n\r\n")
        assert visitor.recv(65_536).endswith(b"\r\n\r\n")
        return served, visitor

    whole = PausedTransfer(*download())
    whole.finish()
    reset(whole.sender)
    time.sleep(PAUSE)
    whole.assert_arrives()

    ends = download()
    node.kill_workers()
    for end in ends:
        assert_reset(end)


def test_a_service_that_closes_within_its_body_is_passed_on_as_it_is(node, real_agent, endpoint, host, origin):
    real_agent(node.upstream, "http", endpoint, origin.port)
    visitor, served = origin.visit(node.proxy, f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
    served.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n")
    assert visitor.recv(65_536).endswith(b"\r\n\r\n")
    transfer = Transfer(served, visitor)
    transfer.finish()
    transfer.assert_arrives()


@pytest.mark.parametrize("transport", ["mux"])
def test_only_an_original_client_may_hang_up_without_a_close_frame(new_node, real_agent, endpoint, origin):
    node = new_node(workers=1, tls=True)
    real_agent(node.upstream, "tcp", endpoint, origin.port, "--grace-period", "1s")

    def hang_up(program, last=b"", sends_close_notify=True):
        client = TcpTunnel(node, endpoint, f"User-Agent: {program}\r\n")
        assert client.answer.all("x-piko-transport") == (["close/1"] if program.startswith("piko/") else [])
        client.send(b"x")
        served = origin.accept()
        with client.connection as connection:
            connection.send(last)
            if sends_close_notify:
                connection.socket.setblocking(False)
                with contextlib.suppress(OSError):
                    connection.socket.unwrap()
        return served

    with hang_up("Go-http-client/1.1") as served:
        assert served.recv(1) == b""
    assert_reset(hang_up("Go-http-client/1.1", sends_close_notify=False))
    assert_reset(hang_up("Go-http-client/1.1", websocket.encode_frame(websocket.BINARY, b"half", mask=b"mask")[:-2]))
    assert_reset(hang_up("piko/0.1.0"))


@pytest.mark.parametrize("transport", ["mux"])
@pytest.mark.parametrize("promise", ["", "x-piko-transport: close/1\r\n"], ids=["original", "ours"])
def test_only_the_original_server_may_hang_up_without_a_close_frame(real_forward, service, endpoint, promise):
    """That is how an HTTP proxy passes on the death of a server."""

    async def hang_up(stream):
        if request := await http1.read_message(stream):
            accept = websocket.accept_key(request.get("sec-websocket-key").encode()).decode()
            fields = f"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: {accept}\r\n{promise}"
            await stream.write(f"HTTP/1.1 101 Switching Protocols\r\n{fields}\r\n".encode())
            await stream.read()

    with http1.Connection(real_forward(service(hang_up).address, endpoint).address, timeout=DEADLINE) as visitor:
        visitor.send(b"x")
        if promise:
            assert_reset(visitor.socket)
        else:
            assert visitor.read_to_end() == b""


@pytest.mark.parametrize("transport", ["direct"])
def test_a_killed_application_of_the_library_resets_its_visitors(node, start, real_forward, backend, endpoint, stack):
    application = start("serve", url(node.upstream), backend, transport="auto", handler="commands")
    application.wait_log("^connected$")
    forward = real_forward(node.proxy, endpoint)
    before = metric(node, "piko_direct_streams_total")
    visitors = []

    def visit():
        mark = application.mark()
        visitors.append(stack.enter_context(http1.Connection(forward.address, timeout=DEADLINE)))
        visitors[-1].send(b"echo")
        application.wait_log("handling", after=mark)
        return metric(node, "piko_direct_streams_total") > before

    wait_until(visit, DEADLINE, "a stream on a data connection")
    application.kill()
    application.process.returncode = 0  # the fixture takes any other status for a crash
    for visitor in visitors:
        assert_reset(visitor.socket)
