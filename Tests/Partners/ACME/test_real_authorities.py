"""Automatic certificates with real CAs and a real resolver, and at full size. script/check acme runs this in namespaces of its own."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import re
import socket
import ssl
import subprocess
import threading
import time
import urllib.request
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from clusters import Balancer, get, wait_all_active
from peer.http1 import wait_until
from programs import DIES_WITH_US, SLOW, certificate_folder, metric
from support.acme import failure, issued, listed, setup  # noqa: F401
from support.acme_ca import DAY
from support.fleets import CLUSTER_KEY
from support.reload import changed, command, configure

DOMAIN = "piko.example.org"
SERVER = "127.0.0.3"
ZONE = f"""$ORIGIN example.org.
@ 60 SOA ns hostmaster 1 60 60 60 0
@ 60 NS ns
ns 60 A 127.0.0.1
piko 60 A {SERVER}
*.piko 60 A {SERVER}
_acme-challenge.piko 60 NS piko
www 60 A {SERVER}
elsewhere 60 A 127.0.0.9
"""
UNBOUND = """server:
  interface: 127.0.0.1
  username: ""
  chroot: ""
  directory: "{folder}"
  pidfile: ""
  use-syslog: no
  do-ip6: no
  do-not-query-localhost: no
  use-caps-for-id: yes
  module-config: "iterator"
  local-zone: "." refuse
  local-zone: "example.org." transparent
  local-zone: "test." redirect
  local-data: "test. A 127.0.0.1"
auth-zone:
  name: "example.org."
  zonefile: "zone"
  for-downstream: no
