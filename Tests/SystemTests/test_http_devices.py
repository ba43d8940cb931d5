"""Web servers in firmware: they expect the usual spelling of headers, redirect to their own address, and write sloppy responses."""

import pytest

from peer import agent as agents
from peer import http1, http2
from support import python_client

cluster = python_client.cluster
laptop = python_client.laptop
ada = python_client.ada
piko = python_client.piko

OK = b"HTTP/1.1 200 OK\r\n"
FOUND = b"HTTP/1.1 302 Found\r\n"
END = b"Content-Length: 5\r\n\r\nhello"
SLOPPY = [b"Cache-Control : no-cache\r\n", b"Cache-Control: no-cache\r\nno colon\r\n", b": a\r\nA B: c\r\nCache-Control\t: no-cache\r\n"]
FRAMING = [b"Content-Length : 6\r\n", b"Transfer-Encoding : chunked\r\n", b"Content-Length 6\r\n", b"HTTP/1.1 404 Not Found\r\n"]
# It reaches a service on loopback, but is no loopback address.
OWN_ADDRESS = "0.0.0.0"


class Device(agents.Recorder):
    """Answers with `lines` before its body, and keeps its connections."""

    def __init__(self):
        super().__init__(lambda _: self.interim + self.status + self.lines + END)
        self.interim = self.lines = b""
        self.status = OK


@pytest.fixture
def device(service):
    device = Device()
    device.port = service(device).port
    return device


def check_redirects(device, get, public_host):
    own = f"{OWN_ADDRESS}:{device.port}"
    for name, sent, seen in [
        ("Location", f"http://{own}/login?a", f"//{public_host}/login?a"),
        ("Location", f"http://{OWN_ADDRESS}:0{device.port}", f"//{public_host}"),
        ("Refresh", f"0; URL='http://{own}/'", f"0; URL='//{public_host}/'"),
        ("Location", f"http://{OWN_ADDRESS}:1/", None),
        ("Location", f"http://localhost:{device.port}/callback", None),
        ("Location", f"https://login.example.org/?next=http://{own}/", None),
    ]:
        device.lines = f"{name}: {sent}\r\n".encode()
        assert get().get(name) == (seen or sent)


def check_loops(device, ask):
    """`ask` sends a request for /a?b."""
    own = f"http://{OWN_ADDRESS}:{device.port}"
    device.status, device.lines = FOUND, f"Location: {own}/a?b\r\n".encode()
    answer = ask("GET")
    assert answer.status == 502 and "--host-header rewrite" in answer.get("x-piko-hint")
    assert ask("POST").status == 302
    may_change = [f"Location: {own}/a?b\r\n{field}" for field in ("Set-Cookie: a=b", "Retry-After: 1")]
    for lines in *may_change, f"Location: {own}/a", "Location: /a?b":
        device.lines = f"{lines}\r\n".encode()
        assert ask("GET").status == 302
    device.status, device.lines = OK, f"Location: {own}/a?b\r\n".encode()
    assert ask("GET").status == 200


def check_sloppy_lines(device, get):
    for device.lines in SLOPPY:
        answer = get()
        assert (answer.status, answer.get("Cache-Control"), answer.body) == (200, "no-cache", b"hello")
    for device.lines in FRAMING:
        assert get().status == 502


def test_only_http2_visitors_get_the_usual_spelling(node, real_agent, device, endpoint, host):
    real_agent(node.upstream, "http", endpoint, device.port)
    names = ["Authorization", "Cookie", "SOAPAction", "Sec-WebSocket-Protocol", "X-Csrf-Token", "X-1a-B2c", "X-A_b", "If-Modified-Since", "Z"]
    with http2.Peer(node.proxy) as visitor:
        assert visitor.request(http2.head(host, fields=[(name.lower(), "1") for name in names])).status == 200
    assert {(name, "1") for name in names} <= set(device.requests[-1].headers)
    own_spelling = [("authorization", "1"), ("X-CSRF-token", "1"), ("soapaction", "1")]
    assert http1.request(node.proxy, host=host, headers=own_spelling).status == 200
    assert set(own_spelling) <= set(device.requests[-1].headers)


@pytest.mark.parametrize("flags", [[], ["--host-header", "rewrite"], ["--host-header", "camera.lan"]])
def test_redirects_to_the_listeners_address_lead_to_the_public_host(node, real_agent, device, endpoint, host, flags):
    real_agent(node.upstream, "http", endpoint, f"{OWN_ADDRESS}:{device.port}", *flags)
    check_redirects(device, lambda: http1.request(node.proxy, host=host), host)


