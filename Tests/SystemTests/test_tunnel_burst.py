"""Thousands of tunnels that come or go at once, while the supervisor is busy: no connection of anybody else is lost."""

import json
import signal

import pytest

import abilities
from peer.http1 import Connection, request, wait_until
from programs import SLOW

# More than the kernel and a worker's queue to the supervisor take together.
LISTENERS = 5000


def endpoints(node):
    return json.loads(request(node.admin, target="/status/upstream/endpoints", host="x", timeout=60).body)


# Once: it is about what lies above the loop and the transport.
@pytest.mark.parametrize(("backend", "transport"), [("auto", "mux")])
@pytest.mark.timeout(300)
@abilities.DESCRIPTORS.needed
def test_tunnels_end_while_the_supervisor_is_busy(new_node, tunnel, program, tmp_path, endpoint, host):
    node = new_node(workers=1)
    tunnel(node)
    config = tmp_path / "agent.yaml"
    config.write_text("log: {level: error}\nconnect: {url: %s, transport: mux}\nlisteners:\n" % json.dumps(node.upstream_url)
                      + "".join(f"  - {{endpoint_id: {endpoint}-{index}, addr: 9}}\n" for index in range(LISTENERS)))
    workers = node.workers()
    with Connection(node.proxy, timeout=60) as client:
        assert client.request(host=host).status == 200
        agent = program("agent", "start", "--config.path", str(config))
        wait_until(lambda: len(endpoints(node)) == LISTENERS + 1, 120 * SLOW, "all listeners")
        node.send_signal(signal.SIGSTOP)
        try:
            assert agent.stop(timeout=60 * SLOW) == 0
            # Its tunnels are served by the worker alone.
            assert client.request(host=host).status == 200
        finally:
            node.send_signal(signal.SIGCONT)
        wait_until(lambda: len(endpoints(node)) == 1, 60 * SLOW, "none but the other agent's endpoint")
        assert client.request(host=host).status == 200
    assert node.workers() == workers
