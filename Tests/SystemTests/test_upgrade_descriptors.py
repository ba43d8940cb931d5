"""Near the limit on descriptors, an upgrade works or is refused, and the admin port still answers."""

import contextlib
import json
import os
import re
import socket
import subprocess
from typing import Any

import pytest

from clusters import wait_all_active
from peer.http1 import Connection, request, wait_until
from programs import SLOW, metric
from support.own_faults import Silent, crowd, frozen, wait_route
from support.reload import changed, command, configure

pytestmark = pytest.mark.parametrize("transport", ["direct"])
LIMIT = 256


def with_ports(count: int) -> str:
    """An address of its own keeps the range free."""
    address = f"127.77.{os.getpid() >> 8 & 255}.{os.getpid() & 255}"
    return json.dumps({"proxy": {"ports": [{"bind_addr": f"{address}:20000-{20000 + count - 1}", "route": "agents"}]}})


def test_an_upgrade_with_too_many_ports_is_refused(new_node: Any, tunnel: Any, host: str) -> None:
    node = new_node(descriptors_max=LIMIT, config=with_ports(150))
    node.expected_errors.append("not upgraded")
    tunnel(node)
    status, text = command(node, "upgrade")
    assert status == 1 and f"the limit is {LIMIT}" in text, text
    assert request(node.proxy, host=host).status == 200
    # The most ports that the check lets pass.
    configure(node, with_ports(88))
    changed(node, "reload")
    changed(node, "upgrade")
    assert request(node.proxy, host=host).status == 200


def test_an_upgrade_does_not_end_a_full_node(new_node: Any, tunnel: Any, host: str) -> None:
    node = new_node(descriptors_max=LIMIT, workers=1, config=with_ports(88))
    node.expected_errors += ["not upgraded", '"request"']
    tunnel(node, Silent(), judged=False)
    with contextlib.ExitStack() as stack:
        with frozen([node.pid]):
            stack.enter_context(crowd(node.proxy, host, 400))
        node.wait_log("all workers are full")
        status, text = command(node, "upgrade")
        assert status == 0 or "all workers are full" in text, text
        assert request(node.admin, target="/ready", host="admin").status == 200


def passed(node: Any) -> int:
    """The connections that the supervisor has given to its only worker."""
    return int(re.findall(r"connections: (\d+)", command(node, "info")[1])[0])


def bytes_in_transit(address: tuple[str, int]) -> int:
    """What the kernel holds in either direction of the connections to that port."""
    end = f"{address[0]}:{address[1]}"
    table = subprocess.check_output(["ss", "-tnH", "state", "established", f"( src {end} or dst {end} )"], text=True)
    return sum(int(queue) for row in table.splitlines() for queue in row.split()[:2])


def test_a_burst_of_descriptors_leaves_room_for_the_admin_port(clusters: Any, tunnel: Any, endpoint: str, host: str) -> None:
    """A busy worker finds more descriptors in its control socket than it has room for, and an admin's connection behind them."""
    far = clusters.node()
    near = clusters.node(join=[far], descriptors_max=LIMIT, arguments=["--proxy.reconnect-wait=0s"])
    near.expected_errors.append('"request"')
    wait_all_active([near, far])
    service = Silent()
    tunnel(far, service, judged=False)
    wait_route(near, far, endpoint)
    head = f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
    with contextlib.ExitStack() as stack, contextlib.ExitStack() as busy:
        clients = [stack.enter_context(socket.create_connection(near.proxy)) for _ in range(70)]
        watcher = stack.enter_context(Connection(near.admin))
        # The first request puts the route into the worker's cache.
        clients[0].sendall(head)
        wait_until(lambda: service.requests and passed(near) == 71, 15 * SLOW, "the clients")
        workers, accepted = near.workers(), metric(far, "piko_connections_accepted_total", port="proxy")
        with frozen([near.pid]):
            for client in clients[1:]:
                client.sendall(head)
            # A turn reads only some of the clients. The last ones take a few more turns to reach the control socket.
            wait_until(lambda: bytes_in_transit(near.proxy) == 0, 5 * SLOW, "the requests")
            for _ in range(3):
                assert watcher.request(target="/health", host="admin").status == 200
            busy.enter_context(frozen(workers))
        wait_until(lambda: metric(far, "piko_connections_accepted_total", port="proxy") >= accepted + 60, 5 * SLOW, "the dials")
        with frozen([near.pid]):
            stack.enter_context(crowd(near.proxy, host, 118))
        wait_until(lambda: passed(near) == 189, 5 * SLOW, "the crowd")
        admin = stack.enter_context(Connection(near.admin))
        wait_until(lambda: passed(near) == 190, 5 * SLOW, "the admin")
        busy.close()
        assert admin.request(target="/health", host="admin").status == 200
        assert metric(near, "piko_descriptor_shortages_total") > 0