@pytest.mark.parametrize("name", ["localhost", "127.0.0.1"])
def test_redirects_to_loopback_stay(node, real_agent, device, endpoint, host, name):
    real_agent(node.upstream, "http", endpoint, f"{name}:{device.port}")
    callback = f"http://{name}:{device.port}/callback"
    device.lines = f"Location: {callback}\r\n".encode()
    assert http1.request(node.proxy, host=host).get("Location") == callback


@pytest.mark.parametrize("address", [OWN_ADDRESS, "127.0.0.1"])
def test_a_cookie_for_the_listeners_address_gets_the_public_host(node, real_agent, device, endpoint, host, address):
    real_agent(node.upstream, "http", endpoint, f"{address}:{device.port}")
    device.lines = f"Set-Cookie: a=b; Domain={address}; Path=/\r\nSet-Cookie: c=d; Domain=other.test\r\n".encode()
    assert http1.request(node.proxy, host=host).all("Set-Cookie") == [f"a=b; Domain={host}; Path=/", "c=d; Domain=other.test"]


def test_a_cookie_that_covers_the_public_host_stays(node, real_agent, device, endpoint):
    real_agent(node.upstream, "http", endpoint, f"localhost:{device.port}")
    device.lines = b"Set-Cookie: a=b; Domain=localhost\r\n"
    assert http1.request(node.proxy, host=f"{endpoint}.localhost").get("Set-Cookie") == "a=b; Domain=localhost"


def test_a_redirect_that_would_loop_gets_502(node, real_agent, device, endpoint, host):
    agent = real_agent(node.upstream, "http", endpoint, f"{OWN_ADDRESS}:{device.port}")
    agent.expected_errors.append("request")
    check_loops(device, lambda method: http1.request(node.proxy, method, "/a?b", host=host))
    assert "--host-header rewrite" in agent.wait_log("response refused")["err"]


def test_a_service_that_insists_on_https_gets_502(node, real_agent, device, endpoint, host):
    agent = real_agent(node.upstream, "http", endpoint, f"http://127.0.0.1:{device.port}/app", "--host-header", "camera.lan")
    agent.expected_errors.append("request")
    device.status, device.lines = FOUND, b"Location: https://camera.lan/app/a\r\n"
    assert http1.request(node.proxy, target="/a", host=host).get("Location") == f"https://{host}/a"
    answer = http1.request(node.proxy, target="/a", headers=[("X-Forwarded-Proto", "https")], host=host)
    assert answer.status == 502 and "https://" in answer.get("x-piko-hint")
    # This service would send a direct client to the same URL too.
    device.lines = b"Location: http://camera.lan/app/a\r\n"
    assert http1.request(node.proxy, target="/a", host=host).get("Location") == f"//{host}/a"


def test_sloppy_lines_pass_and_end_their_connection(node, real_agent, device, endpoint, host):
    agent = real_agent(node.upstream, "http", endpoint, device.port)
    agent.expected_errors.append("request")

    def get(**options):
        return http1.request(node.proxy, host=host, **options)

    def new_connections():
        get()
        before = device.connections
        assert [get().status for _ in range(3)] == [200] * 3
        return device.connections - before

    assert new_connections() == 0
    for device.lines in SLOPPY:
        assert new_connections() == 3
    device.interim, device.lines = b"HTTP/1.1 103 Early Hints\r\nLink : a\r\n\r\n", b""
    assert new_connections() == 3
    device.interim = b""
    check_sloppy_lines(device, get)
    assert get(headers=[("Cache-Control ", "no-cache")]).status == 400


def test_the_python_client_does_the_same(piko, cluster, device):
    with piko.share(f"{OWN_ADDRESS}:{device.port}", "ada-cam") as share:
        host = share.url.split("/")[2].partition(":")[0]
        check_redirects(device, lambda: cluster.nodes[0].get(host), host)
        check_sloppy_lines(device, lambda: cluster.nodes[0].get(host))
        device.lines = f"Set-Cookie: a=b; Domain={OWN_ADDRESS}; Path=/\r\n".encode()
        assert cluster.nodes[0].get(host).get("Set-Cookie") == "a=b; Path=/"
        check_loops(device, lambda method: cluster.nodes[0].get(host, "/a?b", method=method))
