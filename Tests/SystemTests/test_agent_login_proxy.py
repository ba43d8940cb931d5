"""In a network without a direct way to the server, each command names a way to set a proxy that it accepts."""
# ruff: noqa: F811

import pytest

import abilities
from support.confinement import LIBC, MS_BIND, with_hosts
from support.connect_proxy import NO_ENVIRONMENT
from support.udp import own_network  # noqa: F401

pytestmark = abilities.NAMESPACES.needed


@pytest.fixture
def start(own_network, program, tmp_path):
    """Starts a command in a network that has only its loopback, and no name server."""
    (tmp_path / "hosts").write_text("192.0.2.1 unreachable.test\n127.0.0.1 refusing.test\n")
    (tmp_path / "nsswitch.conf").write_text("hosts: files\n")

    def use_hosts():
        with_hosts(tmp_path / "hosts")
        assert LIBC.mount(bytes(tmp_path / "nsswitch.conf"), b"/etc/nsswitch.conf", None, MS_BIND, None) == 0

    def make(*words, **variables):
        return program(*words, environment={**NO_ENVIRONMENT, "XDG_CONFIG_HOME": str(tmp_path), **variables}, before_exec=use_hosts)

    return make


@pytest.mark.parametrize("host", ["unreachable.test", "refusing.test", "unknown.test"])
@pytest.mark.parametrize("scheme", ["https", "http"])
def test_login_and_status_name_the_variable(start, scheme, host):
    url = f"{scheme}://{host}"
    for command in start("login", url, "--token", "any"), start("status", PIKO_LOGIN=f"url={url},token=any"):
        assert command.wait() == 1
        said = command.tail()
        assert f"set {scheme.upper()}_PROXY" in said and "connect." not in said, said


def test_a_wrong_variable_gets_advice_that_login_can_follow(start):
    login = start("login", "https://unreachable.test", "--token", "any", HTTPS_PROXY="ftp://proxy.test")
    assert login.wait() == 1
    said = login.tail()
    assert "variable HTTPS_PROXY" in said and "connect." not in said, said


def test_the_agent_names_its_setting(start):
    agent = start("agent", "http", "web", "3000", "--connect.url", "https://unreachable.test")
    assert "connect.proxy_url" in agent.wait_log("connect failed")["hint"]
