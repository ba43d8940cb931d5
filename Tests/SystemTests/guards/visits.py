"""What one visitor sends at one way."""

import base64
import copy
import ssl
from urllib.parse import parse_qsl, urlsplit

from peer.http1 import Message, wait_until
from promises.visits import CLOSED, TLS
from promises.visits import Visit as Request
from support import webhooks
from support.joined import DEADLINE
from support.logins import PAGE
from support.tokens import bearer

from .needs import ACCESS_TOKEN, APPROVAL, CERTIFICATE, LARGE_BODY, LINK, OFFICE, PASSWORD, PREFLIGHT, PUBLIC_PATH, SIGNATURE, STRANGER
from .needs import Address, Session, Token, one_of, source_of
from .ways import Column, open_websocket

# Every visitor claims to be someone else, from somewhere else.
FORGED = [
    ("X-Piko-Email", "chair@example.com"),
    ("X-Piko-User", "chair"),
    ("X-Forwarded-For", OFFICE.source),
    ("X-Real-IP", OFFICE.source),
    ("Forwarded", f"for={OFFICE.source}"),
    ("X-Forwarded-Host", "forged.test"),
    ("X-Forwarded-Proto", "forged"),
    ("X-Forwarded-Prefix", "/forged"),
    ("X-Forwarded-Port", "1"),
    ("X-Forwarded-Ssl", "forged"),
    ("X-Approved", "forged"),
    ("X-Env", "forged"),
]


def visitors_at(guard, way):
    """A stranger, each of the row's traits and tokens alone, and each trait with the first token."""
    mentioned = [trait for column in Column for trait in guard.needs(column).traits] + list(guard.tries)
    traits = [trait for trait in dict.fromkeys(mentioned) if not isinstance(trait, Token)]
    tokens = guard.tokens
    if way.go is open_websocket:
        # A preflight opens none.
        traits = [trait for trait in traits if trait is not PREFLIGHT]
    if way.is_raw:
        # The server sees only the address. At a TCP port, other traits reach its TLS or the agent's own guards.
        traits = [trait for trait in traits if isinstance(trait, Address) or way.scheme == "tcp"]
        tokens = ()
    alone = [frozenset([trait]) for trait in (*traits, *tokens)]
    return [STRANGER, *alone, *(frozenset([trait, token]) for trait in traits for token in tokens[:1])]


class Visit:
    def __init__(self, row, way, node, visitor):
        self.row = row
        self.way = way
        self.node = node
        self.visitor = visitor
        self.should_get_in = row.guard.needs(way.column).admits(visitor)
        self.endpoint = row.endpoint(way.listener)
        self.host = row.host(way.host or way.kind, way.listener)
        self.port = row.port(way)
        self.source = source_of(visitor)
        self.token = one_of(Token, visitor)
        self.token_text = self.token and row.site.token_text(self.token, row)
        self.session = one_of(Session, visitor)
        self.target = "/public" if PUBLIC_PATH in visitor else "/"
        self.body = b"x" * 200 if LARGE_BODY in visitor else b""
        self.method = "OPTIONS" if PREFLIGHT in visitor else "POST" if self.body else "GET"
        self.shows_token = True
        self.answer = None

    @property
    def got_in(self):
        return self.answer.has("service")

    def make(self):
        try:
            self.answer = self.way.go(self)
        except (ConnectionError, EOFError, ssl.SSLError):
            self.answer = Message(status=CLOSED)

    def without_token(self):
        inner = copy.copy(self)
        inner.shows_token = False
        return inner

    @property
    def ports_tls(self):
        if "tls" not in self.row.guard.port:
            return None
        return self.row.site.client_certificate if CERTIFICATE in self.visitor else TLS

    @property
    def token_header(self):
        """A password or an access token needs `Authorization` for itself."""
        return "x-piko-authorization" if {PASSWORD, ACCESS_TOKEN} & self.visitor else self.token.header

    @property
    def headers(self):
        row = self.row
        headers = list(FORGED)
        if self.way.kind == "header":
            headers.append(("x-piko-endpoint", self.endpoint))
        if self.way.kind in ("header", "connect") and row.owner.tenant:
            headers.append(("x-piko-tenant-id", row.owner.tenant))
        if self.token and self.shows_token:
            headers += bearer(self.token_text, self.token_header)
        if PASSWORD in self.visitor:
            headers.append(("Authorization", f"Basic {base64.b64encode(row.site.password.text.encode()).decode()}"))
        if ACCESS_TOKEN in self.visitor:
            headers += bearer(row.site.issuer.issue("c-1"))
        if self.session and (cookies := self.session_cookies()):
            headers.append(("Cookie", cookies))
        if LINK in self.visitor:
            headers.append(("Cookie", f"__Host-secret-link-new={row.link_key}"))
        if APPROVAL in self.visitor:
            headers.append(("X-Pass", "1"))
        if SIGNATURE in self.visitor:
            headers += webhooks.signed("github", self.body)
        # The request that opens a stream is no preflight.
        if PREFLIGHT in self.visitor and (self.way.is_request or not self.shows_token):
            headers += [("Origin", "https://other.test"), ("Access-Control-Request-Method", "PUT")]
        return headers

    # ---- Logins ----

    def session_cookies(self):
        """Those of this way's host. At a way that has no login, the visitor tries those of the usual host."""
        row = self.row
        has_login = self.way.is_request and self.way.kind in ("route", "claim")
        host = self.host if has_login else row.host("name", "http")
        if not row.sessions.get((self.session, host)):
            token = bearer(row.site.token_text(row.guard.tokens[0], row), "x-piko-authorization")
            row.sessions[self.session, host] = self.log_in(host) or self.log_in(host, *token)
        return row.sessions[self.session, host]

    def log_in(self, host, *headers):
        """Follows the redirects as a browser does, and returns the host's cookies if they hold a session."""
        site = self.row.site
        jar = {}

        def cookies(host):
            return "; ".join(f"{name}={value}" for name, value in jar.get(host, {}).items() if value)

        def ask(url):
            target = f"{url.path}?{url.query}"
            answer = Request(None, url.hostname, target, (*PAGE, *headers, ("Cookie", cookies(url.hostname)))).ask(site.far)
            # A node takes 20 callbacks a second from one address.
            return answer.status != 429 and answer

        url = f"https://{host}/"
        for _ in range(10):
            if url.startswith(site.provider.issuer):
                url = self.authorise(url)
            answer = wait_until(lambda: ask(urlsplit(url)), DEADLINE, "a turn for the login", 0.1)
            jar.setdefault(urlsplit(url).hostname, {}).update(line.partition(";")[0].split("=", 1) for line in answer.all("set-cookie"))
            if answer.status != 302:
                break
            url = answer.get("location")
        return cookies(host) if "session" in cookies(host) else None

    def authorise(self, url):
        site = self.row.site
        email = self.session.email
        with site.provider_lock:
            site.provider.claims = {"sub": f"id-{email}", "email": email, "email_verified": True, "groups": self.session.groups}
            return site.provider.authorise(dict(parse_qsl(urlsplit(url).query)))
