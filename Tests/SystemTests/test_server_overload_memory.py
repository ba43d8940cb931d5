"""As slow transfers fill a node's memory budget, it holds requests back, cuts stalled transfers, and refuses their visitors."""

# ruff: noqa: F811

import asyncio
import contextlib
import re
import shutil
import signal
import socket
import subprocess
import time

import pytest

import abilities
from clusters import get, status
from peer.http1 import Connection, request, wait_until
from peer.http2 import CANCEL, DATA, RESET, WINDOW, connect, frame, head, message
from programs import SLOW, Program, kill, metric, resident_bytes
from support.admin import metrics
from support.confinement import is_sanitized
from support.grpc_calls import call, tool  # noqa: F401
from support.overload import (  # noqa: F401
    BUSY, CALM, PATIENCE, browser, counted, is_served, overloaded, plain_request, share, stack, told_memory, visitor, wait_counted,
    wait_overloaded, wait_recovered,
)
from support.own_faults import Silent, wait_route
from support.ports import free_port
from support.reload import changed
from support.services import demo  # noqa: F401
from support.tcp_ports import entry, ports

pytestmark = abilities.NAMESPACES.needed

HAPROXY = shutil.which("haproxy") or "/usr/sbin/haproxy"
LIMIT = 64 << 20
BUDGET = LIMIT // 2
PHOTO_BYTES = 400_000
PHOTO, VIDEO = f"/bytes/{PHOTO_BYTES}", f"/bytes/{1 << 40}"

both_transports = pytest.mark.parametrize("transport", ["mux", "direct"])


@pytest.fixture
def transport():
    """A stalled stream of a session holds about one window, so a test can fill the budget in small steps."""
    return "mux"


@pytest.fixture
def start(clusters):
    def make(*flags, limit=LIMIT, timeout="5m", **options):
        times = ["--proxy.timeout", timeout, "--proxy.http.write-timeout", "5m", "--proxy.http.read-timeout", "5m"]
        node = clusters.node(arguments=[*times, *flags], command=told_memory(limit), **options)
        # A node that joins serves before it is ready, and the tests expect it to stay ready.
        wait_until(lambda: get(node, "/ready").status == 200, PATIENCE, "readiness")
        return node

    return make


def buffered(node):
    return metric(node, "piko_buffered_bytes")


def wait_empty(node):
    wait_until(lambda: buffered(node) < 1 << 20, PATIENCE, "empty buffers", every=0.2)


def download(stack, address, host=BUSY, target=VIDEO, *lines):
    """A client that reads only the response's head, and that head."""
    client = stack.enter_context(Connection(address, PATIENCE, receive_buffer=16_384))
    client.send(plain_request(host, target, *lines))
    return client, client.read_response(on_head=lambda _: "stop")


def skip_bytes(client, count):
    while count > 0:
        piece = client.read()
        assert piece, "the transfer was cut"
        count -= len(piece)


def fill(stack, node, size=BUDGET * 0.52):
    """Stalls downloads of BUSY. By default, memory is then short, but nothing is cut or refused."""
    while buffered(node) < size:
        assert download(stack, node.proxy)[1].status == 200


def send_page_requests(stack, node, target):
    """A new browser asks for many files, and reads none."""
    client = stack.enter_context(browser(node))
    with contextlib.suppress(ConnectionError):
        for _ in range(90):
            client.begin(head(BUSY, target, fields=[("cookie", "c" * 3_000)]))


def window_grows(node, host=BUSY, fields=()):
    with browser(node) as client:
        number = client.begin(head(host, "/echo", "POST", fields=fields), end=False)
        for sent in range(16_384, 200_000, 16_384):
            client.send(frame(DATA, 0, number, bytes(16_384)))
            client.until(lambda: len(client.streams[number].body) == sent)
        return sum(one.window_increment for one in client.seen(WINDOW) if one.stream_id == number) > sent


def window_opens_with_head(node, host=BUSY):
    with browser(node) as client:
        number = client.begin(head(host, "/echo", "POST", fields=[("content-length", "1000000")]), b"a", end=False)
        client.until(lambda: client.streams[number].body)
        return any(one.stream_id == number for one in client.seen(WINDOW))


