"""A TLS cluster of the previous release with tenants and stored usage upgrades node by node under load. It loses no request and no usage."""

import asyncio
import contextlib
import itertools
import json
import os
import threading
from collections import Counter

import pytest

import conftest
import programs
from clusters import endpoints, status, wait_all_active
from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import BIN, SLOW, metric
from support.admin import Health, usage
from support.fleets import CLUSTER_KEY
from support.ports import free_port
from support.releases import PREVIOUS, build_of, built
from support.reload import command
from support.tenants import KEYS, Folder, of
from support.tokens import token

NODES = ("n1", "n2", "n3")
# Both tenants use this name, so a response shows whether the request stayed with its tenant.
ENDPOINT = "web"
COLUMNS = ("requests", "errors", "refused", "bytes_in", "bytes_out")


def reply(tenant, body):
    return tenant.encode() + body[: len(body) // 2]


def tenant_service(tenant):
    async def respond(request):
        if request.target == "/slow":
            await asyncio.sleep(0.3)
        return http1.response(body=reply(tenant, request.body))

    return agents.Recorder(respond)


class Client(threading.Thread):
    """Sends requests as one tenant and counts them. It never retries, and the nodes may not repeat a POST."""

    def __init__(self, address, tenant, target, requests_per_connection):
        super().__init__(daemon=True)
        self.address, self.tenant, self.target, self.requests_per_connection = address, tenant, target, requests_per_connection
        self.counted, self.failures, self.is_over = Counter(), [], threading.Event()
        self.bodies = itertools.cycle(os.urandom(size) for size in (0, 100, 3_000, 70_000))

    def run(self):
        while not self.is_over.is_set():
            try:
                with http1.Connection(self.address, timeout=30 * SLOW) as connection:
                    self.use(connection)
            except Exception as error:
                self.failures.append(f"{self.tenant} {self.target}: {error!r}")
                return

    def use(self, connection):
        for body in itertools.islice(self.bodies, self.requests_per_connection):
            answer = connection.request("POST", target=self.target, headers=of(self.tenant), host=f"{ENDPOINT}.example.com", body=body)
            assert answer.status == 200 and answer.body == reply(self.tenant, body), (answer.status, answer.body[:200])
            self.counted.update(requests=1, bytes_in=len(body), bytes_out=len(answer.body))
            if self.is_over.wait(0.005) or "close" in answer.options():
                return


class Site:
    """Three nodes behind a balancer that checks /ready. A node keeps its ports and its state folder across restarts."""

    def __init__(self, folder, clusters, peers, real_agent, service, monkeypatch):
        self.folder, self.clusters, self.peers, self.real_agent, self.monkeypatch = folder, clusters, peers, real_agent, monkeypatch
        self.ports = {name: [free_port() for _ in range(4)] for name in NODES}
        self.services = {tenant: service(tenant_service(tenant)) for tenant in KEYS}
        self.counted = {tenant: Counter() for tenant in KEYS}
        self.nodes, self.clients, self.health = {}, [], None
        folder.chmod(0o755)
        self.tenants = Folder(folder / "tenants")
        for tenant in KEYS:
            self.tenants.write(tenant)
        for name in NODES:
            (folder / name).mkdir()

    def start_node(self, name, build):
        config = f"upstream: {{tenants_dir: {self.tenants.path}}}\nserver: {{state_dir: {self.folder / name}}}\n"
        others = [node for node in self.nodes.values() if node.process.poll() is None]
        *ports, gossip = self.ports[name]
        self.monkeypatch.setattr(programs, "BIN", build)
        arguments = [*CLUSTER_KEY, "--proxy.access-log.disable"]
        node = self.clusters.node(id=name, join=others, ports=ports, gossip=f"127.0.0.1:{gossip}", config=config, arguments=arguments)
        assert node.tls and len(node.workers()) > 1 and build_of(node) == build.resolve()
        self.nodes[name] = node
        return node

    def restart(self, build):
        """Stops all nodes before it starts any, so the totals can only come from the state folders."""
        for node in self.nodes.values():
            assert node.stop() == 0
        for name in NODES:
            self.start_node(name, build)
        wait_all_active(self.nodes.values(), 30)

    @contextlib.contextmanager
    def under_load(self, agent_build):
        """Runs one agent and four clients for each tenant. All of them connect through the balancer."""
        self.health = Health(self.peers, self.nodes)
        with contextlib.ExitStack() as stack:
            stack.callback(self.health.stop)
            wait_until(lambda: len(self.health.upstream.targets) == len(NODES), 30 * SLOW, "all nodes are ready")
            self.monkeypatch.setattr(conftest, "BIN", agent_build)
            for tenant, service in self.services.items():
                flags = ["--connect.tenant-id", tenant, "--connect.token", token(KEYS[tenant], seconds=3_600), "--access-log.disable"]
                agent = self.real_agent(self.health.upstream.address, "http", ENDPOINT, service.port, *flags)
                assert build_of(agent) == agent_build.resolve()
                stack.callback(agent.stop)
            for node in self.nodes.values():
                wait_until(lambda node=node: len(self.routes(node)) == len(KEYS), 30 * SLOW, f"{node.id} knows both agents")
            kinds = [("/", 1), ("/", 20), ("/", None), ("/slow", None)]
            self.clients = [Client(self.health.proxy.address, tenant, *kind) for tenant in KEYS for kind in kinds]
            for client in self.clients:
                client.start()
                stack.callback(client.join)
                stack.callback(client.is_over.set)
            self.progress()
            yield
        assert self.failures() == []
        for client in self.clients:
            self.counted[client.tenant].update(client.counted)

    def routes(self, node):
        return {endpoint for name in NODES for endpoint in endpoints(node, name) or {}}

    def failures(self):
        return [failure for client in self.clients for failure in client.failures]

    def progress(self):
        """Waits until every client has five more responses."""
        goals = {client: client.counted["requests"] + 5 for client in self.clients}
        wait_until(lambda: self.failures() or all(one.counted["requests"] >= goal for one, goal in goals.items()), 60 * SLOW, "responses")
        assert self.failures() == []

    def assert_usage(self):
        """Every node reports the totals that the clients counted, and the services got each request once."""
        expected = {tenant: {column: counted[column] for column in COLUMNS} for tenant, counted in self.counted.items()}

        def totals(node):
            return {tenant: {column: row[column] for column in COLUMNS} for tenant, row in usage(node).items()}

        for node in self.nodes.values():
            wait_until(lambda node=node: totals(node) == expected, 15 * SLOW, lambda node=node: f"{totals(node)} is {expected}", 0.2)
        for tenant, service in self.services.items():
            # Busy POSTs make the agent probe its service with two OPTIONS.
            methods = Counter(request.method for request in service.handler.requests)
            assert methods["POST"] == expected[tenant]["requests"], methods


def upgrade_in_place(site, node):
    code, text = command(node, "upgrade", "--binary", BIN / "piko")
    assert code == 0, text


def drain_and_replace(site, node):
    code, text = command(node, "drain")
    assert code == 0, text
    wait_until(lambda: node.proxy not in site.health.proxy.targets, 30 * SLOW, "the balancer avoids the node")
    wait_until(lambda: status(node, "upstream/endpoints") == {}, 30 * SLOW, "the agents have moved")
    site.progress()
    assert node.stop() == 0
    site.progress()
    site.health.nodes[node.id] = site.start_node(node.id, BIN)
    # A drain lasts through a restart.
    code, text = command(site.nodes[node.id], "drain", "--off")
    assert code == 0, text


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("upgrade", [upgrade_in_place, drain_and_replace])
def test_a_cluster_upgrades_without_losing_requests_or_usage(tmp_path, clusters, peers, real_agent, service, monkeypatch, upgrade):
    earlier = built(PREVIOUS)
    site = Site(tmp_path, clusters, peers, real_agent, service, monkeypatch)
    site.restart(earlier)
    with site.under_load(earlier):
        site.progress()
    site.restart(earlier)
    for name in NODES:
        stored = json.loads((tmp_path / name / "usage.json").read_text())["tenants"]
        assert all(stored[tenant]["requests_2xx"] > 0 for tenant in KEYS), stored
    site.assert_usage()

    with site.under_load(earlier):
        for name in NODES:
            upgrade(site, site.nodes[name])
            node = site.nodes[name]
            assert build_of(node) == BIN.resolve()
            wait_all_active(site.nodes.values(), 30)
            wait_until(lambda node=node: node.proxy in site.health.proxy.targets, 30 * SLOW, "the balancer uses the node")
            site.progress()
    site.assert_usage()
    assert [metric(node, "piko_worker_restarts_total") for node in site.nodes.values()] == [0] * len(NODES)

    site.restart(BIN)
    site.assert_usage()
