"""Tunnels that have been up for months work like new ones. docs/dev/lifetimes.md lists what ages."""

# ruff: noqa: F811

import contextlib
import itertools
import json
import os
import ssl
from types import SimpleNamespace
from urllib.parse import urlsplit

import pytest

from everything.visits import NamedAddress
from peer import agent as agents
from peer import http2
from peer.http1 import Connection, wait_until
from programs import SLOW, address_of, metric
from support import logins, udp
from support.domain import succeeds
from support.fast_clock import DAY, HOUR, clock  # noqa: F401
from support.joined import DOMAIN, joined  # noqa: F401
from support.login_site import provider  # noqa: F401
from support.ports import free_port
from support.tcp_ports import echoes
from support.udp import echo  # noqa: F401

DEADLINE = 60 * SLOW
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME. This process has the real time, so `Site` checks the dates itself.
IGNORE_DATES = 0x200000
HOSTS = [DOMAIN, *(f"{name}.{DOMAIN}" for name in ("login", "forward", "ada-direct", "ada-mux", "ada-staff"))]
STAFF_PAGE = f"https://ada-staff.{DOMAIN}/"


@contextlib.contextmanager
def counted(node, name):
    before = metric(node, name)
    yield
    wait_until(lambda: metric(node, name) > before, DEADLINE, name)


class SecureBrowser(logins.Browser):
    """Visits the nodes in turn, with each URL's host as its server name."""

    def __init__(self, provider, cluster):
        self.entrance = SimpleNamespace()
        super().__init__(provider, self.entrance)
        self.context, self.members = cluster.context, itertools.cycle(cluster.nodes)

    def ask(self, url):
        self.entrance.proxy = NamedAddress(next(self.members).address, self.context, urlsplit(url).hostname)
        return super().ask(url)


