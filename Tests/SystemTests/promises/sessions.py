"""Visitors who log in at the site's OpenID Connect provider."""

import threading
from urllib.parse import parse_qsl, urlsplit

from support.logins import PAGE

from .visits import Visit, soon


class Person:
    """Logs in once, and keeps that session for the rest of the run."""

    def __init__(self, site, visit, email):
        self.site = site
        self.visit = visit
        self.email = email
        self.cookies = None
        self.lock = threading.Lock()

    def logged_in(self):
        with self.lock:
            self.cookies = self.cookies or self.log_in()
        return self.visit.but(("Cookie", self.cookies))

    def log_in(self):
        jar = {}

        def cookies(host):
            return "; ".join(f"{name}={value}" for name, value in jar.get(host, {}).items() if value)

        url = f"https://{self.visit.host}/"
        for _ in range(10):
            if url.startswith(self.site.provider.issuer):
                url = self.authorise(url)
            host, _, path = url.removeprefix("https://").partition("/")
            host = host.partition(":")[0]
            answer = Visit(None, host, f"/{path}", (*PAGE, ("Cookie", cookies(host)))).ask(self.site.far)
            jar.setdefault(host, {}).update(line.partition(";")[0].split("=", 1) for line in answer.all("set-cookie"))
            if answer.status != 302:
                break
            url = answer.get("location")
        soon(answer.status == 200 and "session" in cookies(self.visit.host), f"the login ended at {url} with {answer.status}")
        return cookies(self.visit.host)

    def authorise(self, url):
        with self.site.provider_lock:
            self.site.provider.claims = {"sub": self.email, "email": self.email, "email_verified": True}
            return self.site.provider.authorise(dict(parse_qsl(urlsplit(url).query)))
