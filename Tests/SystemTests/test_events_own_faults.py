"""A fault of Piko's own is never blamed on the service. The terminal, the log and the metrics name it. Tests/UI does the same for the page."""

import contextlib
import csv
import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

import abilities
from clusters import get, seen, status, status_command, wait_all_active
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import BIN, SLOW, metric, secure
from support.own_faults import DAY, Silent, crowd, frozen, issue, on_full_disk, proxy_tls, wait_route, worker_with_the_agent

pytestmark = pytest.mark.parametrize("transport", ["direct"])


def problems(node):
    return status_command(node, "problems")[0]


def problem(node, kind, timeout=15):
    """Waits until `piko server status problems` lists one of this kind."""
    return wait_until(
        lambda: next((one for one in problems(node) if one["problem"] == kind), None), timeout * SLOW, lambda: problems(node), every=0.3
    )


def assert_service_is_not_blamed(*nodes):
    for node in nodes:
        assert [line for line in node.logged("^request$") if line.get("cause", "").startswith("service_") or line["outcome"] == "service"] == []


def post(node, host):
    client = Connection(node.proxy, timeout=30 * SLOW)
    client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nContent-Length: 1\r\n\r\nx")
    return client


def test_frozen_node(clusters, tunnel, endpoint, host):
    near, far = clusters.start(2)
    service = Silent()
    tunnel(far, service, judged=False)
    wait_route(near, far, endpoint)
    assert problems(near) == []
    with post(near, host) as waiting:
        wait_until(lambda: service.requests, 10 * SLOW)
        with frozen(far.processes()):
            for answer in (waiting.read_response(), request(near.proxy, host=host, timeout=10 * SLOW)):
                assert (answer.status, answer.get("x-piko-cause")) == (502, "node_unreachable")
            assert seen(near)[far.id] == "unreachable"
            assert [(one["severity"], one["subject"], one["problem"]) for one in problems(near)] == [
                ("critical", f"node {far.id}", "node_unreachable"),
                ("critical", f"endpoint {endpoint}", "node_unreachable"),
            ]
            assert status_command(near, "endpoints")[0][0]["state"] == "offline"
    assert service.requests == 1
    assert_service_is_not_blamed(near)


def test_expired_node_certificate(clusters, tunnel, endpoint, host, tmp_path):
    issue(tmp_path / "cert", -2 * DAY, -DAY)
    far = clusters.node(arguments=proxy_tls(tmp_path / "cert"))
    near = clusters.node(join=[far], arguments=[*proxy_tls(), "--proxy.reconnect-wait=0s"])
    wait_all_active([near, far])
    tunnel(far)
    wait_route(near, far, endpoint)
    for method in ("GET", "POST"):
        assert request(secure(near.proxy), method, host=host).get("x-piko-cause") == "node_unreachable"
    assert "expired" in near.wait_log("cannot connect to another node", other_node=far.id)["err"]
    assert "expired" in far.wait_log("has a problem", problem="certificate")["err"]
    found = problem(near, "certificate")
    assert (found["severity"], found["subject"]) == ("critical", f"node {far.id}")
    assert f"{tmp_path}/cert (proxy.tls) has expired" in found["text"]
    assert "expired" in problem(near, "node_unreachable")["text"]
    assert "has expired" in status_command(near, "endpoints")[1]
    assert metric(far, "piko_problems", problem="certificate", severity="critical") == 1
    assert_service_is_not_blamed(near)


def test_certificate_warns_until_it_is_renewed(new_node, tmp_path, transport):
    issue(tmp_path / "cert", -80 * DAY, 10 * DAY + 600)
    node = new_node(workers=1, arguments=proxy_tls(tmp_path / "cert"))
    found = problem(node, "certificate")
    assert found["severity"] == "warning" and "expires in 10 days" in found["text"]
    before = metric(node, "piko_tls_certificate_expiry_seconds", setting="proxy.tls")
    issue(tmp_path / "cert", -DAY, 89 * DAY)
    node.send_signal(signal.SIGHUP)
    wait_until(lambda: problems(node) == [], 15 * SLOW, every=0.3)
    assert metric(node, "piko_tls_certificate_expiry_seconds", setting="proxy.tls") > before + 78 * DAY


