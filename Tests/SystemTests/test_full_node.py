"""A node whose workers have no room for more connections: nothing dies, the admin port answers, and it goes on afterwards."""

import socket
import subprocess

from peer.http1 import request, wait_until
from programs import SLOW, metric


def test_full_workers(new_node, tunnel, host):
    node = new_node(descriptors_max=128, workers=2)
    tunnel(node)
    workers = node.workers()
    clients = []
    for _ in range(400):
        client = socket.socket()
        client.setblocking(False)
        client.connect_ex(node.proxy)
        clients.append(client)
    node.wait_log("all workers are full")
    for _ in range(10):
        assert request(node.admin, target="/health", host="x").status == 200
    assert node.workers() == workers
    for client in clients:
        client.close()

    # Closed clients in the kernel's queue fill the node again, and it may refuse what comes with them.
    def queued():
        return int(subprocess.check_output(["ss", "-tnlH", f"sport = :{node.proxy[1]}"]).split()[1])
    wait_until(lambda: queued() == 0 and metric(node, "piko_connections_open", port="proxy") == 0, 10 * SLOW, "room in the node")
    assert request(node.proxy, host=host).status == 200
    wait_until(lambda: request(node.admin, target="/ready", host="x").status == 200, what="ready")
    assert node.workers() == workers
