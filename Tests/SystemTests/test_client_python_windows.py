"""The Python client's receive windows grow for a fast service, and a stalled share's memory has a bound."""

import asyncio
import contextlib
import importlib
import random
import socket
import struct
import tracemalloc
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import wait_until
from support import python_client
from support.joined import DEADLINE

cluster = python_client.cluster
listening = python_client.listening
laptop = python_client.laptop
ada = python_client.ada
piko = python_client.piko

KIB = 1024
MIB = 1024 * KIB
FIRST_WINDOW = 256 * KIB
HEADER = struct.Struct("!BBHII")
DATA = 0
SYN, RST = 1, 8


@pytest.fixture
def inboxes(monkeypatch):
    monkeypatch.syspath_prepend(python_client.SOURCE)
    return importlib.import_module("piko._inbox")


def window_after(inbox, size, keeps_up=True):
    """Sends `size` bytes within the window. A service that does not keep up leaves the inbox full."""
    credit = FIRST_WINDOW
    while size:
        count = min(size, 64 * KIB if keeps_up else credit)
        inbox.add(bytes(count))
        size -= count
        inbox.take_piece()
        credit += inbox.take_credit() - count
    return credit + len(inbox)


def test_a_window_grows_to_4_mib_while_the_service_keeps_up(inboxes, monkeypatch):
    def window(**options):
        return window_after(inboxes.Inbox(inboxes.Budget(), None), 20 * MIB, **options)

    monkeypatch.setattr(inboxes, "FAST_WINDOW_SECONDS", DEADLINE)
    assert window() == 4 * MIB
    assert window(keeps_up=False) == FIRST_WINDOW
    monkeypatch.setattr(inboxes, "FAST_WINDOW_SECONDS", 0)
    assert window() == FIRST_WINDOW


def test_windows_grow_by_16_mib_in_all_and_give_it_back(inboxes, monkeypatch):
    monkeypatch.setattr(inboxes, "FAST_WINDOW_SECONDS", DEADLINE)
    budget = inboxes.Budget()
    for _ in range(2):
        streams = [inboxes.Inbox(budget, None) for _ in range(8)]
        assert sum(window_after(inbox, 8 * MIB) - FIRST_WINDOW for inbox in streams) == 16 * MIB
        for inbox in streams * 2:
            inbox.release()


async def fill_windows(inboxes, count, serve, is_done):
    """Plays a server that opens `count` streams and fills their windows. Returns the streams that were reset."""
    channels = importlib.import_module("piko._channel")
    sessions = importlib.import_module("piko._session")
    server, agent = map(channels.Socket, socket.socketpair())
    budget = inboxes.Budget()
    session = sessions.Session(agent, agent, serve, budget)
    resets = set()

    async def read():
        while True:
            _, _, flags, number, _ = HEADER.unpack(await server.read_exactly(HEADER.size))
            if flags & RST:
                resets.add(number)

    reading = asyncio.ensure_future(read())
    for number in range(2, 2 * count + 1, 2):
        await server.write(HEADER.pack(0, DATA, SYN, number, FIRST_WINDOW) + bytes(FIRST_WINDOW))
    while not is_done(resets):
        await asyncio.sleep(0.01)
    await channels.cancel([reading, session.task])
    server.close(is_clean=True)
    assert (budget.held_bytes, budget.growth_bytes, budget.moved_at) == (0, 0, {})
    return resets


@pytest.fixture
def no_address_watch(inboxes, monkeypatch):
    """A pair of Unix sockets has no address."""
    monkeypatch.setattr("piko._session.watch_address", lambda *_: asyncio.Event().wait())


def test_a_stalled_share_holds_at_most_32_mib(inboxes, no_address_watch, monkeypatch):
    async def stall(stream):
        piece = await stream.read()
        await asyncio.sleep(4 * DEADLINE, piece)

    monkeypatch.setattr(inboxes, "PATIENCE_SECONDS", 0.05)
    tracemalloc.start()
    try:
        # Tracing makes this several times slower than the other tests here.
        resets = asyncio.run(asyncio.wait_for(fill_windows(inboxes, 1000, stall, lambda resets: len(resets) >= 872), 4 * DEADLINE))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert resets == set(range(2, 2 * len(resets) + 1, 2))
    assert len(resets) < 880
    # A bytearray reserves up to an eighth more than it holds, and each stream has objects of its own.
    assert peak < 32 * MIB * 9 / 8 + 4 * MIB


def test_a_full_share_waits_for_a_late_service(inboxes, no_address_watch, monkeypatch):
    monkeypatch.setattr(inboxes, "PATIENCE_SECONDS", DEADLINE)
    was_full = asyncio.Event()
    received = []

    async def read_once_full(stream):
        if stream._session.budget.held_bytes >= 31 * MIB:
            was_full.set()
        await was_full.wait()
        received.append(len(await stream.read_exactly(FIRST_WINDOW)))
        stream.close(is_clean=True)

    resets = asyncio.run(asyncio.wait_for(fill_windows(inboxes, 300, read_once_full, lambda _: len(received) == 300), DEADLINE))
    assert not resets


def test_an_upload_through_a_cluster_is_whole_or_reset(piko, listening, monkeypatch, caplog):
    monkeypatch.setattr("piko._inbox.HELD_BYTES_MAX", MIB)
    monkeypatch.setattr("piko._inbox.GROWTH_BYTES_MAX", MIB // 4)
    monkeypatch.setattr("piko._inbox.PATIENCE_SECONDS", 0.5)
    data = random.Random(1).randbytes(8 * MIB)

    def send():
        with contextlib.suppress(OSError), piko.connect("ada-stalled") as visitor:
            visitor.sendall(data)
            visitor.shutdown(socket.SHUT_WR)
            return visitor.recv(2)

    def receive(service):
        with contextlib.suppress(ConnectionResetError), service, service.makefile("rb") as file:
            is_whole = file.read() == data
            service.sendall(b"ok")
            return is_whole

    with piko.share(listening.getsockname()[1], "ada-stalled", protocol="tcp"), ThreadPoolExecutor(10) as pool:
        answers = [pool.submit(send) for _ in range(5)]
        services = [listening.accept()[0] for _ in answers]
        wait_until(lambda: "Cut a stalled upload" in caplog.text, DEADLINE)
        monkeypatch.setattr("piko._inbox.PATIENCE_SECONDS", DEADLINE)
        received = list(pool.map(receive, services))
        assert set(received) == {True, None}
        assert [answer.result() for answer in answers].count(b"ok") == received.count(True)
