"""`piko server --domain piko.localhost`. script/test-docs runs it on its default ports, and `script/check service` without root."""

import shlex
import ssl

import pytest
import yaml
from cryptography import x509

from peer.http1 import Connection
from support.domain import DEADLINE, Laptop, own_certificate
from support.ports import free_port
from support.python_client import PythonLaptop

DOMAIN = ["--domain", "piko.localhost"]


@pytest.fixture
def laptop(tmp_path, program):
    (tmp_path / "ada's home").mkdir()
    return Laptop(tmp_path / "ada's home", program)


def settings(laptop, *flags):
    done = laptop.run("server", "check", *flags)
    assert done.returncode == 0, done.stderr
    return yaml.safe_load(done.stdout)


def test_it_listens_on_loopback_and_a_check_creates_nothing(laptop):
    found = settings(laptop, *DOMAIN)
    ports = [found["proxy"], found["upstream"], found["admin"], found["cluster"]["gossip"]]
    assert [port["bind_addr"] for port in ports] == [f"127.0.0.1:{number}" for number in (8443, 8443, 8002, 8003)]
    assert not list(laptop.home.iterdir())


def test_other_servers_keep_their_defaults(laptop):
    for flags in own_certificate(), ["--acme.accept-terms"]:
        assert settings(laptop, *DOMAIN, *flags)["proxy"]["bind_addr"] == ":443"
    for domain in "localhost", "pikolocalhost", "piko.localhost.example.com":
        assert "needs certificates" in laptop.run("server", "check", "--domain", domain).stderr


def test_an_invite_works_as_printed_and_after_a_restart(laptop, tmp_path_factory):
    port = free_port()
    control = ["--server.control-socket", tmp_path_factory.mktemp("local") / "s"]
    flags = [*DOMAIN, *control, "--proxy.bind-addr", f"127.0.0.1:{port}", "--server.workers", 1, "--grace-period", "1s"]
    flags += ["--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0"]
    # Nothing listens there. A company's proxy could not reach this machine either.
    proxy = {"HTTPS_PROXY": f"http://127.0.0.1:{free_port()}", "NO_PROXY": "", "no_proxy": ""}
    laptop.environment |= proxy
    server = laptop.start("server", *flags)
    server.wait_log("server ready")
    _, *login = shlex.split(laptop.run("users", "invite", "ada", *control).stdout)
    assert "as ada" in PythonLaptop(laptop.home, **proxy).succeeds(*login)
    assert "as ada" in laptop.run(*login).stdout
    assert "this node only" in laptop.run("server", "invite-node", *control).stderr
    assert server.stop() == 0

    laptop.start("server", *flags).wait_log("server ready")
    for change in "reload", "upgrade":
        assert laptop.run("server", change, *control).returncode == 0
    (laptop.home / "page.txt").write_text("Hello")
    laptop.share("http", "ada-web", laptop.home / "page.txt")
    assert "ada-web" in laptop.run("status").stdout
    context = ssl.create_default_context(cafile=login[login.index("--ca") + 1])
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with Connection(("127.0.0.1", port), DEADLINE) as visitor:
        visitor.socket = context.wrap_socket(visitor.socket, server_hostname="ada-web.piko.localhost")
        assert visitor.request(host="ada-web.piko.localhost").body == b"Hello"
        extension = x509.load_der_x509_certificate(visitor.socket.getpeercert(True)).extensions.get_extension_for_class
    assert [name.value for name in extension(x509.SubjectAlternativeName).value] == ["piko.localhost", "*.piko.localhost"]
    assert not extension(x509.BasicConstraints).value.ca
