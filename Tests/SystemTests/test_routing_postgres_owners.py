"""A cancel request without TLS follows its address's PostgreSQL connections, and never reaches a second owner (docs/ports.md)."""

import contextlib
import os
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import status
from peer import http1
from peer.hello import SSL_REQUEST, client_hello
from peer.http1 import wait_until
from programs import SLOW
from support import certificates as certificate_support
from support import releases
from support.certificates import client_context
from support.postgres_owners import DROPPED, WAYS, Site

certificates = certificate_support.certificates
CANCEL = struct.pack("!II", 16, 80877102)


class Database:
    """Greets each client with a plus sign, and keeps the keys of cancel requests."""

    def __init__(self):
        self.keys = []

    async def __call__(self, stream):
        start = await stream.read()
        if start.startswith(CANCEL):
            self.keys.append(start.removeprefix(CANCEL))
        else:
            if start == SSL_REQUEST:
                await stream.write(b"S")
                await stream.read()
            await stream.write(b"+")
            while await stream.read():
                pass
        await stream.finish()


class MockSite(Site):
    def __init__(self, clusters, real_agent, certificates, service):
        super().__init__(clusters, real_agent, certificates)
        self.service, self.databases = service, {}
        self.add("ada", "db")
        self.add("bob", "db")

    def add(self, owner, name):
        self.databases[f"{name}.{owner}.test"] = database = Database()
        self.expose(owner, name, self.service(database).port)

    def connect(self, node, way, name, source, asks_first=True, protocols=()):
        """Returns once the database has greeted the client."""

        def attempt():
            client = http1.Connection(node.ways[way], timeout=10 * SLOW, source=source)
            with contextlib.suppress(OSError, EOFError):
                if asks_first:
                    client.send(SSL_REQUEST)
                    assert client.read_exactly(1) == b"S"
                if way == "client_cas":
                    client.socket = client_context(self.certificates, "client").wrap_socket(client.socket, server_hostname="localhost")
                client.send(client_hello(name, protocols))
                if client.read_exactly(1) == b"+":
                    return client
            return client.close()

        return wait_until(attempt, 20 * SLOW, f"a connection to {name}")

    def cancel(self, node, way, source):
        """The databases that have the request when its connection ends."""
        key = os.urandom(8)
        with http1.Connection(node.ways[way], timeout=20 * SLOW, source=source) as client, contextlib.suppress(ConnectionResetError):
            client.send(CANCEL + key + b"plain text")
            assert client.read_to_end() == b""
        return [name for name, database in self.databases.items() if key in database.keys]


@pytest.fixture
def site(clusters, real_agent, certificates, service):
    return MockSite(clusters, real_agent, certificates, service)


def test_it_reaches_the_one_owner_of_its_address_and_port(site):
    near, far = site.nodes
    for number, way in enumerate(WAYS):
        source = f"127.0.1.{number + 1}"
        assert site.cancel(near, way, source) == []
        with site.connect(far, way, "db.ada.test", source), site.connect(near, "sni", "db.bob.test", "127.0.1.9"):
            for node in site.nodes * 4:
                assert site.cancel(node, way, source) == ["db.ada.test"]
    assert near.logged(DROPPED, reason="its address has no PostgreSQL connection on this port")

    source = "127.0.1.20"
    with site.connect(far, "client_cas", "db.ada.test", source), site.connect(far, "sni", "db.bob.test", source):
        assert site.cancel(near, "client_cas", source) == ["db.ada.test"]
        assert site.cancel(near, "sni", source) == ["db.bob.test"]

    source = "127.0.1.21"
    with site.connect(far, "sni", "db.bob.test", source, asks_first=False), site.connect(far, "sni", "db.ada.test", source):
        assert site.cancel(near, "sni", source) == ["db.ada.test"], "other TLS connections don't count"

    source = "127.0.1.22"
    names = [f"db{number}" for number in range(5)]
    with contextlib.ExitStack() as stack:
        for count, name in enumerate(names, 1):
            site.add("ada", name)
            stack.enter_context(site.connect(far, "sni", f"{name}.ada.test", source))
            assert len(site.cancel(near, "sni", source)) == min(count, 4)


def test_a_second_owner_never_gets_it(site):
    near, far = site.nodes
    for number, (way, node, direct) in enumerate([("sni", near, False), ("sni", far, False), ("proxy", far, False)] + [("sni", near, True)] * 4):
        source = f"127.0.1.{number + 1}"
        with site.connect(near, way, "db.bob.test", source):
            # No answer to this request may be used for the next one.
            assert site.cancel(near, way, source) == ["db.bob.test"]
            with site.connect(node, way, "db.ada.test", source, asks_first=not direct, protocols=("postgresql",)):
                assert site.cancel(near, way, source) == site.cancel(far, way, source) == []
            wait_until(lambda way=way, source=source: site.cancel(near, way, source) == ["db.bob.test"], 20 * SLOW, "one owner again")
    assert near.logged(DROPPED, reason="its address has PostgreSQL connections to several owners on this port")


def test_it_is_dropped_while_a_node_or_worker_is_silent(site):
    near, far = site.nodes
    source = "127.0.1.1"
    with site.connect(near, "sni", "db.bob.test", source):
        for process in far.workers()[0], far.pid:
            os.kill(process, signal.SIGSTOP)
            try:
                assert site.cancel(near, "sni", source) == []
            finally:
                os.kill(process, signal.SIGCONT)
            wait_until(lambda: site.cancel(near, "sni", source) == ["db.bob.test"], 30 * SLOW, "the cluster's recovery")
    assert near.logged(DROPPED, reason="the PostgreSQL connections of its address are not all known")


def test_a_flood_shares_its_surveys(site):
    near, far = site.nodes
    with site.connect(far, "sni", "db.ada.test", "127.0.1.1"), ThreadPoolExecutor(32) as pool:
        start = time.monotonic()
        assert not any(pool.map(lambda number: site.cancel(near, "sni", f"127.0.2.{number + 1}"), range(21)))
        assert time.monotonic() - start >= 0.95, "a node asks its peers 20 times a second"
        flood = [pool.submit(site.cancel, near, "sni", "127.0.1.2") for _ in range(300)]
        assert site.cancel(near, "sni", "127.0.1.1") == ["db.ada.test"]
        assert not any(one.result() for one in flood)


@pytest.mark.soak
def test_a_node_of_the_previous_release_takes_part(site):
    near = site.nodes[0]
    source = "127.0.1.1"
    old = site.grow(command=lambda _, *words: [releases.built(releases.PREVIOUS) / "piko", *words])
    with site.connect(near, "sni", "db.bob.test", source):
        with site.connect(old, "sni", "db.ada.test", source):
            assert site.cancel(near, "sni", source) == site.cancel(old, "sni", source) == []
        for node in near, old:
            wait_until(lambda node=node: site.cancel(node, "sni", source) == ["db.bob.test"], 30 * SLOW, "one owner again")


def test_it_is_delivered_while_a_node_is_dead(site):
    near, far = site.nodes
    source = "127.0.1.1"
    with site.connect(near, "sni", "db.bob.test", source):
        far.kill()
        wait_until(lambda: "unreachable" in str(status(near, "cluster/nodes")), 30 * SLOW, "the node's loss")
        assert site.cancel(near, "sni", source) == ["db.bob.test"]
        with site.connect(near, "sni", "db.ada.test", source):
            assert site.cancel(near, "sni", source) == []
