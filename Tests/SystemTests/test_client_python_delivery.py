"""What a program sends through the Python client arrives, or the program learns that it did not. A soak run sends 5 MB at 2 Mbit/s."""

import asyncio
import contextlib
import os
import random
import socket
import ssl
import struct
import subprocess
import sys
import textwrap
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import wait_until
from programs import BIN, ENVIRONMENT, Program, scaled
from support import python_client
from support.joined import DEADLINE, DOMAIN
from support.middlebox import Middlebox

cluster = python_client.cluster
listening = python_client.listening
laptop = python_client.laptop
piko = python_client.piko

DATA = random.Random(1).randbytes(scaled(5_000_000, 1_000_000))
BYTES_PER_SECOND = scaled(250_000, 2_000_000)
PREAMBLE = """
import asyncio, multiprocessing, pathlib, socket, ssl, subprocess, sys, piko
name = sys.argv[1]
path = pathlib.Path.home() / "data"
data = path.read_bytes()
command = [sys.executable, "-m", "piko", "connect", name]

def send():
    with piko.connect(name) as connection:
        connection.sendall(data)

async def send_async():
    _, writer = await asyncio.open_connection(sock=piko.connect(name))
    writer.write(data)
    writer.close()
    await writer.wait_closed()

def in_worker(work):
    worker = multiprocessing.get_context("fork").Process(target=work)
    worker.start()
    worker.join()
    sys.exit(worker.exitcode)
"""
# After a cut, these exit with status 1.
FAILING = {
    "socket": "send()",
    "worker": "in_worker(send)",
    "file": """
        with piko.connect(name) as connection:
            file = connection.makefile("wb")
        with file:
            file.write(data)
    """,
    "stdio": "sys.exit(subprocess.call([*command, '--stdio'], stdin=path.open()))",
    "port": """
        forward = subprocess.Popen([*command, "0"], stdout=subprocess.PIPE)
        try:
            with socket.create_connection(("127.0.0.1", int(forward.stdout.readline().split(b":")[-1]))) as connection:
                connection.sendall(data)
        finally:
            forward.terminate()
            sys.exit(forward.wait())
    """,
}
# These may only log it.
LOGGING = {
    "unclosed": "connection = piko.connect(name); connection.sendall(data)",
    "asyncio": "asyncio.run(send_async())",
    "asyncio-worker": "in_worker(lambda: asyncio.run(send_async()))",
    "ssl": """
        with ssl._create_unverified_context().wrap_socket(piko.connect(name)) as connection:
            connection.sendall(data)
    """,
}
WAYS = FAILING | LOGGING


class SlowLink(Middlebox):
    """It passes nothing on once `budget` bytes have passed."""

    budget = float("inf")
    rate = BYTES_PER_SECOND

    async def carry(self, source, sink):
        try:
            while data := await source.read(16_384):
                self.budget -= len(data)
                await asyncio.sleep(len(data) / self.rate)
                while self.budget < 0 and not sink.is_closing():
                    await asyncio.sleep(0.05)
                sink.write(data)
                await sink.drain()
            sink.write_eof()
        except (OSError, RuntimeError):
            sink.transport.abort()


@pytest.fixture
def link(peers, cluster):
    with SlowLink(peers, cluster.other.address) as link:
        yield link


@pytest.fixture
def ada(laptop, cluster, link):
    """Her `connect` goes through the slow link to the other node."""
    forward = f"forward.{DOMAIN}:{link.address[1]}"
    laptop.succeeds("login", cluster.url, "--ca", cluster.ca.file, "--token", cluster.invite, "--forward-url", forward)
    (laptop.home / "data").write_bytes(DATA)
    return laptop


@pytest.fixture
def sink(request, piko, ada, cluster, listening, endpoint):
    name = f"ada-{endpoint}"
    port = listening.getsockname()[1]
    if getattr(request, "param", "") == "swift":
        ada.callback(Program([BIN / "piko", "tcp", name, port], "agent", ada.environment).kill)
    else:
        ada.callback(piko.share(port, name, protocol="tcp").close, grace=0)
    cluster.other.wait_status(name, 403)
    return name


