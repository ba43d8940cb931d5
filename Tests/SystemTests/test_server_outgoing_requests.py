"""How the server reaches CAs, providers and key sets: through a proxy, with a private CA, and past a dead address."""
# ruff: noqa: F811

import socket
import ssl
import tempfile
from pathlib import Path

import pytest

import abilities
from support.acme import DOMAIN, issued, setup  # noqa: F401
from support.acme_ca import Authority
from support.certificates import certificates, make_certificate  # noqa: F401
from support.connect_proxy import NO_ENVIRONMENT, connect_proxy  # noqa: F401
from support.login_site import APP, UNAVAILABLE, logged_in, providers  # noqa: F401
from support.logins import STAFF, Browser, entry, settings, verdict
from support.ports import free_port

pytestmark = pytest.mark.parametrize("transport", ["direct"])
RULE = {"match": "app", "login": STAFF}


def tls(folder, name):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    return context


@pytest.fixture
def system_roots(certificates):
    """A file that the helpers' unprivileged user can read."""
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_bytes((certificates / "authority.pem").read_bytes())
        Path(file.name).chmod(0o644)
        yield file.name


def with_key_set(provider):
    return settings(provider, RULE, proxy={"auth": {"jwks": {"endpoint": f"{provider.issuer}/jwks_uri"}}})


def test_providers_and_key_sets_are_reached_through_a_proxy(new_node, tunnel, providers, connect_proxy, certificates, system_roots):
    provider, proxy = providers(host="other.test", tls=tls(certificates, "other")), connect_proxy(credentials="piko:hidden-word")
    environment = {**NO_ENVIRONMENT, "HTTPS_PROXY": proxy.url("piko:hidden-word"), "SSL_CERT_FILE": system_roots}
    node = new_node(workers=1, config=with_key_set(provider), environment=environment)
    node.expected_errors.append('"request"')
    node.wait_log("a key set was fetched")
    tunnel(node, name="app")
    logged_in(provider, node)
    assert set(proxy.tunnels) == {f"other.test:{provider.server_port}"}


@pytest.mark.parametrize(("scheme", "reason"), [("http", "(HTTPS_PROXY) rejected the credentials"), ("socks5", "HTTPS_PROXY is not valid")])
def test_a_proxy_that_gives_no_connection_is_passed_over(new_node, tunnel, providers, connect_proxy, certificates, system_roots, scheme, reason):
    # Only the resolver reads this spelling as the loopback address, so the proxy applies to it.
    make_certificate(certificates, "short", "DNS:127.1")
    provider, proxy = providers(host="127.1", tls=tls(certificates, "short")), connect_proxy(credentials="piko:another")
    environment = {**NO_ENVIRONMENT, "HTTPS_PROXY": proxy.url("piko:hidden-word").replace("http", scheme), "SSL_CERT_FILE": system_roots}
    node = new_node(workers=1, config=with_key_set(provider), environment=environment)
    node.expected_errors.append('"request"')
    node.wait_log("a key set was fetched")
    tunnel(node, name="app")
    logged_in(provider, node)
    provider.stop()
    assert verdict(Browser(provider, node).follow(f"{APP}/")) == UNAVAILABLE
    assert reason in node.wait_log("a login failed")["err"] and "hidden-word" not in node.log


def test_a_ca_is_reached_through_a_proxy(setup, tmp_path, connect_proxy, certificates, transport):
    setup.ca.close()
    setup.ca, proxy = Authority(tmp_path, "other.test", tls(certificates, "other")), connect_proxy()
    config = setup.config(root_cas=str(certificates / "authority.pem"))
    issued(setup.new_node(workers=1, config=config, environment={**NO_ENVIRONMENT, "HTTPS_PROXY": proxy.url()}), DOMAIN)
    assert set(proxy.tunnels) == {f"other.test:{setup.ca.server.server_port}"}


def test_a_private_ca_counts_only_for_its_provider(new_node, tunnel, providers, certificates):
    provider = providers(tls=tls(certificates, "server"))
    entries = [entry(provider, root_cas=str(certificates / "authority.pem")), entry(provider, "system"),
               entry(provider, "stranger", root_cas=str(certificates / "stranger.pem"))]
    rules = [{"match": name, "login": {**STAFF, "provider": name}} for name in ("system", "stranger")]
    node = new_node(workers=1, config=settings(provider, RULE, *rules, login={"providers": entries}))
    node.expected_errors.append('"request"')
    tunnel(node, name="app")
    logged_in(provider, node)
    for name in ("system", "stranger"):
        assert verdict(Browser(provider, node).follow(f"https://{name}.piko.test/")) == UNAVAILABLE
        assert "root_cas" in node.wait_log("a login failed", provider=name)["err"]


@abilities.IPV6.needed
@pytest.mark.parametrize(("dead", "alive"), [("127.0.0.1", "::1"), ("::1", "127.0.0.1")])
def test_a_dead_address_is_passed_over(new_node, tunnel, providers, dead, alive):
    port = free_port(socket.AF_INET6)
    # A listener with a full queue drops the first packet of every new connection.
    with socket.create_server((dead, port), family=socket.AF_INET6 if ":" in dead else socket.AF_INET, backlog=0):
        provider = providers(host="localhost", address=(alive, port))
        with socket.create_connection((dead, port)):
            node = new_node(workers=1, config=with_key_set(provider))
            node.wait_log("a key set was fetched")
            tunnel(node, name="app")
            logged_in(provider, node)
