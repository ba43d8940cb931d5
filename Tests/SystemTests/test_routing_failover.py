"""A standby site takes over when the main site can't serve, and only then (docs/routes.md)."""
# ruff: noqa: F811

import json
import signal
import ssl
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import response, wait_until
from peer.http2 import Peer, message
from programs import BIN
from support.domain import succeeds
from support.grpc_calls import call, tool  # noqa: F401
from support.joined import DEADLINE, DOMAIN
from support.logins import WEBSOCKET
from support.routes import Gateway, gateway, shared_gateway  # noqa: F401

HOST = "shop.example.org"
GRPC_HOST = "calls.example.org"


class Visitors:
    """Visitors of each kind at each node. A result is a site's name, a status or an error, with the request's number."""

    def __init__(self, nodes, kinds):
        self.results = []
        self.done = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(node, kind)) for node in nodes for kind in kinds]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.done.set()
        for thread in self.threads:
            thread.join()

    def run(self, node, kind):
        while not self.done.wait(0.02):
            number = f"{kind.__name__} {node.host} {time.monotonic_ns()}"
            try:
                result = kind(node, number)
            except (OSError, EOFError) as error:
                result = repr(error)
            self.results.append((number, result))

    def wait_for(self, *who):
        """Until each visitor has had one of these answers."""
        start = len(self.results)

        def visitors():
            return {number.rpartition(" ")[0] for number, result in self.results[start:] if result in who}

        wait_until(lambda: len(visitors()) == len(self.threads), DEADLINE, lambda: f"{who}: {self.tally(start)}")

    def tally(self, start=0):
        return Counter(result for _, result in self.results[start:])


def site_of(answer):
    return answer.get("site", answer.status)


def get(node, number):
    return site_of(node.get(HOST, headers=[("Number", number)]))


def post(node, number):
    return site_of(node.get(HOST, method="POST", headers=[("Number", number)], body=b"x" * 100_000))


def websocket(node, number):
    return site_of(node.get(HOST, headers=[("Number", number), *WEBSOCKET]))


def grpc(node, number):
    context = ssl.create_default_context(cafile=node.cluster.ca.file)
    context.set_alpn_protocols(["h2"])
    with Peer(node.address, tls=context, name=f"forward.{DOMAIN}") as peer:
        return "grpc " + peer.request(call(GRPC_HOST), message(number.encode())).get("grpc-status")


def serve_websockets(site):
    plain = site.recorder.respond

    def respond(request):
        fields = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Site", site.name)]
        return response(101, "Switching Protocols", fields, length=False) if request.has("upgrade") else plain(request)

    site.recorder.respond = respond
    return site


def test_killed_agents_cost_no_request_that_reached_no_service(gateway, tool):
    east = [serve_websockets(gateway.site("ada-east", node)) for node in (0, 1)]
    serve_websockets(gateway.site("ada-west", 2))
    calls = tool("serve", "grpclib").port
    east_calls = gateway.agent("ada-east-calls", calls, gateway.nodes[0])
    gateway.agent("ada-west-calls", calls, gateway.nodes[2])
    gateway.apply(
        {"host": HOST, "endpoint_id": "ada-east", "fallback": ["ada-west"]},
        {"host": GRPC_HOST, "endpoint_id": "ada-east-calls", "fallback": ["ada-west-calls"]},
    )
    gateway.expect(HOST, "ada-east")
    with Visitors(gateway.nodes, [get, post, websocket, grpc]) as load:
        load.wait_for("ada-east", "grpc 0")
        assert set(load.tally()) == {"ada-east", "grpc 0"}
        for agent in east_calls, *(site.agent for site in east):
            agent.send_signal(signal.SIGKILL)
        east_calls.wait()
        ended = time.monotonic_ns()
        load.wait_for("ada-west", "grpc 0")
        gateway.agent("ada-east", east[0].service.port, gateway.nodes[1])
        load.wait_for("ada-east", "grpc 0")
    failed = [number for number, result in load.results if result not in ("ada-east", "ada-west", "grpc 0")]
    # Only a request that is not repeatable and was under way may fail: at most one of each such visitor.
    assert all(number.startswith(("post", "grpc")) and int(number.split()[-1]) < ended + 5e8 for number in failed), failed
    runs = Counter(one.get("number") for site in east for one in site.recorder.requests if one.method == "POST")
    assert max(runs.values()) == 1
    failures = [one for node in gateway.nodes for one in node.status("failures")["failures"]]
    assert {one["endpoint"] for one in failures if one["cause"] == "no_agent"} == {"ada-east", "ada-east-calls"}, failures


