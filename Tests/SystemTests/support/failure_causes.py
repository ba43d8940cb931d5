"""Asserts that a failure is reported with its cause."""

from clusters import status, status_command
from peer.http1 import wait_until
from programs import SLOW, metric


def failures(node):
    return status(node, "failures")["failures"]


def failure(node, endpoint, port="proxy"):
    """The endpoint's last failure."""
    return next((one for one in failures(node) if one["endpoint"] == endpoint and one["port"] == port), None)


def assert_named(node, endpoint, cause, before, requests=1):
    """Every source on the server's side names the cause."""
    line = node.wait_log("^request$", **{"endpoint-id": endpoint, "cause": cause})
    found = wait_until(lambda: failure(node, endpoint), 10 * SLOW, "the failure in the list")
    assert found["cause"] == cause and found["text"] and found["count"] >= requests, found
    assert metric(node, "piko_failures_total", cause=cause, port="proxy") == before + requests
    assert (endpoint, cause) in [(one["endpoint"], one["cause"]) for one in status_command(node, "failures")[0]]
    assert row(node, endpoint)["cause"] == cause
    return line, found


def row(node, endpoint):
    """The endpoint in `piko server status endpoints`."""
    return next((one for one in status_command(node, "endpoints")[0] if one["endpoint"] == endpoint), {})
