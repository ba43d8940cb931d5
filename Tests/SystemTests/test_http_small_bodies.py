"""A small body shares one write with its head, in a buffer that all clients of a port use. Nothing may stay there for the next client."""

import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from clusters import endpoints
from peer import http1, http2
from peer.http1 import wait_until
from programs import SLOW
from support.fleets import CLUSTER_KEY

# Up to 4,096 bytes behind a head join it.
SIZES = [1, 4095, 4096, 4097]
SURPLUS = http1.response(body=b"for nobody")
# What the service sends in one write, and the status that the client gets. After the last four, the service closes.
KINDS = {"whole": 200, "error": 503, "hinted": 200, "chunked": 200, "surplus": 200, "head": 200, "empty": 204, "unchanged": 304}
BODILESS = ("head", "empty", "unchanged")


def body_of(target):
    return random.Random(target).randbytes(int(target.split("/")[2]))


async def serve(stream):
    while request := await http1.read_message(stream):
        kind, body = request.target.split("/")[1], body_of(request.target)
        is_last = kind in ("surplus", "cut", *BODILESS)
        fields = [("X-Target", request.target), ("Connection", "close" if is_last else "keep-alive")]
        if kind == "chunked":
            data = http1.response(headers=[*fields, ("Transfer-Encoding", "chunked")], length=False)
            data += http1.chunk(body) + f"0\r\nX-End: {request.target}\r\n\r\n".encode()
        else:
            data = http1.response(KINDS.get(kind, 200), headers=fields, body=body)
        odd = {"hinted": b"HTTP/1.1 103 Early Hints\r\n\r\n" + data, "surplus": data + SURPLUS, "cut": data[:-1]}
        await stream.write(odd.get(kind, data))
        if is_last:
            return


def requests_of(owner):
    requests = [("HEAD" if kind == "head" else "GET", f"/{kind}/{size}/{owner}") for kind in KINDS for size in SIZES]
    return random.Random(owner).sample(requests, len(requests))


def check(target, response, trailer):
    kind = target.split("/")[1]
    assert (response.status, response.get("x-target")) == (KINDS[kind], target)
    assert response.body == (b"" if kind in BODILESS else body_of(target)), target
    assert trailer == (target if kind == "chunked" else None)


def over_http1(node, host, owner):
    with http1.Connection(node.proxy, 20 * SLOW) as client:
        client.send("".join(f"{method} {target} HTTP/1.1\r\nHost: {host}\r\n\r\n" for method, target in requests_of(owner)))
        for method, target in requests_of(owner):
            while (response := client.read_response(method)).status == 103:
                pass
            check(target, response, response.trailer("x-end"))


def over_http2(node, host, owner):
    with http2.connect(node.proxy, 20 * SLOW) as client:
        client.send(http2.frame(http2.WINDOW, payload=1 << 20))
        cut = client.request(http2.head(host, f"/cut/4096/{owner}"))
        assert cut.reset is not None or cut.status == 502
        streams = {target: client.begin(http2.head(host, target, method)) for method, target in requests_of(owner)}
        for target, number in streams.items():
            response = client.outcome(number)
            assert response.ended, target
            check(target, response, response.get("x-end"))


@pytest.mark.parametrize("security", ["tls"])
def test_each_client_gets_its_own_small_bodies_whole(clusters, real_agent, service, endpoint, host):
    home, other = clusters.start(2, arguments=[*CLUSTER_KEY, "--proxy.access-log.disable"])
    real_agent(home.upstream, "http", endpoint, service(serve).port, "--access-log.disable")
    wait_until(lambda: endpoints(other, home.id), 15 * SLOW, "the route to the agent")
    clients = [(protocol, node) for protocol in (over_http1, over_http2) for node in (home, other)] * 3
    with ThreadPoolExecutor(len(clients)) as pool:
        for run in [pool.submit(protocol, node, host, owner) for owner, (protocol, node) in enumerate(clients)]:
            run.result()
