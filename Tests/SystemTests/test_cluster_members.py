"""A cluster remembers its nodes, and keeps their usage totals and devices."""
# ruff: noqa: F811

import itertools
import json
import random
import shutil
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from threading import Event, Lock

import pytest

import support.joined
from clusters import counter, get, status
from peer import agent as agents
from peer.http1 import wait_until
from programs import BIN
from support.admin import usage
from support.api import Api, new_key
from support.confinement import is_sanitized
from support.domain import piko, succeeds
from support.joined import DEADLINE, joined  # noqa: F401
from support.releases import PREVIOUS, built
from support.tenants import import_tenants
from support.tokens import SECRET, token

BODY = b"x" * 100
KEYED = ["--cluster.gossip.secret-keys", "the key of the cluster"]


class Site:
    """A joined cluster with two tenants. `sent` has each tenant's requests."""

    def __init__(self, cluster, program, port):
        self.cluster, self.program, self.port = cluster, program, port
        self.key = new_key(cluster.nodes[0].control[1])
        self.sent = {"acme": 0, "beta": 0}
        for tenant in self.sent:
            self.api()("PUT", f"tenants/{tenant}", {"public": True})

    def api(self, node=None):
        node = node or self.cluster.running[0]
        return Api(node.admin, self.key, node.host)

    def connect(self, node, tenant="acme"):
        flags = [*node.agent_flags(self.api().token(tenant)), "--connect.tenant-id", tenant, "--access-log.disable"]
        agent = self.program("agent", "http", "web", self.port, *flags)
        agent.wait_log("^connected")
        name = f"{tenant}/web"
        for other in self.cluster.running:
            wait_until(lambda other=other: name in other.status(f"cluster/nodes/{node.id}")["endpoints"], DEADLINE, every=0.05)
        return agent

    def visit(self, node, count=1, tenant="acme"):
        for _ in range(count):
            assert node.get("forward", headers=[("x-piko-tenant-id", tenant), ("x-piko-endpoint", "web")]).body == BODY
            self.sent[tenant] += 1

    def total(self, node, tenant):
        """None while the node refuses to tell."""
        answer = self.api(node).send("GET", f"tenants/{tenant}/usage")
        if answer.status == 502:
            return None
        figures = json.loads(answer.body)
        assert figures["requests"] <= self.sent[tenant] and figures["bytes_out"] <= self.sent[tenant] * len(BODY)
        return figures["requests"], figures["bytes_out"]

    def check(self):
        """All nodes give the exact totals. The list of all tenants also makes each node fetch all sheets."""
        for node in self.cluster.running:
            for tenant, count in self.sent.items():
                wanted = (count, count * len(BODY))
                wait_until(lambda: self.total(node, tenant) == wanted, DEADLINE, lambda: (wanted, self.total(node, tenant)), 0.1)  # noqa: B023
            assert usage(node).get("acme", {}).get("requests", 0) == self.sent["acme"]

    def states(self, node=None):
        return {row["id"]: row["state"] for row in self.api(node)("GET", "nodes")["items"]}

    def remove(self, node):
        wait_until(lambda: self.states()[node.id] in ("unreachable", "stopped"), DEADLINE, self.states, 0.1)
        self.api()("DELETE", f"nodes/{node.id}")

    def clone(self, node):
        """Another machine with a copy of the disk. Loopback has every address, so the copy's settings name the new one."""
        copy = self.cluster.machine()
        shutil.copytree(node.state, copy.state, ignore=shutil.ignore_patterns("*.new"))
        text = (copy.state / "node.yaml").read_text()
        (copy.state / "node.yaml").write_text(text.replace(f"{node.host}:", f"{copy.host}:").replace(f"{node.host}\n", f"{copy.host}\n"))
        copy.start(*copy.flags, "--proxy.advertise-addr", copy.host)
        return copy

    def wait_apart(self, node, copy):
        """If the original is slow to answer, its copy takes another ID only after its start."""
        if copy.id == node.id:
            for one in node, copy:
                one.server.expected_errors.append("another running node has this node's name")
            copy.id = copy.server.wait_log("continuing under a new one")["node-id"]
            copy.server.wait_log("^reloaded")
        self.cluster.settle()

    def switch(self, node, build):
        """Every node has new requests when this one changes its programs."""
        for one in self.cluster.running:
            self.visit(one, 2)
        succeeds("server", "upgrade", "--binary", build / "piko", *node.control)
        self.cluster.settle()
        self.check()

    def restore(self, file):
        node = self.cluster.machine()
        node.start("restore", file, "--address", node.host, *node.flags)
        return node


