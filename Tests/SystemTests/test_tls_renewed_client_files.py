"""After a failed handshake, our clients read their certificate, key and roots again."""

# ruff: noqa: F811

import contextlib
import shutil

import pytest

from peer import agent as agents
from peer.http1 import request, wait_until
from programs import SLOW, address_of
from support.certificates import certificates, port_tls  # noqa: F401
from support.forward import echoes
from support.library import start, url  # noqa: F401


@pytest.fixture
def transport():
    return "direct"


@pytest.fixture
def install(certificates, tmp_path):
    """Begins with an expired certificate, and returns a function that replaces files."""
    def install(**files):
        for name, source in files.items():
            shutil.copy(certificates / source, tmp_path / name)

    install(cert="expired.pem", key="expired.key", roots="authority.pem")
    return install


def flags(prefix, folder):
    return [f"--{prefix}.cert", folder / "cert", f"--{prefix}.key", folder / "key", f"--{prefix}.root-cas", folder / "roots"]


def test_agent_and_forward(new_node, certificates, install, tmp_path, real_agent, program, service, endpoint):
    node = new_node(arguments=port_tls(certificates, "proxy", "upstream", client_cas=certificates / "authority.pem"))
    files = flags("connect.tls", tmp_path)
    forward = program("forward", "127.0.0.1:0", endpoint, "--connect.url", url(node.proxy, "https"), *files)
    forward.address = address_of(forward.wait_log("listening")["addr"])
    agent = real_agent(url(node.upstream, "https"), "tcp", endpoint, service(agents.echo).port, *files, wait=False)
    agent.wait_log("connect failed")

    # With half of the new pair, the agent goes on showing the old one.
    install(cert="client.pem")
    mark = agent.mark()
    wait_until(lambda: len(agent.logged("connect failed", mark)) >= 2, 30 * SLOW, agent.tail)
    assert not any("required" in line["err"] for line in agent.logged("connect failed"))

    def works():
        with contextlib.suppress(OSError, EOFError):
            return echoes(forward, b"hello")

    install(key="client.key")
    agent.wait_log("^connected$")
    wait_until(works, 20 * SLOW, forward.tail)


def test_roots(new_node, certificates, install, tmp_path, real_agent, start, endpoint):
    node = new_node(arguments=port_tls(certificates, "upstream"))
    install(roots="stranger.pem")
    upstream, roots = url(node.upstream, "https"), tmp_path / "roots"
    library = start("serve", upstream, root_cas=roots)
    library.wait_log("^refused$")
    agent = real_agent(upstream, "http", endpoint, 1, wait=False, environment={"SSL_CERT_FILE": str(roots)})
    agent.wait_log("connect failed")
    install(roots="authority.pem")
    for client in agent, library:
        client.wait_log("^connected$")


def test_a_listeners_files(new_node, certificates, install, tmp_path, real_agent, endpoint, host):
    """The node's admin port plays the service."""
    node = new_node(arguments=port_tls(certificates, "admin", client_cas=certificates / "authority.pem"))
    real_agent(node.upstream, "http", endpoint, url(node.admin, "https"), *flags("tls", tmp_path))
    assert request(node.proxy, target="/health", host=host).status == 502
    install(cert="client.pem", key="client.key")
    wait_until(lambda: request(node.proxy, target="/health", host=host).status == 200, 20 * SLOW)
