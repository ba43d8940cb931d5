"""Makes a node short of CPU or memory without a cgroup, and reads what it reports."""

import collections
import contextlib
import select
import socket
import struct
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from clusters import get, status
from peer import http2
from peer.hello import client_hello
from peer.http1 import Connection, request, wait_until
from programs import SLOW, metric
from support.own_faults import frozen

BUSY, CALM = "busy.example.com", "calm.example.com"
PATIENCE = 60 * SLOW


@pytest.fixture
def stack():
    """Closes a test's clients. Name it last, so that no program waits for them when it stops."""
    with contextlib.ExitStack() as clients:
        yield clients


@pytest.fixture
def share(real_agent, demo):
    """Connects an agent of the demo service for each host, and returns the last."""

    def connect(node, *hosts):
        flags = ["--access-log.disable", "--grace-period", "1s", "--timeout", "5m"]
        return [real_agent(node.upstream, "http", host.partition(".")[0], demo[0], *flags) for host in hosts][-1]

    return connect


def told_memory(limit):
    """For `command`: the program reads this memory limit, which nothing enforces."""
    script = f'mount -t tmpfs none $0; echo {limit} >$0/memory.max; exec "$@"'
    return lambda *words: ["unshare", "-m", "sh", "-ec", script, "/sys/fs/cgroup", *words]


def counted(node, name, **labels):
    return metric(node, f"piko_overload_{name}_total", **labels)


def wait_counted(node, name):
    wait_until(lambda: counted(node, name), PATIENCE, f"a count of {name}", every=0.05)


def overloaded(node):
    """The text of the problem, or None. The node must be ready either way."""
    assert get(node, "/ready").status == 200
    return next((one["text"] for one in status(node, "problems")["problems"] if one["problem"] == "overloaded"), None)


def wait_overloaded(node):
    return wait_until(lambda: overloaded(node), PATIENCE, "the problem", every=0.3)


def wait_recovered(node):
    wait_until(lambda: not overloaded(node), PATIENCE, "the end of the problem", every=0.5)


def is_served(node, host):
    return request(node.proxy, host=host, timeout=PATIENCE).status == 200


def plain_request(host, target="/", *lines):
    return "\r\n".join([f"GET {target} HTTP/1.1", f"Host: {host}", *lines, "", ""]).encode()


def visitor(address, first_bytes, timeout=PATIENCE):
    """A connection without TLS that has sent these bytes. Closing resets it, so that its port is free at once."""
    client = Connection(tuple(address), timeout)
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.send(first_bytes)
    return client


def browser(node, window=6 << 20, timeout=PATIENCE):
    """An HTTP/2 client with that window for each stream."""
    initial_window_size = 4
    client = http2.connect(node.proxy, timeout)
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
    client.send(http2.settings((initial_window_size, window)), http2.frame(http2.WINDOW, payload=1 << 30))
    return client


def listen_queue(address):
    """How many connections are in the kernel's queue of a port, and how many fit."""
    return tuple(map(int, subprocess.check_output(["ss", "-Hltn", "src", f"{address[0]}:{address[1]}"]).split()[1:3]))


def unaccepted(address):
    return listen_queue(address)[0]


@contextlib.contextmanager
def slowed(node):
    """The workers get a few milliseconds of CPU time ten times a second, as under a small quota."""
    workers = node.workers()
    over = threading.Event()

    def run():
        while not over.is_set():
            with frozen(workers):
                over.wait(0.1)
            let_run(workers, 0.001)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield
        finally:
            over.set()
            running.result()


class AnswerOrder:
    """The order in which clients get their first bytes. The kernel keeps it, however late the test looks."""

    def __init__(self, clients):
        self.clients = {client.socket.fileno(): client for client in clients}
        self.poll = select.epoll()
        for number in self.clients:
            self.poll.register(number, select.EPOLLIN | select.EPOLLONESHOT)

    def wait(self):
        order = []
        with self.poll:
            while len(order) < len(self.clients):
                events = self.poll.poll(PATIENCE)
                assert events, f"only {len(order)} of {len(self.clients)} clients got an answer"
                order += [self.clients[number] for number, _ in events]
        return order


def cpu_seconds(pids):
    return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in pids) / 1e9


def let_run(pids, seconds):
    """Waits until the processes have used this much CPU time, or seem idle."""
    enough = cpu_seconds(pids) + seconds * SLOW
    deadline = time.monotonic() + 0.1 * SLOW
    while cpu_seconds(pids) < enough and time.monotonic() < deadline:
        time.sleep(0.001)


@contextlib.contextmanager
def spike(node):
    """New visitors of BUSY come three times as fast as the node answers them, and give up after about three seconds.

    The workers get a few milliseconds of CPU time for each wave of visitors, so the machine's other load changes little.
    """
    workers = node.workers()
    first_bytes = client_hello(BUSY) if node.tls else plain_request(BUSY)
    waves = collections.deque()
    answers = select.epoll()
    over = threading.Event()

    def send_wave():
        with frozen(workers), contextlib.suppress(TimeoutError):
            count = min(3 * len(answers.poll(0)) + 3, 100) if waves else 100
            if len(waves) == 20:
                waves.popleft().close()
            waves.append(contextlib.ExitStack())
            for _ in range(count):
                client = waves[-1].enter_context(visitor(node.proxy, first_bytes, timeout=0.5))
                answers.register(client.socket, select.EPOLLIN | select.EPOLLONESHOT)
            over.wait(0.15)

    def run():
        while not over.is_set():
            send_wave()
            let_run(workers, 0.006)

    with answers, ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            wait_counted(node, "connections_queued")
            yield
        finally:
            over.set()
            running.result()
            for wave in waves:
                wave.close()
