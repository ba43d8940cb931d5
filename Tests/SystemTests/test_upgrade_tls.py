"""A TLS session can't move, so its agent reconnects to the new workers. Old workers keep only what was running."""

import contextlib
import time

import pytest
from clusters import status
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from peer.websocket import Refused
from programs import SLOW, metric, scaled
from support.load import LoadProcess
from support.reload import changed, command, configure, wait_for_generations
from support.services import demo  # noqa: F401
from support.tokens import SECRET, bearer, token

# ruff: noqa: F811
pytestmark = pytest.mark.parametrize("security", ["tls"])
# Beside other tests, an agent may need more than the default time to reconnect.
PATIENT = ["--proxy.reconnect-wait", "15s"]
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
    node = new_node(arguments=QUIET + scaled([], PATIENT))

    def join(kind, name):
        if kind == "original":
            return original(node, name)
        return real_agent(node.upstream, "http", name, demo[0], "--access-log.disable", "--connect.transport", kind)
    kinds = ["mux", "direct", "original"]
    for kind in kinds:
        join(kind, kind)
    real_agent(node.upstream, "http", "chat", demo[0], "--access-log.disable")
    posts = LoadProcess(node, ",".join([*kinds, "chat"]), kept=12, bodies="100,3000,70000", pause=scaled(0, 0.02))
    websocket = LoadProcess(node, "chat", websockets=1)
    joined = [f"device-{number}" for number in range(scaled(20, 9))]
    for number, name in enumerate(joined):
        join(kinds[number % 3], name)
        # A fast machine upgrades faster than agents leave the old workers, and reload.max_generations is 8.
        wait_until(lambda: len({worker["generation"] for worker in old_workers(node)}) < 6, 30 * SLOW, lambda: old_workers(node))
        changed(node, "upgrade")
    # One worker has the WebSocket's client, and one its tunnel.
    wait_until(lambda: [worker["generation"] for worker in old_workers(node)] in ([1], [1, 1]), 30 * SLOW, lambda: old_workers(node), 0.2)
    assert_nothing_failed(posts, websocket)
    wait_for_generations(node, 1)
    for name in joined:
        assert request(node.proxy, host=f"{name}.example.com").status == 200


def test_original_agents_return_while_another_node_sends_requests(clusters, original):
    near, far = clusters.start(2, arguments=QUIET + PATIENT)
    agent = original(far, "web")
    wait_until(lambda: request(near.proxy, host="web.example.com").status == 200, 10 * SLOW, "the route")
    load = LoadProcess(near, "web", kept=6, bodies="0,100,70000")
    for sessions in (2, 3):
        changed(far, "new workers")
        wait_until(lambda: agent.sessions == sessions, 30 * SLOW, "a new session")
    assert_nothing_failed(load)


def test_an_original_agent_keeps_its_long_stream(new_node, original):
    node = new_node(arguments=QUIET)
    busy, idle = original(node, "busy"), original(node, "idle")
    load = LoadProcess(node, "busy", websockets=1, kept=2, pause=0.02)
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
        loads.append(LoadProcess(node, endpoint, websockets=1))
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


@pytest.mark.parametrize("transport", ["mux"])
def test_a_short_deadline_asks_agents_to_reconnect_before_it_cuts(new_node, tunnel):
    """Without a deadline, they are asked after a second. A busy machine may need several attempts."""
    node = new_node(config="reload: {drain_timeout: 800ms}\n")

    def is_asked():
        session = tunnel(node, judged=False, headers=[("User-Agent", "piko/0.2.0")]).session
        changed(node, "new workers")
        wait_until(lambda: session.go_away_received is not None or session.ended, 20 * SLOW, "the request to reconnect")
        # The cut sends that request too, but leaves no time.
        time.sleep(0.15)
        return not session.ended
    assert any(is_asked() for _ in range(4))


