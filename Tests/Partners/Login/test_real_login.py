"""Chromium logs in at Glewlwyd, through Piko's login and through oauth2-proxy."""
# ruff: noqa: F811

import json
import os

from selenium.webdriver.common.by import By

from browser import chromium  # noqa: F401
from clusters import Balancer, endpoints, wait_all_active
from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW, metric
from provider import glewlwyd, log_in, start  # noqa: F401
from support.logins import CLUSTER_KEY, KEY, OTHER_KEY
from support.ports import free_port
from support.reload import changed, configure


def test_chromium_logs_in_across_nodes_and_stays_logged_in(clusters, glewlwyd, chromium, real_agent, service, peers):
    """The site's host is a balancer before two nodes, the login host is a third node, and the agent is at a fourth."""
    login_port = free_port()
    issuer = glewlwyd(f"https://login.piko.test:{login_port}/_piko/callback")

    def config(*keys):
        work = {"id": "work", "issuer": issuer, "client_id": "piko", "client_secret": "secret", "scopes": ["openid"], "trust_email": True}
        return json.dumps({"login": {"host": f"login.piko.test:{login_port}", "keys": keys, "providers": [work]},
                           "proxy": {"public_url": "https://*.piko.test"},
                           "endpoints": [{"match": "app", "login": {"provider": "work", "email_domains": ["example.org"]}}]})
    nodes = []
    for port in (0, 0, login_port, 0):
        nodes.append(clusters.node(join=nodes[:1], workers=2, tls=True, ports=(port, 0, 0), arguments=CLUSTER_KEY, config=config(KEY)))
    wait_all_active(nodes)
    real_agent(nodes[3].upstream, "http", "app", service(agents.demo).port)
    wait_until(lambda: all(endpoints(node, nodes[3].id) for node in nodes[:3]), 10 * SLOW)
    balancer = Balancer(peers, [nodes[0].proxy])
    url = f"https://app.piko.test:{balancer.address[1]}/d/a%20b?from=1&to=2"

    chromium.get(url)
    # The browser comes back at another node.
    balancer.targets[:] = [nodes[1].proxy]
    changed(nodes[0], "new workers")
    log_in(chromium, "eve", "You are logged in as eve@other.org")
    nodes[1].wait_log("request", cause="login_denied")
    chromium.find_element(By.TAG_NAME, "button").click()
    wait_until(lambda: "You are logged out" in chromium.page_source, 30 * SLOW)
    chromium.get(url)
    log_in(chromium, "alice", "a line")
    assert chromium.current_url == url and chromium.execute_script("return document.cookie") == ""
    assert metric(nodes[2], "piko_logins_total") == 2

    chromium.execute_async_script("window.live = new WebSocket(`wss://${location.host}/ws`); live.onopen = () => arguments[0]()")

    def works():
        echo = chromium.execute_async_script("live.onmessage = (event) => arguments[0](event.data); live.send('hi')")
        return echo == "hi" and chromium.execute_async_script("fetch('/echo', {method: 'POST'}).then((one) => arguments[0](one.status))") == 200
    assert works()
    for step, keys in (("reload", [KEY, OTHER_KEY]), ("upgrade", [KEY, OTHER_KEY]), ("reload", [OTHER_KEY, KEY])):
        for node in nodes:
            configure(node, config(*keys))
            changed(node, step)
            assert works(), (step, node.id)
    balancer.close()


def test_forward_auth_with_oauth2_proxy(new_node, glewlwyd, start, chromium, real_agent, service):
    port, checker = free_port(), free_port()
    site = f"https://app.piko.test:{port}"
    start(checker, "oauth2-proxy", "--provider=oidc", f"--oidc-issuer-url={glewlwyd(f'{site}/oauth2/callback')}", "--client-id=piko",
          "--client-secret=secret", f"--cookie-secret={os.urandom(16).hex()}", "--email-domain=example.org", "--scope=openid",
          f"--redirect-url={site}/oauth2/callback", "--code-challenge-method=S256", "--insecure-oidc-skip-nonce=false", "--set-xauthrequest",
          "--upstream=static://202", "--reverse-proxy", "--skip-provider-button", f"--whitelist-domain=app.piko.test:{port}",
          f"--http-address=127.0.0.1:{checker}")
    node = new_node(tls=True, ports=(port, 0, 0), config=json.dumps({
        "proxy": {"routes": ["app.piko.test=app", "app.piko.test/oauth2=oauth2-proxy"]},
        "endpoints": [{"match": "app", "forward_auth": {"endpoint_id": "oauth2-proxy", "path": "/", "copy_headers": ["X-Auth-Request-Email"]}}]}))
    recorder = agents.Recorder(body=b"the application")
    real_agent(node.upstream, "http", "oauth2-proxy", checker)
    real_agent(node.upstream, "http", "app", service(recorder).port)
    chromium.get(f"{site}/a?b=c")
    assert recorder.requests == []
    log_in(chromium, "alice", "the application")
    assert chromium.current_url == f"{site}/a?b=c"
    assert recorder.requests[0].all("x-auth-request-email") == ["alice@example.org"]
