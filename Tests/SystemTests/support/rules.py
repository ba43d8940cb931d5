"""Configures an endpoint's rules and sends requests to it."""

import json

from peer.http1 import Connection
from programs import SLOW

RAW = [("Connection", "Upgrade"), ("Upgrade", "piko-raw/1")]
NEAR = {"allow": ["127.0.0.1"]}


def rules(*entries, **rest):
    return json.dumps({"endpoints": entries, **rest})


def ask(node, name, *arguments, source=None, **options):
    with Connection(node.proxy, timeout=30 * SLOW, source=source) as client:
        return client.request(*arguments, host=f"{name}.piko.test", **options)
