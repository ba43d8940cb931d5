"""Visitors who log in at an OpenID Connect provider, and visitors whom a forward auth service admits."""

import json
import random

from peer import agent as agents
from peer import http1
from support import logins

from ..checks import Check, eventually, require
from ..feature import Feature, Probe
from ..services import LABEL
from ..visits import Visit, describe

URL = "https://staff.acme.test/"


class Browser(logins.Browser):
    """Sends each request over TLS to one of the addresses."""

    def __init__(self, site, provider, addresses):
        super().__init__(provider)
        self.site, self.addresses = site, addresses

    def ask(self, url):
        self.proxy = self.site.proxy(random.choice(self.addresses), url.split("/")[2])
        self.nodes = iter([self])
        return super().ask(url, [*logins.PAGE, (LABEL, "acme/staff")])

    def log_in(self, url=URL):
        answer = self.follow(url)
        require(answer.status == 200, Check.LOSS, describe(answer))


class Login(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.provider = logins.Provider()
        self.services = {name: site.services.http(f"acme/{name}") for name in ("staff", "board")}

    def node_settings(self, address):
        board = {"match": "acme/board", "login": {"provider": "work", "emails": ["chair@example.com"]}}
        rules = [{"match": "acme/staff", "login": logins.STAFF}, board]
        return {"login": json.loads(logins.settings(self.provider))["login"], "endpoints": rules}

    def listeners(self):
        return {"acme": [{"endpoint_id": name, "addr": address} for name, address in self.services.items()]}

    def browser(self, addresses=None):
        return Browser(self.site, self.provider, addresses or list(self.site.nodes))

    def start(self):
        eventually(Check.LOSS, self.site.missing_endpoints)
        browser = self.browser()
        browser.log_in()
        self.cookies = browser.cookies("staff.acme.test")

    def probes(self):
        forged = Visit(self.site, "acme/staff", headers=[("X-Piko-Email", logins.ADA["email"])])
        elsewhere = Visit(self.site, "acme/board", headers=self.cookies)
        return [
            Probe("session", self.session),
            Probe("new login", lambda address: self.browser([address]).log_in()),
            Probe("no session", lambda address: forged.refused(address, 401)),
            Probe("another endpoint's session", lambda address: elsewhere.refused(address, 401)),
        ]

    def session(self, address):
        """The session from the start of the run."""
        headers = [*self.cookies, ("Origin", URL.rstrip("/")), ("X-Piko-Email", "chair@example.com")]
        seen = Visit(self.site, "acme/staff", headers=headers).served(address).all("seen-x-piko-email")
        require(seen == [logins.ADA["email"]], Check.GUARD, f"the service took the visitor for {seen}")

    def actions(self):
        return [self.slow_login]

    def slow_login(self):
        browser = self.browser()
        callback = browser.follow(URL, until="/_piko/callback")
        yield
        browser.log_in(callback)


class ForwardAuth(Feature):
    def __init__(self, site):
        super().__init__(site)
        self.services = {"app": site.services.http("beta/app"), "checker": site.services.custom(self.decide)}

    async def decide(self, stream):
        def respond(request):
            return http1.response(202, headers=[("X-User", "ada")]) if request.get("cookie") == "pass=1" else http1.response(403)

        await agents.Recorder(respond)(stream)

    def tenant_settings(self):
        rule = {"match": "app", "forward_auth": {"endpoint_id": "checker", "path": "/", "copy_headers": ["X-User"]}}
        return {"beta": {"endpoints": [rule]}}

    def listeners(self):
        return {"beta": [{"endpoint_id": name, "addr": address} for name, address in self.services.items()]}

    def probes(self):
        stranger = Visit(self.site, "beta/app", headers=[("X-User", "ada")])
        return [Probe("forward auth admits", self.admitted), Probe("forward auth refuses", lambda address: stranger.refused(address, 403))]

    def admitted(self, address):
        seen = Visit(self.site, "beta/app", headers=[("Cookie", "pass=1"), ("X-User", "root")]).served(address).all("seen-x-user")
        require(seen == ["ada"], Check.GUARD, f"the service took the visitor for {seen}")
