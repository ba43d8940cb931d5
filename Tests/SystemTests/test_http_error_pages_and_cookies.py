"""What browsers meet: the error page, cookies of tenants that share a domain, spellings of a host, and headers that only Piko may set."""

import json
import subprocess

import pytest
from peer import agent as agents
from peer import http1
from peer.http1 import request, response, wait_until
from programs import BIN, SLOW, metric
from support.reload import changed
from support.tenants import KEYS, folder  # noqa: F401
from support.tokens import token

pytestmark = pytest.mark.parametrize("transport", ["direct"])
BROWSER = ("Accept", "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8")


def test_only_a_browser_gets_the_page(node, host, transport):
    page = request(node.proxy, host=host, headers=[BROWSER, ("x-request-id", "<b>{{title}}'")])
    assert (page.status, page.get("x-piko-cause"), page.get("content-type")) == (502, "no_agent", "text/html; charset=utf-8")
    assert b"This site is offline" in page.body and b"<code>&#60;b&#62;{{title}}&#39;</code>" in page.body
    assert request(node.proxy, "HEAD", host=host, headers=[BROWSER]).get("content-type") == page.get("content-type")
    for accept in ("*/*", "application/json, text/html", "text/html;q=0", "text/html, image/gif, image/jpeg, */*; q=.2"):
        assert json.loads(request(node.proxy, host=host, headers=[("Accept", accept)]).body) == {"error": "no available upstreams"}


@pytest.mark.also_tls
def test_an_agents_error_becomes_the_operators_page(clusters, real_agent, service, endpoint, host, tmp_path):
    async def fail(stream):
        await http1.read_message(stream)
        await stream.write(response(503, body=b"our own words", headers=[("Connection", "close")]))
    template = tmp_path / "error.html"
    template.write_text("\u00dcber {{status}} {{request_id}} {{other}}", encoding="utf-16")
    nodes = clusters.start(2, arguments=["--proxy.error-page-file", template])
    real_agent(nodes[0].upstream, "http", endpoint, 1)
    real_agent(nodes[0].upstream, "http", "own", service(fail).port)
    wait_until(lambda: request(nodes[1].proxy, host="own.example.com").status == 503, 10 * SLOW, "the routes")
    for node in nodes:
        page = request(node.proxy, host=host, headers=[BROWSER, ("x-request-id", "r1")])
        assert (page.body.decode(), page.get("x-piko-cause")) == ("\u00dcber 502 r1 {{other}}", "service_unreachable")
        assert request(node.proxy, host="own.example.com", headers=[BROWSER]).body == b"our own words"
    template.write_text("Sorry")
    changed(nodes[0], "reload")
    assert request(nodes[0].proxy, host="nobody.example.com", headers=[BROWSER]).body == b"Sorry"


def test_a_missing_page_is_named(tmp_path, transport):
    done = subprocess.run([BIN / "piko", "server", "check", "--proxy.error-page-file", tmp_path / "no.html"], capture_output=True, text=True)
    assert done.returncode == 1 and "proxy.error_page_file" in done.stderr and "no.html" in done.stderr


@pytest.mark.parametrize("setting", [False, True, None])
def test_a_cookie_for_other_tenants(clusters, real_agent, service, folder, setting):  # noqa: F811
    drops = setting is not False
    flags = [] if setting is None else [f"--proxy.drop-shared-cookies={setting}"]
    cookies = ["own=1; Domain=acme.example.com", "planted=1; Domain=.Example.com", "plain=1"]

    async def serve(stream):
        while True:
            fails = (await http1.read_message(stream)).target == "/fail"
            fields = [("Set-Cookie", cookie) for cookie in cookies]
            await stream.write(response(500, headers=[*fields, ("x-piko-cause", "service_disconnected")]) if fails else response(headers=fields))
    for tenant in ("acme", "beta"):
        folder.write(tenant, f"domains: [{tenant}.example.com]")
    nodes = clusters.start(2, arguments=["--upstream.tenants-dir", folder.path, *flags])
    join_as_acme(real_agent, nodes[0], service(serve))
    wait_until(lambda: request(nodes[1].proxy, host="web.acme.example.com").status == 200, 10 * SLOW, "the route")
    for node in nodes:
        assert request(node.proxy, host="web.acme.example.com.").all("set-cookie") == (cookies[::2] if drops else cookies)
        assert node.wait_log("other tenants share", **{"endpoint-id": "acme/web"})["domain"] == "example.com"
    assert [metric(node, "piko_proxy_shared_cookies_total") for node in nodes] == [1, 2]
    assert request(nodes[0].proxy, target="/fail", host="web.acme.example.com").all("set-cookie") == (cookies[::2] if drops else cookies)


def join_as_acme(real_agent, node, origin):
    real_agent(node.upstream, "http", "web", origin.port, "--connect.tenant-id", "acme", "--connect.token", token(key=KEYS["acme"]))


def test_all_spellings_of_a_host_lead_to_one_place(new_node, real_agent, service, folder):  # noqa: F811
    folder.write("acme", "domains: [Acme.example.com]")
    node = new_node(arguments=["--upstream.tenants-dir", folder.path])
    join_as_acme(real_agent, node, service())
    for host in ("web.acme.example.com", "web.acme.example.com.", "WEB.ACME.Example.COM.:443", "web.acme.example.com:"):
        assert request(node.proxy, host=host).status == 200
        assert request(node.proxy, target=f"http://{host}/", host=host).status == 200
    assert request(node.proxy, target="http://web.acme.example.com./", host="web.acme.example.com").status == 200
    for host in ("web", "127.0.0.1", "127.0.0.1."):
        assert request(node.proxy, host=host).status == 400


@pytest.mark.parametrize("security", ["tls"])
def test_a_servers_name_may_end_with_a_dot(new_node, real_agent, service, endpoint, host):
    node = new_node()
    real_agent(node.upstream, "http", endpoint, service().port, "--connect.tls.server-name", "localhost.")
    assert request(node.proxy, host=host).status == 200


def test_a_visitor_cannot_pose_as_a_replay(node, real_agent, real_forward, service, endpoint, host):
    origin = service(agents.Recorder())
    real_agent(node.upstream, "http", endpoint, origin.port)
    for address in (node.proxy, real_forward(node.proxy, endpoint).address):
        assert request(address, host=host, headers=[("X-Piko-Replay", "1")]).status == 200
        assert not origin.handler.requests[-1].has("x-piko-replay")
        assert request(address, host=host, headers=[("x_piko_replay", "1")]).status == 400
