"""Status and fleet commands in a cluster whose admin ports can't reach each other."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.agent import Recorder
from peer.http1 import request, response, wait_until
from support.domain import piko, succeeds
from support.joined import DEADLINE, JoinedCluster
from support.ports import free_port

CALLS = b"piko_cluster_calls_total "


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """All nodes advertise one admin address, as separate machines do. The second admits only its own machine."""
    folder = tmp_path_factory.mktemp("relay")
    (folder / "key.txt").write_text(succeeds("token", "key"))
    (folder / "enrol").write_text(succeeds("fleet", "key", "--key-file", folder / "key.txt", "--prefix", "pump"))
    hidden = ("--admin.advertise-addr", f"127.0.0.1:{free_port()}")
    made = JoinedCluster(folder, *hidden, "--fleet.key-file", folder / "key.txt", workers=2)
    made.join(*hidden, "--admin.access.allow", "127.0.0.0/8", "--io-backend", "auto")
    yield made
    made.close()


@pytest.fixture
def device(cluster, program, service, tmp_path):
    """The name of a device at the second node."""
    enrolment = ("--enrol.token-file", cluster.folder / "enrol", "--state-dir", tmp_path / "device")
    agent = program("agent", "http", "{device}", service().port, *cluster.nodes[1].agent_flags(), *enrolment)
    name = agent.wait_log("^connected")["endpoint-id"]
    wait_until(lambda: name in succeeds("fleet", "list", *url(cluster.nodes[0])), DEADLINE)
    return name


def url(node):
    return "--server.url", f"http://{node.host}:{node.admin[1]}"


def test_commands_cover_both_nodes(cluster, device):
    first, second = cluster.nodes
    for node, other in ((first, second), (second, first)):
        assert node.status(f"node?forward={other.id}")["node_id"] == other.id
        assert b"piko_cluster_nodes" in node.ask_admin(f"/metrics?forward={other.id}").body
        assert node.ask_admin(f"/status/cluster/nodes/nobody?forward={other.id}").status == 404
        rows = json.loads(succeeds("server", "status", "endpoints", "--output", "json", *url(node)))
        assert [(row["endpoint"], row["agents"]) for row in rows] == [(device, 1)]
    for words in (("status",), ("usage",), ("status", "failures"), ("status", "problems")):
        done = piko("server", *words, *url(first))
        assert not done.stderr and "unreachable" not in done.stdout, done
    assert device in succeeds("fleet", "list", *first.control)
    piko("fleet", "diagnose", device, *first.control, environment={"SUDO_USER": "carol"})
    second.server.wait_log("fleet order", author="carol")


def test_the_first_node_checks_the_rights(cluster, device, tmp_path):
    first, second = cluster.nodes
    assert "--deploy" in piko("fleet", "diagnose", device, *url(first)).stderr
    key = tmp_path / "admin.key"
    key.write_text(succeeds("token", "key"))
    reader = succeeds("token", "create", "--key-file", key).strip()
    manager = succeeds("server", "admin-key", "ada", "--deploy", *first.control).strip()
    assert first.apply({"admin": {"auth": {"hmac_secret_key_file": str(key)}}}).returncode == 0
    try:
        target = f"/status/node?forward={second.id}"
        assert first.ask_admin(target).status == 401
        assert request(first.admin, target=target, host="admin", headers=[("Authorization", f"Bearer {reader}")]).status == 200
        assert "--deploy" in piko("fleet", "diagnose", device, *url(first), "--server.token", reader).stderr
        piko("fleet", "diagnose", device, *url(first), "--server.token", manager)
        wait_until(lambda: any(line["author"].startswith("key ada") for line in second.server.logged("fleet order")), DEADLINE)
    finally:
        assert first.apply({"admin": {"auth": None}}).returncode == 0


def test_relayed_requests_wait_for_a_place_and_for_upgrades(cluster):
    first, second = cluster.nodes

    def ask(_=None):
        return first.ask_admin(f"/status/node?forward={second.id}").status

    def calls():
        return sum(float(line.split()[1]) for line in first.ask_admin("/metrics").body.splitlines() if line.startswith(CALLS))

    with ThreadPoolExecutor(40) as pool:
        before = calls()
        os.kill(second.server.process.pid, signal.SIGSTOP)
        try:
            answers = pool.map(ask, range(40))
            wait_until(lambda: calls() >= before + 8, DEADLINE)
            assert calls() < before + 16
        finally:
            os.kill(second.server.process.pid, signal.SIGCONT)
        assert set(answers) == {200}
        for node in cluster.nodes:
            upgrade = pool.submit(node.run, "upgrade")
            while not upgrade.done():
                assert ask() == 200
            assert upgrade.result().returncode == 0


@pytest.mark.parametrize("words", [(), ("problems",), ("endpoints",), ("failures",), ("cluster", "summary")], ids=" ".join)
def test_status_waits_only_once_for_a_node_behind_a_cut(service, words):
    def respond(asked):
        if "forward=cut" in asked.target:
            return response(504, body=b'{"error": "timeout"}')
        nodes = [{"id": name, "status": "active"} for name in ("cut", "near")]
        return response(body=json.dumps(nodes if asked.target == "/status/cluster/nodes" else []).encode())

    server = Recorder(respond)
    succeeds("server", "status", *words, "--server.url", f"http://127.0.0.1:{service(server).port}")
    assert sum("forward=cut" in asked.target for asked in server.requests) == 1
