"""What users do, through each gateway of docs/gateways.md. Requests are repeated, so that they reach both nodes."""

import contextlib
import hashlib
import json
import os
import queue
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from gateway_site import AUTHORITY, DOMAIN, GATEWAYS, PATIENCE, VISITOR, GatewaySite, ask, grpc_channel, trust, visit, websocket
from neighbour import steady_visitors

from peer.agent import Recorder
from peer.http1 import Connection, response, wait_until
from support.certificates import SecureConnection
from support.domain import succeeds
from support.services import BlockingService

pytestmark = pytest.mark.skipif(not AUTHORITY, reason="script/check gateways builds the network")
CROWD = 1100
QUIET = 70
ROUNDS = range(6)


@pytest.fixture(scope="module", params=GATEWAYS)
def site(request, tmp_path_factory):
    with GatewaySite(tmp_path_factory.mktemp(request.param)) as site:
        site.start_node(1)
        site.start_node(2)
        site.start_gateway(request.param)
        site.share_services()
        yield site


def test_the_login_works(site):
    for words in ["status"], ["agent", "diagnose"]:
        done = site.laptop.run(*words)
        assert done.returncode == 0, done.stdout + done.stderr


def test_http_and_websockets(site):
    for _ in ROUNDS:
        assert b"demo service" in visit("ada-web")
        with websocket() as socket:
            socket.send("hello")
            assert socket.recv(PATIENCE) == "hello"


def test_grpc(site):
    with grpc_channel() as channel:
        for _ in ROUNDS:
            assert channel.unary_unary("/Echo/one")(b"hello", PATIENCE) == b"hello"
            assert list(channel.stream_stream("/Echo/many")(iter([b"a", b"b"]), PATIENCE)) == [b"a", b"b"]
            with pytest.raises(grpc.RpcError) as failure:
                channel.unary_unary("/Echo/fail")(b"", PATIENCE)
            assert (failure.value.code(), failure.value.details()) == (grpc.StatusCode.NOT_FOUND, "no such row")


def test_connect_with_a_half_close(site):
    data = os.urandom(50_000)
    for _ in ROUNDS:
        with Connection(site.database, PATIENCE) as client:
            client.send(data)
            client.finish()
            assert client.read_to_end() == data


def test_an_upload_of_100_mb(site):
    service = BlockingService()
    site.callback(service.close)
    site.share("http", "ada-upload", service.port)
    data = os.urandom(1_000_000) * 100
    assert visit("ada-upload", body=data).decode() == hashlib.sha256(data).hexdigest()


def test_the_service_learns_the_true_address(site, service):
    recorder = Recorder(lambda _: response())
    site.share("http", "ada-headers", service(recorder).port, "--forwarded-for", "visitor")
    forged = {"X-Forwarded-For": "192.0.2.6, 10.0.0.100", "X-Real-IP": "192.0.2.6", "Forwarded": "for=192.0.2.6",
              "X-Forwarded-Host": "192.0.2.6", "X-Forwarded-Prefix": "/192.0.2.6", "X-Forwarded-Proto": "http"}
    for headers in {}, forged:
        for _ in ROUNDS:
            visit("ada-headers", headers=headers)
            seen = recorder.requests[-1]
            assert (seen.get("x-forwarded-for"), seen.get("x-forwarded-proto")) == (VISITOR, "https")
            assert b"192.0.2.6" not in seen.head_bytes


def test_an_upgrade_loses_no_request(site):
    with websocket() as socket, Connection(site.database, PATIENCE) as client:
        with steady_visitors() as wait_for_traffic:
            for number in 1, 2:
                succeeds("server", "upgrade", *site.control(number))
                wait_for_traffic()
        socket.send("still there")
        client.send(b"too")
        assert (socket.recv(PATIENCE), client.read_exactly(3)) == ("still there", b"too")