def assert_unharmed(node):
    assert counted(node, "transfers_cut") == counted(node, "requests_refused") == 0


def assert_refusal(answer):
    assert (answer.status, answer.get("x-piko-cause")) == (503, "overloaded")
    assert int(answer.get("retry-after")) > 0


def assert_photos(client, streams):
    assert {(photo.status, len(photo.body)) for photo in map(client.outcome, streams)} == {(200, PHOTO_BYTES)}


# Free memory


def test_a_paused_video_and_a_saturating_transfer_are_no_overload(start, share, stack):
    node = start(tls=True)
    share(node, BUSY)
    assert metric(node, "piko_buffer_budget_bytes") == BUDGET
    paused, _ = download(stack, node.proxy)
    start_time = time.monotonic()
    with Connection(node.proxy, PATIENCE) as fast:
        fast.send(plain_request(BUSY, VIDEO))
        # An overload is reported after 3 s.
        while time.monotonic() - start_time < 3.5:
            skip_bytes(fast, 1 << 20)
    # A transfer is stalled after 5 s, and a quiet worker looks every 5 s.
    time.sleep(max(0, start_time + 11 - time.monotonic()))
    assert not overloaded(node)
    skip_bytes(paused, 4 << 20)
    assert {value for name, value in metrics(node).items() if name.startswith("piko_overload_")} == {0}


def test_100_grpc_calls_run_at_once(start, real_agent, tool, stack):
    node = start()
    real_agent(node.upstream, "http", "busy", tool("serve", "grpclib").port, "--access-log.disable")
    client = stack.enter_context(browser(node))
    calls = [client.begin(call(BUSY, "stream_stream"), message(b"hello"), end=False) for _ in range(100)]
    client.until(lambda: all(client.streams[number].body == message(b"hello") for number in calls))
    assert counted(node, "requests_held") == 0


def test_http2_requests_to_a_hanging_service_hold_no_neighbour_back(start, tunnel, stack):
    node = start(limit=512 << 20)
    hanging, calm = Silent(), Silent()
    tunnel(node, hanging, "busy")
    tunnel(node, calm, "calm")
    for _ in range(6):
        client = stack.enter_context(browser(node))
        for _ in range(100):
            client.begin(head(BUSY))
        client.ping()
    wait_until(lambda: hanging.requests + counted(node, "requests_held") >= 600, PATIENCE, "all requests have started or are held")
    before = counted(node, "requests_held")
    neighbour = stack.enter_context(browser(node))
    for _ in range(10):
        neighbour.begin(head(CALM))
    wait_until(lambda: calm.requests == 10, PATIENCE, "the neighbour's requests")
    assert counted(node, "requests_held") == before


# A busy day


@pytest.fixture
def busy_node(start, share, stack):
    """Stalled downloads of BUSY hold 40% of its budget."""
    node = start(tls=True)
    share(node, BUSY, CALM)
    fill(stack, node, BUDGET * 0.4)
    return node


def wait_started(client, targets, fields=(), host=BUSY):
    """Returns how many seconds it takes until all of these responses have begun."""
    began = time.monotonic()
    streams = [client.streams[client.begin(head(host, target, fields=fields))] for target in targets]
    client.until(lambda: all(stream.status for stream in streams))
    assert {stream.status for stream in streams} == {200}
    return time.monotonic() - began


@both_transports
def test_a_page_loads_beside_paused_videos(busy_node, stack):
    client = stack.enter_context(browser(busy_node, window=100_000))
    wait_started(client, [VIDEO] * 3)
    assert client.request(head(BUSY, "/bytes/1000")).status == 200
    assert not overloaded(busy_node)
    assert_unharmed(busy_node)