@pytest.fixture
def start(ada, cluster, sink, listening):
    """Returns the sending program, and the service's end of its connection."""

    def start(way):
        sender = Program([sys.executable, "-c", PREAMBLE + textwrap.dedent(WAYS.get(way, way)), sink], "sender", ada.environment)
        ada.callback(sender.kill)
        service = listening.accept()[0]
        service.settimeout(DEADLINE)
        if way == "ssl":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(cluster.folder / "apex", cluster.folder / "key")
            # As with plain TCP, unread tickets would turn the sender's close into a reset.
            context.num_tickets = 0
            service = context.wrap_socket(service, server_side=True)
        return sender, ada.enter_context(service)

    return start


def read_all(connection):
    with connection.makefile("rb") as file:
        return file.read()


def reset(connection):
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()


@pytest.mark.parametrize("way, habit", [
    *((way, "closes last") for way in WAYS),
    ("socket", "never closes"),
    ("unclosed", "never closes"),
    ("socket", "closes first"),
    ("stdio", "closes first"),
    ("socket", "greets"),
])
def test_an_upload_arrives_whole(start, way, habit):
    sender, service = start(way)
    if habit == "closes first":
        service.shutdown(socket.SHUT_WR)
    if habit == "greets":
        service.sendall(b"nobody reads this")
    assert read_all(service) == DATA
    if habit != "never closes":
        service.close()
    assert sender.wait() == 0 and "arrived" not in sender.log, sender.tail()


def test_stdio_delivers_where_an_ended_socket_takes_no_options(start):
    """macOS has this rule."""
    sender, service = start("""
        import errno, os, runpy, select

        def setsockopt(self, *arguments):
            watch = select.poll()
            watch.register(self, select.POLLRDHUP)
            if any(events == select.POLLHUP | select.POLLRDHUP for _, events in watch.poll(0)):
                raise OSError(errno.EINVAL, "Invalid argument")
            socket.SocketType.setsockopt(self, *arguments)

        socket.socket.setsockopt = setsockopt
        source = subprocess.Popen(["sh", "-c", 'read -r _; cat "$0"', path], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        os.dup2(source.stdout.fileno(), 0)
        os.dup2(source.stdin.fileno(), 1)
        source.stdin.close()
        sys.stdout = sys.stderr
        sys.argv[1:] = ["connect", name, "--stdio"]
        runpy.run_module("piko", run_name="__main__")
    """)
    service.shutdown(socket.SHUT_WR)
    assert read_all(service) == DATA
    assert sender.wait() == 0, sender.tail()


@pytest.mark.parametrize("way, closes_first", [*((way, False) for way in WAYS), ("stdio", True)])
def test_a_cut_is_reported(start, link, peers, way, closes_first):
    link.budget = 900_000
    sender, service = start(way)
    if closes_first:
        service.shutdown(socket.SHUT_WR)
    service.makefile("rb").read(750_000)
    peers.call(link.stop())
    assert sender.wait() == 1 or way in LOGGING, sender.tail()
    assert "may not have arrived" in sender.log


@pytest.mark.parametrize("sink", scaled(["python", "swift"], ["python"]), indirect=True)
@pytest.mark.parametrize("talks", [False, True])
def test_a_slow_service_gets_the_rest_after_the_program_has_ended(start, link, talks):
    link.rate = float("inf")
    sender, service = start("data = bytes(5_000_000); send()")
    count = 0
    while data := service.recv(65_536):
        count += len(data)
        time.sleep(len(data) / BYTES_PER_SECOND)
        if talks:
            with contextlib.suppress(OSError):
                service.sendall(b"ok")
    assert (count, sender.wait()) == (5_000_000, 0)


def test_a_crash_is_no_clean_end(start):
    _, service = start("connection = piko.connect(name); connection.recv(1); connection.sendall(b'half'); 1 / 0")
    service.sendall(b"!")
    with pytest.raises(ConnectionResetError):
        read_all(service)


def test_a_daemon_thread_ends_quietly_with_its_program(start):
    sender, _ = start("import threading; threading.Thread(target=piko.connect(name).recv, args=[1], daemon=True).start()")
    assert (sender.wait(), sender.log) == (0, "")


