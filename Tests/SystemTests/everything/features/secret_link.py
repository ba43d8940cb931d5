"""A secret link, which the agent enforces."""

import json

from ..feature import Feature, Probe
from ..visits import Visit


class SecretLink(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.own = {"beta": [{"endpoint_id": "draft", "addr": site.services.http("beta/draft"), "secret_link": "1d"}]}

    def listeners(self):
        return self.own

    def probes(self):
        return [
            Probe("secret link", self.link),
            Probe("no secret link", lambda address: Visit(self.site, "beta/draft").refused(address, 403)),
        ]

    def link(self, address):
        (file,) = self.site.folder.glob("piko/links/*.json")
        cookie = f"__Host-secret-link-new={json.loads(file.read_text())['key']}"
        Visit(self.site, "beta/draft", headers=[("Cookie", cookie)]).served(address)
