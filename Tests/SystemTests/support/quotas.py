"""Fills quotas and checks the refusals."""

import asyncio
import json

import pytest

from peer import agent as agents
from peer import http1, websocket
from peer.http1 import response
from programs import SLOW
from support.tokens import SECRET, bearer, token

PROXY, UPSTREAM = (["--" + port + ".auth.hmac-secret-key", SECRET] for port in ("proxy", "upstream"))


def limited(subject, **limits):
    """The header of a token with limits."""
    return bearer(token(sub=subject, iss="tests", piko={"limits": limits}))


def check_refusal(answer, text):
    assert (answer.status, json.loads(answer.body), answer.get("retry-after")) == (429, {"error": text}, "1"), answer


def agent_refused(peers, node, endpoint, headers, text):
    with pytest.raises(websocket.Refused) as caught:
        peers.call(agents.Agent.connect(node.upstream, endpoint, headers=headers))
    assert (caught.value.status, json.loads(caught.value.body)) == (429, {"error": text})


class Holding:
    """A service that answers requests when it is let go."""

    def __init__(self):
        self.held = 0
        self.free = asyncio.Event()

    async def __call__(self, stream):
        while True:
            try:
                await http1.read_message(stream)
            except EOFError:
                return
            self.held += 1
            await self.free.wait()
            await stream.write(response(body=b"held"))

    async def let_go(self):
        self.free.set()


def begin(node, host, headers, target="/"):
    """A client that waits for its answer."""
    client = http1.Connection(node.proxy, timeout=20 * SLOW)
    client.send(f"GET {target} HTTP/1.1\r\nHost: {host}\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers) + "\r\n")
    return client
