"""Without a health check, a TCP or UDP service's restart sends no message, and its death does. The test mostly waits."""
# ruff: noqa: F811

import contextlib
import json
import socket

import pytest

from peer.http1 import readable, wait_until
from programs import SLOW
from support.domain import DEADLINE, succeeds
from support.events import call, events, gateway  # noqa: F401
from support.ports import free_port
from support.udp import Client, udp_port


class Database:
    """An endpoint with a public port. Its service is down."""

    def __init__(self, name, protocol):
        self.name = f"acme/{name}"
        self.protocol = protocol
        choose_port = free_port if protocol == "tcp" else udp_port
        self.public_port = choose_port()
        self.service_port = choose_port()
        self.entry = {"bind_addr": f"127.0.0.1:{self.public_port}", "endpoint_id": self.name, "protocol": protocol}
        self.words = [protocol, name, f"127.0.0.1:{self.service_port}", "--connect.tenant-id", "acme"]

    def visit(self):
        if self.protocol == "udp":
            Client(self.public_port).ask()
            return
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.public_port), 2 * SLOW) as client:
            client.recv(1)


@pytest.mark.soak
@pytest.mark.timeout(400 * SLOW)
def test_only_a_later_failure_raises_an_alarm(gateway):
    [node] = gateway.grow(1)
    gateway.set_webhook()
    restarted = [Database(f"restarted-{protocol}", protocol) for protocol in ("tcp", "udp")]
    dead = [Database(f"dead-{protocol}", protocol) for protocol in ("tcp", "udp")]
    succeeds("server", "apply", "-", *node.control, stdin=json.dumps({"proxy.ports": [one.entry for one in restarted + dead]}))
    token = call(node, "POST", "tenants/acme/tokens", {})["token"]
    for one in restarted + dead:
        agent = node.agent(gateway.program, token, *one.words)
        one.visit()
        one.visit()
        agent.wait_log("service unreachable")

    def severities():
        return {one["endpoint"]: one["severity"] for one in node.status("cluster/health")["verdicts"] if one["severity"]}

    wait_until(lambda: severities().get(restarted[0].name) == "warning", DEADLINE, severities, 1)
    with socket.create_server(("127.0.0.1", restarted[0].service_port)) as listener:
        wait_until(lambda: not severities(), 120 * SLOW, severities, 2)
        for one in dead:
            one.visit()
        for one in dead:
            gateway.receiver.wait_about(one.name, ["failing"])
        assert severities() == {one.name: "critical" for one in dead}
        for one in restarted:
            assert [event["event"] for event in events(node, one.name)] == ["online"]
        assert not readable([listener], 0), "the agent has probed the service"

    with socket.create_server(("127.0.0.1", dead[0].service_port)):
        dead[0].visit()
        gateway.receiver.wait_about(dead[0].name, ["failing", "recovered"])
