"""An upgrade from the build of an earlier commit to this one: what is handed over and what processes say to each other is versioned."""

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
from support.failure_causes import assert_named, row
from support.load import LoadProcess
from support.ports import free_port
from support.releases import EARLIER, RELEASES, SINCE_0_5_0, VERSION_0_3_0, VERSION_0_4_0, built, earlier  # noqa: F401
from support.releases import build_of, upgrade_path
from support.reload import broken_programs, changed, command, configure, wait_for_generations
from support.services import demo  # noqa: F401
from support.tcp_ports import echoes, entry, is_served, ports

# The fixture `earlier` alone gives the builds that know no ports, claims or rules.
every_release = pytest.mark.parametrize("earlier", RELEASES, indirect=True)


def version_of(build):
    return re.search(r"\d+\.\d+\.\d+", subprocess.check_output([build / "piko", "--version"], text=True))[0]


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.also_tls
@every_release
def test_upgrade_from_an_earlier_commit(new_node, real_agent, service, demo, endpoint, host, earlier, monkeypatch):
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
    for build in upgrade_path(earlier)[1:]:
        status, said = command(node, "upgrade", "--binary", build / "piko")
        assert status == 0, said
    if earlier not in upgrade_path(earlier):
        node.expected_errors.append("not upgraded")
        status, said = command(node, "upgrade", "--binary", earlier / "piko")
        assert status == 1 and f"version {version_of(earlier)} is too old" in said, said
    assert kept.request(host=host).status == 200
    report = load.stop()
    assert report["failures"] == 0, report["first"]
    if not node.tls:                            # released workers keep their TLS agents
        wait_for_generations(node, 1)
    assert metric(node, "piko_worker_restarts_total") == 0


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@every_release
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
@every_release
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
@every_release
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
    for folder in upgrade_path(earlier):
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
@pytest.mark.parametrize("earlier", EARLIER[:1], indirect=True)
def test_a_reload_names_what_earlier_workers_did_not_hear(new_node, real_agent, demo, endpoint, earlier, monkeypatch):
    """They go on as they were until their last connection ends."""
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node(workers=1, config="proxy: {timeout: 30s}\n")
    monkeypatch.setattr(programs, "BIN", BIN)
    real_agent(node.upstream, "tcp", endpoint, demo[1], "--access-log.disable")
    client = http1.Connection(node.proxy, timeout=60)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\nhello")
    client.read_until(b"\r\n\r\n")
    assert client.read_exactly(5) == b"hello"
    status, said = command(node, "upgrade", "--binary", BIN / "piko")
    assert status == 0, said
    (Path(node.folder.name) / "server.yaml").write_text("proxy: {timeout: 20s}\n")
    status, said = command(node, "reload")
    assert status == 0 and "unheard:" in said and "keeps the old values of proxy.timeout" in said, said
    client.send("again")
    assert client.read_exactly(5) == b"again"
    client.close()
    wait_for_generations(node, 1)
    status, said = command(node, "reload")
    assert status == 0 and "unheard" not in said, said


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("earlier", EARLIER[:1], indirect=True)
def test_failures_are_counted_in_the_earlier_memory(new_node, real_agent, endpoint, host, earlier, monkeypatch):
    """The earlier build laid out the counters, and knew no causes."""
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node()
    monkeypatch.setattr(programs, "BIN", BIN)
    real_agent(node.upstream, "http", endpoint, 1)
    assert http1.request(node.proxy, host=host).status == 502
    status, said = command(node, "upgrade", "--binary", BIN / "piko")
    assert status == 0, said
    wait_for_generations(node, 1)
    assert http1.request(node.proxy, host=host).status == 502
    assert_named(node, endpoint, "service_unreachable", 0)
    assert row(node, endpoint)["errors"] == 2
    assert http1.request(node.upstream, target=f"/piko/v1/upstream/{endpoint}", host="x").status >= 400
    assert metric(node, "piko_failures_total", cause="invalid_request", port="upstream") == 1


@pytest.mark.soak
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("security", ["tls"])
def test_a_cluster_of_all_builds(new_node, real_agent, demo, monkeypatch):
    """Each node has an agent of another build, and gets requests for all of them. Then each earlier node upgrades."""
    builds = [*map(built, [*EARLIER, VERSION_0_3_0, VERSION_0_4_0, *SINCE_0_5_0]), BIN]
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
    for node, folder in zip(nodes, builds[:-1]):
        for target in upgrade_path(folder):
            mark = metric(nodes[-1], "piko_proxy_requests_total")
            http1.wait_until(lambda: metric(nodes[-1], "piko_proxy_requests_total") > mark + 1_000, 60 * programs.SLOW, "requests", 0.2)
            status, said = command(node, "upgrade", "--binary", target / "piko")
            assert status == 0, said
    for report in [load.stop() for load in loads]:
        assert report["failures"] == 0, report["first"]


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_tcp_ports_between_versions(new_node, real_agent, demo, endpoint, earlier, monkeypatch):
    """Earlier workers keep their streams when they hear of new settings."""
    monkeypatch.setattr(programs, "BIN", earlier)
    node = new_node(config="{}")
    monkeypatch.setattr(programs, "BIN", BIN)
    real_agent(node.upstream, "tcp", endpoint, demo[1], "--access-log.disable")
    port = free_port()
    with http1.Connection(node.proxy, timeout=60) as before:
        before.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
        before.read_until(b"\r\n\r\n")
        status, said = command(node, "upgrade", "--binary", BIN / "piko")
        assert status == 0, said
        configure(node, ports(entry(port, endpoint_id=endpoint)))
        changed(node, "reload")
        assert echoes(before) and is_served(port)
