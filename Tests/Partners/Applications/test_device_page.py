"""Chromium loads a page with 24 scripts from a device with eight sockets, over HTTP/2. The agent is at another node than the browser."""
# ruff: noqa: F811

import time

import pytest

from clusters import endpoints, wait_all_active
from Login.browser import chromium  # noqa: F401
from peer.http1 import wait_until
from support.body_service import DEADLINE, Handler, Web
from support.logins import CLUSTER_KEY

SCRIPTS = 24
PAGE = "<!DOCTYPE html><script>var loaded = 0;</script>" + "".join(f'<script src="/{number}.js"></script>' for number in range(SCRIPTS))


class Firmware(Handler):
    def do_GET(self):
        if not self.path.endswith(".js"):
            return self.answer(200, PAGE.encode())
        time.sleep(0.1)
        return self.answer(200, b"loaded += 1;")

    def end_headers(self):
        self.send_header("Content-Type", "text/javascript" if self.path.endswith(".js") else "text/html")
        self.send_header("Cache-Control", "no-store")
        super().end_headers()


@pytest.mark.parametrize("always_closes", [False, True], ids=["keep-alive", "closing"])
def test_a_devices_page_loads_whole_ten_times(clusters, real_agent, chromium, always_closes):
    entry = clusters.node(workers=2, tls=True, arguments=CLUSTER_KEY)
    holder = clusters.node(join=[entry], workers=2, tls=True, arguments=CLUSTER_KEY)
    wait_all_active([entry, holder])
    with Web(sockets=8, handler=Firmware) as device:
        device.always_closes = always_closes
        real_agent(holder.upstream, "http", "device", *device.words)
        wait_until(lambda: "device" in endpoints(entry, holder.id), DEADLINE, "gossip")
        loaded = []
        for _ in range(10):
            chromium.get(f"https://device.piko.test:{entry.proxy[1]}/")
            loaded.append(chromium.execute_script("return loaded"))
        assert chromium.execute_script("return performance.getEntriesByType('navigation')[0].nextHopProtocol") == "h2"
        assert device.turned_away > 0
        assert loaded == [SCRIPTS] * 10
