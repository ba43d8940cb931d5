"""A page on another origin calls an API with an access token of Glewlwyd, through a second node."""
# ruff: noqa: F811

import base64
import json
import urllib.request
from urllib.parse import parse_qs, urlencode, urlsplit

import jwt

from browser import chromium  # noqa: F401
from clusters import endpoints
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


def test_a_page_calls_an_api_with_an_access_token(clusters, glewlwyd, chromium, real_agent, service):
    port = service(agents.Recorder(body=b"the page")).port
    page = f"http://app.piko.test:{port}"
    issuer = glewlwyd(f"{page}/")
    query = urlencode(dict(response_type="code", client_id="piko", redirect_uri=f"{page}/", scope="openid", nonce="n"))
    chromium.get(f"{issuer}/auth?{query}")
    log_in(chromium, "alice", "the page")
    [code] = parse_qs(urlsplit(chromium.current_url).query)["code"]
    form = urlencode(dict(grant_type="authorization_code", code=code, redirect_uri=f"{page}/", client_id="piko")).encode()
    request = urllib.request.Request(f"{issuer}/token", form, {"Authorization": f"Basic {base64.b64encode(b'piko:secret').decode()}"})
    token = json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request))["access_token"]
    claims = jwt.decode(token, options={"verify_signature": False})

    check = {"issuer": "work", "audience": claims["aud"], "subjects": ["*"]}
    config = {
        "proxy.issuers": [{"id": "work", "issuer": issuer, "jwks": {"endpoint": f"{issuer}/jwks"}}],
        "rules": [{"match": "api", "jwt": check, "subject_header": "X-Customer", "max_visitor_rate": "2/m", "cors_origins": [page]}],
    }
    home, far = clusters.start(2, workers=2, arguments=CLUSTER_KEY, config=json.dumps(config))
    api = agents.Recorder(body=b"the API")
    real_agent(home.upstream, "http", "api", service(api).port)
    wait_until(lambda: endpoints(far, home.id), 10 * SLOW)

    def call(token):
        return chromium.execute_async_script(CALL, f"http://api.piko.test:{far.proxy[1]}/cart", token)

    assert call("")[:2] == call(token[:-8] + "AAAAAAAA")[:2] == [401, "Bearer"]
    assert call(token) == call(token) == [200, None, "the API"]
    status, seconds, _ = call(token)
    assert status == 429 and 1 <= int(seconds) <= 30
    assert [(one.method, one.get("x-customer")) for one in api.requests] == [("PUT", claims["sub"])] * 2
    chromium.get(f"http://other.piko.test:{port}")
    assert call(token) == ["blocked"]
