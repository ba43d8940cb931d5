"""Helpers for tests of rules and logins: a strict OpenID Connect provider, and a browser that only keeps cookies and follows redirects."""

import base64
import hashlib
import itertools
import json
import os
import socket
import threading
import time
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from peer.http1 import request, wait_until
from programs import SLOW

KEY, OTHER_KEY = (f"the {which} key of logins, which is long enough" for which in ("first", "second"))
CLUSTER_KEY = ["--cluster.gossip.secret-keys", "a key of the cluster, which is long enough"]
LOGIN_HOST = "login.piko.test"
PAGE = [("Accept", "text/html,*/*")]
ADA = {"sub": "user-1", "email": "ada@example.com", "email_verified": True}
STAFF = {"provider": "work", "email_domains": ["example.com"]}
WEBSOCKET = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"),
             ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")]


@dataclass(frozen=True)
class Manners:
    """How a provider differs from the plainest one."""

    groups_scope: str = "unknown"           # "needed" for groups, or listed but "denied"; an "unknown" scope is refused too
    only_at_userinfo: tuple[str, ...] = ()  # claims that the ID token lacks
    secret_in_form: bool = False
    names_itself: bool = False              # RFC 9207
    issuer_path: str = ""


class Provider(ThreadingHTTPServer):
    """Logs in whoever `claims` describes. `before_token` may wait, or return a body that replaces the answer.

    `failures` maps a step, such as "token_endpoint", to a function that takes the ProviderRequest and answers in its place. For
    "authorization_endpoint" it holds the callback's parameters."""

    def __init__(self, manners=None, host="127.0.0.1", tls=None, address=("127.0.0.1", 0)):
        self.address_family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        super().__init__(address, ProviderRequest)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.manners, self.failures = manners or Manners(), {}
        self.issuer = f"{'https' if tls else 'http'}://{host}:{self.server_port}{self.manners.issuer_path}"
        self.key = self.signer = ec.generate_private_key(ec.SECP256R1())
        self.claims, self.userinfo = ADA, None
        self.before_token = lambda: None
        self.codes, self.asked, self.tokens = {}, [], []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def stop(self):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """Helpers that are killed leave broken connections."""

    def authorise(self, query):
        """Returns the callback's URL."""
        assert (query["response_type"], query["client_id"], query["code_challenge_method"]) == ("code", "piko", "S256")
        self.asked.append(query)
        code = os.urandom(8).hex()
        has_scope, needs_scope = "groups" in query["scope"].split(), self.manners.groups_scope == "needed"
        self.codes[code] = (query, {name: value for name, value in self.claims.items() if name != "groups" or has_scope or not needs_scope})
        result = {"error": "invalid_scope"} if has_scope and not needs_scope else {"code": code}
        if self.manners.names_itself:
            result["iss"] = self.issuer
        return f"{query['redirect_uri']}?{urlencode({**self.failures.get('authorization_endpoint', result), 'state': query['state']})}"

    def discovery(self):
        steps = ["authorization_endpoint", "token_endpoint", "jwks_uri"]
        steps += ["userinfo_endpoint"] if self.userinfo or self.manners.only_at_userinfo else []
        return {"issuer": self.issuer, **{name: f"{self.issuer.rstrip('/')}/{name}" for name in steps},
                "scopes_supported": ["openid", "email", "profile"] + ["groups"] * (self.manners.groups_scope != "unknown"),
                **({"token_endpoint_auth_methods_supported": ["client_secret_post"]} if self.manners.secret_in_form else {})}

    def redeem(self, form, authorization):
        query, claims = self.codes.pop(form["code"], (None, None))
        challenge = base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).rstrip(b"=").decode()
        if not query or (challenge, form["redirect_uri"]) != (query["code_challenge"], query["redirect_uri"]):
            return 400, {"error": "invalid_grant"}
        basic = "Basic " + base64.b64encode(b"piko:the%20secret").decode()
        if (authorization, form.get("client_secret")) != ((None, "the secret") if self.manners.secret_in_form else (basic, None)):
            return 401, {"error": "invalid_client"}
        if self.manners.only_at_userinfo:
            self.userinfo, claims = claims, {**claims, **dict.fromkeys(self.manners.only_at_userinfo)}
        claims = {"iss": self.issuer, "aud": "piko", "exp": int(time.time()) + 600, "nonce": query["nonce"], **claims}
        self.tokens.append(jwt.encode({name: value for name, value in claims.items() if value is not None}, self.signer, "ES256"))
        return 200, self.before_token() or {"id_token": self.tokens[-1], "access_token": "the-access-token"}


