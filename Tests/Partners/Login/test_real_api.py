"""A page on another origin calls an API with an access token of Glewlwyd, through a second node."""
# ruff: noqa: F811

import base64
import json
import urllib.request
from urllib.parse import parse_qs, urlencode, urlsplit

import jwt
import pytest

from browser import chromium  # noqa: F401
from clusters import endpoints, get
from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW
from provider import glewlwyd, log_in, start  # noqa: F401
from support.logins import CLUSTER_KEY

CALL = """
const [url, token, done] = arguments;
const headers = {"content-type": "application/json", ...token && {authorization: `Bearer ${token}`}};
fetch(url, {method: "PUT", headers, body: "{}"}).then(
  async (answer) => done([answer.status, answer.headers.get("retry-after") ?? answer.headers.get("www-authenticate"), await answer.text()]),
  () => done(["blocked"]));
"""


class Customer:
    """Alice, whose browser has the page open."""

    def __init__(self, glewlwyd, chromium, port):
        self.chromium, self.port, self.page = chromium, port, f"http://app.piko.test:{port}"
        self.issuer = glewlwyd(f"{self.page}/")
        query = urlencode(dict(response_type="code", client_id="piko", redirect_uri=f"{self.page}/", scope="openid", nonce="n"))
        chromium.get(f"{self.issuer}/auth?{query}")
        log_in(chromium, "alice", "the page")
        [code] = parse_qs(urlsplit(chromium.current_url).query)["code"]
        granted = self.ask_issuer(grant_type="authorization_code", code=code, redirect_uri=f"{self.page}/")
        self.token, self.refresh_token = granted["access_token"], granted["refresh_token"]
        self.claims = jwt.decode(self.token, options={"verify_signature": False})

    def ask_issuer(self, **form):
        headers = {"Authorization": f"Basic {base64.b64encode(b'piko:secret').decode()}"}
        request = urllib.request.Request(f"{self.issuer}/token", urlencode({**form, "client_id": "piko"}).encode(), headers)
        return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))

    def new_token(self):
        return self.ask_issuer(grant_type="refresh_token", refresh_token=self.refresh_token)["access_token"]

    def config(self, jwks=(), **keys):
        check = {"issuer": "work", "audience": self.claims["aud"], "subjects": ["*"]}
        issuers = [{"id": "work", "issuer": self.issuer, "jwks": {"endpoint": f"{self.issuer}/jwks", **dict(jwks)}}]
        return json.dumps({"proxy.issuers": issuers, "rules": [{"match": "api", "jwt": check, "cors_origins": [self.page], **keys}]})

    def call(self, node, token):
        return self.chromium.execute_async_script(CALL, f"http://api.piko.test:{node.proxy[1]}/cart", token)

    def wait(self, status, node, token, seconds=30):
        wait_until(lambda: self.call(node, token)[0] == status, seconds * SLOW, lambda: f"{self.call(node, token)}\n{node.tail()}", 0.2)


@pytest.fixture
def alice(glewlwyd, chromium, service):
    return Customer(glewlwyd, chromium, service(agents.Recorder(body=b"the page")).port)


@pytest.fixture
def api(clusters, real_agent, service):
    """A factory of two nodes, with the API's agent at the first. Returns them and the API."""

    def make(config):
        home, far = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=config)
        recorder = agents.Recorder(body=b"the API")
        real_agent(home.upstream, "http", "api", service(recorder).port)
        wait_until(lambda: endpoints(far, home.id), 10 * SLOW)
        return home, far, recorder

    return make


def test_a_page_calls_an_api_with_an_access_token(alice, api, chromium):
    _, far, recorder = api(alice.config(subject_header="X-Customer", max_visitor_rate="2/m"))
    token = alice.token
    assert alice.call(far, "")[:2] == alice.call(far, token[:-8] + "AAAAAAAA")[:2] == [401, "Bearer"]
    assert alice.call(far, token) == alice.call(far, token) == [200, None, "the API"]
    status, seconds, _ = alice.call(far, token)
    assert status == 429 and 1 <= int(seconds) <= 30
    assert [(one.method, one.get("x-customer")) for one in recorder.requests] == [("PUT", alice.claims["sub"])] * 2
    chromium.get(f"http://other.piko.test:{alice.port}")
    assert alice.call(far, token) == ["blocked"]


def test_a_new_key_is_fetched_when_a_token_has_it(alice, api, glewlwyd):
    """The next regular fetch is an hour away, and the old key stays valid for that long."""
    _, far, _ = api(alice.config())
    alice.wait(200, far, alice.token)
    glewlwyd.replace_key()
    token = alice.new_token()
    assert jwt.get_unverified_header(token)["kid"] != jwt.get_unverified_header(alice.token)["kid"]
    alice.wait(200, far, token, seconds=90)
    assert alice.call(far, alice.token)[0] == 200


def test_a_removed_key_ends_and_the_others_outlast_their_issuer(alice, api, glewlwyd, clusters):
    config = alice.config(jwks={"cache_ttl": "1s"})
    home, far, _ = api(config)
    alice.wait(200, far, alice.token)
    glewlwyd.replace_key()
    token, unseen = alice.new_token(), alice.new_token()
    alice.wait(200, far, token)
    alice.wait(401, far, alice.token)

    mark = far.mark()
    glewlwyd.server.stop()
    far.wait_log("key set can't be fetched", after=mark)
    late = clusters.node(join=[home], arguments=CLUSTER_KEY, config=config)
    wait_until(lambda: get(late, "/ready").status == 200 and endpoints(late, home.id), 30 * SLOW, late.tail)
    status, _, text = alice.call(late, token)
    assert status == 503 and "the issuer's keys are not available" in text
    assert [alice.call(far, one)[0] for one in (token, unseen, alice.token)] == [200, 200, 401]

    glewlwyd.start()
    alice.wait(200, late, token, seconds=90)
