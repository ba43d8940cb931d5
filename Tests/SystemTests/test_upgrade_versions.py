"""An upgrade from the previous release to this build: what is handed over and what processes say to each other is versioned."""

import os
import re
import subprocess
import threading
from pathlib import Path

import pytest

import clusters
import conftest
import programs
from peer import agent as agents
from peer import http1
from programs import BIN, metric
from support.certificates import SecureConnection, certificates, client_context, port_tls  # noqa: F401
from support.load import LoadProcess
from support.releases import PREVIOUS, build_of, built
from support.reload import broken_programs, command, configure, wait_for_generations
from support.services import demo  # noqa: F401


@pytest.fixture
def earlier():
    return built(PREVIOUS)


def version_of(build):
    return re.search(r"\d+\.\d+\.\d+", subprocess.check_output([build / "piko", "--version"], text=True))[0]


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.also_tls
def test_upgrade_from_the_previous_release(new_node, real_agent, service, demo, endpoint, host, earlier, monkeypatch):
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node(arguments=["--proxy.access-log.disable"])
    assert Path(os.readlink(f"/proc/{node.pid}/exe")).parent == earlier.resolve()
    monkeypatch.setattr(programs, "BIN", BIN)
    real_agent(node.upstream, "http", endpoint, demo[0], "--access-log.disable")
    real_agent(node.upstream, "tcp", f"{endpoint}-tcp", demo[1], "--access-log.disable")
    load = LoadProcess(node, endpoint, f"{endpoint}-tcp", kept=8, fresh=2, idle=8, websockets=20, streams=2, stream_bytes=8 << 20)
    kept = http1.Connection(node.proxy)
    assert kept.request(host=host).status == 200
    status, said = command(node, "upgrade", "--binary", BIN / "piko")
    assert status == 0, said
    assert Path(os.readlink(f"/proc/{node.pid}/exe")).parent == BIN.resolve()
    assert kept.request(host=host).status == 200
    assert {worker["version"] for worker in clusters.status(node, "workers")["workers"]} == {version_of(earlier), version_of(BIN)}
    if node.tls:
        kept = http1.Connection(node.proxy)     # that response was its last
    for build in earlier, BIN:
        status, said = command(node, "upgrade", "--binary", build / "piko")
        assert status == 0, said
    assert kept.request(host=host).status == 200
    report = load.stop()
    assert report["failures"] == 0, report["first"]
    if not node.tls:                            # released workers keep their TLS agents
        wait_for_generations(node, 1)
    assert metric(node, "piko_worker_restarts_total") == 0


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_a_failed_upgrade_falls_back(new_node, real_agent, service, endpoint, host, earlier, tmp_path):
    """The earlier supervisor must read the state that this one hands back."""
    node = new_node(command=lambda _, *words: [earlier / "piko", *words])
    node.expected_errors += ["not upgraded", "not reloaded"]
    real_agent(node.upstream, "http", endpoint, service().port)
    failing = broken_programs(tmp_path / "new", "only the trial's worker runs")
    with http1.Connection(node.proxy) as kept:
        assert kept.request(host=host).status == 200
        status, said = command(node, "upgrade", "--binary", failing)
        assert status == 1 and "exit code 5" in said, said
        assert build_of(node) == earlier.resolve()
        assert kept.request(host=host).status == 200
        status, said = command(node, "upgrade", "--binary", BIN / "piko")
        assert status == 0, said
        assert kept.request(host=host).status == 200


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_a_reload_with_new_keys_leaves_old_workers_alive(new_node, real_agent, service, endpoint, earlier, monkeypatch):
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node(config="{}")
    monkeypatch.setattr(programs, "BIN", BIN)
    real_agent(node.upstream, "tcp", endpoint, service(agents.echo).port)
    with http1.Connection(node.proxy) as stream:
        stream.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
        assert b" 101 " in stream.read_until(b"\r\n\r\n")
        status, said = command(node, "upgrade", "--binary", BIN / "piko")
        assert status == 0, said
        configure(node, "proxy: {reconnect_wait: 3s, error_page: Sorry, routes: [shop.test=shop]}")
        status, said = command(node, "reload")
        assert status == 0, said
        stream.send(b"still here")
        assert stream.read_exactly(10) == b"still here"


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_clients_with_tls_and_agents_of_both(new_node, real_agent, service, endpoint, certificates, earlier, monkeypatch):  # noqa: F811
    """A client with TLS can't move: while workers of both builds live, each relays to the other's agents."""
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node(arguments=["--proxy.access-log.disable", *port_tls(certificates, "proxy")])
    monkeypatch.setattr(programs, "BIN", BIN)
    port = service().port
    monkeypatch.setattr(conftest, "BIN", earlier)
    agents = [real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{port}", "--access-log.disable")]
    monkeypatch.setattr(conftest, "BIN", BIN)
    agents.append(real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{port}", "--access-log.disable"))
    assert [Path(os.readlink(f"/proc/{one.pid}/exe")).parent for one in agents] == [earlier.resolve(), BIN.resolve()]
    context, failures, served, done = client_context(certificates), [], [0] * 6, threading.Event()

    def client(number):
        connection = None
        while not done.is_set():
            connection = connection or SecureConnection(node.proxy, context, timeout=20 * programs.SLOW)
            answer = connection.request("POST" if number % 2 else "GET", headers=[("x-piko-endpoint", endpoint)], body=b"x" * 1_000 * (number % 2))
            served[number] += 1
            if answer.status != 200:
                failures.append(answer)
            # Some stay for as long as they may, others come anew.
            if "close" in answer.options() or number < 2:
                connection.close()
                connection = None
    threads = [threading.Thread(target=client, args=[number]) for number in range(len(served))]
    for thread in threads:
        thread.start()
    for folder in BIN, earlier, BIN:
        mark = sum(served)
        http1.wait_until(lambda: sum(served) > mark + 200, 60 * programs.SLOW, "requests")
        status, said = command(node, "upgrade", "--binary", folder / "piko")
        assert status == 0, said
    mark = sum(served)
    http1.wait_until(lambda: sum(served) > mark + 200, 60 * programs.SLOW, "requests after the last upgrade")
    done.set()
    for thread in threads:
        thread.join()
    assert not failures, failures[:3]


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("security", ["tls"])
def test_a_cluster_of_both_builds(new_node, real_agent, demo, earlier, monkeypatch):
    """Each node has an agent of the other build, and gets requests for both. Then the earlier node upgrades, goes back and upgrades again."""
    builds = [earlier, BIN]
    cluster, nodes = clusters.Clusters(new_node), []
    for folder in builds:
        monkeypatch.setattr(programs, "BIN", folder)
        nodes.append(cluster.node(join=nodes[:1], arguments=["--proxy.access-log.disable"]))
    names = [f"web{number}" for number in range(len(builds))]
    for node, name, folder in zip(nodes, names, builds[1:] + builds[:1]):
        monkeypatch.setattr(conftest, "BIN", folder)
        real_agent(node.upstream, "http", name, demo[0], "--access-log.disable")
    http1.wait_until(lambda: all(http1.request(node.proxy, host=f"{name}.example.com").status == 200 for node in nodes for name in names),
                     30 * programs.SLOW, "all routes")
    loads = [LoadProcess(node, ",".join(names), kept=6, fresh=1, websockets=3, bodies="0,100,70000") for node in nodes]
    for target in BIN, earlier, BIN:
        mark = metric(nodes[1], "piko_proxy_requests_total")
        http1.wait_until(lambda: metric(nodes[1], "piko_proxy_requests_total") > mark + 1_000, 60 * programs.SLOW, "requests", 0.2)
        status, said = command(nodes[0], "upgrade", "--binary", target / "piko")
        assert status == 0, said
    for report in [load.stop() for load in loads]:
        assert report["failures"] == 0, report["first"]
