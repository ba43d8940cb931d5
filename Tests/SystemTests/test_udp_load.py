"""UDP under load: whole datagrams for their owners, upgrades, a stalled agent and a flood of addresses."""

# ruff: noqa: F811

import signal
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import wait_all_active
from peer.http1 import wait_until
from programs import SEED, SLOW, descriptors, metric, resident_bytes, scaled
from support.reload import changed
from support.tcp_ports import ports
from support.udp import BYTES_MAX, Client, Crowd, drops, echo, own_network, udp_entry, udp_port, udp_socket  # noqa: F401

IP_PKTINFO = 8
MEGABYTE = 1 << 20


@pytest.fixture
def pair(clusters, real_agent, echo, transport):
    """A node with the port, a node with the agent, the agent, and the port's number."""
    port = udp_port()
    entrance = clusters.node(workers=2, config=ports(udp_entry(port, endpoint_id="echo")))
    holder = clusters.node(workers=2, join=[entrance])
    wait_all_active([entrance, holder])
    agent = real_agent(holder.upstream, "udp", "echo", echo.port, "--connect.transport", transport)
    Client(port).wait()
    return entrance, holder, agent, port


def test_runs_of_equal_datagrams_keep_their_boundaries_and_owners(pair):
    """Such runs are sent as one, for the kernel to cut."""
    for clients in (1, 2):
        crowd = Crowd(pair[3], clients)
        for sizes in ([1200] * 20, [8] * 70, [0] * 3, [100, 100, 50, 50, 100], [30_000] * 3):
            wait_until(lambda crowd=crowd, sizes=sizes: crowd.exchange(sizes) or set(sizes) <= crowd.sizes, 20 * SLOW, "answers")


def test_each_client_gets_its_own_datagrams_whole(pair, echo):
    crowd = Crowd(pair[3], 1000, seed=SEED)
    for _ in range(scaled(2000, 125)):
        crowd.exchange([crowd.size() for _ in range(16)])
    edges = {0, 1, 11, 12, 1472, 1473, 16_384, 32_768, BYTES_MAX - 1, BYTES_MAX}
    for size in sorted(edges) * 2:
        crowd.exchange([size, size])
    assert edges <= crowd.sizes and not echo.moved()
    assert crowd.loss < scaled(0.01, 0.2)


@pytest.mark.parametrize("security", [pytest.param("plain", marks=pytest.mark.soak), "tls"])
def test_flows_outlive_upgrades(pair, echo):
    *nodes, _, port = pair
    crowd = Crowd(port, scaled(1000, 50))

    def upgrade():
        for turn in range(scaled(20, 2)):
            node = nodes[turn % 2]
            old = set(node.workers())
            changed(node, "upgrade")
            wait_until(lambda node=node, old=old: not old & set(node.workers()), 20 * SLOW, "the end of the old workers")

    with ThreadPoolExecutor() as pool:
        upgrades = pool.submit(upgrade)
        crowd.run(scaled(2000, 200), upgrades.done)
        upgrades.result()
    print(
        f"lost {crowd.sent - crowd.answered} of {crowd.sent}", {why: drops(nodes[0], why) for why in ("no_tunnel", "congested", "no_flow")}
    )
    assert not echo.moved()
    # Beside other tests, a process may get no processor for longer than datagrams wait.
    assert crowd.loss < scaled(0.01, 0.5)


def test_a_stalled_agent_builds_up_a_short_queue(pair):
    entrance, _, agent, port = pair
    client = Client(port).wait()
    agent.send_signal(signal.SIGSTOP)
    try:
        start = time.monotonic()
        while (age := time.monotonic() - start) < 1.5:
            client.socket.send(struct.pack("d", age))
            time.sleep(0.005)
    finally:
        agent.send_signal(signal.SIGCONT)
    ages = [struct.unpack("d", data)[0] for data in iter(lambda: client.receive(0.5), None) if len(data) == 8]
    # What was kept is the start of the stall, in the stream, and its end, in the port's queue.
    queued = max((age for age in ages if age < 1), default=0) + 1.5 - min((age for age in ages if age >= 1), default=1.5)
    print(f"queued {queued:.3f} s")
    assert queued < scaled(0.25, 1) and drops(entrance, "congested") > 0
    client.wait()


def test_a_flood_of_addresses_leaves_memory_bounded_and_flows_intact(new_node, real_agent, echo):
    port, other, flows_max = udp_port(), udp_port(), scaled(8192, 256)
    flooded = udp_entry(port, endpoint_id="echo", limits={"max_connections": scaled(0, flows_max)})
    node = new_node(workers=1, config=ports(flooded, udp_entry(other, endpoint_id="other")))
    agent, _ = (real_agent(node.upstream, "udp", name, echo.port) for name in ("echo", "other"))
    running = [Client(port).wait().wait().wait() for _ in range(8)]
    before = {pid: resident_bytes(pid) for pid in [*node.processes(), agent.pid]}
    count, missed = scaled(1_000_000, 5000), 0
    # All of 127.0.0.0/8 is this machine, and the answers come back to this socket.
    with udp_socket("0.0.0.0") as flood:
        for number in range(count):
            source = struct.pack("!III", 0, 0x7F10_0000 + number, 0)
            flood.sendmsg([b"x"], [(socket.IPPROTO_IP, IP_PKTINFO, source)], 0, ("127.0.0.1", port))
            if number % 250 == 0:
                missed += running[number // 250 % 8].ask(SLOW) is None
        Client(other).wait()
        assert metric(node, "piko_udp_received_total") > 0.99 * count and drops(node, "flow_limit") > 0
    assert missed <= max(2, count // 25_000) and not echo.moved()
    assert metric(node, "piko_udp_flows") <= flows_max + 1 and len(descriptors(agent.pid)) < flows_max + 300
    grown = [resident_bytes(pid) - size for pid, size in before.items()]
    print(f"missed {missed}; grown by {grown} bytes")
    assert max(grown) < 16 * MEGABYTE * SLOW
