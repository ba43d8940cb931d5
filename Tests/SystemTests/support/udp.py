"""A UDP service, and clients whose datagrams identify their owner."""

import collections
import contextlib
import fcntl
import os
import random
import resource
import select
import socket
import struct
import threading
import time

import pytest

import abilities
from namespaces import CLONE_NEWNET, LIBC
from peer.http1 import readable, wait_until
from programs import SLOW, metric

BYTES_MAX = 65_507
SIOCSIFFLAGS, IFF_UP = 0x8914, 1
NOISE = random.Random(1).randbytes(2 * BYTES_MAX)
held_numbers = []


@pytest.fixture(autouse=True)
def own_network():
    """Where permitted. Thousands of flows would take the ports of other tests."""
    with open("/proc/thread-self/ns/net") as before:
        if LIBC.unshare(CLONE_NEWNET) != 0:
            yield
            return
        try:
            with socket.socket() as handle:
                fcntl.ioctl(handle, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
            yield
        finally:
            assert LIBC.setns(before.fileno(), CLONE_NEWNET) == 0


def udp_socket(host="127.0.0.1", port=0):
    made = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM)
    abilities.enlarge_buffer(made)
    made.bind((host, port))
    return made


def udp_port():
    """A number that is free for both protocols. It lies below the kernel's range, from which thousands of flows take theirs meanwhile."""
    while True:
        number, holder = random.SystemRandom().randrange(21_000, 32_000), socket.socket()
        with contextlib.suppress(OSError), udp_socket("0.0.0.0", number):
            holder.bind(("0.0.0.0", number))
            holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            held_numbers.append(holder)
            return number
        holder.close()


def udp_entry(port, host="127.0.0.1", **keys):
    return {"bind_addr": f"{host}:{port}", "protocol": "udp", **keys}


def drops(node, reason):
    return metric(node, "piko_udp_dropped_total", reason=reason)


class Echo:
    """Sends each datagram back behind `prefix`. `sources` has the addresses from which each owner's datagrams came."""

    def __init__(self, host="127.0.0.1", port=0, prefix=b""):
        self.socket, self.prefix = udp_socket(host, port), prefix
        self.port = self.socket.getsockname()[1]
        self.sources = collections.defaultdict(set)
        self.thread = threading.Thread(target=self.serve, daemon=True)
        self.thread.start()

    def serve(self):
        while (received := self.socket.recvfrom(65_536))[1]:
            data, self.last = received
            if len(data) >= 4:
                self.sources[data[:4]].add(self.last)
            self.socket.sendto(self.prefix + data, self.last)

    def stop(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RD)
        self.thread.join()
        self.socket.close()

    def moved(self):
        return {owner: sources for owner, sources in list(self.sources.items()) if len(sources) > 1}


@pytest.fixture
def echo():
    service = Echo()
    yield service
    service.stop()


class Client:
    """Connected, so it takes answers only from the address that it asked."""

    def __init__(self, port, host="127.0.0.1", source="127.0.0.1"):
        self.socket = udp_socket(source)
        self.socket.connect((host, port))
        self.name = os.urandom(4)

    def __del__(self):
        self.socket.close()

    def receive(self, timeout):
        with contextlib.suppress(ConnectionRefusedError):
            return self.socket.recv(65_536) if readable([self.socket], timeout) else None

    def ask(self, timeout=0.2):
        """The service's prefix, or None without an answer."""
        question = self.name + os.urandom(8)
        with contextlib.suppress(ConnectionRefusedError):
            self.socket.send(question)
        while (answer := self.receive(timeout)) is not None:
            if answer.endswith(question):
                return answer.removesuffix(question)
        return None

    def wait(self, prefix=b""):
        wait_until(lambda: self.ask(0.2 * SLOW) == prefix, 15 * SLOW, f"an answer at {self.socket.getpeername()}")
        return self

    def is_dropped(self, node, reason):
        before = drops(node, reason)
        self.socket.send(self.name)
        wait_until(lambda: drops(node, reason) > before, 5 * SLOW, f"a drop for the reason {reason}")
        return self.receive(0) != self.name


class Crowd:
    """Many clients. Each answer must be, byte for byte, a datagram that the same client still misses."""

    def __init__(self, port, count, seed=1):
        abilities.DESCRIPTORS.require()
        abilities.UDP_BUFFERS.require()
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        self.random, self.poller = random.Random(seed), select.epoll()
        self.clients = [Client(port, source=f"127.0.1.{1 + number % 250}") for number in range(count)]
        self.missing = {client.socket.fileno(): [] for client in self.clients}
        self.sent, self.answered, self.sizes = 0, 0, set()
        for client in self.clients:
            self.poller.register(client.socket, select.EPOLLIN)

    def size(self):
        return self.random.randrange(self.random.choice([16, *[1500] * 18, BYTES_MAX + 1]))

    def send(self, size):
        client, start = self.clients[self.sent % len(self.clients)], self.random.randrange(BYTES_MAX)
        data = (client.name + struct.pack("I", self.sent) + NOISE[start : start + size])[:size]
        self.missing[client.socket.fileno()].append(data)
        self.sent += 1
        client.socket.send(data)

    def collect(self, seconds, until=None):
        deadline = time.monotonic() + seconds
        while until is None or self.answered < until:
            events = self.poller.poll(max(0, deadline - time.monotonic()))
            if not events:
                return
            for number, _ in events:
                data = os.read(number, 65_536)
                assert data in self.missing[number], f"a changed, repeated or foreign datagram of {len(data)} bytes: {data[:16].hex()}"
                self.missing[number].remove(data)
                self.answered += 1
                self.sizes.add(len(data))

    def exchange(self, sizes):
        """Sends these together and waits for their answers."""
        goal = self.answered + len(sizes)
        for size in sizes:
            self.send(size)
        self.collect(0.3 * SLOW, goal)

    def run(self, rate, is_over):
        """Sends at a steady rate, whatever comes back."""
        while not is_over():
            for _ in range(max(1, rate // 200)):
                self.send(self.size())
            self.collect(0.005)
        self.collect(1, self.sent)

    @property
    def loss(self):
        return 1 - self.answered / self.sent