class ProviderRequest(BaseHTTPRequestHandler):
    def answer(self, status, value, headers=()):
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.send_response(status)
        for name, text in {"Content-Length": str(len(body)), **dict(headers)}.items():
            self.send_header(name, text)
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        own = self.server
        step = self.path.removeprefix(own.manners.issuer_path.rstrip("/") + "/").replace(".well-known/openid-configuration", "discovery")
        if step in own.failures:
            own.failures[step](self)
            return
        found = {"discovery": own.discovery(), "userinfo_endpoint": own.userinfo,
                 "jwks_uri": {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(own.key.public_key(), as_dict=True)]}}.get(step)
        self.answer(200 if found else 404, found)

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        if "token_endpoint" in self.server.failures:
            self.server.failures["token_endpoint"](self)
            return
        self.answer(*self.server.redeem(form, self.headers["Authorization"]))

    def log_message(self, *_):
        pass


def entry(provider, name="work", **more):
    """An element of login.providers."""
    return {"id": name, "issuer": provider.issuer, "client_id": "piko", "client_secret": "the secret", **more}


def settings(provider, *rules, keys=(KEY,), proxy=None, login=None, **rest):
    """A server's configuration with a login and the rules."""
    return json.dumps({"login": {"host": LOGIN_HOST, "keys": keys, "providers": [entry(provider)], **(login or {})}, "endpoints": rules,
                       "proxy": {"public_url": "https://*.piko.test", **(proxy or {})}, **rest})


class Browser:
    """Sends each request to the next node, as if a balancer had ended TLS."""

    def __init__(self, provider, *nodes):
        self.provider = provider
        self.nodes = itertools.cycle(nodes)
        self.jar = {}

    def cookies(self, host):
        pairs = "; ".join(f"{name}={value}" for name, value in self.jar.get(host, {}).items())
        return [("Cookie", pairs)] if pairs else []

    def session(self, host):
        return next((name, value) for name, value in self.jar[host].items() if "session" in name)

    def ask(self, url, headers=PAGE, method="GET", **options):
        host, _, rest = url.removeprefix("https://").partition("/")
        answer = request(next(self.nodes).proxy, method, f"/{rest}", [*headers, *self.cookies(host)], host=host, timeout=30 * SLOW, **options)
        for line in answer.all("set-cookie"):
            (name, _, value), *attributes = (part.partition("=") for part in line.split("; "))
            attributes = {key: text for key, _, text in attributes}
            if name.startswith("__Host-"):
                assert attributes["Path"] == "/" and {"Secure", "HttpOnly"} <= attributes.keys() and "Domain" not in attributes
            self.jar.setdefault(host, {})[name] = value
            if attributes.get("Max-Age") == "0":
                del self.jar[host][name]
        return answer

    def redeem(self, url):
        """A node takes 20 callbacks a second from one address, and a test can be faster."""
        return wait_until(lambda: (answer := self.ask(url)).status != 429 and answer, 10 * SLOW, "a turn for the callback", 0.1)

    def follow(self, url, until=None):
        """The last answer, or the first URL that contains `until`."""
        for _ in range(10):
            if url.startswith(self.provider.issuer):
                url = self.provider.authorise(dict(parse_qsl(urlsplit(url).query)))
            if until and until in url:
                return url
            answer = self.redeem(url) if "/_piko/callback" in url else self.ask(url)
            if answer.status != 302:
                assert not until, answer
                return answer
            url = answer.get("location")
        raise AssertionError(f"too many redirects: {url}")


def verdict(answer):
    return answer.status, answer.get("x-piko-cause")


OK = (200, None)