@both_transports
def test_small_files_of_a_slow_service_load_together(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    # Two at a time would take 30 s.
    assert wait_started(client, ["/slow/1000"] * 60) < 20 * SLOW
    assert not overloaded(busy_node)


def test_a_neighbours_requests_start_together_with_many_workers(start, share, stack):
    node = start(tls=True, workers=8, limit=4 * LIMIT)
    share(node, BUSY, CALM)
    fill(stack, node, 4 * BUDGET * 0.3)
    client = stack.enter_context(browser(node))
    # No response ends, so two places would need 15 s.
    assert wait_started(client, ["/events"] * 40, host=CALM) < 8
    assert metric(node, "piko_reserved_bytes") > 0


def test_an_api_client_with_some_medium_responses_is_not_held(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    for size in ([100] * 9 + [40_000]) * 16:
        assert len(client.request(head(BUSY, f"/bytes/{size}")).body) == size
    before = counted(busy_node, "requests_held")
    wait_started(client, ["/slow/300"] * 90)
    assert counted(busy_node, "requests_held") == before > 0


def test_a_slow_api_needs_fewer_responses_to_pass_the_gate(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    for _ in range(2):
        client.request(head(BUSY, "/bytes/100"))
    wait_started(client, ["/slow/1100"] * 40)
    before = counted(busy_node, "requests_held")
    wait_started(client, ["/slow/300"] * 40)
    assert counted(busy_node, "requests_held") == before > 0


def test_waiting_for_a_slow_service_is_no_shortage(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    # No response ends, so two start each second. A shortage would be reported after 4 s.
    assert wait_started(client, ["/events"] * 12) > 3, "an unfinished response may still grow, so it does not count as small"
    assert counted(busy_node, "seconds", resource="memory") == 0


def test_any_request_that_accepts_an_event_stream_passes_the_gate(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    for values in (["application/json, text/event-stream"], ["Text/Event-Stream ; q=0.9,*/*"], ["text/html", "text/event-stream"]):
        wait_started(client, ["/events"], [("accept", value) for value in values])
    assert counted(busy_node, "requests_held") == 0
    wait_started(client, ["/events"], [("accept", ";,text/event-streams")])
    assert counted(busy_node, "requests_held") == 1


@both_transports
def test_a_neighbours_upload_window_keeps_growing(busy_node):
    assert window_grows(busy_node, CALM)
    assert not window_grows(busy_node, BUSY)
    assert window_opens_with_head(busy_node, CALM)
    assert not window_opens_with_head(busy_node, BUSY)


def test_a_shutdown_starts_the_held_requests(busy_node, stack):
    client = stack.enter_context(browser(busy_node))
    streams = [client.begin(head(BUSY, "/slow/2000")) for _ in range(20)]
    wait_until(lambda: counted(busy_node, "requests_held") == 20, PATIENCE, "the requests are held")
    busy_node.process.terminate()
    assert {client.outcome(number).status for number in streams} == {200}
    stack.close()
    assert busy_node.process.wait(PATIENCE) == 0


def test_the_kernels_pressure_on_tcp_is_a_problem(start, share, tmp_path, stack):
    node = start()
    share(node, BUSY)
    fill(stack, node, 1)
    assert not overloaded(node)
    protocols = tmp_path / "protocols"
    protocols.write_text("protocol size sockets memory press\nTCP 2304 1 15196 yes\n")
    # The node has its own mount namespace.
    subprocess.run(["nsenter", "-m", "-t", str(node.pid), "mount", "--bind", tmp_path, f"/proc/{node.pid}/net"], check=True)
    assert re.search(r"sysctl -w net.ipv4.tcp_mem='\d+ \d+ \d+'", wait_overloaded(node))


# Waiting


@pytest.mark.parametrize("transport, nodes, workers, scripts", [("mux", 1, 2, 0), ("mux", 2, 2, 0), ("mux", 1, 1, 10), ("direct", 1, 1, 0)])
def test_slow_browsers_wait_for_memory_and_lose_no_file(start, share, nodes, workers, scripts, stack):
    key = ["--cluster.gossip.secret-keys", "the key of the overloaded cluster"]
    node = holder = start(*key, tls=True, workers=workers)
    share(holder, BUSY)
    if nodes == 2:
        node = start(*key, tls=True, workers=2, join=[holder])
        wait_route(node, holder, "busy")
    browsers = [stack.enter_context(browser(node)) for _ in range(3)]
    for client in browsers * scripts:
        assert client.request(head(BUSY, "/bytes/2000")).status == 200
    for client in browsers:
        streams = [client.begin(head(BUSY, PHOTO)) for _ in range(50)]
    assert "memory" in wait_overloaded(node)
    assert counted(node, "requests_held") > 0 and buffered(node) < BUDGET
    for client in browsers:
        assert_photos(client, streams)
    assert_unharmed(node)
    assert_unharmed(holder)


def test_a_finished_download_frees_its_place_at_once(start, share, stack):
    node = start()
    share(node, BUSY)
    fill(stack, node)
    # An idle stream is swept away after 10 s, which would free its place too.
    client = stack.enter_context(browser(node, timeout=8 * SLOW))
    streams = [client.begin(head(BUSY, PHOTO)) for _ in range(20)]
    while not all(client.streams[number].ended for number in streams):
        client.read()
        assert not client.closed and not client.seen(RESET)
        time.sleep(0.002)
    assert_photos(client, streams)


def test_held_requests_give_their_reserved_memory_back(busy_node):
    def hold(client, target):
        before = counted(busy_node, "requests_held")
        streams = [client.begin(head(BUSY, target)) for _ in range(10)]
        wait_until(lambda: counted(busy_node, "requests_held") > before, PATIENCE, "held requests")
        return streams

    def wait_released(cause):
        wait_until(lambda: metric(busy_node, "piko_reserved_bytes") == 0, PATIENCE, f"no reserved memory after {cause}")

    with browser(busy_node) as client:
        streams = hold(client, "/slow/600000")
        client.send(*(frame(RESET, stream=number, payload=CANCEL) for number in streams))
        wait_released("cancelled requests")
    with browser(busy_node) as client:
        hold(client, "/slow/600000")
    wait_released("a closed connection")
    with browser(busy_node) as client:
        assert_photos(client, hold(client, PHOTO))
        wait_released("whole responses")


def test_short_memory_spares_small_requests_event_streams_and_long_polls(start, share, stack):
    node = start()
    share(node, BUSY)
    fill(stack, node)
    assert is_served(node, BUSY)
    client = stack.enter_context(browser(node, window=65_535))
    events = [client.begin(head(BUSY, "/events", fields=[("accept", "text/event-stream")])) for _ in range(10)]
    events += [client.begin(head(BUSY, "/events")) for _ in range(2)]
    for target in ("/slow/600000", "/slow/600000", VIDEO):
        client.begin(head(BUSY, target))
    small = [client.begin(head(BUSY, "/echo", "POST"), b"small") for _ in range(20)]
    deadline = time.monotonic() + PATIENCE
    client.until(lambda: all(client.streams[number].body for number in events + small) or time.monotonic() > deadline)
    assert {client.streams[number].status for number in events} == {200}
    assert {client.streams[number].body for number in small} == {b"small"}
    assert_unharmed(node)


def test_a_held_request_gets_503_when_nothing_ahead_of_it_moves(start, share, stack):
    node = start(timeout=f"{5 * SLOW:g}s")
    share(node, BUSY)
    fill(stack, node)
    # This client leaves the window of its whole connection closed.
    client = stack.enter_context(connect(node.proxy, PATIENCE))
    streams = [client.begin(head(BUSY, VIDEO)) for _ in range(20)]
    client.until(lambda: client.streams[streams[-1]].status)
    assert_refusal(client.streams[streams[-1]])
    client.send(*(frame(RESET, stream=number, payload=CANCEL) for number in streams[:-1]), frame(WINDOW, payload=1_000))
    assert client.request(head(BUSY, "/bytes/10")).status == 200


def test_upload_windows_grow_only_with_free_memory(start, share, stack):
    node = start()
    share(node, BUSY)
    assert window_grows(node)
    fill(stack, node)
    assert not window_grows(node)
    assert not window_opens_with_head(node)
    stack.close()
    wait_empty(node)
    assert window_grows(node)


def hold_many_requests(stack, node):
    for _ in range(30):
        send_page_requests(stack, node, "/slow/600000")
    wait_until(lambda: counted(node, "requests_held") > 1_800, PATIENCE, "held requests", every=0.1)


def test_held_requests_alone_make_memory_short(start, share, stack):
    node = start()
    share(node, BUSY)
    hold_many_requests(stack, node)
    # Any other upload would wait for its turn, and fewer requests would be held by then.
    never_held = [("accept", "text/event-stream")]
    wait_until(lambda: not window_grows(node, fields=never_held), 10 * SLOW, "windows stop growing", every=0.1)
    stack.close()
    wait_until(lambda: window_grows(node, fields=never_held), PATIENCE, "windows grow again", every=0.1)


def test_a_crowd_that_fills_the_gate_gets_no_neighbour_refused(start, share, stack):
    node = start()
    share(node, BUSY, CALM)
    neighbour = stack.enter_context(browser(node))

    def crowd_is_refused():
        send_page_requests(stack, node, "/slow/600000")
        return counted(node, "requests_refused") > 90

    wait_until(crowd_is_refused, PATIENCE, "refusals for the crowd")
    wait_started(neighbour, ["/slow/100"] * 60, host=CALM)


def test_new_browsers_get_their_turn_while_the_budget_is_reserved(start, share, stack):
    node = start()
    share(node, BUSY)
    hold_many_requests(stack, node)
    wait_until(lambda: metric(node, "piko_reserved_bytes") > BUDGET * 0.75, PATIENCE, "a reserved budget", every=0.1)
    # A round takes about 15 s. The crowd needs minutes to start all its requests.
    newcomers = [stack.enter_context(browser(node)) for _ in range(5)]
    streams = [client.begin(head(BUSY, "/")) for client in newcomers]
    assert [client.outcome(stream).status for client, stream in zip(newcomers, streams, strict=True)] == [200] * 5


@abilities.PROGRAMS["haproxy"].needed
@pytest.mark.parametrize("trusted", ["127.0.0.1", "none"])
def test_two_owners_share_one_http2_connection_of_haproxy(start, share, tmp_path, trusted, stack):
    node = start("--trusted-proxies", trusted)
    share(node, BUSY, CALM)
    fill(stack, node, BUDGET * 0.3)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = listener.getsockname()
        lines = ["global", "nbthread 1", f"maxconn {100 + listener.fileno()}", "listen clients", "mode http", "http-reuse always"]
        lines += ["timeout connect 5m", "timeout client 5m", "timeout server 5m"]
        lines += [f"bind fd@{listener.fileno()}", f"server piko 127.0.0.1:{node.proxy[1]} proto h2"]
        (tmp_path / "haproxy.cfg").write_text("\n".join(lines) + "\n")
        stack.callback(Program([HAPROXY, "-db", "-f", tmp_path / "haproxy.cfg"], inherits=[listener.fileno()]).kill)
    assert request(address, host=CALM, timeout=PATIENCE).status == 200
    # These reserve memory. Stalled downloads could block the shared connection inside haproxy.
    for _ in range(60):
        stack.enter_context(visitor(address, plain_request(BUSY, "/slow/600000")))
    wait_until(lambda: metric(node, "piko_http2_streams_total") == 61, PATIENCE, "the requests")
    assert len(request(address, target=PHOTO, host=CALM, timeout=15 * SLOW).body) == PHOTO_BYTES
    assert metric(node, "piko_http2_connections_total") == 1
    assert trusted == "none" or counted(node, "requests_held") == 0
    assert_unharmed(node)


# Cutting and refusing


def test_the_heaviest_endpoint_is_refused_and_cut_and_the_operator_is_told(start, share, stack):
    node = start()
    share(node, BUSY, CALM)
    paused, _ = download(stack, node.proxy, CALM)

    def refusal():
        _, answer = download(stack, node.proxy)
        return answer.status != 200 and answer

    assert_refusal(wait_until(refusal, PATIENCE, "a refusal", slowest=0.01))
    with Connection(node.proxy, PATIENCE, source="127.0.0.2") as newcomer:
        assert newcomer.request(host=BUSY).status == 200
    assert is_served(node, CALM)
    text = wait_until(lambda: refusal() and overloaded(node), PATIENCE, "the problem", every=0.05)
    assert "64 MiB" in text and "CPU" not in text
    assert metric(node, "piko_problems", problem="overloaded") == 1
    node.wait_log("has a problem", problem="overloaded")
    node.wait_log("^request$", cause="overloaded", level="warn", outcome="gateway")
    assert metric(node, "piko_failures_total", cause="overloaded") > 0
    assert counted(node, "requests_refused") > 0 and counted(node, "seconds", resource="memory") > 0

    wait_counted(node, "transfers_cut")
    node.wait_log("^request$", cause="overloaded", transport="mux")
    skip_bytes(paused, 4 << 20)
    stack.close()
    wait_recovered(node)
    assert is_served(node, BUSY)


def test_cutting_stalled_clients_leaves_their_endpoint_healthy(start, share, stack):
    node = start()
    share(node, BUSY)

    def add_until_cut():
        # A refusal would be a real failure, and those begin at 80%.
        if buffered(node) <= BUDGET * 0.7:
            download(stack, node.proxy)
        return counted(node, "transfers_cut")

    fill(stack, node)
    wait_until(add_until_cut, PATIENCE, "a cut", every=0.2)
    node.wait_log("^request$", cause="overloaded")
    severities = [one["severity"] for one in status(node, "health")]
    assert not any(severities)
    assert metric(node, "piko_failures_total", cause="client_timeout") > 0


def push(client):
    """Sends what the socket takes at once."""
    client.socket.setblocking(False)
    with contextlib.suppress(OSError):
        client.socket.send(bytes(1 << 20))


@both_transports
@pytest.mark.parametrize("kind", ["downloads", "uploads", "tcp"])
def test_stalled_transfers_stay_within_the_budget(start, share, real_agent, demo, kind, stack):
    port = free_port()
    node = start(workers=2, limit=LIMIT // 2, config=ports(entry(port, endpoint_id="raw")))
    agent = share(node, CALM)
    if kind == "uploads":
        deaf = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=1_000))
        stack.callback(real_agent(node.upstream, "http", "busy", deaf.getsockname()[1], "--timeout", "5m").kill)
    else:
        stack.callback(real_agent(node.upstream, *(("tcp", "raw") if kind == "tcp" else ("http", "busy")), demo[0]).kill)
    paused, _ = download(stack, node.proxy, CALM, PHOTO)
    address = ("127.0.0.1", port) if kind == "tcp" else node.proxy
    upload = f"POST / HTTP/1.1\r\nHost: {BUSY}\r\nContent-Length: {1 << 40}\r\n\r\n"
    clients = []

    def add_until_cut():
        if len(clients) < 200:
            with contextlib.suppress(ConnectionError):
                clients.append(stack.enter_context(visitor(address, upload if kind == "uploads" else plain_request(BUSY, VIDEO))))
        if kind == "uploads":
            for client in clients:
                push(client)
        return counted(node, "transfers_cut")

    wait_until(add_until_cut, PATIENCE, lambda: f"a cut, with {buffered(node)} bytes buffered")
    wait_until(lambda: buffered(node) <= BUDGET // 2, PATIENCE, "the buffers are within the budget")
    assert is_served(node, CALM)
    skip_bytes(paused, PHOTO_BYTES)
    assert len(agent.logged("^connected$")) == 1
    stack.close()
    wait_empty(node)


@pytest.mark.skipif(is_sanitized(), reason="sanitizers keep freed memory")
@pytest.mark.parametrize("transport", ["mux", pytest.param("direct", marks=pytest.mark.soak)])
@pytest.mark.parametrize("target", [PHOTO, "/slow/600000"])
def test_a_crowd_of_browsers_stays_within_the_limit(start, share, target, stack):
    """Their requests alone would exceed it."""
    node = start()
    share(node, BUSY, CALM)
    (worker,) = node.workers()
    before = resident_bytes(worker)
    for _ in range(100):
        send_page_requests(stack, node, target)
        assert is_served(node, CALM)
        assert resident_bytes(worker) < before + LIMIT
    assert counted(node, "requests_refused") > 0


def test_a_new_upload_keeps_its_receive_buffer_while_memory_is_short(start, share, stack):
    node = start()
    share(node, BUSY)
    fill(stack, node, BUDGET * 0.3)
    client = stack.enter_context(visitor(node.proxy, f"POST /sink HTTP/1.1\r\nHost: {BUSY}\r\nContent-Length: {1 << 40}\r\n\r\n"))
    assert is_served(node, BUSY)

    def receive_buffer():
        ends = ["sport", str(node.proxy[1]), "dport", str(client.socket.getsockname()[1])]
        return re.search(rb"rb(\d+)", subprocess.check_output(["ss", "-Htmn", *ends]))[1]

    before = receive_buffer()
    client.send(bytes(20 << 20))
    assert receive_buffer() == before


def test_an_agent_whose_data_earns_no_window_still_hears_from_the_server(start, tunnel, stack):
    """Its own ping could be stuck behind that data."""
    node = start()
    new_pings = []

    async def trickle(stream):
        await stream.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n")
        pings = agent.session.pings_received
        await agent.session.ping()
        before = len(pings)
        # Any other frame of the server restarts its 3 s. All pieces together stay below half a window.
        for _ in range(24):
            await stream.write(bytes(5_000))
            await asyncio.sleep(0.75)
            if len(pings) > before:
                break
        new_pings.append(len(pings) - before)

    agent = tunnel(node, trickle, "busy")
    download(stack, node.proxy)
    assert wait_until(lambda: new_pings, PATIENCE) != [0]


def test_unread_responses_of_closed_connections_cost_no_neighbour(start, share, stack):
    node = start(limit=LIMIT // 4)
    share(node, BUSY, CALM)
    paused, _ = download(stack, node.proxy, CALM)
    # Many of these responses are larger than the kernel's buffer, but arrive whole from the agent.
    for size in [*range(300_000, 800_000, 10_000)] * 6:
        with contextlib.suppress(ConnectionError, EOFError):
            download(stack, node.proxy, BUSY, f"/bytes/{size}", "Connection: close")
    assert is_served(node, CALM)
    skip_bytes(paused, 4 << 20)
    wait_until(lambda: buffered(node) <= BUDGET // 4, 15 * SLOW, "the buffers are within the budget")


# Afterwards


@pytest.mark.skipif(is_sanitized(), reason="sanitizers keep freed memory")
def test_memory_goes_back_to_the_kernel(start, share, stack):
    node = start(tls=True, limit=1 << 30)
    share(node, BUSY)
    (worker,) = node.workers()
    before = resident_bytes(worker)
    for _ in range(5):
        client = stack.enter_context(browser(node))
        for _ in range(60):
            client.begin(head(BUSY, PHOTO))
    wait_until(lambda: resident_bytes(worker) > before + (64 << 20), PATIENCE, "the photos are buffered")
    # This connection's memory lies above the photos', so the heap can't just shrink.
    with Connection(node.proxy, PATIENCE) as kept:
        assert kept.request(host=BUSY).status == 200
        stack.close()
        wait_until(lambda: resident_bytes(worker) < before + (24 << 20), PATIENCE, lambda: f"{resident_bytes(worker) - before} bytes go back")


def test_an_old_worker_counts_until_it_ends(start, share, stack):
    node = start(tls=True)
    share(node, BUSY)
    (old,) = node.workers()
    fill(stack, node)
    changed(node, "new workers")
    assert buffered(node) > BUDGET * 0.4
    kill(old, signal.SIGKILL)
    wait_empty(node)
    wait_until(lambda: is_served(node, BUSY), PATIENCE, "the agent is back")
    fill(stack, node)
    assert_unharmed(node)