@pytest.fixture
def site(joined, program, service):
    return lambda count, **options: Site(joined(count, **options), program, service(agents.Recorder(body=BODY)).port)


def problems(node):
    return [row["text"] for row in node.status("problems")["problems"] if row["problem"] != "certificate"]


def set_key(node, key):
    (node.state / "cluster.key").write_text(key)
    assert node.run("reload").returncode == 0


def test_a_backup_has_the_latest_totals_of_other_nodes_or_names_them(site, tmp_path):
    site = site(2)
    first, second = site.cluster.nodes
    site.connect(second)
    site.visit(second, 3)
    # Asking the first node would make it fetch the totals.
    wait_until(lambda: site.total(second, "acme") == (3, 3 * len(BODY)), DEADLINE, every=0.1)
    done = first.run("backup", tmp_path / "whole")
    assert done.returncode == 0 and "did not answer" not in done.stderr, done

    second.server.kill()
    done = first.run("backup", tmp_path / "partial")
    assert done.returncode == 0 and f"node {second.id} (" in done.stderr and "did not answer" in done.stderr, done

    first.server.kill()
    new = site.restore(tmp_path / "whole")
    for lost in site.states().keys() - {new.id}:
        site.api()("DELETE", f"nodes/{lost}")
    site.check()


def test_a_lost_node_is_named_until_it_is_removed(site):
    site = site(2)
    first, second = site.cluster.nodes
    site.connect(first)
    site.visit(first, 3)
    site.visit(second, 1)
    site.check()
    site.api()("DELETE", f"nodes/{second.id}", status=409)
    site.api()("DELETE", "nodes/nobody", status=404)
    first.server.kill()
    assert second.server.stop() == 0
    second.start()

    machine = f"{socket.gethostname()} at {first.host}"
    assert site.states() == {first.id: "unreachable", second.id: "active"} and machine in str(problems(second))
    assert first.host in succeeds("nodes", "list", *second.control)
    assert machine in site.api()("GET", "tenants/acme/usage", status=502)["error"]
    done = piko("server", "usage", "--server.url", site.api().url)
    assert done.returncode == 1 and machine in done.stderr, done
    assert site.api()("GET", "devices")["missing_nodes"] == [first.id]
    assert site.api()("PUT", "users/ada", {})["nodes"]["unreachable"] == [first.id]
    label = f"{first.id} ({socket.gethostname()})"
    assert label in piko("users", "invite", "bob", *second.control).stderr
    assert label in piko("server", "status", "endpoints", "--server.url", site.api().url).stderr

    done = piko("nodes", "remove", socket.gethostname(), *second.control)
    assert done.returncode == 0 and "new-keys" in done.stdout + done.stderr, done
    site.check()
    wait_until(lambda: not problems(second), DEADLINE, lambda: problems(second), 0.1)


