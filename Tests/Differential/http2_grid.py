"""Sends the same HTTP/2 requests to haproxy, nginx and us. A request that both of them refuse must not reach the service through us.
What does reach it must be one readable request with the body that was sent.

    http2_grid.py [--seed N] [--count N] [--seconds N]
"""

import argparse
import random
import sys
import time

import proxies
from peer.http2 import DATA, GOAWAY, Peer, frame, head, headers

HOST = "e.example.com"
NAMES = ["x", "host", "cookie", "content-length", "content_length", "transfer-encoding", "connection", "te", "upgrade", ":path", ":authority"]
VALUES = ["", "0", "4", "04", "4, 4", "-4", "chunked", "trailers", "close", HOST, "other.example.com", "/", "a\r\n\r\nGET / HTTP/1.1"]
NOISE = ["\r", "\n", "\r\n", "\0", " ", "\t", ":", "A", "é", "\x7f", "\x0b", "#", "%", "@", "/", ",", "_"]


def generated(chance, index):
    """Fields, body and trailers of a request with up to two oddities."""
    body = chance.choice([b"", b"body", b"0\r\n\r\nGET / HTTP/1.1\r\n\r\n"])
    fields, trailers = head(HOST, f"/{index}", "POST" if body else "GET"), []
    for _ in range(chance.randint(0, 2)):
        section = trailers if body and chance.random() < 0.15 else fields
        action = chance.choice(["add", "add", "damage", "damage", "drop"]) if section else "add"
        if action == "add":
            section.append((chance.choice(NAMES), chance.choice(VALUES)))
            continue
        place = chance.randrange(len(section))
        field = list(section.pop(place))
        if action == "damage":
            side = chance.random() < 0.7
            at = chance.randint(0, len(field[side]))
            field[side] = field[side][:at] + chance.choice(NOISE) + field[side][at:]
            section.insert(place, tuple(field))
    return fields, body, trailers


def is_served(proxy, fields, body, trailers):
    with Peer(proxy.address) as peer:
        peer.send(headers(1, fields, end=not body), frame(DATA, not trailers, 1, body) if body else b"", headers(1, trailers) if trailers else b"")
        stream = peer.streams[1]
        peer.until(lambda: peer.closed or peer.seen(GOAWAY) or stream.ended or stream.reset is not None)
        return stream.status == 200


def findings(seed, count, seconds=1e9, backend="auto"):
    running, found, served, end = [], [], 0, time.monotonic() + seconds
    try:
        for start in (lambda: proxies.piko(backend), proxies.haproxy, lambda: proxies.nginx(http2=True)):
            running.append(start())
        for index in range(count):
            if time.monotonic() > end:
                break
            case = generated(random.Random(f"{seed} {index}"), index)
            ours = is_served(running[0], *case)
            served += ours
            reached = running[0].service.take()
            if [(entry[0], entry[-1]) for entry in reached] != [("request", case[1])] * ours:
                found.append(f"{case} reached the service as {reached}")
            elif ours and not any(is_served(other, *case) for other in running[1:]):
                found.append(f"{case} is refused by both others")
    finally:
        for proxy in running:
            proxy.stop()
    return found if served or not count else ["no request was served"]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", default="1")
    parser.add_argument("--count", type=int, default=2_000)
    parser.add_argument("--seconds", type=float, default=1e9)
    options = parser.parse_args()
    results = findings(options.seed, options.count, options.seconds)
    print(*results, f"HTTP/2 with seed {options.seed}: {len(results)} findings", sep="\n")
    sys.exit(1 if results else 0)
