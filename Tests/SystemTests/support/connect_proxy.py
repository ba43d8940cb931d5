"""A CONNECT proxy between an agent and its node."""

import pytest

from peer.connect_proxy import ConnectProxy

# Only the proxy knows it: a program that looked it up itself would find nothing.
NAME = "piko.invalid"
PASSWORD = "p%40ss:w/rd"
USER = "us er"
CREDENTIALS = f"{USER}:{PASSWORD}"
NO_ENVIRONMENT = {name: "" for word in ("HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY") for name in (word, word.lower())}


@pytest.fixture
def connect_proxy(peers):
    proxies = []

    def make(host="127.0.0.1", port=0, kind=ConnectProxy, **options):
        proxy = peers.call(kind(**options).start(host, port))
        proxies.append(proxy)
        return proxy
    yield make
    for proxy in proxies:
        peers.call(proxy.stop())