@pytest.mark.timeout(300)
def test_all_nodes_are_replaced_under_load(site, program, tmp_path):
    (tmp_path / "fleet.key").write_text(succeeds("token", "key"))
    (tmp_path / "enrol").write_text(succeeds("fleet", "key", "--key-file", tmp_path / "fleet.key", "--prefix", "pump"))
    rules = [{"match": "tool", "access": {"allow": ["192.0.2.0/24"]}}]
    site = site(3, config={"fleet": {"key_file": [f"{tmp_path}/fleet.key"]}, "endpoints": rules}, workers=2)
    cluster, old, devices = site.cluster, site.cluster.running, []
    old[0].invite("ada")
    for node in old:
        flags = ["--enrol.token-file", tmp_path / "enrol", "--state-dir", tmp_path / node.id]
        device = program("agent", "http", "{device}", site.port, *node.agent_flags(), *flags)
        devices.append(device.wait_log("^connected")["endpoint-id"])
        wait_until(lambda: devices[-1] in site.api().names("devices"), DEADLINE, every=0.1)
        device.stop()
    site.connect(old[0])
    balanced, lock, is_over = list(old), Lock(), Event()

    def load():
        while not is_over.wait(0.1):
            with lock:
                for node in balanced:
                    site.visit(node)

    with ThreadPoolExecutor() as pool:
        visitors = pool.submit(load)
        try:
            for node in old:
                new = cluster.join()
                site.connect(new)
                with lock:
                    balanced[balanced.index(node)] = new
                assert node.server.stop() == 0
        finally:
            is_over.set()
    visitors.result()
    site.check()
    for node in cluster.running:
        assert site.api(node).names("users") == ["ada"] and node.get("tool").status == 403 and not problems(node)
    assert [site.states()[node.id] for node in old] == ["stopped"] * 3
    wait_until(lambda: sorted(site.api().names("devices?search=pump")) == sorted(devices), DEADLINE, every=0.3)

    site.api()("DELETE", f"devices/{devices[0]}")
    assert min(cluster.running, key=lambda node: node.id).server.stop() == 0
    wait_until(lambda: sorted(site.api().names("devices?search=pump")) == sorted(devices[1:]), DEADLINE, every=0.3)


def test_a_cloned_disk_is_a_problem_and_fails_no_request(site):
    site = site(2)
    first, second = site.cluster.nodes
    site.connect(second)
    site.visit(second, 2)
    copy = site.clone(second)
    site.wait_apart(second, copy)
    site.connect(copy, "beta")
    assert f"two running machines have the ID {second.id}" in str(problems(copy))
    for node in first, second, copy:
        site.visit(node)
        site.visit(node, tenant="beta")
    site.check()

    assert second.server.stop() == 0
    wait_until(lambda: "two running machines" not in str(problems(copy)), DEADLINE, lambda: problems(copy), 0.1)
    copy.server.kill()
    copy.start(*copy.flags, "--proxy.advertise-addr", copy.host)
    assert copy.id.startswith(f"{second.id}-copy-")


def test_clones_that_miss_each_other_at_the_start_separate_later(site):
    site = site(2)
    first, second = site.cluster.nodes
    second.server.process.send_signal(signal.SIGSTOP)
    try:
        copy = site.clone(second)
    finally:
        second.server.process.send_signal(signal.SIGCONT)
    assert copy.id == second.id
    site.wait_apart(second, copy)
    assert not copy.server.logged("replaces an earlier member")
    site.connect(second)
    site.connect(copy, "beta")
    assert f"two running machines have the ID {second.id}" in str(problems(copy))
    for node in first, second, copy:
        site.visit(node)
        site.visit(node, tenant="beta")
        assert copy.status(f"node?forward={node.id}")["node_id"] == node.id
    site.check()


