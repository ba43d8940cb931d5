"""Helpers for tests of rules and logins: a strict OpenID Connect provider, and a browser that only keeps cookies and follows redirects."""

import base64
import hashlib
import itertools
import json
import os
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlencode, urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

from peer.http1 import request
from programs import SLOW

KEY, OTHER_KEY = (f"the {which} key of logins, which is long enough" for which in ("first", "second"))
CLUSTER_KEY = ["--cluster.gossip.secret-keys", "a key of the cluster, which is long enough"]
LOGIN_HOST = "login.piko.test"
PAGE = [("Accept", "text/html,*/*")]
ADA = {"sub": "user-1", "email": "ada@example.com", "email_verified": True}
STAFF = {"provider": "work", "email_domains": ["example.com"]}
WEBSOCKET = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"),
             ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ==")]


class Provider(ThreadingHTTPServer):
    """Logs in whoever `claims` describes. `before_token` may wait, or return a body that replaces the answer."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ProviderRequest)
        self.issuer = f"http://127.0.0.1:{self.server_port}"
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
        self.codes[code] = (query, self.claims)
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    def redeem(self, form, authorization):
        query, claims = self.codes.pop(form["code"], (None, None))
        challenge = base64.urlsafe_b64encode(hashlib.sha256(form["code_verifier"].encode()).digest()).rstrip(b"=").decode()
        if not query or (challenge, form["redirect_uri"]) != (query["code_challenge"], query["redirect_uri"]):
            return 400, {"error": "invalid_grant"}
        if authorization != "Basic " + base64.b64encode(b"piko:the%20secret").decode():
            return 401, {"error": "invalid_client"}
        claims = {"iss": self.issuer, "aud": "piko", "exp": int(time.time()) + 600, "nonce": query["nonce"], **claims}
        self.tokens.append(jwt.encode({name: value for name, value in claims.items() if value is not None}, self.signer, "ES256"))
        return 200, self.before_token() or {"id_token": self.tokens[-1], "access_token": "the-access-token"}


class ProviderRequest(BaseHTTPRequestHandler):
    def answer(self, status, value):
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        own = self.server
        urls = {name: f"{own.issuer}/{name}" for name in ("authorization_endpoint", "token_endpoint", "jwks_uri", "userinfo_endpoint")}
        found = {"/.well-known/openid-configuration": {"issuer": own.issuer, **urls}, "/userinfo_endpoint": own.userinfo,
                 "/jwks_uri": {"keys": [jwt.algorithms.ECAlgorithm.to_jwk(own.key.public_key(), as_dict=True)]}}.get(self.path)
        self.answer(200 if found else 404, found)

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        self.answer(*self.server.redeem(form, self.headers["Authorization"]))

    def log_message(self, *_):
        pass


def settings(provider, *rules, keys=(KEY,), proxy=None, login=None, **rest):
    """A server's configuration with a login and the rules."""
    work = {"id": "work", "issuer": provider.issuer, "client_id": "piko", "client_secret": "the secret"}
    return json.dumps({"login": {"host": LOGIN_HOST, "keys": keys, "providers": [work], **(login or {})}, "endpoints": rules,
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

    def follow(self, url, until=None):
        """The last answer, or the first URL that contains `until`."""
        for _ in range(10):
            if url.startswith(self.provider.issuer):
                url = self.provider.authorise(dict(parse_qsl(urlsplit(url).query)))
            if until and until in url:
                return url
            answer = self.ask(url)
            if answer.status != 302:
                assert not until, answer
                return answer
            url = answer.get("location")
        raise AssertionError(f"too many redirects: {url}")


def verdict(answer):
    return answer.status, answer.get("x-piko-cause")


OK = (200, None)
