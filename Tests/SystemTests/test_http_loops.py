"""A request that circles ends with 508. Chains of services and direct visitors are left alone."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import endpoints, status
from peer.agent import Recorder
from peer.http1 import request, response, wait_until
from programs import SLOW, metric

PROXIED = ("X-Forwarded-For", "192.0.2.1")


def marks(count):
    return ("CDN-Loop", ", ".join(["piko"] * count))


def test_only_proxied_requests_are_marked(node, service, real_agent, endpoint, host):
    recorder = Recorder()
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    others = ", ".join(["piko.example.net"] * 20)
    for headers, expected in [
        ([], None),
        ([("CDN-Loop", "other")], "other"),
        ([PROXIED], "piko"),
        ([PROXIED, ("CDN-Loop", "")], "piko"),
        ([PROXIED, ("CDN-Loop", "other; loops=1"), marks(1)], "other; loops=1, piko, piko"),
        ([PROXIED, ("CDN-Loop", others)], f"{others}, piko"),
    ]:
        assert request(node.proxy, host=host, headers=headers).status == 200
        assert recorder.requests[-1].get("cdn-loop") == expected


@pytest.mark.also_tls
def test_a_cluster_counts_once(clusters, tunnel, endpoint, host):
    nodes = clusters.start(2, arguments=["--cluster.gossip.secret-keys", "the key of this cluster"], workers=2)
    recorder = Recorder()
    tunnel(nodes[1], recorder)
    wait_until(lambda: endpoint in (endpoints(nodes[0], "n2") or {}), 15 * SLOW, "the route")
    for node in nodes * 4:
        for headers, expected in ([], None), ([PROXIED, marks(15)], marks(16)[1]):
            assert request(node.proxy, host=host, headers=headers).status == 200
            assert recorder.requests[-1].get("cdn-loop") == expected
        refusal = request(node.proxy, host=host, headers=[PROXIED, marks(8), marks(8)])
        assert (refusal.status, refusal.get("x-piko-cause")) == (508, "loop_detected")
    for node in nodes:
        wait_until(lambda node=node: metric(node, "piko_failures_total", cause="loop_detected") == 4, 15 * SLOW, "the counter")
        # Any visitor can send these marks, so they must not make the endpoint look broken.
        assert not any(row["errors"] for row in status(node, "endpoints"))


def test_a_chain_works_and_a_loop_ends(node, service, real_agent, endpoint, host):
    async def pass_on(asked):
        rounds_left = int(asked.target[1:]) - 1
        if rounds_left == 0:
            return response()
        headers = [(name, asked.get(name)) for name in ("x-forwarded-for", "cdn-loop", "x-piko-forward") if asked.has(name)]
        answer = await asyncio.get_running_loop().run_in_executor(pool, lambda: visit(rounds_left, headers))
        return response(answer.status)

    def visit(rounds, headers=()):
        return request(node.proxy, target=f"/{rounds}", host=host, headers=headers, timeout=30 * SLOW)

    recorder = Recorder(pass_on)
    real_agent(node.upstream, "http", endpoint, service(recorder).port)
    with ThreadPoolExecutor(30) as pool:
        assert visit(30).status == 508
        assert len(recorder.requests) == 17
        assert visit(17).status == 200