@pytest.mark.soak
@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(3))
def test_totals_through_a_random_history(site, tmp_path, seed):
    """The first node has the agents. Everything happens to the second."""
    site, chance = site(2), random.Random(seed)
    cluster, (first, node) = site.cluster, site.cluster.nodes
    for tenant in site.sent:
        site.connect(first, tenant)
    events = ["crash", "restart", "upgrade", "partition", "restore", "clone"] * 3 + ["sudden crash"] * 2
    chance.shuffle(events)

    def traffic():
        for one in cluster.running:
            for tenant in site.sent:
                site.visit(one, chance.randint(1, 3), tenant)

    for event in events:
        traffic()
        assert node.run("backup", tmp_path / "backup").returncode == 0
        traffic()
        if event in ("crash", "restore"):
            site.check()
            node.server.kill()
        if event == "restart":
            assert node.server.stop() == 0
        if event in ("crash", "restart"):
            node.start()
        elif event == "sudden crash":
            # Nobody has asked for these requests yet, so they may be lost, but no others.
            site.check()
            site.visit(node, 3)
            node.server.kill()
            node.start()
            cluster.settle()
            counted, _ = wait_until(lambda: site.total(first, "acme"), DEADLINE, every=0.1)
            assert counted >= site.sent["acme"] - 3
            site.sent["acme"] = counted
        elif event == "restore":
            site.remove(node)
            node = site.restore(tmp_path / "backup")
        elif event == "upgrade":
            assert node.run("upgrade").returncode == 0
        elif event == "partition":
            # Both sides serve, and one removes the other. Nodes with different keys can't hear each other.
            local, key = site.connect(node), (node.state / "cluster.key").read_text()
            set_key(node, "the key of the other side of a partition")
            site.remove(node)
            for side in first, node:
                site.visit(side, 2)
                site.total(side, "acme")
            local.stop()
            set_key(node, key)
        else:
            copy = site.clone(node)
            site.wait_apart(node, copy)
            traffic()
            assert copy.server.stop() == 0
        cluster.settle()
        site.check()
    assert counter(min(cluster.running, key=lambda one: one.id), "piko_usage_sheets") <= 10


@pytest.mark.soak
@pytest.mark.timeout(200)
def test_a_crash_of_all_nodes_loses_at_most_a_minute(site):
    site = site(2)
    first, second = site.cluster.nodes
    site.connect(first)
    site.visit(first, 5)
    wait_until(lambda: b"acme/" in (second.state / "usage-sheets").read_bytes(), 60, every=0.5)
    for node in first, second:
        node.server.kill()
    second.start()
    site.remove(first)
    site.check()


def test_a_single_servers_totals_become_the_clusters(site):
    site = site(1)
    (first,) = site.cluster.nodes
    for _ in range(2):
        assert first.server.stop() == 0
        site.cluster.config.write_text('{"cluster.gossip.bind_addr": "127.0.0.1:0"}')
        first.start(*site.cluster.first_words)
        site.connect(first)
        site.visit(first, 2)
    site.cluster.config.write_text("{}")
    site.cluster.join()
    assert first.server.stop() == 0
    site.check()


def test_a_tenants_last_requests_are_billed_when_its_name_is_reused(site):
    site = site(2)
    node = site.cluster.nodes[0]
    agent = site.connect(node)
    # Nothing reads the totals here, because that would count the requests.
    site.visit(node, 3)
    agent.stop()
    site.api()("DELETE", "tenants/acme")
    site.api()("PUT", "tenants/acme", {})
    billed = {name: row["requests"] for name, row in usage(node).items() if row["requests"]}
    assert [(name.partition("-")[0], count) for name, count in billed.items()] == [("acme/closed", 3)]


