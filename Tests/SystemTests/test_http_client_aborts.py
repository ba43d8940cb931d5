"""Clients that leave before their response is whole: the service's connection ends soon, and clients that only ended their side get their
answer. docs/configuration.md, proxy.http.allow_half_close."""

import asyncio
import socket
import ssl
import subprocess
import threading
import time

import pytest

from clusters import endpoints
from conftest import connection
from peer import http1
from peer.http1 import response, wait_until
from programs import SLOW, metric
from support.certificates import certificates, client_context, port_tls  # noqa: F401

EVENT = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: hello\n\n"


class Events:
    """A service that sends one event, and notes when each connection ended."""

    def __init__(self, first=EVENT):
        self.first, self.began, self.ended = first, 0, []

    async def __call__(self, stream):
        await stream.read()
        self.began += 1
        if self.first:
            await stream.write(self.first)
        try:
            while await stream.read():
                pass
        except ConnectionError:
            pass
        self.ended.append(time.monotonic())


def late(seconds):
    """A service that takes its time for every request."""
    async def handler(stream):
        while True:
            seen = await http1.read_message(stream)
            await asyncio.sleep(seconds)
            await stream.write(response(body=seen.target.encode()))
    return handler


def open_stream(address, host, wire=b"", **options):
    client = http1.Connection(address, **options)
    client.send(f"GET /events HTTP/1.1\r\nHost: {host}\r\n\r\n".encode() + wire)
    client.read_until(b"hello\n\n")
    return client


@pytest.mark.parametrize("way", ["close", "reset", "finish"])
def test_twenty_clients_leave_an_event_stream(node, real_agent, service, endpoint, host, way):
    events = Events()
    real_agent(node.upstream, "http", endpoint, service(events).port)
    clients = [open_stream(node.proxy, host) for _ in range(20)]
    assert events.began == 20 and events.ended == []
    for client in clients:
        getattr(client, way)()
    wait_until(lambda: len(events.ended) == 20, 5 * SLOW, lambda: f"{len(events.ended)} of 20 ends")
    for client in clients:
        client.close()
    wait_until(lambda: metric(node, "piko_proxy_requests_in_flight") == 0, 5 * SLOW, "no request left")


def test_a_client_that_ends_its_side_gets_its_answer(node, real_agent, service, endpoint, host):
    """As `printf … | nc -N` does: each of several pipelined requests has its own second, though together they take longer."""
    real_agent(node.upstream, "http", endpoint, service(late(0.25)).port)
    with connection(node) as client:
        client.send("".join(f"GET /{number} HTTP/1.1\r\nHost: {host}\r\n\r\n" for number in range(8)))
        client.finish()
        assert [client.read_response().body for _ in range(8)] == [b"/%d" % number for number in range(8)]
        assert client.ends()


def test_half_close_can_be_allowed(new_node, real_agent, service, endpoint, host):
    node = new_node(arguments=["--proxy.http.allow-half-close"])
    real_agent(node.upstream, "http", endpoint, service(late(3)).port)
    with connection(node, timeout=20 * SLOW) as client:
        client.send(f"GET /late HTTP/1.1\r\nHost: {host}\r\n\r\n")
        client.finish()
        assert client.read_response().body == b"/late"


def test_a_download_goes_on_while_the_client_reads(node, real_agent, service, endpoint, host):
    """A body that the kernel carries from socket to socket, to a client that ended its side and takes three seconds."""
    size = 12_000_000

    async def handler(stream):
        await http1.read_message(stream)
        await stream.write(f"HTTP/1.1 200 OK\r\nContent-Length: {size}\r\n\r\n".encode())
        for _ in range(size // 100_000):
            await stream.write(b"x" * 100_000)
    real_agent(node.upstream, "http", endpoint, service(handler).port)
    with connection(node, receive_buffer=65536, timeout=20 * SLOW) as client:
        client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
        client.finish()
        client.read_until(b"\r\n\r\n")
        began, total = time.monotonic(), len(client.buffer)
        client.buffer = b""
        while total < size:
            total += len(client.read_exactly(min(100_000, size - total)))
            time.sleep(max(0, began + 3 * total / size - time.monotonic()))
        assert client.ends()


def unread_bytes(node, client):
    """What the client sent and the worker has not read."""
    ports = f"( sport = :{node.proxy[1]} and dport = :{client.socket.getsockname()[1]} )"
    return int(subprocess.run(["ss", "-tnH", ports], check=True, capture_output=True, text=True).stdout.split()[1])


def test_requests_that_wait_do_not_hide_the_end(node, real_agent, service, endpoint, host):
    """More requests wait behind the event stream than are kept, so the client is not read any more."""
    events = Events()
    real_agent(node.upstream, "http", endpoint, service(events).port)
    client = open_stream(node.proxy, host, f"GET /more HTTP/1.1\r\nHost: {host}\r\n\r\n".encode() * 1_700)
    client.close()
    wait_until(lambda: events.ended, 10 * SLOW, "the end at the service")


def test_a_body_that_nobody_takes_does_not_hide_the_end(node, real_agent, service, endpoint, host):
    ended = threading.Event()

    async def takes_nothing(stream):
        stream.writer.transport.pause_reading()
        peer = stream.writer.get_extra_info("socket")
        while peer.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1)[0] == 1:      # ESTABLISHED
            await asyncio.sleep(0.05)
        ended.set()
    real_agent(node.upstream, "http", endpoint, service(takes_nothing).port)
    client = connection(node)
    client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 100000000\r\n\r\n")
    quiet = 0
    while quiet < 10:
        if unread_bytes(node, client):
            quiet += 1
            time.sleep(0.02)
        else:
            quiet = 0
            client.send(b"x" * 16_384)
    client.close()
    assert ended.wait(10 * SLOW)


def test_through_a_second_node(clusters, real_agent, service, endpoint, host):
    first, second = clusters.start(2)
    events = Events()
    real_agent(second.upstream, "http", endpoint, service(events).port)
    wait_until(lambda: endpoints(first, second.id) == {endpoint: 1}, 10 * SLOW, "the endpoint at the other node")
    open_stream(first.proxy, host).close()
    wait_until(lambda: events.ended, 5 * SLOW, "the end at the service")


@pytest.mark.parametrize("says", [True, False], ids=["close_notify", "cut"])
def test_over_tls(new_node, certificates, real_agent, service, endpoint, host, says):    # noqa: F811
    node = new_node(arguments=port_tls(certificates, "proxy"))
    events = Events()
    real_agent(node.upstream, "http", endpoint, service(events).port)
    raw = socket.create_connection(node.proxy)
    client = client_context(certificates).wrap_socket(raw, server_hostname="localhost")
    client.sendall(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
    assert client.recv(65536)
    left = time.monotonic()
    if says:
        client.settimeout(0.01)
        with pytest.raises((TimeoutError, ssl.SSLError)):
            client.unwrap()
    else:
        client.shutdown(socket.SHUT_WR)
    wait_until(lambda: events.ended, 5 * SLOW, "the end at the service")
    assert not says or events.ended[0] - left >= 0.9
    client.close()