@pytest.mark.parametrize("transport", ["mux"])
def test_an_agent_that_stays_counts_for_its_quota_again(new_node, tunnel):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])

    def connect(subject, name):
        limited = bearer(token(sub=subject, piko={"limits": {"max_tunnels": 1}}))
        return tunnel(node, name=name, judged=False, headers=[*limited, ("User-Agent", "piko/0.2.0")])
    honest, greedy = connect("honest", "only"), connect("greedy", "first")
    changed(node, "upgrade")
    wait_until(lambda: greedy.session.go_away_received is not None, 10 * SLOW, "the request to reconnect")
    connect("greedy", "second")
    wait_until(lambda: greedy.session.ended, 40 * SLOW, "the end of the extra tunnel", 0.2)
    assert not honest.session.ended and request(node.proxy, host="only.example.com").status == 200

    def comes_late():
        with contextlib.suppress(Refused):
            return connect("honest", "only")
    wait_until(comes_late, 10 * SLOW, "the late agent's new tunnel", 0.2)


@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_sticky_clients_keep_their_agent(new_node, real_agent, service, endpoint, host, affinity):
    node = new_node(arguments=["--proxy.affinity", affinity])
    for name in (b"a", b"b", b"c"):
        real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=name)).port, "--grace-period", "1s")

    def ask(number, cookie=""):
        with Connection(node.proxy, source=f"127.0.0.{number + 1}") as client:
            return client.request(host=host, headers=[("Cookie", cookie.split(";")[0])])
    first = [ask(number) for number in range(8)]
    changed(node, "upgrade")
    wait_for_generations(node, 1)
    for number, answer in reversed(list(enumerate(first))):
        assert ask(number, answer.get("set-cookie", "")).body == answer.body


def test_an_agents_streams_end_with_its_token_after_it_has_reconnected(new_node, real_agent, real_forward, demo, endpoint):
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET])
    agent = real_agent(node.upstream, "tcp", endpoint, demo[1], "--connect.token", token(sub="device"))
    forward, clients = real_forward(node.proxy, endpoint), []
    for _ in range(8):
        clients.append(Connection(forward.address))
        clients[-1].send("x")
        assert clients[-1].read_exactly(1) == b"x"
    changed(node, "upgrade")
    reconnected(agent, 1)
    assert command(node, "disconnect", "--sub", "device")[0] == 0
    for client in clients:
        with client:
            assert client.ends()


def test_a_request_that_is_cut_before_its_response_is_not_blamed_on_the_service(new_node, real_agent, demo, endpoint, host):
    node = new_node(arguments=["--grace-period", "2s"])
    real_agent(node.upstream, "http", endpoint, demo[0])
    with Connection(node.proxy) as client:
        client.send(f"POST /slow/60000 HTTP/1.1\r\nHost: {host}\r\nContent-Length: 0\r\n\r\n")
        wait_until(lambda: status(node, "node")["requests"]["in_flight"], 10 * SLOW, "the request")
        assert node.stop() == 0
        assert client.read_response().get("x-piko-cause") == "draining"
    assert node.logged("streams were cut")


def test_requests_wait_for_an_agent_that_left_just_before_an_upgrade(new_node, real_agent, demo, endpoint, host):
    node = new_node(arguments=["--proxy.reconnect-wait", "50s", "--upstream.direct.enabled=false"])
    real_agent(node.upstream, "http", endpoint, demo[0], "--connect.transport", "auto").stop()
    changed(node, "upgrade")
    with Connection(node.proxy) as client:
        client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
        wait_until(lambda: metric(node, "piko_proxy_reconnect_waits_total"), 10 * SLOW, "a waiting request")
        real_agent(node.upstream, "http", endpoint, demo[0], "--connect.transport", "auto")
        assert client.read_response().status == 200


@pytest.mark.parametrize("transport", ["direct"])
def test_streams_of_an_earlier_tunnel_do_not_distort_load_sharing(new_node, real_agent, service, endpoint, host):
    async def hold(stream):
        await stream.read()
        await stream.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await stream.read()
    node, second = new_node(arguments=["--grace-period", "1s"]), service(hold)
    agent = real_agent(node.upstream, "http", endpoint, service(hold).port, "--grace-period", "1s")
    clients = [event_stream(node, host) for _ in range(20)]
    for times in (1, 2):
        changed(node, "new workers")
        reconnected(agent, times)
    for client in clients:
        client.reset()
    wait_for_generations(node, 1)
    real_agent(node.upstream, "http", endpoint, second.port, "--grace-period", "1s")
    clients = [event_stream(node, host) for _ in range(20)]
    assert 8 <= len(second.open) <= 12
    for client in clients:
        client.reset()
