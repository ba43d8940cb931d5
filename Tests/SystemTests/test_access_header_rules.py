"""Header rules: which endpoints they close for TCP, TLS and UDP, and what they do to the headers that Piko generates."""
# ruff: noqa: F811

import pytest

from clusters import endpoints
from peer import agent as agents
from peer.hello import client_hello
from peer.http1 import wait_until
from programs import SLOW
from support.logins import CLUSTER_KEY, verdict
from support.ports import free_port
from support.rules import RAW, ask, rules
from support.tcp_ports import connect, echoes, entry, is_served
from support.udp import Client, echo, udp_entry, udp_port  # noqa: F401

ENTRIES = [
    {"match": "hiding", "response_headers": {"remove": ["X-Internal"]}},
    {"match": "telling", "request_headers": {"set": {"X-Role": "guest"}}},
    {"match": "*", "response_headers": {"set": {"Strict-Transport-Security": "max-age=1"}}},
]


@pytest.mark.parametrize("transport", ["direct"])
def test_streams_pass_at_each_node(clusters, real_agent, service, echo):
    nodes = []
    numbers = [(free_port(), free_port(), udp_port()) for _ in range(2)]
    for tcp, sni, udp in numbers:
        ports = [entry(tcp, endpoint_id="tcp"), entry(sni, route="sni"), udp_entry(udp, endpoint_id="udp")]
        config = rules(*ENTRIES, proxy={"ports": ports, "public_url": "https://*.piko.test"})
        nodes.append(clusters.node(join=nodes[:1], arguments=CLUSTER_KEY, config=config))
    for kind in ("tcp", "tls", "udp"):
        real_agent(nodes[0].upstream, kind, kind, echo.port if kind == "udp" else service(agents.echo).port)
    wait_until(lambda: "udp" in (endpoints(nodes[1], nodes[0].id) or ()), 20 * SLOW)
    for node, (tcp, sni, udp) in zip(nodes, numbers, strict=True):
        Client(udp).wait()
        assert is_served(tcp)
        with connect(sni) as client:
            assert echoes(client, client_hello("tls.piko.test"))
        assert ask(node, "tcp", "GET", "/_piko/v1/tcp/tcp", RAW).status == 101
        # A stream would lead around these rules.
        for name in ("hiding", "telling"):
            assert verdict(ask(node, name, "GET", f"/_piko/v1/tcp/{name}", RAW)) == (403, "wrong_kind")


@pytest.mark.parametrize("transport", ["direct"])
def test_no_hop_generates_a_trace_header_that_a_rule_removes_or_sets(clusters, real_agent, service):
    brought = {"traceparent": f"00-{'1' * 32}-{'2' * 16}-01", "tracestate": "a=b", "x-request-id": "mine"}
    edits = {
        "none": {"remove": ["Traceparent", "X_Request_ID"]},
        "id": {"remove": ["traceparent"]},
        "trace": {"set": {"X-Request-Id": "a rule's"}},
        "both": {"remove": ["X-Other"]},
    }
    config = rules(*({"match": name, "request_headers": edit} for name, edit in edits.items()))
    nodes = []
    for _ in range(2):
        nodes.append(clusters.node(join=nodes[:1], arguments=CLUSTER_KEY, config=config))
    recorder = agents.Recorder()
    port = service(recorder).port
    for name in edits:
        real_agent(nodes[0].upstream, "http", name, port)
    wait_until(lambda: set(edits) <= set(endpoints(nodes[1], nodes[0].id) or ()), 20 * SLOW)

    def seen(node, name, headers):
        assert ask(node, name, headers=list(headers.items())).status == 200
        return [recorder.requests[-1].all(header) for header in brought]

    parent, state, own = ([value] for value in brought.values())
    for node in nodes:
        assert seen(node, "none", brought) == seen(node, "none", {}) == [[], [], []]
        assert seen(node, "id", brought) == [[], [], own]
        assert seen(node, "trace", brought) == [parent, state, ["a rule's"]]
        assert seen(node, "both", brought) == [parent, state, own]
        for name, counts in ("id", [0, 0, 1]), ("trace", [1, 0, 1]), ("both", [1, 0, 1]):
            assert [len(values) for values in seen(node, name, {})] == counts