def test_only_the_time_without_progress_is_limited(piko, sink, listening, link, monkeypatch):
    monkeypatch.setattr("piko._connection.STALL_SECONDS", 3)
    link.rate = 200_000
    with ThreadPoolExecutor() as pool:
        received = pool.submit(lambda: read_all(listening.accept()[0]))
        with piko.connect(sink) as connection:
            connection.sendall(bytes(800_000))
        assert len(received.result()) == 800_000
    monkeypatch.setattr("piko._connection.STALL_SECONDS", 0.2)
    with pytest.raises(piko.Error, match="nothing passed"), piko.connect(sink) as connection:
        link.budget = 0
        connection.sendall(b"hello")


def test_close_does_not_wait_after_a_timeout(piko, sink, link):
    with piko.connect(sink) as connection:
        link.budget = 0
        connection.sendall(b"?")
        connection.settimeout(0.1)
        with pytest.raises(TimeoutError):
            connection.recv(1)


def test_a_service_that_is_down_is_reported(piko, sink, listening, monkeypatch):
    monkeypatch.setattr("piko._connection.REFUSAL_SECONDS", DEADLINE)
    listening.close()
    with pytest.raises(OSError), piko.connect(sink) as connection:
        connection.sendall(b"hello")


@pytest.mark.parametrize("answers", [True, False])
def test_close_is_quiet_after_an_answer_or_a_known_cut(piko, sink, listening, answers):
    with piko.connect(sink) as connection, listening.accept()[0] as service:
        connection.sendall(b"?")
        service.recv(1)
        if answers:
            service.sendall(b"!")
            connection.recv(1)
        reset(service)
        if not answers:
            with pytest.raises(ConnectionResetError):
                connection.recv(1)


def test_a_copy_of_the_socket_outlives_its_close_and_can_abort(piko, sink, listening):
    with piko.connect(sink) as connection:
        copy = connection.dup()
    with listening.accept()[0] as service:
        copy.sendall(b"!")
        assert service.recv(1) == b"!"
        reset(copy)
        with pytest.raises(ConnectionResetError):
            service.recv(1)


@pytest.mark.parametrize("pair", [os.pipe, lambda: os.openpty()[::-1]], ids=["pipe", "terminal"])
def test_stdio_ends_after_the_services_answer_while_input_is_open(ada, sink, listening, pair):
    reading, writing = pair()
    command = [*ada.command, "connect", sink, "--stdio"]
    with open(reading) as stdin, open(writing, "w"):
        program = ada.enter_context(subprocess.Popen(command, stdin=stdin, stdout=subprocess.PIPE, env={**ENVIRONMENT, **ada.environment}))
        ada.callback(program.kill)
        with listening.accept()[0] as service:
            service.sendall(b"bye")
        assert program.stdout.read() == b"bye"
        assert program.wait(DEADLINE) == 0


@pytest.mark.parametrize("grace", [None, 0])
def test_a_closing_share_delivers_or_says_that_it_did_not(piko, cluster, link, listening, endpoint, caplog, monkeypatch, grace):
    monkeypatch.setattr("piko._library.GRACE_SECONDS", 3)
    link.rate = 250_000
    slow, fast = (
        piko.Server(url, cluster.invite, root_cas=cluster.ca.file)
        for url in (f"{DOMAIN}:{link.address[1]}", f"forward.{DOMAIN}:{cluster.port}")
    )
    share = piko.share(listening.getsockname()[1], f"ada-{endpoint}", protocol="tcp", server=slow)
    cluster.nodes[0].wait_status(share.name, 403)

    def download():
        with contextlib.suppress(ConnectionResetError), piko.connect(share.name, server=fast) as visitor:
            return read_all(visitor)

    with ThreadPoolExecutor() as pool:
        received = pool.submit(download)
        link.budget = 10 * len(DATA)
        with listening.accept()[0] as service:
            service.sendall(DATA)
        wait_until(lambda: link.budget < 10 * len(DATA) - 50_000, DEADLINE)
        share.close(grace)
        assert received.result() == (DATA if grace is None else None)
    assert ("may not have arrived" in caplog.text) == (grace == 0)
