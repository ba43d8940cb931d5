"""Real clients and services through TCP ports, SNI and a shared port. script/check ports installs them."""

import contextlib
import json
import os
import pwd
import select
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from clusters import Balancer, wait_all_active
from peer import agent as agents
from peer import http1
from peer.hello import UNRECOGNIZED_NAME, client_hello
from peer.http1 import wait_until
from peer.secure import SecureAddress
from programs import BIN, SLOW, Program, become
from support.certificates import certificates, client_context, make_authority, make_certificate, port_tls, secure_request  # noqa: F401
from support.ports import free_port
from support.postgres_owners import DROPPED, WAYS, Site
from support.reload import changed, configure
from support.tcp_ports import AGENT_KEY, CLIENT_KEY, answer_to, connect, echoes, entry, ports
from support.tokens import bearer, token


def accepts(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def folder():
    """Readable by the services' own users. It holds a certificate for the names `db` and `localhost`."""
    with tempfile.TemporaryDirectory(prefix="piko-ports-") as name:
        path = Path(name)
        make_authority(path, "authority")
        make_certificate(path, "service", "DNS:db,DNS:localhost")
        path.chmod(0o755)
        yield path


@pytest.fixture
def daemon():
    """A factory: a service that listens on the port."""
    started = []

    def start(port, *command, **options):
        started.append(one := Program(command, **options))
        wait_until(lambda: accepts(port), 30 * SLOW, one.tail)
    yield start
    for one in started:
        one.stop()


class Gateway:
    """Two nodes. Clients use `front`, and agents connect to `back`."""

    def __init__(self, clusters, real_agent, *entries):
        self.entries, self.real_agent = entries, real_agent
        self.back = clusters.node(workers=2)
        self.front = clusters.node(join=[self.back], workers=2, config=self.config())
        self.front.expected_errors.append('"connection"')
        wait_all_active([self.back, self.front])

    def config(self, *more):
        # Every single label is an endpoint's full name, so clients need no DNS.
        return ports(*self.entries, *more, proxy={"public_url": "https://*"})

    def expose(self, kind, name, port):
        self.real_agent(self.back.upstream, kind, name, port)

    def disturb(self, check):
        """Reloads and upgrades both nodes, and calls `check` around each step."""
        check()
        configure(self.front, self.config(entry(free_port(), route="redirect")))
        for node, change in ((self.front, "reload"), (self.back, "reload"), (self.front, "upgrade"), (self.back, "upgrade")):
            changed(node, change)
            check()


class Session:
    """A client that answers each line with a line."""

    def __init__(self, stack, *command):
        self.process = stack.enter_context(subprocess.Popen([*map(str, command)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
        stack.callback(self.process.kill)

    def say(self, line):
        self.process.stdin.write(f"{line}\n".encode())

    def hear(self):
        assert select.select([self.process.stdout], [], [], 20 * SLOW)[0], f"{self.process.args} is silent"
        return self.process.stdout.readline().decode().strip()

    def ask(self, line):
        self.say(line)
        return self.hear()


def succeeds(*command):
    return subprocess.run([*map(str, command)], stdin=subprocess.DEVNULL, capture_output=True, timeout=30 * SLOW).returncode == 0


def test_psql(clusters, real_agent, daemon, folder):
    tools, user = max(Path("/usr/lib/postgresql").glob("*/bin")), pwd.getpwnam("postgres").pw_uid
    own, fixed, terminated, by_name = (free_port() for _ in range(4))
    (folder / "data").mkdir()
    for name in ("data", "service.key"):
        os.chown(folder / name, user, -1)
    subprocess.run([tools / "initdb", "-A", "trust", "--no-sync", folder / "data"], user=user, cwd=folder, check=True, capture_output=True)
    daemon(own, tools / "postgres", "-D", folder / "data", "-h", "127.0.0.1", "-p", own, "-k", folder / "data", "-c", "ssl=on",
           "-c", f"ssl_cert_file={folder}/service.pem", "-c", f"ssl_key_file={folder}/service.key", before_exec=lambda: become(user))
    tls = {"cert": f"{folder}/service.pem", "key": f"{folder}/service.key"}
    gateway = Gateway(clusters, real_agent, entry(fixed, endpoint_id="db"), entry(terminated, endpoint_id="db", tls=tls), entry(by_name, route="sni"))
    gateway.expose("tls", "db", own)

    def psql(port, mode):
        return ["psql", "-XAt", f"host=db hostaddr=127.0.0.1 port={port} user=postgres sslmode={mode} sslrootcert={folder}/authority.pem"]
    wait_until(lambda: succeeds(*psql(by_name, "verify-full"), "-c", "select 1"), 20 * SLOW)
    assert not succeeds(*psql(by_name, "disable"), "-c", "select 1")
    with contextlib.ExitStack() as stack:
        ways = [(fixed, "disable"), (fixed, "verify-full"), (terminated, "verify-full"), (by_name, "verify-full")]
        sessions = [Session(stack, *psql(*way)) for way in ways]
        question = "select ssl, pid from pg_stat_ssl where pid = pg_backend_pid();"
        first = [session.ask(question) for session in sessions]
        assert [answer[:2] for answer in first] == ["f|", "t|", "f|", "t|"]

        def check():
            assert [session.ask(question) for session in sessions] == first
            assert all(succeeds(*psql(*way), "-c", "select 1") for way in ways)
        gateway.disturb(check)

    def is_sleeping():
        question = "select count(*) from pg_stat_activity where wait_event = 'PgSleep'"
        return subprocess.check_output([*psql(fixed, "disable"), "-c", question], text=True).strip() == "1"
    # psql sends the cancel request without TLS. test_ctrl_c_in_psql has the ports that can't tell its endpoint.
    for way in ways[:3]:
        with subprocess.Popen([*psql(*way), "-c", "select pg_sleep(600)"], stderr=subprocess.PIPE, text=True) as client:
            try:
                wait_until(is_sleeping, 20 * SLOW, "the statement", every=0.2)
                client.send_signal(signal.SIGINT)
                assert "canceling statement due to user request" in client.communicate(timeout=20 * SLOW)[1]
            finally:
                client.kill()


def start_databases(daemon, folder):
    """Returns the port of each owner's database. PostgreSQL logs every cancel request that is not its own."""
    tools, user = max(Path("/usr/lib/postgresql").glob("*/bin")), pwd.getpwnam("postgres").pw_uid
    os.chown(folder / "service.key", user, -1)
    ports = {}
    for owner in "ada", "bob":
        data = folder / owner
        data.mkdir()
        shutil.chown(data, user)
        subprocess.run([tools / "initdb", "-A", "trust", "--no-sync", data], user=user, cwd=folder, check=True, capture_output=True)
        ports[owner] = port = free_port()
        settings = ["ssl=on", f"ssl_cert_file={folder}/service.pem", f"ssl_key_file={folder}/service.key"]
        settings += ["logging_collector=on", "log_filename=log"]
        flags = [word for setting in settings for word in ("-c", setting)]
        daemon(port, tools / "postgres", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", data, *flags, before_exec=lambda: become(user))
    return ports


def test_ctrl_c_in_psql(clusters, real_agent, peers, daemon, folder, certificates):  # noqa: F811
    ports = start_databases(daemon, folder)
    site = Site(clusters, real_agent, certificates)
    for owner, port in ports.items():
        site.expose(owner, "db", port)
    near, far = site.nodes

    def psql(owner, address):
        client = f"sslcert={certificates}/client.pem sslkey={certificates}/client.key"
        return ["psql", "-XAt", f"host=db.{owner}.test hostaddr={address[0]} port={address[1]} user=postgres sslmode=require {client}"]

    def count(condition):
        question = f"select count(*) from pg_stat_activity where {condition}"
        return int(subprocess.check_output([*psql("ada", ("127.0.0.1", ports["ada"])), "-c", question]))

    @contextlib.contextmanager
    def interrupted(way, cancel_node):
        """Connects at `near` through a balancer, which sends the next connection to `cancel_node`."""
        balancer = Balancer(peers, [near.ways[way]])
        wait_until(lambda: succeeds(*psql("ada", balancer.address), "-c", "select 1"), 20 * SLOW)
        command = [*psql("ada", balancer.address), "-c", "select pg_sleep(600)"]
        with contextlib.closing(balancer), subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as client:
            try:
                wait_until(lambda: count("wait_event = 'PgSleep'"), 20 * SLOW, "the statement", every=0.2)
                balancer.targets = [cancel_node.ways[way]]
                client.send_signal(signal.SIGINT)
                yield client
            finally:
                client.kill()

    for way in WAYS:
        for node in near, far:
            with interrupted(way, node) as client:
                assert "canceling statement due to user request" in client.communicate(timeout=20 * SLOW)[1], (way, node.id)

    with contextlib.ExitStack() as stack:
        other = Session(stack, *psql("bob", far.ways["sni"]))
        assert other.ask("select 1;") == "1"
        with interrupted("sni", far):
            far.wait_log(DROPPED, reason="its address has PostgreSQL connections to several owners on this port")
            assert count("wait_event = 'PgSleep'") == 1

    def saw_a_foreign_key():
        return "in cancel request did not match" in (folder / "bob/log/log").read_text()

    assert not saw_a_foreign_key()
    answer_to(ports["bob"], struct.pack("!IIII", 16, 80877102, 1, 1))
    wait_until(saw_a_foreign_key, 20 * SLOW, "the control: the database logs such a request")


def test_redis(clusters, real_agent, daemon, folder):
    own, fixed = free_port(), free_port()
    daemon(own, "redis-server", "--bind", "127.0.0.1", "--port", own, "--save", "", "--dir", folder)
    gateway = Gateway(clusters, real_agent, entry(fixed, endpoint_id="redis"))
    gateway.expose("tcp", "redis", own)
    wait_until(lambda: succeeds("redis-cli", "-p", fixed, "ping"), 20 * SLOW)
    with contextlib.ExitStack() as stack:
        session = Session(stack, "redis-cli", "-p", fixed)
        # redis-cli would reconnect silently, but with another ID.
        first = session.ask("client id")

        def check():
            assert first.isdigit() and session.ask("client id") == first
        gateway.disturb(check)


def test_ssh_and_scp(clusters, real_agent, daemon, folder):
    own, fixed = free_port(), free_port()
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True)
    Path("/run/sshd").mkdir(exist_ok=True)
    (folder / "sshd").write_text(f"ListenAddress 127.0.0.1:{own}\nHostKey {folder}/host\nAuthorizedKeysFile {folder}/user.pub\nStrictModes no\n"
                                 "PasswordAuthentication no\nPidFile none\nSubsystem sftp internal-sftp\n")
    daemon(own, "/usr/sbin/sshd", "-D", "-e", "-f", folder / "sshd")
    gateway = Gateway(clusters, real_agent, entry(fixed, endpoint_id="ssh"))
    gateway.expose("tcp", "ssh", own)
    (folder / "known").write_text(f"service {(folder / 'host.pub').read_text()}")
    (folder / "ssh").write_text(
        f"Host by-port\nHostName 127.0.0.1\nPort {fixed}\n"
        f"Host by-command\nProxyCommand {BIN}/piko forward --stdio ssh --connect.url {gateway.front.proxy_url}\n"
        f"Host *\nIdentityFile {folder}/user\nIdentitiesOnly yes\nUserKnownHostsFile {folder}/known\nHostKeyAlias service\nBatchMode yes\n")
    hosts, data = ("by-port", "by-command"), os.urandom(16 << 20)
    (folder / "original").write_bytes(data)
    wait_until(lambda: succeeds("ssh", "-F", folder / "ssh", hosts[0], "true"), 20 * SLOW)
    with contextlib.ExitStack() as stack:
        shells = [Session(stack, "ssh", "-F", folder / "ssh", host, "cat") for host in hosts]
        # The rate limit keeps the copies running during the changes.
        copies = [Session(stack, "scp", "-F", folder / "ssh", "-l", int(8_000 / SLOW), folder / "original", f"{host}:{folder}/{host}")
                  for host in hosts]
        wait_until(lambda: all((folder / host).exists() for host in hosts), 20 * SLOW)

        def check():
            assert [shell.ask("hello") for shell in shells] == ["hello"] * 2
        gateway.disturb(check)
        assert [copy.process.poll() for copy in copies] == [None] * 2, "the copies ended before the changes did"
        for host, copy in zip(hosts, copies, strict=True):
            assert copy.process.wait(60 * SLOW) == 0 and (folder / host).read_bytes() == data
            assert succeeds("scp", "-F", folder / "ssh", f"{host}:{folder}/{host}", folder / "back") and (folder / "back").read_bytes() == data


def test_mosquitto_over_tls(clusters, real_agent, daemon, folder):
    own, by_name = free_port(), free_port()
    (folder / "broker").write_text(f"user root\nallow_anonymous true\nlistener {own} 127.0.0.1\n"
                                   f"certfile {folder}/service.pem\nkeyfile {folder}/service.key\n")
    daemon(own, "/usr/sbin/mosquitto", "-c", folder / "broker")
    gateway = Gateway(clusters, real_agent, entry(by_name, route="sni"))
    gateway.expose("tls", "localhost", own)
    flags = ["-h", "localhost", "-p", by_name, "--cafile", folder / "authority.pem", "-t", "news"]
    wait_until(lambda: succeeds("mosquitto_pub", *flags, "-r", "-m", "subscribed"), 20 * SLOW)
    with contextlib.ExitStack() as stack:
        subscriber = Session(stack, "mosquitto_sub", *flags)
        # After a silent reconnect it would get this retained message again.
        assert subscriber.hear() == "subscribed"

        def check():
            assert succeeds("mosquitto_pub", *flags, "-m", "hello") and subscriber.hear() == "hello"
        gateway.disturb(check)


def test_sni_chooses_as_haproxy_does(new_node, real_agent, service, daemon, folder):
    ours, theirs = free_port(), free_port()
    node = new_node(config=ports(entry(ours, route="sni"), proxy={"public_url": "https://*.example.com", "access_log": {"disable": True}}))
    rules = backends = ""
    for name in ("a", "b"):
        async def named(stream, name=name):
            await stream.read()
            await stream.write(name.encode())
            await stream.finish()
        real_agent(node.upstream, "tls", name, port := service(named).port, "--access-log.disable")
        rules += f" use_backend {name} if {{ req.ssl_sni -i {name}.example.com }}\n"
        backends += f"backend {name}\n server {name} 127.0.0.1:{port}\n"
    (folder / "haproxy").write_text(
        f"defaults\n mode tcp\n timeout connect 5s\n timeout client 20s\n timeout server 20s\nfrontend sni\n bind 127.0.0.1:{theirs}\n"
        f" tcp-request inspect-delay 3s\n tcp-request content accept if {{ req.ssl_hello_type 1 }}\n{rules}{backends}")
    daemon(theirs, "/usr/sbin/haproxy", "-db", "-f", folder / "haproxy")
    wait_until(lambda: answer_to(ours, client_hello("b.example.com")) == b"b", 10 * SLOW)

    def choice(client):
        with client, contextlib.suppress(ConnectionError):
            return client.socket.recv(7).removeprefix(UNRECOGNIZED_NAME)
        return b""
    for name, expected in (("a.example.com", b"a"), ("B.Example.com", b"b"), ("a.example.org", b""), (None, b"")):
        hello = client_hello(name)
        for cut in range(1, len(hello)):
            clients = [connect(ours), connect(theirs)]
            for part in (hello[:cut], hello[cut:]):
                for client in clients:
                    client.send(part)
                # Lets both read the first part alone.
                time.sleep(0.002)
            assert [choice(client) for client in clients] == [expected] * 2, (name, cut)


def test_everybody_on_one_tls_port(new_node, real_agent, real_forward, peers, service, certificates, folder):  # noqa: F811
    port, authority = free_port(), certificates / "authority.pem"
    tenant = {"id": "acme", "auth": {"hmac_secret_key": AGENT_KEY}}
    node = new_node(ports=(port, port, 0), arguments=port_tls(certificates, "proxy"), config=json.dumps({
        "upstream": {"host": "localhost", "tenants": [
            {**tenant, "public": True, "domains": ["example.com"]}, {**tenant, "id": "private", "proxy_auth": {"hmac_secret_key": CLIENT_KEY}}]}}))
    for_agents, for_clients = SecureAddress(("localhost", port), authority), SecureAddress(("127.0.0.1", port), authority)
    as_agent = [("x-piko-tenant-id", "acme"), *bearer(token(AGENT_KEY))]
    for transport in ("mux", "direct"):
        real_agent(for_agents, "http", transport, service(agents.Recorder(body=f"by {transport}".encode())).port,
                   "--connect.transport", transport, "--connect.token", token(AGENT_KEY), "--connect.tenant-id", "acme")
    original = peers.call(agents.PublicAgent(for_agents, "original", agents.Recorder(body=b"by original"), as_agent).start())
    wait_until(lambda: original.sessions, 10 * SLOW)
    for name in ("mux", "direct", "original"):
        page = subprocess.run(
            [shutil.which("chromium"), "--headless", "--no-sandbox", "--disable-gpu", "--ignore-certificate-errors", f"--user-data-dir={folder}/browser",
             "--no-proxy-server", "--host-resolver-rules=MAP *.example.com 127.0.0.1, MAP * ~NOTFOUND", "--dump-dom", f"https://{name}.example.com:{port}/"],
            capture_output=True, text=True, timeout=90 * SLOW)
        assert f"by {name}" in page.stdout, page.stderr
    peers.call(original.stop())

    private = ["--connect.tenant-id", "private", "--connect.token"]
    real_agent(for_agents, "tcp", "echo", service(agents.echo).port, *private, token(AGENT_KEY))
    with http1.Connection(real_forward(for_clients, "echo", *private, token(CLIENT_KEY)).address) as client:
        assert echoes(client)
    for name, target, key in (("localhost", "/piko/v1/upstream/echo", CLIENT_KEY), ("echo.example.com", "/", AGENT_KEY)):
        headers = [("x-piko-tenant-id", "private"), *bearer(token(key))]
        assert secure_request(node.proxy, client_context(certificates), host_name=name, host=name, target=target, headers=headers).status == 401