"""
CADDY = """{{
 admin off
 skip_install_trust
 local_certs
 auto_https disable_redirects
 default_bind 127.0.0.1
 storage file_system {folder}/caddy
}}
localhost:14001 {{
 tls {own}/cert {own}/key
 acme_server
}}
"""
ACME2CERTIFIER = """[DEFAULT]
debug: False
[CAhandler]
handler_module: acme2certifier.cahandlers.openssl_ca_handler
issuing_ca_key: {own}/key
issuing_ca_cert: {own}/cert
issuing_ca_crl: {folder}/crl.pem
cert_save_path: {folder}
cert_validity_days: 45
ca_cert_chain_list: []
[DBhandler]
dbfile: {folder}/a2c.db
[Challenge]
dns_server_list: ["127.0.0.1"]
[Renewalinfo]
renewalthreshold_pctg: {threshold}
"""
SERVE = """from wsgiref.simple_server import make_server
from acme2certifier.share.acme2certifier_wsgi import application
make_server("127.0.0.1", 14002, application).serve_forever()"""

pytestmark = pytest.mark.timeout(900)


@contextlib.contextmanager
def running(folder, port, *words, **environment):
    """Runs a partner, and yields the path of its log once it listens."""
    log = folder / f"{port}.log"
    with log.open("wb") as output:
        process = subprocess.Popen([*DIES_WITH_US, *words], cwd=folder, stdout=output, stderr=output, env=os.environ | environment)

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    try:
        wait_until(listens, 60 * SLOW, log.read_text, 0.1)
        yield log
    finally:
        process.kill()
        process.wait()
        print(log.read_text()[-2000:])


@pytest.fixture(scope="module", autouse=True)
def resolver(tmp_path_factory):
    assert not subprocess.check_output(["ip", "-o", "link", "show", "up"]), "run this with script/check acme"
    folder = tmp_path_factory.mktemp("dns")
    for name, text in {"zone": ZONE, "unbound.conf": UNBOUND.format(folder=folder), "resolv.conf": "nameserver 127.0.0.1\n"}.items():
        (folder / name).write_text(text)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf"], check=True)
    with running(folder, 53, "unbound", "-d", "-c", "unbound.conf"):
        yield


@contextlib.contextmanager
def pebble(folder, http=80, tls=443):
    """Pebble rejects three nonces in ten. Yields a context that trusts its root, and its log."""
    own = certificate_folder().name
    addresses = '"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000"'
    files = f'"certificate": "{own}/cert", "privateKey": "{own}/key"'
    (folder / "pebble.json").write_text(f'{{"pebble": {{{addresses}, {files}, "httpPort": {http}, "tlsPort": {tls}}}}}')
    words = ["pebble", "-strict", "-config", "pebble.json", "-dnsserver", "127.0.0.1:53"]
    with running(folder, 15000, *words, PEBBLE_VA_NOSLEEP="1", PEBBLE_WFE_NONCEREJECT="30", PEBBLE_AUTHZREUSE="0") as log:
        root = urllib.request.urlopen("https://localhost:15000/roots/0", context=ssl.create_default_context(cafile=f"{own}/cert")).read()
        yield ssl.create_default_context(cadata=root.decode()), log


def config(folder, directory="https://localhost:14000/dir", redirect=f"{SERVER}:80", proxy=None, **acme):
    acme |= {"accept_terms": True, "directory": directory, "root_cas": f"{certificate_folder().name}/cert", "email": "ops@example.org"}
    ports = [{"bind_addr": redirect, "route": "redirect"}] if redirect else []
    proxy = {"public_url": f"https://*.{DOMAIN}"} if proxy is None else proxy
    proxy = {"tls": {"client": {"insecure_skip_verify": True}}, **proxy}  # the clusters here forward nothing
    return yaml.safe_dump({"acme": {"storage": str(folder / "acme"), **acme}, "proxy": {"ports": ports, **proxy}})


def public_node(new_node, text):
    return new_node(config=text, host=SERVER, ports=(443, 0, 0))


def served(context, name, address=(SERVER, 443)):
    with socket.create_connection(address, 30) as plain, context.wrap_socket(plain, server_hostname=name) as client:
        return x509.load_der_x509_certificate(client.getpeercert(True))


@pytest.mark.parametrize("challenge", ["http-01", "tls-alpn-01"])
def test_pebble_issues_before_the_first_visitor_gives_up(tmp_path, new_node, real_agent, service, challenge):
    with pebble(tmp_path) as (context, log):
        node = public_node(new_node, config(tmp_path, redirect=f"{SERVER}:80" if challenge == "http-01" else None))
        issued(node, DOMAIN)
        real_agent(node.upstream, "http", "app", service().port)
        started = time.monotonic()
        assert urllib.request.urlopen(f"https://app.{DOMAIN}/", context=context).status == 200
        print(f"\nthe first visitor waited {time.monotonic() - started:.1f} s")
        assert not node.logged("cannot get a certificate") and metric(node, "piko_acme_challenges_total") >= 2
        assert ("validate w/ HTTP" in log.read_text()) == (challenge == "http-01")


def test_pebble_issues_for_a_host_that_only_redirects(tmp_path, new_node):
    route = {"host": "www.example.org", "endpoint_id": "web", "redirect": "https://example.org"}
    with pebble(tmp_path) as (context, _):
        node = public_node(new_node, config(tmp_path, proxy={"routes": [route]}))
        issued(node, route["host"])
        with contextlib.closing(http.client.HTTPSConnection(route["host"], context=context)) as client:
            client.request("GET", "/a?b")
            assert client.getresponse().getheader("Location") == "https://example.org/a?b"


def test_pebble_issues_a_wildcard_behind_unbound(tmp_path, new_node):
    with pebble(tmp_path) as (context, _):
        node = public_node(new_node, config(tmp_path, dns={"bind_addr": f"{SERVER}:53"}))
        for name in f"*.{DOMAIN}", DOMAIN:
            issued(node, name)
        assert served(context, f"anything.{DOMAIN}") and not node.logged("cannot get a certificate")
        assert metric(node, "piko_acme_challenges_total") == 0
        assert re.search(rf"^\*\.{DOMAIN} +valid", command(node, "certificates", "--retry")[1], re.M)
        changed(node, "upgrade")

        def dig(*words):
            return subprocess.run(["dig", f"@{SERVER}", *words], capture_output=True, text=True).stdout

        wait_until(lambda: "SOA" in dig("+noall", "+answer", f"_acme-challenge.{DOMAIN}", "SOA"), 30, node.tail, 0.2)
        assert dig("+tcp", "+short", f"_acme-challenge.{DOMAIN}", "NS") == f"{DOMAIN}.\n"
        assert re.search(r"NOERROR.*flags: qr aa.*ANSWER: 0, AUTHORITY: 1.*EDNS", dig(f"_ACME-challenge.{DOMAIN}", "CAA"), re.S)
        assert "REFUSED" in dig("example.org", "A") and "BADVERS" in dig("+edns=1", "+noednsneg", f"_acme-challenge.{DOMAIN}")


def test_pebble_explains_wrong_records_and_closed_ports(tmp_path, new_node):
    with pebble(tmp_path):
        node = public_node(new_node, config(tmp_path, proxy={}, names=["missing.example.org", "elsewhere.example.org"]))
        failure(node, "missing.example.org", "AAAA record")
        for port in 80, 443:
            failure(node, "elsewhere.example.org", f"port {port}")


def test_a_full_disk_causes_no_order(tmp_path, new_node):
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k,mode=700", "tmpfs", disk], check=True)
    with pebble(tmp_path) as (context, log):
        node = public_node(new_node, config(disk))
        node.expected_errors.append("cannot write to acme.storage")
        issued(node, DOMAIN)
        before = served(context, DOMAIN)
        with contextlib.suppress(OSError):
            (disk / "filler").write_bytes(bytes(1 << 20))
        configure(node, config(disk, names=[f"new.{DOMAIN}"]))
        changed(node, "reload")
        failure(node, f"new.{DOMAIN}", "No space left on device")
        assert served(context, DOMAIN) == before and log.read_text().count("Added order") == 1
        (disk / "filler").unlink()
        issued(node, f"new.{DOMAIN}")
    subprocess.run(["umount", "--lazy", disk], check=True)


def test_a_hung_storage_does_not_stop_the_server(tmp_path, new_node):
    with pebble(tmp_path) as (context, _):
        node = public_node(new_node, config(tmp_path))
        issued(node, DOMAIN)
        # After the order, the server asks the CA when to renew. It then stores the time of its next check.
        record = next(tmp_path.glob(f"acme/ca/*/state/{DOMAIN}.json"))
        wait_until(lambda: json.loads(record.read_text())["check_at"] > time.time(), 60 * SLOW, node.tail, 0.1)
        # A FUSE mount whose program never answers.
        with open("/dev/fuse", "r+b", buffering=0) as device:
            options = f"fd={device.fileno()},rootmode=40000,user_id=0,group_id=0"
            subprocess.run(["mount", "-ic", "-t", "fuse", "-o", options, "hung", tmp_path / "acme"], pass_fds=[device.fileno()], check=True)
            wait_until(lambda: node.logged("has a problem", problem="certificate"), 60 * SLOW, node.tail)
            assert "acme.storage does not respond" in node.log and served(context, DOMAIN)
        subprocess.run(["umount", "-cl", tmp_path / "acme"], check=True)
        node.wait_log("a problem of this node is over", 60)


@pytest.mark.parametrize("redirect", [f"{SERVER}:80", None])
def test_caddy_issues(tmp_path, new_node, redirect):
    (tmp_path / "Caddyfile").write_text(CADDY.format(folder=tmp_path, own=certificate_folder().name))
    with running(tmp_path, 14001, "caddy", "run", HOME=str(tmp_path), XDG_CONFIG_HOME=str(tmp_path), XDG_DATA_HOME=str(tmp_path)):
        node = public_node(new_node, config(tmp_path, "https://localhost:14001/acme/local/directory", redirect))
        issued(node, DOMAIN)
        assert served(ssl.create_default_context(cafile=tmp_path / "caddy/pki/authorities/local/root.crt"), DOMAIN)


def test_acme2certifier_sets_the_time_to_renew(tmp_path, new_node):
    own = certificate_folder().name
    (tmp_path / "a2c.cfg").write_text(ACME2CERTIFIER.format(folder=tmp_path, own=own, threshold=10))
    python = Path(os.environ["ACME2CERTIFIER"]) / "bin/python"
    with running(tmp_path, 14002, python, "-c", SERVE, ACME_SRV_CONFIGFILE=str(tmp_path / "a2c.cfg")) as log:
        node = public_node(new_node, config(tmp_path, "http://127.0.0.1:14002/directory"))
        issued(node, DOMAIN)
        assert served(ssl.create_default_context(cafile=f"{own}/cert"), DOMAIN)
        record = next(tmp_path.glob(f"acme/ca/*/state/{DOMAIN}.json"))
        wait_until(lambda: yaml.safe_load(record.read_text())["renew_at"], 60 * SLOW, node.tail, 0.1)
        path = re.search(r'GET (/acme/renewal-info/\S+) HTTP/1.1" 200', log.read_text())[1]
        window = yaml.safe_load(urllib.request.urlopen(f"http://127.0.0.1:14002{path}").read())["suggestedWindow"]
        assert window["start"][:10] <= listed(node)[DOMAIN]["next_attempt"][:10] <= window["end"][:10], window


class WatchedBalancer(Balancer):
    """A balancer that lists its open connections."""

    def __init__(self, peers, targets):
        self.open = set()
        super().__init__(peers, targets)

    async def _serve(self, reader, writer):
        self.open.add(writer)
        try:
            await super()._serve(reader, writer)
        finally:
            self.open.remove(writer)


@pytest.mark.parametrize("storage", ["records", "folder"])
def test_three_nodes_order_200_domains_once_while_one_is_killed(tmp_path, clusters, peers, storage):
    def settings(host, proxy):
        (tmp_path / host).mkdir(0o700, exist_ok=True)
        text = config(tmp_path, redirect=f"{host}:80", proxy=proxy, **({"storage": ""} if storage == "records" else {}))
        return f"{text}server: {{state_dir: {tmp_path / host}}}\n"

    names = [f"shop.customer{number}.test" for number in range(200)]
    routes = {"routes": [{"host": name, "endpoint_id": "shop"} for name in names]}
    redirects = [(f"127.0.0.{number}", 80) for number in (11, 12, 13)]
    balancer = WatchedBalancer(peers, redirects)
    with pebble(tmp_path, http=balancer.address[1]) as (context, log):
        nodes = []
        for host, _ in redirects:
            nodes.append(clusters.node(join=nodes[:1], config=settings(host, {}), arguments=CLUSTER_KEY))
        wait_all_active(nodes)
        started = time.monotonic()
        for node, (host, _) in zip(nodes, redirects, strict=True):
            configure(node, settings(host, routes))
            changed(node, "reload")
        wait_until(lambda: len(nodes[0].logged("certificate issued")) >= 15, 120 * SLOW, nodes[0].tail)
        # The balancer first stops using the node, as after a failed health check. Otherwise the CA's requests would die with it.
        balancer.targets = redirects[1:]
        earlier = balancer.open.copy()
        wait_until(lambda: not earlier & balancer.open, 30 * SLOW, "the end of the CA's open requests")
        nodes[0].kill()
        for node in nodes[1:]:
            wait_until(lambda node=node: metric(node, "piko_acme_certificates", state="valid") == 200, 600 * SLOW, node.tail, 1)
        orders, certificates = log.read_text().count("Added order"), log.read_text().count("Issued certificate serial")
        print(f"\n{orders} orders, {certificates} certificates in {time.monotonic() - started:.0f} s")
        # An order is lost only if its node dies before the CA's answer has told it the order's URL.
        assert certificates == 200 and orders <= 200 + 4
        assert log.read_text().count("accounts in memory") == 1 and (tmp_path / "acme").exists() == (storage == "folder")
        assert all(served(context, name, nodes[1].proxy) == served(context, name, nodes[2].proxy) for name in names)

        for number in range(10_000 if storage == "folder" else 200):
            with pytest.raises(ssl.SSLError, match="UNRECOGNIZED_NAME"):
                served(context, f"stranger{number}.customer{number % 200}.test", nodes[1 + number % 2].proxy)
        assert log.read_text().count("Added order") == orders
    balancer.close()


def slow_turns(node):
    """How many turns of the workers' loops took longer than 10 ms."""
    loops = json.loads(get(node, "/debug/loops").body)["loops"]
    return sum(sum(loop["turn_counts"][loop["turn_bounds_seconds"].index(0.01) + 1 :]) for loop in loops)


