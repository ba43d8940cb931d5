"""A vendor's TLS cluster with a login, customers and staff. Agents connect to the last node, and visitors come to all nodes."""

import asyncio
import json

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import Connection, wait_until
from support.domain import DEADLINE, piko, succeeds
from support.logins import KEY, WEBSOCKET, Browser, Provider, entry
from support.rules import RAW
from support.tokens import bearer

WEB = "web.acme.localhost"
SLOW_SECONDS = 1.5


class Device:
    """A web service that keeps its requests. It echoes after an upgrade, and answers /slow late."""

    def __init__(self):
        self.requests = []

    async def __call__(self, stream):
        while True:
            request = await http1.read_message(stream)
            self.requests.append(request)
            if request.get("upgrade"):
                await stream.write(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
                return await agents.echo(stream)
            if request.target == "/slow":
                await asyncio.sleep(SLOW_SECONDS)
            await stream.write(http1.response(body=b"hello"))


class Vendor:
    def __init__(self, team, program, service):
        self.team, self.program = team, program
        self.provider, self.other_provider = Provider(), Provider()
        self.device = Device()
        self.ports = {"http": service(self.device).port, "tcp": service(agents.echo).port}
        self.connections = []

    def start(self, count=2, *flags):
        self.nodes = [self.team.add(*flags) for _ in range(count)]
        for node in self.nodes:
            node.proxy = node.address
            node.server.expected_errors += ['"request"', "not upgraded", "not reloaded"]
        self.first = self.nodes[0]
        self.succeeds("server", "records-key")
        done = self.apply({"login": {"host": "login.localhost", "keys": [KEY], "providers": self.providers()}})
        assert done.returncode == 0, done.stdout + done.stderr
        return self

    def stop(self):
        for connection in self.connections:
            connection.close()
        self.provider.stop()
        self.other_provider.stop()

    def providers(self):
        return [entry(self.provider), entry(self.other_provider, "other")]

    def run(self, *words):
        return piko(*words, *self.first.control)

    def succeeds(self, *words):
        return succeeds(*words, *self.first.control)

    def refuses(self, *words):
        """Returns the message."""
        done = self.run(*words)
        assert done.returncode == 1, done
        return done.stdout + done.stderr

    def apply(self, settings):
        file = self.team.folder / "settings.yaml"
        file.write_text(json.dumps(settings))
        return self.run("server", "apply", file, "--yes")

    def call(self, method, path, body=None):
        """A busy node may confirm a change late, which gives 202."""
        answer = self.attempt(method, path, body)
        assert answer["status"] in (200, 201, 202), answer
        return answer["body"]

    def attempt(self, method, path, body=None):
        return self.first.ask(command="api", method=method, target=f"/api/v1/{path}", body=body)

    def customer(self, name, **settings):
        """Returns the header of a token for its clients."""
        self.call("PUT", f"tenants/{name}", {"domains": [f"{name}.localhost"], **settings})
        return [] if settings.get("public") else bearer(self.succeeds("tenants", "token", name, "--client").strip())

    def serve(self, tenant, endpoint, kind="http", *flags):
        token = self.call("POST", f"tenants/{tenant}/tokens", {"sub": "box"})["token"]
        return self.nodes[-1].agent(self.program, token, kind, endpoint, self.ports[kind], "--connect.tenant-id", tenant, *flags)

    def user(self, name, **settings):
        """Returns the whole invite."""
        return self.call("POST", f"users/{name}/invites", settings)["token"]

    def browser(self, email, provider=None, **claims):
        provider = provider or self.provider
        provider.claims = {"sub": f"id-of-{email}", "email": email, "email_verified": True, **claims}
        return Browser(provider, *self.nodes)

    def get(self, host, headers=(), target="/", *, node=None, source=None, **options):
        with Connection((node or self.first).address, DEADLINE, source=source) as client:
            return client.request("POST" if "body" in options else "GET", target, headers, host=host, **options)

    def expect(self, status, host, headers=(), target="/", **options):
        """Waits until every node gives that status."""

        def statuses():
            return {self.get(host, headers, target, node=node, **options).status for node in self.nodes}

        wait_until(lambda: statuses() == {status}, DEADLINE, lambda: f"{status} from {host}{target}, not {statuses()}")

    def upgraded(self, node, host, target, headers):
        def attempt():
            client = Connection(node.address, DEADLINE)
            self.connections.append(client)
            return client.request("GET", target, headers, host=host).status == 101 and client

        return wait_until(attempt, DEADLINE, f"an upgrade at {host}{target}")

    def websockets(self, host, headers):
        """One at each node."""
        return [self.upgraded(node, host, "/ws", [*WEBSOCKET, *headers]) for node in self.nodes]

    def streams(self, tenant, endpoint, headers):
        """One at each node."""
        fields = [*RAW, *headers, ("x-piko-tenant-id", tenant)]
        return [self.upgraded(node, "forward.localhost", f"/_piko/v1/tcp/{endpoint}", fields) for node in self.nodes]


def as_client(invite):
    return bearer(invite.split("~")[1])


def echoes(connection):
    try:
        connection.send(b"ping")
        return connection.read_exactly(4) == b"ping"
    except (EOFError, OSError):
        return False


def wait_closed(connections, timeout=DEADLINE):
    wait_until(lambda: not any(map(echoes, connections)), timeout, "the end of all connections")


@pytest.fixture
def new_vendor(team, program, service):
    """Call `start` first."""
    one = Vendor(team, program, service)
    yield one
    one.stop()


@pytest.fixture
def vendor(new_vendor):
    return new_vendor.start()
