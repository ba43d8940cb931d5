"""Clients. They check whose service answers, and every byte that comes back. They never retry."""

import contextlib
import os
import random
import ssl
import time
from dataclasses import dataclass

from peer import http1

from .checks import PATIENCE, Check, require
from .services import ANYONE, FORBIDDEN, LABEL
from support.logins import WEBSOCKET
from support.tokens import bearer

# Access lists deny this source address.
STRANGER = "127.0.0.9"
BODY_SIZES = (0, 100, 3_000, 70_000)


def paced():
    """The turns of a lasting connection."""
    for _ in range(12):
        yield
        time.sleep(0.2)


@dataclass
class NamedContext:
    """Stands in for an SSL context, and sends its own server name whatever address the client dials."""

    context: ssl.SSLContext
    name: str

    def wrap_socket(self, plain, server_hostname=None):
        return self.context.wrap_socket(plain, server_hostname=self.name)


class NamedAddress(tuple):
    """An address with which the clients of `peer` speak TLS."""

    def __new__(cls, address, context, name):
        self = super().__new__(cls, address)
        self.context = NamedContext(context, name)
        return self


def check_echo(owner, answered_by, sent, received):
    require(answered_by == owner, Check.OWNER, f"{answered_by!r} answered instead of {owner}")
    require(received == sent, Check.OWNER, f"{owner} got {len(sent)} bytes, and {len(received)} other bytes came back")


def describe(answer):
    return f"status {answer.status}, cause {answer.get('x-piko-cause')}, request {answer.get('x-request-id')}: {answer.body[:120]!r}"


@dataclass
class Visit:
    """An HTTP request that belongs to `owner`. The methods take a node's address."""

    site: object
    owner: str
    host: str = ""
    target: str = "/"
    headers: tuple | list = ()
    source: str | None = None

    def __post_init__(self):
        tenant, _, endpoint = self.owner.partition("/")
        self.host = self.host or f"{endpoint}.{tenant}.test"

    def connect(self, address):
        return http1.Connection(self.site.proxy(address, self.host), PATIENCE, source=self.source)

    def send(self, connection, label, body=b"", headers=()):
        """A body makes it a POST, which no node may repeat."""
        return connection.request("POST" if body else "GET", self.target, [(LABEL, label), *self.headers, *headers], body, self.host)

    def exchange(self, connection):
        body = os.urandom(random.choice(BODY_SIZES))
        answer = self.send(connection, self.owner, body)
        require(answer.status == 200, Check.LOSS, describe(answer))
        check_echo(self.owner, answer.get("owner"), body, answer.body)
        return answer

    def served(self, address):
        with self.connect(address) as connection:
            return self.exchange(connection)

    def refused(self, address, status):
        with self.connect(address) as connection:
            answer = self.send(connection, f"{FORBIDDEN} at {address}, expecting {status}")
        require(not answer.has("owner"), Check.GUARD, f"{answer.get('owner')} answered")
        require(answer.status == status, Check.LOSS, f"expected {status}, got {describe(answer)}")

    def status(self, address):
        """For a request that may be served or refused."""
        with self.connect(address) as connection:
            return self.send(connection, ANYONE).status


def echo_stream(connection, owner, turns=(1,)):
    """Talks to a TCP service."""
    connection.send(f"{owner}\n")
    answered_by = connection.read_until(b"\n").decode("latin-1").strip()
    for _ in turns:
        data = os.urandom(random.choice(BODY_SIZES) + 1)
        connection.send(data)
        check_echo(owner, answered_by, data, connection.read_exactly(len(data)))


def refused_stream(address, source=None):
    with contextlib.suppress(ConnectionError), http1.Connection(address, PATIENCE, source=source) as connection:
        connection.send(f"{FORBIDDEN} at {address}\n")
        require(connection.read() == b"", Check.GUARD, "a service answered")


def refused_tunnel(site, address, tenant, token, status, headers=()):
    """Tries to open a tunnel as an agent. A draining node refuses all agents with 503."""
    with http1.Connection(site.upstream(address), PATIENCE) as connection:
        fields = [*WEBSOCKET, ("x-piko-tenant-id", tenant), *bearer(token), *headers]
        answer = connection.request(target="/piko/v1/upstream/intruder", headers=fields, host=address)
    require(answer.status != 101, Check.GUARD, "the node accepted the tunnel")
    require(answer.status == status or answer.get("x-piko-cause") == "draining", Check.LOSS, f"expected {status}, got {describe(answer)}")
