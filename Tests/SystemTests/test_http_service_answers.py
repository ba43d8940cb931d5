"""What services answer, through a node with two workers and our agent: odd responses with one meaning reach the client, written strictly;
the others become 502, and the agent's log says what the service sent wrongly."""

import contextlib

import pytest

from peer import http1
from support.service_answers import CHUNKED, OK, TAKEN

LONG = bytes(range(256)) * 8192


REFUSED = {
    OK + "Content-Length: 5\r\nContent-Length: 6\r\n\r\nhello": "more than one Content-Length, and they differ",
    OK + "Transfer-Encoding: gzip\r\n\r\nhello": "unknown transfer coding",
    OK + "Content-Length : 5\r\n\r\nhello": "malformed Content-Length or Transfer-Encoding field",
    "SSH-2.0-OpenSSH_9.2\r\n": "invalid status line",
}


@pytest.fixture
def answers(service, real_agent, node, endpoint):
    """Answers each request with the bytes that are put into the list; the last of them again and again."""
    waiting = []

    async def handler(stream):
        while True:
            await http1.read_message(stream)
            answer = waiting.pop(0) if len(waiting) > 1 else waiting[0]
            answer = answer.encode("latin-1") if isinstance(answer, str) else answer
            await stream.write(answer)
            if answer.startswith(b"HTTP/1.0"):
                await stream.finish()
                return
    agent = real_agent(node.upstream, "http", endpoint, f"127.0.0.1:{service(handler).port}")
    return agent, waiting


@contextlib.contextmanager
def clients(node, count=4):
    """Connections that are open at the same time, and so at both workers."""
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(http1.Connection(node.proxy)) for _ in range(count)]


def test_what_has_one_meaning_reaches_the_client(node, host, answers):
    _, waiting = answers
    with clients(node) as several:
        for name, answer in TAKEN.items():
            waiting[:] = [answer]
            for client in several:
                got = client.request(host=host)
                assert (got.status, got.body) == (200, b"hello"), name
        waiting[:] = ["HTTP/1.1 999 Request denied\r\nContent-Length: 5\r\n\r\nhello"]
        assert client.request(host=host).status == 999


def test_what_is_refused_has_its_reason_in_the_log(node, host, answers):
    agent, waiting = answers
    for answer, reason in REFUSED.items():
        waiting[:] = [answer]
        assert http1.request(node.proxy, host=host).status == 502
        agent.wait_log("response refused", err=reason)


def test_long_bodies_behind_odd_heads(node, host, answers):
    """By length, which the kernel carries from socket to socket; and in thousands of chunks with blanks behind their sizes."""
    _, waiting = answers
    chunks = b"".join(b"%-8x\r\n%b\r\n" % (256, LONG[at:at + 256]) for at in range(0, len(LONG), 256))
    with clients(node, 2) as several:
        for answer in (f"HTTP/1.1 200 OK\nContent-Length: 00{len(LONG)}\n\n".encode() + LONG, CHUNKED.encode() + chunks + b"0       \r\n\r\n"):
            waiting[:] = [answer]
            for client in several:
                assert client.request(host=host).body == LONG
                assert client.request(host=host).body == LONG


def test_long_heads(node, host, answers):
    """The defaults let 1,000 fields through, at the agent, at its worker and at the other one."""
    agent, waiting = answers

    def head(count):
        return OK + "".join(f"Set-Cookie: c{index}=1\r\n" for index in range(count - 1)) + "Content-Length: 5\r\n\r\nhello"
    with clients(node) as several:
        for count in (250, 1000):
            waiting[:] = [head(count)]
            for client in several:
                assert len(client.request(host=host).all("set-cookie")) == count - 1
        # Without a length the agent adds a line of its own.
        waiting[:] = ["HTTP/1.0 200 OK\r\n" + "Set-Cookie: c=1\r\n" * 1000 + "\r\nhello"]
        for client in several:
            assert client.request(host=host).body == b"hello"
        waiting[:] = [head(1001)]
        assert client.request(host=host).status == 502
        agent.wait_log("response refused", err="more response header fields than the limit")
        waiting[:] = [OK + f"X: {'a' * 1_048_576}\r\n\r\n"]
        assert client.request(host=host).status == 502
        agent.wait_log("response refused", err="response header larger than the limit")
