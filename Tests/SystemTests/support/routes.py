"""A cluster with a domain and TLS, whose user `ada` has sites that say their own name."""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from peer.agent import Recorder
from peer.http1 import response, wait_until
from programs import BIN, Program
from support.api import Api, new_key
from support.joined import DEADLINE, JoinedCluster


class Site:
    """A service and its agent. The header X-Wait delays an answer, and X-Set gives it fields."""

    def __init__(self, gateway: "Gateway", name: str, node: Any, *flags: object, kind: str = "http") -> None:
        self.gateway = gateway
        self.name = name
        self.recorder = Recorder(self.answer)
        self.service = gateway.service(self.recorder)
        self.agent = gateway.agent(name, self.service.port, node, *flags, kind=kind)

    async def answer(self, request: Any) -> bytes:
        await asyncio.sleep(float(request.get("x-wait", 0)))
        fields = [tuple(line.split(": ", 1)) for line in request.all("x-set")]
        return bytes(response(headers=[("Site", self.name), *fields], body=self.name.encode()))


class Gateway:
    def __init__(self, folder: Path, nodes: int, **options: Any) -> None:
        self.cluster = JoinedCluster(folder, workers=2, **options)
        self.cluster.context.check_hostname = False  # the routes' hosts have no certificates
        for _ in range(nodes - 1):
            self.cluster.join()
        self.nodes = self.cluster.nodes
        self.first = self.nodes[0]
        self.api = Api(self.first.admin, new_key(self.first.control[1]))
        self.tokens = {user: self.first.invite(user) for user in ("ada", "bob")}
        self.agents: list[Program] = []
        self.service: Any = None  # the test's factory

    def agent(self, name: str, port: int, node: Any, *flags: object, kind: str = "http") -> Program:
        """`name` starts with its user, or with a tenant and a slash."""
        tenant, _, endpoint = name.rpartition("/")
        credentials = node.agent_flags(self.tokens[tenant or name.split("-")[0]]) + (["--connect.tenant-id", tenant] if tenant else [])
        agent = Program([BIN / "piko-agent", "agent", kind, endpoint, port, *credentials, *flags], name=f"agent of {name}")
        self.agents.append(agent)
        agent.wait_log("^connected")
        for other in self.cluster.running:
            wait_until(lambda: self.explain(name, other)["agents"], DEADLINE, f"{name} at {other.host}")
        return agent

    def site(self, name: str, node: int = 0, *flags: object, kind: str = "http") -> Site:
        return Site(self, name, self.nodes[node], *flags, kind=kind)

    def apply(self, *routes: object, **settings: object) -> str:
        """Returns the report."""
        done = self.first.apply({"proxy.routes": routes, **settings})
        assert done.returncode == 0, done.stdout + done.stderr
        return str(done.stdout)

    def explain(self, what: str, node: Any = None) -> Any:
        return Api((node or self.first).admin, self.api.credential)("GET", f"explain?url={what}")

    def tally(self, node: Any, host: str, count: int = 20, **options: Any) -> Counter[object]:
        """Who has answered how often: a site, or else a status."""
        found: Counter[object] = Counter()
        for start in range(0, count, 50):
            with node.connect(host) as client:
                for _ in range(min(50, count - start)):
                    answer = client.request(host=host, **options)
                    found[answer.get("site", answer.status)] += 1
        return found

    def expect(self, host: str, *who: object, **options: Any) -> None:
        """Waits until exactly these answer at every node."""
        for node in self.cluster.running:

            def seen(node: Any = node) -> set[object]:
                return set(self.tally(node, host, 40 if len(who) > 1 else 6, **options))

            wait_until(lambda: seen() == set(who), DEADLINE, lambda: f"{who} at {node.host}, not {seen()}")

    def problems(self, node: Any = None) -> str:
        return json.dumps((node or self.first).status("problems"), ensure_ascii=False)

    def end_agents(self) -> None:
        while self.agents:
            self.agents.pop().kill()


@pytest.fixture(scope="module")
def shared_gateway(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Gateway]:
    gateway = Gateway(tmp_path_factory.mktemp("routes"), 3, config={"proxy.access_log.disable": True})
    yield gateway
    gateway.cluster.close()


@pytest.fixture
def gateway(shared_gateway: Gateway, service: Any) -> Iterator[Gateway]:
    """Three nodes. Each test sets all routes and rules, and uses names of its own."""
    shared_gateway.service = service
    yield shared_gateway
    shared_gateway.end_agents()