@pytest.mark.parametrize("fault", ["service", "health"])
def test_a_lone_agent_without_its_service_hands_over(gateway, peers, fault):
    name = f"ada-{fault}"
    health = ["--health.path", "/health", "--health.interval", "100ms"] if fault == "health" else []
    main = gateway.site(name, 0, *health)
    standby = gateway.site(f"{name}-west", 1)
    gateway.apply({"host": HOST, "endpoint_id": name, "fallback": [standby.name], "unavailable": "Back soon"})
    gateway.expect(HOST, name)
    if fault == "service":
        peers.call(main.service.stop())
    else:
        plain = main.recorder.respond
        main.recorder.respond = lambda request: response(503, "Down") if request.target == "/health" else plain(request)
    gateway.expect(HOST, standby.name)
    for node in gateway.nodes:
        assert gateway.tally(node, HOST, 4, method="POST", body=b"x" * 300_000) == {standby.name: 4}
    peers.call(standby.service.stop())
    gateway.expect(HOST, 503)
    assert [node.get(HOST).body for node in gateway.nodes] == [b"Back soon"] * 3
    assert gateway.first.get(name).body != b"Back soon"


def test_a_silent_agent_is_skipped_only_where_a_standby_can_serve(gateway):
    main = gateway.site("ada-paused", 0)
    gateway.site("ada-paused-west", 1)
    route = {"endpoint_id": "ada-paused"}
    gateway.apply({**route, "host": HOST, "fallback": ["ada-paused-west"]}, {**route, "host": GRPC_HOST, "fallback": ["ada-absent"]})
    gateway.expect(HOST, "ada-paused")
    main.agent.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor(64) as pool:
        try:
            for node in gateway.nodes:
                tries = []

                def has_moved(node=node, tries=tries):
                    tries.append(pool.submit(get, node, "paused"))
                    return any(one.done() and one.result() == "ada-paused-west" for one in tries)

                wait_until(has_moved, DEADLINE, "a request at the standby", 0.4, 0.4)
            waiting = [pool.submit(node.get, host) for node in gateway.nodes for host in (GRPC_HOST, "ada-paused")]
            assert get(gateway.first, "later") == "ada-paused-west"
        finally:
            main.agent.send_signal(signal.SIGCONT)
        assert [site_of(one.result()) for one in waiting] == ["ada-paused"] * 6


@pytest.mark.soak
@pytest.mark.timeout(600)
def test_the_alert_fires_although_the_standby_serves(gateway, peers):
    sites = {name: gateway.site(name, 0) for name in ("ada-gone", "ada-broken")}
    gateway.site("ada-spare", 1)
    gateway.apply(*({"host": f"{name}.example.org", "endpoint_id": name, "fallback": ["ada-spare"]} for name in sites))
    for name in sites:
        gateway.expect(f"{name}.example.org", name)
    sites["ada-gone"].agent.kill()
    peers.call(sites["ada-broken"].service.stop())

    def has_events():
        for name in sites:
            assert set(gateway.tally(gateway.nodes[2], f"{name}.example.org", 5)) == {"ada-spare"}
        found = {name: {one["event"] for one in gateway.api("GET", f"events?subject={name}")["items"]} for name in sites}
        return "offline" in found["ada-gone"] and "failing" in found["ada-broken"]

    wait_until(has_events, 300, lambda: json.dumps(gateway.api("GET", "events?limit=20")), 0.3, 0.3)


def test_a_drain_and_an_upgrade_send_nothing_to_the_standby(tmp_path, service):
    gateway = Gateway(tmp_path, 2, config={"proxy.access_log.disable": True})
    gateway.service = service
    try:
        first, second = gateway.nodes
        gateway.site("ada-east", 0, "--connect.url", f"https://{second.host}:{gateway.cluster.port}")
        standby = gateway.site("ada-west", 1)
        gateway.apply({"host": HOST, "endpoint_id": "ada-east", "fallback": ["ada-west"]})
        gateway.expect(HOST, "ada-east")
        before = len(standby.recorder.requests)
        with Visitors(gateway.nodes, [get, post]) as load:
            for node in gateway.nodes:
                succeeds("server", "upgrade", "--binary", BIN / "piko", *node.control)
                load.wait_for("ada-east")
            succeeds("server", "drain", *first.control)
            wait_until(lambda: "ada-east" in second.status("upstream/endpoints"), DEADLINE, "the agent at the other node")
            load.wait_for("ada-east")
        assert set(load.tally()) == {"ada-east"} and len(standby.recorder.requests) == before
    finally:
        gateway.end_agents()
        gateway.cluster.close()
