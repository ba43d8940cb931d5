"""UDP when the device's network changes, a socket overflows, or somebody has named the wrong protocol."""

# ruff: noqa: F811

import json
import time
from pathlib import Path

import pytest

import namespaces
from clusters import status
from peer.http1 import readable, wait_until
from programs import SLOW
from support import diagnose
from support.own_faults import frozen
from support.tcp_ports import entry, ports
from support.udp import Client, Echo, drops, echo, udp_entry, udp_port, udp_socket  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["mux"])


@pytest.fixture
def lan():
    """The test runs on the first of two hosts."""
    if reason := namespaces.missing():
        pytest.skip(reason)
    with namespaces.hosts() as pair, pair[0].inside():
        yield pair


def udp_node(new_node):
    port = udp_port()
    return new_node(workers=1, config=ports(udp_entry(port, endpoint_id="echo"))), port


def test_a_flow_follows_the_agents_new_address(lan, new_node, real_agent):
    device, neighbour = lan
    with neighbour.inside():
        service = Echo(neighbour.address)
    node, port = udp_node(new_node)
    real_agent(node.upstream, "udp", "echo", f"{neighbour.address}:{service.port}")
    client = Client(port).wait()
    for digit in "01":
        device.run("ip", "address", "flush", "dev", "cable")
        device.run("ip", "address", "add", f"{device.address}{digit}/24", "dev", "cable")
        client.wait()
    service.stop()


def test_an_unanswered_flow_keeps_its_port_at_a_service_with_two_addresses(new_node, real_agent):
    """The agent reaches localhost's addresses from different sources. It checks the sources once a second."""
    node, port = udp_node(new_node)
    with udp_socket() as service:
        real_agent(node.upstream, "udp", "echo", f"localhost:{service.getsockname()[1]}")
        client = Client(port)

        def source():
            wait_until(lambda: client.ask(0.05) or readable([service], 0), 15 * SLOW, "a datagram at the service")
            return service.recvfrom(100)[1]

        first, end = source(), time.monotonic() + 1.3
        while time.monotonic() < end:
            assert source() == first
        service.sendto(b"late", first)
        assert client.receive(15 * SLOW) == b"late"


def test_no_flow_takes_the_port_of_a_stopped_service(lan, new_node, real_agent):
    node, port = udp_node(new_node)
    service = Echo(port=61_820)
    real_agent(node.upstream, "udp", "echo", f"127.0.0.1:{service.port}")
    Client(port).wait()
    clients = [Client(port) for _ in range(6)]
    service.stop()
    lan[0].run("sh", "-c", "echo 61819 61822 >/proc/sys/net/ipv4/ip_local_port_range")
    assert [client.ask() for client in clients] == [None] * len(clients)
    udp_socket(port=service.port).close()


def test_drops_at_a_full_socket_are_counted(lan, new_node, real_agent, echo):
    node, port = udp_node(new_node)
    real_agent(node.upstream, "udp", "echo", echo.port)
    client = Client(port).wait()
    for _ in range(2):
        with frozen(node.workers()):
            for _ in range(200):
                client.socket.send(bytes(60_000))
        rows = map(str.split, Path(f"/proc/{node.pid}/net/udp").read_text().splitlines())
        (lost,) = [int(row[-1]) for row in rows if row[1].endswith(f":{port:04X}")]
        wait_until(lambda lost=lost: drops(node, "socket_full") == lost > 0, 15 * SLOW, f"{lost} drops")


def test_a_port_and_its_agent_that_differ_are_a_problem(new_node, real_agent):
    entries = udp_entry(udp_port(), endpoint_id="fine"), udp_entry(udp_port(), endpoint_id="game"), entry(udp_port(), endpoint_id="vpn")
    node = new_node(config=ports(*entries))
    for kind, name in ("udp", "fine"), ("tcp", "game"), ("udp", "vpn"):
        real_agent(node.upstream, kind, name, 1)

    def named():
        text = json.dumps(status(node, "problems"))
        return [name for name in ("fine", "game", "vpn") if f'"{name}"' in text]

    wait_until(lambda: named() == ["game", "vpn"], 10 * SLOW, named)


def test_diagnose_finds_a_stopped_service(node, endpoint, echo, transport):
    name = f"{endpoint}: service"
    assert diagnose.agent(node, endpoint, echo.port, kind="udp").results(name) == ["note"]
    diagnose.agent(node, endpoint, udp_port(), kind="udp").assert_fails(name, "nothing receives UDP", "start the service")
