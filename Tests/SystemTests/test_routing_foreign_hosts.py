"""On a server with a domain, a host outside it reaches only the endpoint of its route or claim."""

import ssl
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest

from peer import http2
from peer.http1 import request, wait_until
from support.domain import DEADLINE, Site, certificate, succeeds


@pytest.fixture
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    one = Site(tmp_path_factory.mktemp("site"), "--proxy.routes", "routed.example.com=shop")
    yield one
    one.stop()


def test_a_foreign_host_needs_a_route_or_a_claim(site: Site, program: Any, service: Any) -> None:
    def share(user: str, token: str, *flags: str) -> Any:
        agent = program(
            "agent", "http", user, f"127.0.0.1:{service().port}", "--connect.url", site.url, "--connect.tls.root-cas", certificate() / "cert",
            "--connect.token", token.partition("~")[0], *flags)
        agent.wait_log("^connected")
        return agent

    def status(host: str, *headers: tuple[str, str]) -> int:
        return int(request(site.address, host=host, headers=list(headers), timeout=DEADLINE).status)

    share("shop", succeeds("token", "create", "--key-file", site.state / "agents.key").strip())
    owner = share("ada", site.invite("ada", "--host", "shop.example.com"), "--host", "shop.example.com")
    wait_until(lambda: status("shop.example.com") == 200, DEADLINE)
    assert owner.stop() == 0
    succeeds("server", "release", "--host", "shop.example.com", *site.control)
    wait_until(lambda: status("shop.example.com") == 404, DEADLINE)

    named = ("x-piko-endpoint", "shop")
    for host in "shop.example.com", "SHOP.example.com.:443", "shop.notlocalhost", "shop.localhost.example.com", "shop.gone.localhost":
        for headers in [], [named], [("x-piko-endpoint", "")], [("x-piko-forward", "true")]:
            assert status(host, *headers) == 404, (host, headers)
    assert [status(host) for host in ("shop.localhost", "Shop.LOCALHOST.:443", "routed.example.com")] == [200] * 3
    assert [status(host, named) for host in ("127.0.0.1", "gateway", "forward.localhost")] == [200] * 3
    tls = ssl.create_default_context(cafile=certificate() / "cert")
    tls.set_alpn_protocols(["h2"])
    # The name localhost would select the agents' side of the port.
    by_address = SimpleNamespace(wrap_socket=lambda plain, **_: tls.wrap_socket(plain, server_hostname="127.0.0.1"))
    with http2.Peer(("127.0.0.1", site.port), tls=by_address) as peer:
        assert [peer.request(http2.head(host)).status for host in ("shop.example.com", "shop.localhost")] == [404, 200]
