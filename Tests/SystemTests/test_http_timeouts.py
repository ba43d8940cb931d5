"""Slow services work by default, a 504 names its setting, and a refused upload keeps its status."""

import asyncio
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from peer import http1
from peer.http1 import Connection, request, response, wait_until
from programs import SLOW, scaled


async def slow(stream):
    """Answers /N after N seconds."""
    message = await http1.read_message(stream)
    await asyncio.sleep(float(message.start.split()[1][1:]))
    await stream.write(response(headers=[("Connection", "close")]))


@pytest.mark.soak
@pytest.mark.also_tls
@pytest.mark.timeout(200)
def test_the_default_waits_two_minutes(new_node, real_agent, service, endpoint, host):
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service(slow).port)
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(lambda delay: request(node.proxy, target=f"/{delay}", host=host, timeout=130).status, (45, 115, 125))) == [200, 200, 504]


@pytest.mark.soak
def test_an_old_long_poll_is_retried_at_another_node(clusters, real_agent, service, endpoint, host):
    near, far = clusters.start(2)
    first = real_agent(near.upstream, "http", endpoint, service(slow).port)
    real_agent(far.upstream, "http", endpoint, service().port)
    with Connection(near.proxy) as client:
        client.send(f"GET /60 HTTP/1.1\r\nHost: {host}\r\n\r\n")
        assert client.silent(32)
        first.kill()
        assert client.read_response().status == 200


@pytest.mark.soak
@pytest.mark.parametrize("transport", ["direct"])
def test_no_worker_waits_two_minutes_for_a_frozen_agent(new_node, real_agent, service, endpoint, host):
    node = new_node(workers=3)
    agent = real_agent(node.upstream, "http", endpoint, service().port)
    clients = [Connection(node.proxy, timeout=60) for _ in range(6)]
    for client in clients * 10:
        assert client.request(host=host).status == 200
    agent.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor(6) as pool:
        assert set(pool.map(lambda client: client.request("POST", host=host).status, clients)) <= {502, 504}
    agent.kill()


@pytest.mark.parametrize("server, agent, named", [("300ms", "1m", "proxy.timeout"), ("1m", "300ms", "--timeout")])
def test_a_504_names_its_setting(new_node, real_agent, service, endpoint, host, server, agent, named):
    async def hang(stream):
        while await stream.read():
            pass
    node = new_node(arguments=["--proxy.timeout", server])
    real_agent(node.upstream, "http", endpoint, service(hang).port, "--timeout", agent)
    answer = request(node.proxy, host=host)
    assert answer.status == 504 and named in answer.get("x-piko-hint")
    assert named.encode() in request(node.proxy, host=host, headers=[("Accept", "text/html")]).body


def refusing(discards):
    async def refuse(stream):
        await stream.read()
        await stream.write(response(413, body=b"too large", headers=[("Connection", "close")]))
        while discards and await stream.read():
            pass
    return refuse


def upload(address, host, pieces, pause=0.0, is_chunked=False):
    """Sends the whole body before it reads, as Python's requests does."""
    piece = bytes(100_000)
    with Connection(address, timeout=20 * SLOW) as client:
        framing = "Transfer-Encoding: chunked" if is_chunked else f"Content-Length: {pieces * len(piece)}"
        client.send(f"PUT / HTTP/1.1\r\nHost: {host}\r\n{framing}\r\n\r\n")
        for _ in range(pieces):
            client.send(http1.chunk(piece) if is_chunked else piece)
            time.sleep(pause)
        return client.read_response().status


@pytest.mark.also_tls
def test_a_refused_upload_keeps_its_status(clusters, real_agent, service, endpoint, host):
    nodes = clusters.start(2)
    real_agent(nodes[0].upstream, "http", endpoint, service(refusing(True)).port)
    real_agent(nodes[0].upstream, "http", "abrupt", service(refusing(False)).port)
    wait_until(lambda: request(nodes[1].proxy, host="abrupt.example.com").status == 413, 10 * SLOW, "the routes")
    for node in nodes:
        for name, status in ((host, 413), ("abrupt.example.com", 413), ("nobody.example.com", 502)):
            assert [upload(node.proxy, name, 400, is_chunked=is_chunked) for is_chunked in (False, True)] == [status] * 2, name


@pytest.mark.parametrize("security", ["tls"])
def test_a_slow_refused_upload_keeps_its_status(new_node, host):
    assert upload(new_node().proxy, host, scaled(100, 32), pause=0.2) == 502
