"""The totals of tenants: they equal what clients sent and got, over reloads, upgrades, restarts and killed workers."""

import json
import subprocess
from pathlib import Path

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from programs import BIN, SLOW, metric
from support.admin import usage
from support.reload import changed, configure
from support.tenants import TENANTS, agent, of  # noqa: F401


def of_acme(node):
    return usage(node).get("acme", {"requests": 0, "bytes_in": 0, "bytes_out": 0, "connections": 0})


def test_totals_equal_what_clients_sent_and_got(new_node, agent, endpoint, host, peers):  # noqa: F811
    node = new_node(workers=2, config=TENANTS)
    agent(node, "acme", agents.Recorder(body=b"x" * 1_000))
    agent(node, "beta")
    expected = [0, 0, 0]
    for change in (None, "reload", "new workers", "upgrade"):
        if change:
            changed(node, change)
        with http1.Connection(node.proxy) as client:
            for size in (0, 10, 100_000):
                answer = client.request("POST", headers=of("acme"), host=host, body=b"y" * size)
                assert answer.status == 200
                expected = [expected[0] + 1, expected[1] + size, expected[2] + len(answer.body)]
        wait_until(lambda: [of_acme(node)[name] for name in ("requests", "bytes_in", "bytes_out")] == expected, 10 * SLOW,
                   lambda: f"{expected}: {of_acme(node)}")
    assert request(node.proxy, headers=of("beta"), host=host).status == 200
    wait_until(lambda: usage(node).get("beta", {}).get("requests") == 1, 10 * SLOW, lambda: usage(node))
    assert metric(node, 'piko_tenant_requests_total{tenant="acme",class="2xx"}') == expected[0]
    # Time goes by for whoever has a tunnel. An idle kept connection costs nothing more.
    with http1.Connection(node.proxy) as client:
        assert client.request("POST", headers=of("acme"), host=host, body=b"y" * 70_000).status == 200
        expected = [expected[0] + 1, expected[1] + 70_000, expected[2] + 1_000]
        now = usage(node)["acme"]["tunnel_seconds"]
        wait_until(lambda: usage(node)["acme"]["tunnel_seconds"] >= now + 11, 40 * SLOW, "the tunnel's time", every=0.5)
        assert [of_acme(node)[name] for name in ("requests", "bytes_in", "bytes_out")] == expected


def test_running_transfers_are_counted(new_node, tunnel, peers, endpoint, agent, host):  # noqa: F811
    """Within some seconds, so that little is lost when a worker dies."""
    node = new_node(workers=1, config=TENANTS)

    async def echo(stream):
        while data := await stream.read():
            await stream.write(data)
    agent(node, "acme", echo)
    client = http1.Connection(node.proxy, timeout=20 * SLOW)
    client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nx-piko-tenant-id: acme\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
    assert client.read_response().status == 101
    for _ in range(3):
        client.send("z" * 50_000)
        assert client.read_exactly(50_000) == b"z" * 50_000
    wait_until(lambda: (of_acme(node)["bytes_in"], of_acme(node)["bytes_out"]) == (150_000, 150_000), 20 * SLOW, lambda: of_acme(node), 0.5)
    node.kill_workers()
    assert client.ends(within=10 * SLOW)
    wait_until(lambda: of_acme(node)["bytes_out"] == 150_000, 20 * SLOW, lambda: of_acme(node))


@pytest.mark.parametrize("transport", ["direct"])
def test_totals_survive_a_restart(new_node, agent, endpoint, host, tmp_path):  # noqa: F811
    config = TENANTS + f"server: {{state_dir: {tmp_path}}}\n"
    for round in (1, 2, 3):
        node = new_node(config=config)
        agent(node, "acme")
        assert request(node.proxy, headers=of("acme"), host=host).status == 200
        wait_until(lambda: of_acme(node)["requests"] == round, 10 * SLOW, lambda: f"{round}: {of_acme(node)}")
        node.stop()
    assert json.loads((tmp_path / "usage.json").read_text())["tenants"]["acme"]["requests_2xx"] == 3
    # A damaged file is kept, and said.
    (tmp_path / "usage.json").write_text("{")
    node = new_node(config=config)
    node.expected_errors.append("usage totals can't be read")
    assert Path(node.wait_log("^usage totals can't be read")["kept_as"]).read_text() == "{"


@pytest.mark.parametrize("transport", ["direct"])
def test_a_folder_that_comes_later(new_node, agent, endpoint, host, tmp_path):  # noqa: F811
    """Totals from before are added to those of its file; a second folder's own file is kept beside the new one."""
    folders = [tmp_path / "one", tmp_path / "two"]
    for folder in folders:
        folder.mkdir()
        (folder / "usage.json").write_text('{"version":1,"tenants":{"acme":{"requests_2xx":7}}}')
    node = new_node(config=TENANTS)
    agent(node, "acme")
    assert request(node.proxy, headers=of("acme"), host=host).status == 200
    node.expected_errors.append("replacing the usage totals")
    changed(node, "upgrade")

    def saved(folder):
        try:
            return json.loads((folder / "usage.json").read_text())["tenants"]["acme"]["requests_2xx"]
        except FileNotFoundError:
            return None      # it has just got another name
    for folder in folders:
        configure(node, TENANTS + f"server: {{state_dir: {folder}}}\n")
        changed(node, "reload")
        wait_until(lambda: saved(folder) == 8, 20 * SLOW, f"{folder}")
    assert '"requests_2xx":7' in Path(node.wait_log("^replacing the usage totals")["kept_as"]).read_text()


@pytest.mark.parametrize("transport", ["direct"])
def test_totals_of_a_cluster(clusters, agent, endpoint, host):  # noqa: F811
    """A request counts once, at the node where its client came in."""
    first, second = clusters.start(2, config=TENANTS, arguments=["--cluster.gossip.secret-keys", "the key of the cluster"])
    agent(second, "acme")
    wait_until(lambda: request(first.proxy, headers=of("acme"), host=host).status == 200, 15 * SLOW, "the other node's agent")
    before = of_acme(first)["requests"]
    for node in (first, second, first):
        assert request(node.proxy, headers=of("acme"), host=host).status == 200
    wait_until(lambda: of_acme(second)["requests"] == before + 3, 10 * SLOW, lambda: (before, of_acme(second)))
    alone = usage(first, "--forward", second.id)["acme"]["requests"]
    assert alone == 1


def test_a_stopped_node_is_named(clusters):
    first, second = clusters.start(2, config=TENANTS)
    assert second.stop() == 0
    words = [BIN / "piko", "server", "usage", "--server.url", f"http://{first.admin[0]}:{first.admin[1]}"]
    wait_until(lambda: "node n2 has stopped" in subprocess.run(words, capture_output=True, text=True).stderr, 15 * SLOW, every=0.2)
