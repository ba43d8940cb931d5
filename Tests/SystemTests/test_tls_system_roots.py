"""Without root_cas, a client trusts the system's hashed folder and its bundle. It parses the bundle only when it needs it."""

# ruff: noqa: F811

import shutil

import pytest

from peer.http1 import request
from support.certificates import certificates, make_authority, port_tls, run_openssl  # noqa: F401
from support.library import url


@pytest.fixture
def transport():
    return "mux"


@pytest.fixture
def backend():
    return "epoll"


@pytest.fixture
def system(certificates, tmp_path):
    """Returns the variables of a system that has these CAs. None: it has no such folder or file."""
    def make(folder, bundle, form=()):
        if folder:
            (tmp_path / "hashed").mkdir()
            shutil.copy(certificates / f"{folder}.pem", tmp_path / "hashed")
            run_openssl(tmp_path, "rehash", "hashed")
        if bundle:
            run_openssl(tmp_path, "x509", "-in", certificates / f"{bundle}.pem", "-out", "bundle", *form)
        return {"SSL_CERT_DIR": str(tmp_path / "hashed"), "SSL_CERT_FILE": str(tmp_path / "bundle")}
    return make


@pytest.mark.parametrize(("folder", "bundle", "form"), [
    ("authority", None, []), ("authority", "stranger", []), (None, "authority", []), ("stranger", "authority", []),
    (None, "authority", ["-addtrust", "serverAuth"])])
def test_either_place_is_enough(new_node, certificates, system, real_agent, endpoint, folder, bundle, form):
    node = new_node(workers=1, arguments=port_tls(certificates, "upstream"))
    real_agent(url(node.upstream, "https"), "http", endpoint, 1, environment=system(folder, bundle, form))


@pytest.mark.parametrize(("shown", "folder", "bundle", "form", "reason"), [
    ("server", None, None, [], "issued by"), ("server", "stranger", "stranger", [], "issued by"),
    ("server", None, "authority", ["-addreject", "serverAuth"], "rejected"),
    ("server", "authority", "authority", ["-addreject", "serverAuth"], "rejected"),
    ("other", "authority", "authority", [], "is not for"), ("expired", "authority", "authority", [], "expired")])
def test_other_servers_are_refused(new_node, certificates, system, real_agent, endpoint, shown, folder, bundle, form, reason):
    node = new_node(workers=1, arguments=port_tls(certificates, "upstream", name=shown))
    agent = real_agent(url(node.upstream, "https"), "http", endpoint, 1, wait=False, environment=system(folder, bundle, form))
    assert reason in agent.wait_log("connect failed")["err"]


@pytest.mark.parametrize(("stale", "is_trusted"), [("hashed/authority.pem", True), ("bundle", False)])
def test_the_bundle_decides_between_two_cas_of_one_name(new_node, certificates, system, real_agent, endpoint, tmp_path, stale, is_trusted):
    environment = system("authority", "authority")
    make_authority(tmp_path, "authority")
    shutil.copy(tmp_path / "authority.pem", tmp_path / stale)
    node = new_node(workers=1, arguments=port_tls(certificates, "upstream"))
    agent = real_agent(url(node.upstream, "https"), "http", endpoint, 1, wait=False, environment=environment)
    assert (agent.wait_log("^connected|connect failed")["msg"] != "connect failed") == is_trusted


def test_the_bundle_is_read_at_the_start(new_node, certificates, system, real_agent, endpoint, host, tmp_path):
    """The node's admin port plays a service, which the agent first meets when the file is gone."""
    node = new_node(workers=1, arguments=port_tls(certificates, "admin"))
    real_agent(node.upstream, "http", endpoint, url(node.admin, "https"), environment=system(None, "authority"))
    (tmp_path / "bundle").unlink()
    assert request(node.proxy, target="/health", host=host).status == 200