class Site:
    """Two TLS nodes. The agents connect to `home`, and `piko connect` to `other`."""

    def __init__(self, clock, joined, program, provider):
        self.clock, self.program, self.provider = clock, program, provider
        settings = {"login": {"host": f"login.{DOMAIN}", "keys": [logins.KEY], "providers": [logins.entry(provider)]}}
        self.cluster = joined(2, config=settings, acme=True, workers=2)
        self.cluster.context.verify_flags |= IGNORE_DATES
        self.home, self.other = self.cluster.nodes
        self.invite = self.home.invite("ada", "--expires", "0")
        assert self.home.apply({"endpoints": [{"match": "ada-staff", "login": logins.STAFF}]}).returncode == 0
        self.wait_for_certificate(self.home, DOMAIN)

    def start_agent(self, invite, *words):
        agent = self.program("agent", *words, *self.home.agent_flags(invite), "--io-backend", "epoll")
        agent.wait_log("^connected", 60)
        return agent

    def start_connect(self, *words):
        flags = ["--connect.url", f"https://{self.other.host}:{self.cluster.port}", "--connect.token", self.invite.split("~")[1]]
        flags += ["--connect.tls.server-name", f"forward.{DOMAIN}", "--connect.tls.root-cas", self.cluster.ca.file]
        return address_of(self.program("connect", *words, "127.0.0.1:0", *flags, "--io-backend", "epoll").wait_log("listening")["addr"])

    def start_clients(self, web, tcp, datagrams):
        listeners = [
            {"endpoint_id": "ada-direct", "addr": web},
            {"endpoint_id": "ada-staff", "addr": web},
            {"endpoint_id": "ada-tcp", "protocol": "tcp", "addr": tcp},
            {"endpoint_id": "ada-zero", "protocol": "tls", "addr": tcp, "zero_copy": True},
            {"endpoint_id": "ada-udp", "protocol": "udp", "addr": datagrams},
        ]
        file = self.cluster.folder / "agent.yaml"
        file.write_text(json.dumps({"listeners": listeners}))
        self.agents = [
            self.start_agent(self.invite, "start", "--config.path", file, "--connect.transport", "direct"),
            self.start_agent(self.invite, "http", "ada-mux", web, "--connect.transport", "mux"),
        ]
        self.wait_for_certificate(self.other, f"forward.{DOMAIN}")
        self.tcp_address = self.start_connect("ada-tcp")
        self.udp_address = self.start_connect("--udp", "ada-udp")

    def connections_made(self):
        return [len(agent.logged("^connected")) for agent in self.agents]

    def wait_for_certificate(self, node, host):
        def is_valid():
            with contextlib.suppress(ssl.SSLError), node.connect(host) as client:
                return ssl.cert_time_to_seconds(client.socket.getpeercert()["notAfter"]) > self.clock.time()

        wait_until(is_valid, 2 * DEADLINE, f"a valid certificate for {host} at {node.host}", 0.2)

    def repeat_until_counted(self, name, visit):
        """Every visit must succeed. The first ones may use the session, while the agent opens a data connection."""
        before = metric(self.home, name)

        def is_counted():
            assert visit()
            return metric(self.home, name) > before

        wait_until(is_counted, DEADLINE, name, 0.2)

    def post(self, node, name):
        body = os.urandom(50_000)
        return node.get(name, "/echo", method="POST", body=body).body == body

    def pass_through(self):
        """Whether a ClientHello comes back from the echo service."""
        hello = ssl.MemoryBIO()
        with pytest.raises(ssl.SSLWantReadError):
            self.cluster.context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=f"ada-zero.{DOMAIN}").do_handshake()
        with Connection(self.home.address, DEADLINE) as client:
            return echoes(client, hello.read()) and echoes(client, os.urandom(50_000))

    def check_http2(self, node):
        context, host = ssl.create_default_context(cafile=self.cluster.ca.file), f"ada-direct.{DOMAIN}"
        context.verify_flags |= IGNORE_DATES
        context.set_alpn_protocols(["h2"])
        with counted(node, "piko_http2_streams_total"), http2.Peer(node.address, tls=context, name=host, timeout=DEADLINE) as client:
            assert client.request(http2.head(host, "/echo", "POST"), b"hello").body == b"hello"

    def log_in(self):
        browser = SecureBrowser(self.provider, self.cluster)
        assert browser.ask(STAFF_PAGE).status == 302
        assert logins.verdict(browser.follow(STAFF_PAGE)) == logins.OK
        return browser

    def check_everything(self):
        self.cluster.settle()
        for node in self.cluster.nodes:
            for host in HOSTS:
                self.wait_for_certificate(node, host)
        served = f"cluster/nodes/{self.home.id}"
        wait_until(lambda: self.other.status(served).get("endpoints") == self.home.status(served)["endpoints"], DEADLINE, "all routes")
        assert self.post(self.home, "ada-mux")
        with counted(self.other, "piko_upstreams_remote_requests_total"):
            assert self.post(self.other, "ada-mux")
        assert "ada-mux" not in {line["endpoint-id"] for line in self.home.server.logged("^request$", transport="direct")}
        self.repeat_until_counted("piko_direct_streams_total", lambda: self.post(self.home, "ada-direct"))
        self.repeat_until_counted("piko_zero_copy_streams_total", self.pass_through)
        for node in self.cluster.nodes:
            self.check_http2(node)
        with Connection(self.tcp_address, DEADLINE) as client:
            assert echoes(client)
        udp.Client(self.udp_address[1]).wait()
        self.browser = self.log_in()

    @contextlib.contextmanager
    def ageing(self):
        """After the time that passes inside, the same tunnels serve. A visitor's login and a guest's invite have expired."""
        guest = self.start_agent(self.home.invite("guest", "--expires", "2h"), "tcp", "guest", free_port())
        connections = self.connections_made()
        old_browser = self.browser
        with counted(self.home, "piko_upstreams_expired_total"):
            yield
        self.check_everything()
        assert self.connections_made() == connections
        assert old_browser.ask(STAFF_PAGE).status == 302
        assert "guest" not in self.home.status(f"cluster/nodes/{self.home.id}")["endpoints"]
        guest.stop()

    def upgrade(self, node):
        succeeds("server", "upgrade", *node.control)
        self.check_everything()


@pytest.fixture
def site(clock, provider, service, echo, joined, program):
    made = Site(clock, joined, program, provider)
    made.start_clients(service(agents.demo).port, service(agents.echo).port, echo.port)
    made.check_everything()
    return made


@pytest.mark.timeout(600)
def test_a_quiet_day(site, clock):
    """Such long steps are cheap, but the nodes must find each other again after each."""
    with site.ageing():
        clock.run(DAY + 2 * HOUR, step=HOUR)


@pytest.mark.soak
@pytest.mark.timeout(1_200)
def test_400_days(site, clock):
    """An upgrade replaces a node's TLS tunnels, so that of their node comes last."""
    with site.ageing():
        # Gossip forgets a node after a minute of silence.
        clock.run(2 * DAY, step=50)
    site.upgrade(site.other)
    for days in (98, 300):
        with site.ageing():
            clock.jump(days * DAY)
        site.upgrade(site.other)
    site.upgrade(site.home)
