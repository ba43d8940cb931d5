"""Go's HTTP server cuts large responses unless a request with a body says `Connection: close`. Only other agents than ours get that."""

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


def test_only_a_body_ends_an_original_agents_stream(node, tunnel, host):
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=GO)
    visit(node, host)
    assert [seen.options() for seen in recorder.requests] == [[], [], ["close"], ["close"], ["close"], [], []]
    assert recorder.connections <= 5


@pytest.mark.parametrize("program", ["piko/0.10.0", "piko/0.10.0 python"])
def test_our_agents_keep_their_streams(node, tunnel, host, program):
    recorder = agents.Recorder()
    tunnel(node, recorder, headers=[("User-Agent", program)])
    visit(node, host)
    assert [seen.options() for seen in recorder.requests] == [[]] * 7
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