def test_5000_certificates_and_renewals_under_load(setup):  # noqa: F811
    for number in range(5000):
        setup.ca.store(setup.storage, f"shop.customer{number}.test")
    busy = [f"busy.renewed{number}.test" for number in range(20)]
    serials = {name: {setup.ca.store(setup.storage, name, time.time() - 80 * DAY).serial_number} for name in busy}
    text = setup.config({}, names=busy)
    setup.ca.validates.clear()
    # A system's OpenSSL settings may make its clients offer P-384, which alone takes 5 ms of each handshake.
    setup.context.set_ecdh_curve("prime256v1")
    started = time.monotonic()
    node = setup.new_node(config=text, workers=2)
    node.expected_errors.append("account.json")  # the stored certificates have no account
    assert setup.serial(node, "shop.customer4999.test")
    start_time = time.monotonic() - started

    # Turns are measured by the clock, so the workers should not wait for a processor.
    for pid in node.workers():
        with contextlib.suppress(PermissionError):
            os.sched_setscheduler(pid, os.SCHED_FIFO, os.sched_param(1))
    slow_before = slow_turns(node)
    is_over = threading.Event()

    def visit():
        count = 0
        while not is_over.is_set():
            for name in busy:
                serials[name].add(setup.serial(node, name))
            count += len(busy)
        return count

    with concurrent.futures.ThreadPoolExecutor() as pool:
        visitor = pool.submit(visit)
        try:
            setup.ca.validates.set()
            for name in busy:
                issued(node, name)
            wait_until(lambda: visitor.done() or all(len(serials[name]) >= 2 for name in busy), 30 * SLOW, lambda: str(serials))
        finally:
            is_over.set()
    stalls = slow_turns(node) - slow_before
    for number in range(visitor.result()):
        assert setup.serial(node, busy[number % len(busy)])
    noise = slow_turns(node) - slow_before - stalls
    print(f"\nstart: {start_time:.2f} s; {visitor.result()} handshakes; turns over 10 ms: {stalls} with 20 renewals, {noise} without")
    # If renewals stalled workers, there would be 40 more such turns. A busy machine causes some too.
    assert stalls <= noise + 2
    assert start_time < 5 * SLOW and not any(None in found for found in serials.values())
