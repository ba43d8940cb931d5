"""A node and a service for tests of HTTP/2 frames."""

import pytest

from peer.http2 import head
from programs import metric

HOST = "h2.example.com"
GET, POST, WAIT = head(HOST), head(HOST, "/echo", "POST"), head(HOST, "/slow/60000")


@pytest.fixture
def gateway(new_node, real_agent, demo):  # noqa: F811
    def start(*arguments):
        node = new_node(workers=1, arguments=["--proxy.access-log.disable", *arguments])
        real_agent(node.upstream, "http", "h2", demo[0], "--access-log.disable")
        return node
    return start


def reached(node, limit):
    return metric(node, "piko_http2_limits_reached_total", limit=limit)