def test_quiet_streams(site):
    messages = queue.Queue()
    with grpc_channel() as channel, websocket() as socket, Connection(site.database, PATIENCE) as client:
        call = channel.stream_stream("/Echo/many")(iter(messages.get, None), PATIENCE)

        def echo(word):
            messages.put(word)
            socket.send(word)
            client.send(word)
            assert [next(call), socket.recv(PATIENCE), client.read_exactly(len(word))] == [word] * 3
        echo(b"before")
        started = time.monotonic()
        visit("ada-web", f"/slow/{QUIET * 1000}")
        assert time.monotonic() - started >= QUIET - 1
        echo(b"after")
        messages.put(None)


def test_1100_streams(site, service):
    start = response(headers=[("Content-Type", "text/event-stream")], body=b"data: 1\n\n", length=False)
    events = service(Recorder(lambda _: start))
    site.share("http", "ada-events", events.port)
    host = f"ada-events.{DOMAIN}"

    def listen(_):
        client = clients.enter_context(SecureConnection((VISITOR, 443), trust(), host, timeout=30))
        client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode())
        assert client.read_exactly(12) == b"HTTP/1.1 200"

    with contextlib.ExitStack() as clients, ThreadPoolExecutor(16) as pool:
        list(pool.map(listen, range(CROWD)))
        with steady_visitors():
            assert len(events.open) >= CROWD


def test_1100_tunnels(site, tmp_path):
    connect = {"url": f"https://{DOMAIN}", "token": site.agent_token, "transport": "mux", "tls": {"root_cas": AUTHORITY}}
    listeners = [{"endpoint_id": f"ada-{number}", "addr": 3001, "protocol": "tcp"} for number in range(CROWD)]
    (tmp_path / "agent.yaml").write_text(json.dumps({"connect": connect, "listeners": listeners}))
    agent = site.laptop.start("agent", "start", "--config.path", tmp_path / "agent.yaml")

    def are_connected():
        assert agent.process.poll() is None, agent.tail()
        return len({line["endpoint-id"] for line in agent.logged("^connected")}) == CROWD

    try:
        wait_until(are_connected, PATIENCE, agent.tail, every=1, slowest=1)
        with steady_visitors() as wait_for_traffic:
            wait_for_traffic()
    finally:
        agent.kill()


def test_an_oversized_response_fails_alone(site, service):
    def set_cookies(asked):
        kilobytes = int(asked.target[1:])
        return response(headers=[("Set-Cookie", "part=" + "x" * 50 * kilobytes)] * 20)

    site.share("http", "ada-cookies", service(Recorder(set_cookies)).port)
    site.share("http", "ada-metadata", site.serve_grpc())
    fitting = {"haproxy": 14, "envoy": 58}.get(site.name, 1040)
    with steady_visitors(), grpc_channel("ada-metadata") as channel:
        visit("ada-cookies", f"/{fitting}")
        for _ in range(4):
            assert ask("ada-cookies", f"/{fitting + 100}")[0].status in (502, 503)
            # gRPC takes another way through the gateway, where users may share a connection. The client refuses this answer too.
            with pytest.raises(grpc.RpcError):
                channel.unary_unary("/Echo/oversized")(b"", PATIENCE)


def test_a_reload_of_the_gateway_cuts_nothing(site):
    with websocket() as socket:
        with steady_visitors():
            site.reload_gateway()
        socket.send("still there")
        assert socket.recv(PATIENCE) == "still there"


def test_a_rolling_restart_loses_no_request(site):
    with steady_visitors() as wait_for_traffic:
        for number in 1, 2:
            assert site.nodes[number].stop(timeout=PATIENCE) == 0
            wait_for_traffic()
            site.start_node(number)
            # The manual's pause for the gateway's next health check.
            time.sleep(2)
            wait_for_traffic()


def test_failover_from_a_dead_node(site):
    def reaches_piko():
        try:
            answers = (ask("nobody", body=b"", timeout=10)[0] for _ in ROUNDS)
            return all(answer.getheader("x-piko-cause") for answer in answers)
        except TimeoutError:
            return False

    site.nodes[2].kill()
    subprocess.run(["ip", "link", "set", "node2", "down"], check=True)
    try:
        wait_until(reaches_piko, 40, site.gateway.tail)
    finally:
        subprocess.run(["ip", "link", "set", "node2", "up"], check=True)
