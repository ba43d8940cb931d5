"""Writes PROXY protocol headers, and finds out which client address a service saw."""

import struct
import time

from peer import agent as agents
from peer import http1
from peer.http1 import request, wait_until
from programs import SLOW

SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"


def recording(tunnel, node):
    recorder = agents.Recorder()
    tunnel(node, recorder)
    return recorder


def refusals(node, reason):
    text = request(node.admin, target="/metrics", host="admin").body.decode()
    return sum(int(line.split()[1]) for line in text.splitlines() if line.startswith(f'piko_connections_refused_total{{reason="{reason}"}}'))


def way(seen):
    return {name: seen.all(name) for name in ("x-forwarded-for", "x-forwarded-proto", "x-forwarded-host", "forwarded", "x-real-ip")}


def client_of(node, path):
    wait_until(lambda: any(line.get("request", {}).get("path") == path for line in node.logged("^request$")), 10 * SLOW, what="the access log")
    return next(line["client_addr"] for line in node.logged("^request$") if line["request"]["path"] == path)


def four(source, destination="127.0.0.1", ports=(4711, 80)):
    import socket
    return socket.inet_aton(source) + socket.inet_aton(destination) + struct.pack(">HH", *ports)


def binary(rest, command=0x21, family=0x11):
    return SIGNATURE + bytes([command, family]) + struct.pack(">H", len(rest)) + rest


def announced(address, header, source="127.0.0.8", target="/", host="a", cut=None):
    wire = header + f"GET {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode()
    with http1.Connection(address, timeout=10 * SLOW, source=source) as client:
        for piece in ([wire] if cut is None else [wire[:cut], wire[cut:]]):
            client.send(piece)
            if cut is not None:
                time.sleep(0.01)
        return client.read_response()


PROXIED = "trusted_proxies: [127.0.0.8]\nproxy:\n  proxy_protocol: true\n  access:\n    deny: [192.0.2.66]\n"
