"""Limits of bytes a second, and of those who come without a token; and that a client that floods the node harms nobody else."""

import asyncio
import threading
import time

import pytest

from clusters import counter
from peer import agent as agents
from peer.http1 import Connection, request, wait_until
from programs import SLOW
from support.reload import changed, configure
from support.tenants import KEYS, agent, of  # noqa: F401
from support.tokens import SECRET, bearer, token

RATE = 400_000


def limited(rate=RATE):
    return f"""upstream:
  tenants:
    - {{id: acme, auth: {{hmac_secret_key: "{KEYS['acme']}"}}, public: true, limits: {{max_byte_rate: {rate}}}}}
    - {{id: beta, auth: {{hmac_secret_key: "{KEYS['beta']}"}}, public: true}}
"""


def seconds(work):
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


@pytest.mark.parametrize("way", ["download", "upload", "small", "tcp"])
def test_bytes_of_a_tenant_a_second(new_node, agent, endpoint, host, way):  # noqa: F811
    """A second's worth comes at once, and the rest at the rate; another tenant goes as fast as ever."""
    async def echo(stream):
        while data := await stream.read():
            await stream.write(data)
    # One request after the other must be able to exceed the rate, also on a busy machine.
    rate = 100_000 if way == "small" else RATE
    node = new_node(workers=2, config=limited(rate))
    size = 10_000 if way == "small" else 3 * RATE
    for tenant in ("acme", "beta"):
        agent(node, tenant, echo if way == "tcp" else agents.Recorder(body=b"x" * size if way != "upload" else b""))

    def work(tenant):
        with Connection(node.proxy, timeout=60 * SLOW) as client:
            if way == "tcp":
                client.send(f"GET /_piko/v1/tcp/{endpoint} HTTP/1.1\r\nHost: x\r\nx-piko-tenant-id: {tenant}\r\nConnection: Upgrade\r\nUpgrade: piko-raw/1\r\n\r\n")
                assert client.read_response().status == 101
                for _ in range(3):
                    client.send(b"y" * (RATE // 2))
                    assert client.read_exactly(RATE // 2) == b"y" * (RATE // 2)
                return
            for _ in range(3 * rate // size):
                answer = client.request("POST" if way == "upload" else "GET", headers=of(tenant), host=host, body=b"y" * size if way == "upload" else b"")
                assert answer.status == 200 and len(answer.body) == (0 if way == "upload" else size)
    # Nobody waits for the last piece, which is a large one on a busy machine.
    assert 1 < seconds(lambda: work("acme")) < 3 * SLOW
    delayed = counter(node, "piko_delayed_total", reason="bytes")
    work("beta")
    assert counter(node, "piko_delayed_total", reason="bytes") == delayed > 0


def test_an_upload_goes_on_after_its_service_was_slower_than_the_rate(new_node, agent, host):  # noqa: F811
    async def late(stream):
        await asyncio.sleep(0.5)
        await agents.Recorder()(stream)
    node = new_node(workers=1, config=limited(1_000_000_000))
    agent(node, "acme", late)
    # More than the buffers on the way can hold.
    assert request(node.proxy, "POST", headers=of("acme"), host=host, body=bytes(16 << 20), timeout=10 * SLOW).status == 200


@pytest.mark.parametrize("transport", ["direct"])
def test_a_limit_of_bytes_holds_for_running_workers(new_node, agent, endpoint, host):  # noqa: F811
    """All clients of the tenant together have it, over all workers."""
    node = new_node(workers=2, config=limited(2 * RATE))
    agent(node, "acme", agents.Recorder(body=b"x" * RATE))
    threads = [threading.Thread(target=lambda: request(node.proxy, headers=of("acme"), host=host, timeout=60 * SLOW)) for _ in range(8)]

    def work():
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert 2.5 < seconds(work) < 5 * SLOW


def test_requests_without_a_token_of_an_address(new_node, tunnel, host):
    node = new_node(arguments=["--proxy.auth.hmac-secret-key", SECRET, "--proxy.limits.max-request-rate-per-ip", "5"])
    tunnel(node)
    answers = []
    took = seconds(lambda: answers.extend(request(node.proxy, host=host).status for _ in range(20)))
    assert answers[:5] == [401] * 5 and answers.count(401) <= 5 + 5 * took + 1 and set(answers) == {401, 429}
    assert {request(node.proxy, headers=bearer(token()), host=host).status for _ in range(20)} == {200}


@pytest.mark.parametrize("transport", ["direct"])
def test_who_floods_waits(new_node, tunnel, host):
    """A connection gets 50 refusals a second once it has had a hundred; others, and good requests, don't wait."""
    node = new_node(arguments=["--proxy.auth.hmac-secret-key", SECRET])
    tunnel(node)
    with Connection(node.proxy, timeout=20 * SLOW) as client:
        def refused(count):
            for _ in range(count):
                assert client.request(host=host).status == 401
        # The budget grows back during the first hundred too, so all are timed together.
        assert seconds(lambda: refused(200)) > 1.9
        # A client that was slower than the limit has not waited yet.
        wait_until(lambda: counter(node, "piko_delayed_total", reason="refusals") or refused(50), 20 * SLOW, "a delayed refusal")
        assert seconds(lambda: client.request(headers=bearer(token()), host=host)) < 0.5 * SLOW
        assert seconds(lambda: request(node.proxy, host=host)) < 0.5 * SLOW


def test_a_large_debt_is_refused_and_ends_with_the_rate(new_node, agent, host):  # noqa: F811
    node = new_node(config=limited(10))
    agent(node, "acme", agents.Recorder(body=b"x" * 1_000))
    assert request(node.proxy, headers=of("acme"), host=host).status == 200
    refused = request(node.proxy, headers=of("acme"), host=host)
    assert (refused.status, refused.get("x-piko-cause")) == (429, "byte_limit")
    configure(node, limited())
    changed(node, "reload")
    assert request(node.proxy, headers=of("acme"), host=host).status == 200


def test_behind_a_trusted_proxy_the_forwarded_address_has_the_rate(new_node, tunnel, host):
    node = new_node(arguments=["--trusted-proxies", "127.0.0.1", "--proxy.limits.max-request-rate-per-ip", "2"])
    tunnel(node)

    def statuses(fields):
        with Connection(node.proxy) as balancer:
            return {balancer.request(host=host, headers=fields(number)).status for number in range(40)}
    assert statuses(lambda number: [("X-Forwarded-For", f"198.51.100.{number}, 192.0.2.1")]) == {200, 429}
    assert statuses(lambda number: [("Forwarded", "for=192.0.2.2")]) == {200, 429}
    assert statuses(lambda number: [("X-Forwarded-For", f"203.0.113.{number}")]) == {200}
    assert statuses(lambda number: []) == {200}
