"""An agent reads a refusal however a proxy has split or framed it. Here, the server keeps each connection open."""

import asyncio
import contextlib

import pytest

from programs import SLOW

BODY = b'{"error":"invalid token"}'
LENGTH = b"HTTP/1.1 401 No\r\nContent-Length: 25\r\n\r\n"
CHUNKED = b"HTTP/1.1 401 No\r\nTransfer-Encoding: chunked\r\n\r\n"
OURS = "status 401: invalid token"
# The pieces of an answer, and the error that it gives.
ANSWERS = {
    "head and body apart": ([LENGTH[:10], LENGTH[10:], BODY[:5], BODY[5:]], OURS),
    "chunks": ([CHUNKED, b"5\r\n" + BODY[:5] + b"\r\n14\r", b"\n" + BODY[5:] + b"\r\n0\r\n\r\n"], OURS),
    "an interim response first": ([b"HTTP/1.1 100 Continue\r\n\r\n" + LENGTH[:10], LENGTH[10:] + BODY], OURS),
    "no body": ([b"HTTP/1.1 304 Not Modified\r\n\r\n"], "status 304"),
    "broken chunks": ([CHUNKED, b"2\r\nno\r\nzz\r\n"], "status 401: no"),
    "an endless body": ([b"HTTP/1.1 403 No\r\n\r\n", b"x" * 5_000], "status 403: xxx"),
    "endless framing": ([CHUNKED, (b"1;" + b"e" * 100 + b"\r\nx\r\n") * 400], "status 401: xxx"),
}


@pytest.fixture
def transport():
    return "mux"


@pytest.fixture
def refusal(peers, real_agent, endpoint):
    """Returns the agent's log line about an answer that arrives in these pieces."""
    servers = []

    def first_failure(pieces, timeout):
        async def answer(reader, writer):
            with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
                await reader.readuntil(b"\r\n\r\n")
                for piece in pieces:
                    writer.write(piece)
                    await asyncio.sleep(0.05)
                await reader.read()

        servers.append(peers.call(asyncio.start_server(answer, "127.0.0.1", 0)))
        agent = real_agent(servers[-1].sockets[0].getsockname(), "http", endpoint, 1, "--connect.timeout", timeout, wait=False)
        return agent.wait_log("connect failed")

    async def stop():
        for server in servers:
            server.close()

    yield first_failure
    peers.call(stop())


@pytest.mark.parametrize("kind", ANSWERS)
def test_a_refusal_needs_no_close_and_no_timeout(refusal, kind):
    pieces, error = ANSWERS[kind]
    line = refusal(pieces, timeout="10m")
    assert line["err"].startswith(error) and len(line["err"]) < 4_200
    # Only Piko's own refusal earns the long wait.
    assert line["backoff"].endswith("ms") == (error != OURS)


def test_a_timeout_reports_the_status_that_has_arrived(refusal):
    assert refusal([LENGTH], timeout=f"{3 * SLOW:g}s")["err"] == "status 401"
