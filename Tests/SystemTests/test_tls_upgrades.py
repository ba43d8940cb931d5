"""A TLS session can't move, so its agent reconnects to the new workers. Old workers keep only what was running."""

import time

import pytest
from clusters import status
from peer.http1 import Connection, request, wait_until
from programs import SLOW, scaled
from test_auth import SECRET, token
from test_reload import Load, changed, configure, demo, wait_for_generations  # noqa: F401 (demo is a fixture)

# ruff: noqa: F811
pytestmark = pytest.mark.parametrize("security", ["tls"])
QUIET = ["--proxy.access-log.disable"]


def old_workers(node):
    return [worker for worker in status(node, "workers")["workers"] if worker["state"] != "ready"]


def event_stream(node, host):
    client = Connection(node.proxy, timeout=30 * SLOW)
    client.send(f"GET /events HTTP/1.1\r\nHost: {host}\r\n\r\n")
    assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 200")
    return client


def reconnected(agent, times):
    wait_until(lambda: len(agent.logged("^connected$")) > times, 20 * SLOW, agent.tail)


def assert_nothing_failed(*loads):
    for report in [load.stop() for load in loads]:
        assert report["failures"] == 0, report["first"]
        assert report["websockets"] or report["phases"]["start"]["requests"]


@pytest.mark.timeout(300 * SLOW)
def test_many_upgrades(new_node, real_agent, original, demo):
    node = new_node(arguments=QUIET)

    def join(kind, name):
        if kind == "original":
            return original(node, name)
        return real_agent(node.upstream, "http", name, demo[0], "--access-log.disable", "--connect.transport", kind)
    kinds = ["mux", "direct", "original"]
    for kind in kinds:
        join(kind, kind)
    real_agent(node.upstream, "http", "chat", demo[0], "--access-log.disable")
    posts = Load(node, ",".join([*kinds, "chat"]), kept=12, bodies="100,3000,70000", pause=scaled(0, 0.02))
    websocket = Load(node, "chat", websockets=1)
    joined = [f"device-{number}" for number in range(scaled(20, 9))]
    for number, name in enumerate(joined):
        join(kinds[number % 3], name)
        changed(node, "upgrade")
    # One worker has the WebSocket's client, and one its tunnel.
    wait_until(lambda: [worker["generation"] for worker in old_workers(node)] in ([1], [1, 1]), 30 * SLOW, lambda: old_workers(node), 0.2)
    assert_nothing_failed(posts, websocket)
    wait_for_generations(node, 1)
    for name in joined:
        assert request(node.proxy, host=f"{name}.example.com").status == 200


def test_original_agents_return_while_another_node_sends_requests(clusters, original):
    near, far = clusters.start(2, arguments=QUIET)
    agent = original(far, "web")
    wait_until(lambda: request(near.proxy, host="web.example.com").status == 200, 10 * SLOW, "the route")
    load = Load(near, "web", kept=6, bodies="0,100,70000")
    for sessions in (2, 3):
        changed(far, "new workers")
        wait_until(lambda: agent.sessions == sessions, 30 * SLOW, "a new session")
    assert_nothing_failed(load)


def test_an_original_agent_keeps_its_long_stream(new_node, original):
    node = new_node(arguments=QUIET)
    busy, idle = original(node, "busy"), original(node, "idle")
    load = Load(node, "busy", websockets=1, kept=2, pause=0.02)
    changed(node, "upgrade")
    wait_until(lambda: idle.sessions == 2, 20 * SLOW, "the idle agent's new session")
    assert request(node.proxy, host="busy.example.com").status == 200
    assert busy.sessions == 1
    assert_nothing_failed(load)
    wait_for_generations(node, 1)


def test_a_long_stream_in_each_generation(new_node, real_agent, demo, endpoint, host):
    node = new_node(arguments=QUIET)
    agent = real_agent(node.upstream, "http", endpoint, demo[0], "--grace-period", "1s")
    loads = []
    for times in range(1, 6):
        loads.append(Load(node, endpoint, websockets=1))
        changed(node, "new workers")
        reconnected(agent, times)
    assert request(node.proxy, host=host).status == 200
    assert_nothing_failed(*loads)


def test_the_old_tunnel_does_not_use_up_the_quota(new_node, real_agent, demo, endpoint):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    agent = real_agent(node.upstream, "http", endpoint, demo[0], "--connect.token", token(sub="device", piko={"limits": {"max_tunnels": 1}}))
    changed(node, "upgrade")
    wait_for_generations(node, 1)
    assert not agent.logged("connect failed|connection to server lost")


def test_the_deadline_stays_and_cuts_only_what_was_running(new_node, real_agent, demo, endpoint, host):
    node = new_node(config="reload: {drain_timeout: 5s}\n")
    agent = real_agent(node.upstream, "http", endpoint, demo[0])
    with event_stream(node, host) as old:
        changed(node, "upgrade")
        began = time.monotonic()
        reconnected(agent, 1)
        configure(node, "reload: {drain_timeout: 1h}\n")
        changed(node, "reload")
        changed(node, "upgrade")
        with event_stream(node, host) as fresh:
            oldest = old_workers(node)[0]
            assert oldest["version"] == status(node, "node")["version"] and 1 <= oldest["age_seconds"] < 100
            node.wait_log("streams were cut", timeout=30, endpoints=[endpoint])
            assert time.monotonic() - began > 5
            with pytest.raises((EOFError, OSError)):
                old.read_until(b"\r\n0\r\n\r\n")
            while not fresh.silent(0.1):
                assert fresh.read()
            assert fresh.read()
