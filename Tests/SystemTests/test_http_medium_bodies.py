"""After a long response, the next body on that connection is spliced from its start. Any other response may come instead."""

import asyncio
import random

import pytest
from clusters import counter
from peer import agent as agents
from peer import http1
from peer.http1 import wait_until
from programs import SLOW

BODY = random.Random(24).randbytes(300_000)
pytestmark = pytest.mark.parametrize("transport", ["direct"])


def respond(request):
    padding, size = map(int, request.target.split("/")[1:])
    return http1.response(headers=[("X-Padding", "p" * padding)], body=BODY[:size])


def test_long_and_short_responses_keep_their_order(node, real_agent, service, endpoint, host, transport):
    real_agent(node.upstream, "http", endpoint, str(service(agents.Recorder(respond)).port))
    choose = random.Random(1).choice
    with http1.Connection(node.proxy, 10 * SLOW) as client:
        for _ in range(60):
            asked = [(choose([1, 1, 4040, 9000]), choose([0, 13, 4096, 32768, 36864, 65536, 65536, 300_000])) for _ in range(4)]
            client.send("".join(f"GET /{padding}/{size} HTTP/1.1\r\nHost: {host}\r\n\r\n" for padding, size in asked))
            for padding, size in asked:
                response = client.read_response()
                assert len(response.get("x-padding")) == padding and response.body == BODY[:size]


def test_bodies_of_64_kib_are_mostly_spliced(new_node, real_agent, service, transport):
    node = new_node(workers=1)
    real_agent(node.upstream, "http", "e1", str(service(agents.Recorder(respond)).port))
    responses = []
    with http1.Connection(node.proxy, 10 * SLOW) as client:

        def are_spliced():
            responses.extend(len(client.request(target="/1/65536").body) for _ in range(10))
            return counter(node, "piko_pump_bytes_total", how="spliced") > 0.7 * sum(responses)

        wait_until(are_spliced, 20 * SLOW, "spliced bytes")


def test_a_head_does_not_wait_for_its_body(node, real_agent, service, peers, endpoint, host, transport):
    heads_read = asyncio.Queue()

    async def serve(stream):
        while await http1.read_message(stream):
            await stream.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(BODY)}\r\n\r\n".encode())
            await heads_read.get()
            await stream.write(BODY)

    real_agent(node.upstream, "http", endpoint, str(service(serve).port))
    with http1.Connection(node.proxy, 10 * SLOW) as client:
        for _ in range(20):
            client.send(f"GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")
            assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 200")
            peers.call(heads_read.put(None))
            assert client.read_exactly(len(BODY)) == BODY
