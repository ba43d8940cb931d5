"""Every request that fails in an outage is counted, also for an endpoint that has served none."""

from concurrent.futures import ThreadPoolExecutor

from peer.agent import Agent, Recorder
from peer.http1 import request, wait_until
from programs import SLOW, metric


def test_concurrent_requests_all_count(new_node, peers):
    node = new_node(workers=1, config="proxy: {reconnect_wait: 50ms}")
    for number in range(40):
        name = f"web{number}"
        agent = peers.call(Agent.connect(node.upstream, name, Recorder()))
        peers.call(agent.close())
        node.wait_log("agent disconnected", **{"endpoint-id": name})
        with ThreadPoolExecutor(8) as pool:
            assert set(pool.map(lambda _: request(node.proxy, host=f"{name}.example.com").status, range(8))) == {502}
    wait_until(lambda: metric(node, "piko_endpoint_requests_total", **{"class": "5xx"}) == 40 * 8, 10 * SLOW, "all failures")
