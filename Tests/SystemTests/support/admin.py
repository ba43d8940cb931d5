"""Reads a node's admin port: metrics, usage and health."""

import csv
import io
import re
import subprocess
import threading

from clusters import Balancer
from peer import http1
from peer.http1 import request
from programs import BIN


def usage(node, *words):
    """`piko server usage`: {tenant: {name: number}}"""
    done = subprocess.run([BIN / "piko", "server", "usage", "--output", "csv", "--server.url", f"http://{node.admin[0]}:{node.admin[1]}", *words],
                          capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return {row.pop("tenant"): {name: int(value) for name, value in row.items()} for row in csv.DictReader(io.StringIO(done.stdout))}


class Health:
    """Looks at every node's /ready, and has the balancers send connections to those that are."""

    def __init__(self, peers, nodes):
        self.nodes = dict(nodes)
        first = next(iter(self.nodes.values()))
        self.proxy, self.upstream = Balancer(peers, [first.proxy]), Balancer(peers, [first.upstream])
        self.over = threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.look()
        self.thread.start()

    def look(self):
        ready = []
        for node in list(self.nodes.values()):
            try:
                if request(node.admin, target="/ready", host="admin", timeout=2).status == 200:
                    ready.append(node)
            except (OSError, http1.BadMessage, EOFError):
                pass
        self.proxy.targets = [node.proxy for node in ready]
        self.upstream.targets = [node.upstream for node in ready]

    def run(self):
        while not self.over.wait(0.1):
            self.look()

    def stop(self):
        self.over.set()
        self.thread.join()
        self.proxy.close()
        self.upstream.close()


def get(node, target, method="GET"):
    return request(node.admin, method, target, host="admin.local")


def metrics(node):
    """{name{labels}: value} of /metrics, with the text format checked on the way."""
    answer = get(node, "/metrics")
    assert answer.status == 200 and answer.get("content-type").startswith("text/plain")
    values, types = {}, {}
    for line in answer.body.decode().splitlines():
        if line.startswith("# TYPE "):
            _, _, name, kind = line.split(" ")
            assert name not in types, f"two TYPE lines for {name}"
            types[name] = kind
        elif line and not line.startswith("#"):
            match = re.match(r'^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{[^}]*\})? (-?[0-9.e+-]+|NaN|\+Inf)$', line)
            assert match, line
            family = re.sub(r"_(bucket|sum|count)$", "", match[1])
            assert match[1] in types or family in types, f"no TYPE for {match[1]}"
            key = match[1] + (match[2] or "")
            assert key not in values, f"twice: {key}"
            values[key] = float(match[3])
    return values
