"""Max-Forwards of TRACE and OPTIONS (RFC 9110 section 7.6.2): a cluster counts it down once, and answers at 0."""

import pytest

from peer import agent as agents
from peer import http1


@pytest.fixture
def seen(node, tunnel):
    recorder = agents.Recorder()
    tunnel(node, recorder)
    return recorder.requests


def ask(node, host, method, value):
    """Through both workers: one has the tunnel, the other one relays."""
    with http1.Connection(node.proxy) as one, http1.Connection(node.proxy) as other:
        return [client.request(method, host=host, headers=[("Max-Forwards", value)]).status for client in (one, other)]


@pytest.mark.parametrize("method, value, passed", [("OPTIONS", "1", "0"), ("OPTIONS", "10", "9"), ("TRACE", "3", "2"), ("GET", "0", "0")])
def test_is_counted_down_once(node, host, seen, method, value, passed):
    assert ask(node, host, method, value) == [200, 200]
    assert [request.get("max-forwards") for request in seen] == [passed, passed]


@pytest.mark.parametrize("method, status", [("OPTIONS", 200), ("TRACE", 405)])
def test_zero_is_answered_here(node, host, seen, method, status):
    assert ask(node, host, method, "0") == [status, status]
    assert seen == []
