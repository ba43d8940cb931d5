"""Whoever holds whole bodies stays near its memory limit."""

import asyncio
import contextlib
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from peer import agent as agents
from peer import http1
from peer.http1 import Connection, request, wait_until
from programs import HEAVY, SLOW, resident_bytes
from support.logins import OK, verdict
from support.rules import rules
from support.webhooks import REFUSED, SECRET, signed

pytestmark = pytest.mark.parametrize("transport", ["direct"])
MIB = 1 << 20


def peak_bytes(pid):
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


@pytest.mark.parametrize("scheme, is_chunked", [("github", False), ("stripe", True)])
def test_webhook_bodies_stay_near_their_limit(node, real_agent, service, endpoint, host, tmp_path, scheme, is_chunked):
    """The limit is 64 MiB. One body at a time exists twice, while its buffer grows or while it is sent on."""
    (tmp_path / "secret").write_text(SECRET)
    recorder = agents.Recorder()
    agent = real_agent(node.upstream, "http", endpoint, service(recorder).port, "--verify-webhook", scheme,
                       "--webhook-secret-file", tmp_path / "secret")
    body = bytes(range(256)) * (20 * MIB // 256)
    wire, end = (http1.chunk(body), b"0\r\n\r\n") if is_chunked else (body[:-1], body[-1:])
    framing = ("Transfer-Encoding", "chunked") if is_chunked else ("Content-Length", len(body))
    assert verdict(request(node.proxy, "POST", "/", signed(scheme, b"a"), b"a", host=host)) == OK
    before = resident_bytes(agent.pid)
    for signed_body, expected in ((b"other", REFUSED), (body, OK)):
        lines = "".join(f"{name}: {value}\r\n" for name, value in (*signed(scheme, signed_body), framing))
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(Connection(node.proxy, timeout=30 * SLOW)) for _ in range(3)]
            for client in clients:
                client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\n{lines}\r\n")
                client.send(wire)
            wait_until(lambda: resident_bytes(agent.pid) - before > 55 * MIB, 20 * SLOW, "the bodies at the agent")
            for client in clients:
                client.send(end)
                assert verdict(client.read_response()) == expected
            if HEAVY == 1:
                assert peak_bytes(agent.pid) - before < 92 * MIB
                wait_until(lambda: resident_bytes(agent.pid) - before < 16 * MIB, 20 * SLOW, "the memory to return")
    assert [one.body == body for one in recorder.requests[1:]] == [True] * 3


def test_verified_webhooks_count_until_the_service_answers(node, real_agent, service, peers, endpoint, host, tmp_path):
    (tmp_path / "secret").write_text(SECRET)
    may_answer = asyncio.Event()

    async def answer(_):
        await may_answer.wait()
        return http1.response()

    async def release():
        may_answer.set()
    recorder = agents.Recorder(answer)
    real_agent(node.upstream, "http", endpoint, service(recorder).port, "--verify-webhook", "github",
               "--webhook-secret-file", tmp_path / "secret", "--webhook-max-bytes", 22 * MIB)

    def post(size):
        return verdict(request(node.proxy, "POST", "/", signed("github", bytes(size)), bytes(size), host=host, timeout=30 * SLOW))
    with ThreadPoolExecutor() as pool:
        posts = [pool.submit(post, 22 * MIB) for _ in range(3)]
        try:
            wait_until(lambda: len(recorder.requests) == 3, 30 * SLOW, "three bodies at the service")
            assert post(1)[0] == 503
        finally:
            peers.call(release())
        assert [one.result() for one in posts] == [OK] * 3
    assert post(1) == OK


def test_forward_auth_answers_share_a_limit(new_node, tunnel, peers):
    node = new_node(workers=1, config=rules({"match": "app", "forward_auth": {"endpoint_id": "checker", "path": "/"}},
                                            proxy={"public_url": "https://*.piko.test"}))
    node.expected_errors.append('"request"')
    long = http1.response(403, body=bytes(MIB))
    answers = {"unfinished": long[:-1], "long": long, "short": http1.response(403, body=b"no"), "good": http1.response(body=bytes(MIB))}
    checker = tunnel(node, agents.Recorder(lambda asked: answers[asked.get("cookie")]), name="checker", judged=False)
    tunnel(node, name="app")

    def ask(cookie):
        return request(node.proxy, headers=[("Cookie", cookie)], host="app.piko.test", timeout=30 * SLOW)
    # Together, these exceed the limit of 32 MiB.
    for _ in range(40):
        assert ask("long").body == bytes(MIB)
    with contextlib.ExitStack() as stack:
        def is_full():
            stack.enter_context(Connection(node.proxy)).send("GET / HTTP/1.1\r\nHost: app.piko.test\r\nCookie: unfinished\r\n\r\n")
            return verdict(ask("long")) == (503, "auth_unavailable")
        assert any(is_full() for _ in range(100))
        assert (ask("short").body, verdict(ask("good"))) == (b"no", OK)
        peers.call(checker.abort())
    tunnel(node, agents.Recorder(lambda asked: long), name="checker", judged=False)
    wait_until(lambda: ask("long").body == bytes(MIB), 30 * SLOW, "the room of the aborted answers")
