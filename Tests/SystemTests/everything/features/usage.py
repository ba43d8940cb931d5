"""Usage totals. One tenant has only the requests of this file, so its totals are known to the byte."""

import json
import threading
from collections import Counter


from ..checks import Check, eventually, require
from ..feature import Feature, Probe
from ..visits import Visit
from support.admin import usage

TENANT = "metered"
COLUMNS = ("requests", "bytes_in", "bytes_out")


class Usage(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.service = site.services.http(f"{TENANT}/web")
        self.counted, self.lock = Counter(), threading.Lock()
        self.saved = None

    def tenant_settings(self):
        return {TENANT: {"public": True}}

    def listeners(self):
        return {TENANT: [{"endpoint_id": "web", "addr": self.service}]}

    def probes(self):
        return [Probe("metered request", self.request)] * 3

    def request(self, address):
        size = len(Visit(self.site, f"{TENANT}/web").served(address).body)
        with self.lock:
            self.counted.update(requests=1, bytes_in=size, bytes_out=size)

    def totals(self, node):
        row = usage(node, "--server.token", self.site.admin_token).get(TENANT, {})
        return Counter({column: row.get(column, 0) for column in COLUMNS})

    def on_disk(self):
        paths = [self.site.folder / address / "usage.json" for address in self.site.nodes]
        rows = [json.loads(path.read_text())["tenants"].get(TENANT, {}) for path in paths if path.exists()]
        return sum(row.get("requests_2xx", 0) for row in rows)

    def verify(self, after_faults):
        """A killed node loses what it had not saved. Failed requests count too, during faults and while the site starts."""
        nodes = list(self.site.nodes.values())
        if after_faults or self.saved is None:
            self.counted = self.totals(nodes[0])
            require(self.counted["requests"] >= (self.saved or 0), Check.STATE, f"{self.saved} requests were saved, now {self.counted}")
        for node in nodes:
            eventually(Check.STATE, lambda: (now := self.totals(node)) != self.counted and f"{node.name} has {now}, not {self.counted}")
        self.saved = self.on_disk()