@abilities.NAMESPACES.needed
def test_full_disk(new_node, tmp_path, transport):
    flags = ["--server.state-dir", tmp_path]
    node = new_node(workers=1, arguments=flags, command=on_full_disk(tmp_path))
    node.expected_errors.append("No space left")
    assert f"{tmp_path}: the disk is full" in problem(node, "state_dir")["text"]
    node.wait_log("has a problem", problem="state_dir")
    assert metric(node, "piko_problems", problem="state_dir", severity="critical") == 1
    Path(f"/proc/{node.pid}/root{tmp_path}/fill").unlink()
    wait_until(lambda: problems(node) == [], 15 * SLOW, every=0.3)

    flags += [f"--{port}.bind-addr=127.0.0.1:0" for port in ("proxy", "upstream", "admin", "cluster.gossip")]
    flags += ["--server.control-socket", node.control_socket, "--output", "json"]
    done = subprocess.run(on_full_disk(tmp_path)(BIN / "piko", "server", "diagnose", *flags), capture_output=True, check=False)
    check = next(one for one in json.loads(done.stdout)["checks"] if one["check"] == "server.state_dir")
    assert check["result"] == "fail" and "full" in check["found"]


def test_descriptor_limit_of_a_node_that_forwards(clusters, tunnel, endpoint, host):
    far = clusters.node()
    near = clusters.node(join=[far], descriptors_max=256, arguments=["--proxy.reconnect-wait=0s"])
    wait_all_active([near, far])
    tunnel(far, Silent(), judged=False)
    wait_route(near, far, endpoint)
    with crowd(near.proxy, host, 500):
        near.wait_log("^request$", cause="descriptor_limit")
        with contextlib.ExitStack() as stack:
            for client in [stack.enter_context(Connection(near.admin)) for _ in range(6)]:
                assert client.request(target="/metrics", host="admin").status == 200
        assert "(256 per process)" in problem(near, "descriptor_limit")["text"]
        assert metric(near, "piko_descriptor_shortages_total") > 0
        assert {line.get("cause") for line in near.logged("^request$")} == {"descriptor_limit"}


def test_frozen_worker(clusters, peers, endpoint, host, transport):
    """The other worker keeps the admin port alive. A request that dies with the worker is not the service's fault."""
    node = clusters.node(workers=2, arguments=proxy_tls())
    node.proxy = secure(node.proxy)
    node.expected_errors.append("worker does not answer")
    service = Silent()
    # With a session alone, every request passes the worker that has it.
    agent = peers.call(agents.Agent.connect(node.upstream, endpoint, service, transport="mux"))
    pid = worker_with_the_agent(node)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(post(node, host)) for _ in range(2)]
        wait_until(lambda: service.requests == 2, 10 * SLOW)
        with frozen([pid]):
            node.wait_log("has a problem", problem="worker_stalled")
            for _ in range(4):
                assert get(node, "/health").status == 200
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        causes = []
        for client in clients:
            with contextlib.suppress(OSError, EOFError):
                causes.append(client.read_response().get("x-piko-cause"))
    peers.call(agent.close())
    assert causes == ["worker_failed"]
    assert "was replaced" in problem(node, "worker_failed")["text"]
    assert_service_is_not_blamed(node)


@pytest.mark.soak
def test_hanging_service(clusters, tunnel, endpoint, host):
    near, far = clusters.start(2)
    tunnel(far, Silent(), judged=False)
    wait_route(near, far, endpoint)
    with post(near, host):
        assert problems(near) == []
        wait_until(lambda: status(far, "problems")["problems"], 20 * SLOW, every=0.5)
        found = problem(near, "service_stalled")
        assert (found["severity"], found["subject"]) == ("warning", f"endpoint {endpoint}")
        assert status_command(near, "endpoints")[0][0]["state"] == "stalled"


def test_an_upgrade_keeps_offline_endpoints(new_node, peers, tunnel):
    node = new_node(workers=1)
    peers.call(tunnel(node).close())
    since = wait_until(lambda: status(node, "endpoints")[0].get("offline_since"), 10 * SLOW)
    subprocess.run([BIN / "piko", "server", "upgrade", "--server.control-socket", node.control_socket], check=True, capture_output=True)
    after = status(node, "endpoints")[0]
    assert after["state"] == "offline" and after["offline_since"][:15] == since[:15]


def test_csv_has_a_row_for_each_item(node, tunnel, endpoint):
    tunnel(node)

    def rows(*words):
        command = [BIN / "piko", "server", "status", *words, "--output=csv", f"--server.url=http://127.0.0.1:{node.admin[1]}"]
        return list(csv.DictReader(subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()))

    wait_until(lambda: endpoint in [row["endpoint"] for row in rows("upstream", "tunnels")], 10 * SLOW)
    assert [row["state"] for row in rows("workers")] == ["ready", "ready"]
    assert [row["status"] for row in rows("cluster", "summary")] == ["active"]
    assert "requests.by_status.5xx" in [row["name"] for row in rows("node")]