def test_a_tenant_inherits_no_total_from_an_earlier_one(joined, program, service):
    (node,) = joined(1).nodes
    import_tenants(node, {"acme": {"auth": {"hmac_secret_key": SECRET}, "public": True}})
    api = Api(node.admin, new_key(node.control[1]), node.host)

    def requests():
        return api("GET", "tenants/acme/usage")["requests"]

    def visit(key):
        assert requests() == 0
        agent = program("agent", "http", "web", service().port, *node.agent_flags(key), "--connect.tenant-id", "acme")
        agent.wait_log("^connected")
        assert node.get("forward", headers=[("x-piko-tenant-id", "acme"), ("x-piko-endpoint", "web")]).status == 200
        agent.stop()
        assert requests() == 1

    visit(token())
    api("DELETE", "tenants/acme")
    api("PUT", "tenants/acme", {"public": True})
    visit(api.token("acme"))
    api("DELETE", "tenants/acme")
    api("PUT", "tenants/acme", {})
    assert requests() == 0
    # The first invitation turns the server's totals into the cluster's.
    node.invite_node()
    assert requests() == 0


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_a_cluster_of_the_previous_release_keeps_its_totals_through_a_rollback(site, monkeypatch, tmp_path):
    old = built(PREVIOUS)
    with monkeypatch.context() as patch:
        patch.setattr(support.joined, "BIN", old)
        site = site(2)
    first, second = site.cluster.nodes
    site.connect(first)
    site.visit(second, 4)
    assert second.run("backup", tmp_path / "backup").returncode == 0
    for build in BIN, old, BIN:
        site.switch(first, build)
        site.switch(second, build)
    site.restore(tmp_path / "backup")
    assert second.server.stop() == 0
    site.check()


def test_a_restart_keeps_the_drain_and_replaces_a_random_id(clusters, tmp_path):
    first = clusters.node(arguments=KEYED)
    flags = [*KEYED, "--server.state-dir", tmp_path, "--cluster.node-id", ""]
    node = clusters.node([first], arguments=flags)
    wait_until(lambda: any(row.get("host") for row in status(first, "cluster/nodes")), DEADLINE)
    succeeds("server", "drain", "--server.control-socket", node.control_socket)
    node.kill()
    node = clusters.node([first], arguments=flags)
    wait_until(lambda: sorted(row["status"] for row in status(first, "cluster/nodes")) == ["active", "draining"], DEADLINE, node.tail, 0.1)
    assert get(node, "/ready").status == 503


def test_writes_during_a_peers_upgrade_reach_it(site):
    site = site(2)
    first, second = site.cluster.nodes
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(second.run, "upgrade")

        def write():
            answer = site.api(first).send("PUT", "users/ada", {"note": str(next(numbers))})
            assert answer.status in (200, 201) and second.id in json.loads(answer.body)["nodes"]["confirmed"], answer.body
            return upgrade.done()

        numbers = itertools.count()
        wait_until(write, DEADLINE, every=0.01)
    assert upgrade.result().returncode == 0


def test_a_wrong_clock_is_named(joined):
    if is_sanitized():
        pytest.skip("a sanitized program hangs under faketime")
    first, second = joined(2).nodes
    second.server.kill()
    library = subprocess.check_output(["faketime", "now", "printenv", "LD_PRELOAD"], text=True).strip()
    second.start(environment={"LD_PRELOAD": library, "FAKETIME": "+1h", "FAKETIME_DONT_FAKE_MONOTONIC": "1"})
    wait_until(lambda: f"s ahead of node {first.id}" in str(problems(second)), DEADLINE, second.server.tail, 0.3)


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_25_nodes_start_together_and_a_write_calls_each_once(joined):
    cluster = joined(25)
    first = cluster.nodes[0]

    def calls_when_quiet():
        counts = []

        def is_quiet():
            counts.append(sum(counter(node, "piko_cluster_calls_total") for node in cluster.nodes))
            return counts[-2:] == [counts[-1]] * 2

        wait_until(is_quiet, 4 * DEADLINE, lambda: counts, 6)
        return counts[-1]

    before = calls_when_quiet()
    first.invite("ada")
    calls = calls_when_quiet() - before
    print(f"a write made {calls} calls")
    # A program ends with the thread that started it.
    with ThreadPoolExecutor(25) as pool:
        for _ in range(10):
            list(pool.map(lambda node: node.server.kill(), cluster.nodes))
            list(pool.map(lambda node: node.start(*cluster.first_words * (node is first)), cluster.nodes))
            cluster.settle()
            assert len(cluster.running) == 25
        for node in cluster.nodes:
            node.server.kill()
    assert calls <= 30
