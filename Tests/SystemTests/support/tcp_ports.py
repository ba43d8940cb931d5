"""Configures a node's TCP ports and connects to them."""

import contextlib
import json

from peer import http1
from programs import SLOW

CLIENT_KEY, AGENT_KEY = (f"the key of the {role}, which is long enough" for role in ("clients", "agents"))


def entry(port, **keys):
    return {"bind_addr": f"127.0.0.1:{port}", **keys}


def ports(*entries, proxy=None, **rest):
    return json.dumps({"proxy": {"ports": entries, **(proxy or {})}, **rest})


def connect(port, **options):
    return http1.Connection(("127.0.0.1", port), timeout=10 * SLOW, **options)


def echoes(client, text=b"hello"):
    client.send(text)
    return client.read_exactly(len(text)) == text


def is_served(port, first=b"", **options):
    try:
        with connect(port, **options) as client:
            client.send(first)
            return echoes(client)
    except (ConnectionError, EOFError):
        return False


def answer_to(port, data):
    """Everything that the server sends before it closes or resets the connection."""
    answer = b""
    with contextlib.suppress(ConnectionError), connect(port) as client:
        client.send(data)
        while more := client.socket.recv(4096):
            answer += more
    return answer
