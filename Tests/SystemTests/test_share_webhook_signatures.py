"""Webhook signatures at the agent, and signed replays. script/check login compares them with the senders' libraries."""
# ruff: noqa: F811

import base64
import time

import pytest

from peer import http1
from peer.http1 import Connection, request
from programs import SLOW
from support.logins import OK, WEBSOCKET, verdict
from support.webhooks import BODY, REFUSED, SCHEMES, hooks, signed  # noqa: F401

pytestmark = pytest.mark.parametrize("transport", ["direct"])


@pytest.mark.parametrize("scheme", SCHEMES)
def test_only_signed_requests_reach_the_service(node, hooks, host, scheme):
    inspector, seen = hooks(scheme)

    def post(headers, body=BODY):
        return verdict(request(node.proxy, "POST", "/", headers, body, host=host))
    assert post(signed(scheme, BODY)) == OK
    assert post(signed(scheme, BODY), BODY + b" ") == post([]) == post([(name, "") for name, _ in signed(scheme, BODY)]) == REFUSED
    assert [one.body for one in seen] == [BODY]
    for offset in (-600, 600):
        assert post(signed(scheme, BODY, time.time() + offset)) == (OK if scheme in ("github", "shopify") else REFUSED)

    assert inspector.replay(1, body=base64.b64encode(b"edited").decode())["response"]["status_code"] == 200
    assert seen[-1].body == b"edited"
    assert inspector.finished(2)["response"]["status_code"] == 401
    assert inspector.call("POST", "/api/replays", {"id": "2"}).status == 409
    assert inspector.replay(2, sign=True)["response"]["status_code"] == 200
    assert seen[-1].body == BODY + b" "


def test_long_and_chunked_bodies_are_held_up_to_a_limit(node, hooks, host):
    _, seen = hooks("github", "--webhook-max-bytes", "300000")
    body = bytes(range(256)) * 1_000

    def send(client, body, *fields):
        lines = "".join(f"{name}: {value}\r\n" for name, value in (*signed("github", body), *fields))
        client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\n{lines}\r\n")
    with Connection(node.proxy, timeout=30 * SLOW) as client:
        assert verdict(client.request("POST", "/", signed("github", body), body, host=host)) == OK
        send(client, body, ("Transfer-Encoding", "chunked"))
        client.send(http1.chunk(body[:7]) + http1.chunk(body[7:]) + b"0\r\n\r\n")
        assert verdict(client.read_response()) == OK
        send(client, body, ("Content-Length", len(body)), ("Expect", "100-continue"))
        assert client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 100")
        client.send(body)
        assert verdict(client.read_response()) == OK
        assert verdict(client.request("POST", "/", signed("github", body), body[::-1], host=host)) == REFUSED
    with Connection(node.proxy) as client:
        send(client, body, ("Content-Length", len(body)))
        client.send(body[:-1])
    with Connection(node.proxy, timeout=30 * SLOW) as client:
        send(client, b"", ("Content-Length", 300_001))
        assert verdict(client.read_response()) == (413, "body_limit")
    assert verdict(request(node.proxy, headers=WEBSOCKET + signed("github", b""), host=host)) == REFUSED
    assert [one.body for one in seen] == [body] * 3


@pytest.mark.parametrize("pieces", [None, 1, 2, 300], ids=["length", "one chunk", "two chunks", "many chunks"])
def test_the_limit_of_a_body_is_exact_in_each_framing(node, hooks, host, pieces):
    _, seen = hooks("github", "--webhook-max-bytes", "3000")
    for size, expected in (3_000, OK), (3_001, (413, "body_limit")), (3_000, OK):
        body = bytes(size)
        if pieces:
            step = -(-size // pieces)
            framing = ("Transfer-Encoding", "chunked")
            wire = b"".join(http1.chunk(body[start : start + step]) for start in range(0, size, step)) + b"0\r\n\r\n"
        else:
            framing, wire = ("Content-Length", size), body
        lines = "".join(f"{name}: {value}\r\n" for name, value in (*signed("github", body), framing))
        with Connection(node.proxy, timeout=30 * SLOW) as client:
            client.send(f"POST / HTTP/1.1\r\nHost: {host}\r\n{lines}\r\n".encode() + wire)
            assert verdict(client.read_response()) == expected
    assert [len(one.body) for one in seen] == [3_000] * 2


def test_standard_also_has_the_header_names_of_svix(node, hooks, host):
    inspector, seen = hooks("standard")
    usual = signed("standard", BODY)
    svix = [(name.replace("webhook", "svix"), value) for name, value in usual]
    rows = [(svix, OK), (usual + svix, OK), (svix[:2], REFUSED), (svix[1:], REFUSED), ([*usual, ("svix-id", "other")], REFUSED),
            ([*svix, ("svix-id", "other")], REFUSED), ([*svix, ("webhook-timestamp", "1")], REFUSED)]
    assert [(headers, verdict(request(node.proxy, "POST", "/", headers, BODY, host=host))) for headers, _ in rows] == rows
    assert inspector.replay(1, body=base64.b64encode(b"edited").decode())["response"]["status_code"] == 200
    assert seen[-1].get("svix-signature") in signed("standard", b"edited", int(seen[-1].get("svix-timestamp")))[2][1].split()
