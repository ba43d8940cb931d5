"""A body ends its stream, unless that leads to one of our HTTP listeners. Anything else may leave it unread, and Go's HTTP server
cuts large responses unless a request with a body says `Connection: close`. So only the original's agent is told."""

import pytest

from peer import agent as agents
from peer.http1 import Connection, chunk

pytestmark = pytest.mark.parametrize("transport", ["mux"])
GO = [("User-Agent", "Go-http-client/1.1")]


def visit(node, host):
    """Sends three requests with a body between four without, all on one connection."""
    with Connection(node.proxy) as client:
        answers = [client.request(host=host), client.request("PUT", host=host)]
        answers += [client.request(method, host=host, body=bytes(size)) for method, size in (("PUT", 5), ("POST", 300_000))]
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\nTransfer-Encoding: chunked\r\n\r\n".encode() + chunk(b"body") + chunk(b""))
        answers += [client.read_response("POST"), client.request(host=host), client.request(host=host)]
    assert [(answer.status, answer.options()) for answer in answers] == [(200, [])] * 7


@pytest.mark.parametrize("fields", [
    GO,
    [("User-Agent", "piko/0.11.0")],
    [("User-Agent", "piko/0.11.0 python")],
], ids=["original", "library", "Python"])  # fmt: skip
def test_only_a_body_ends_another_listeners_stream(node, tunnel, host, fields):
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=fields)
    visit(node, host)
    ending = ["close"] if fields == GO else []
    assert [seen.options() for seen in recorder.requests] == [[], [], ending, ending, ending, [], []]
    assert 4 <= recorder.connections <= 5


def test_our_http_listeners_keep_their_streams(node, tunnel, host):
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=[("User-Agent", "piko/0.11.0"), ("x-piko-transport", "unreached/1, grpc/1")])
    visit(node, host)
    assert [seen.options() for seen in recorder.requests] == [[]] * 2 + [["piko-admitted"]] * 3 + [[]] * 2
    assert recorder.connections <= 3


@pytest.mark.parametrize("fields, options", [
    ([("Connection", "Upgrade"), ("Upgrade", "example")], ["upgrade"]),
    ([("Authorization", "NTLM hello")], ["piko-dedicated"]),
], ids=["upgrade", "NTLM"])  # fmt: skip
def test_upgrades_and_logins_with_a_body_keep_their_stream(node, tunnel, host, fields, options):
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=GO)
    with Connection(node.proxy) as client:
        assert client.request("POST", "/", fields, b"body", host).status == 200
    assert recorder.requests[0].options() == options
