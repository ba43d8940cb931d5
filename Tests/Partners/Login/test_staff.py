"""A vendor's member of staff reaches customers' devices with one invite, by ssh and in a browser, until she is revoked."""
# ruff: noqa: F811

import contextlib
import json
import os
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from browser import chromium  # noqa: F401
from peer import agent as agents
from peer.http1 import wait_until
from programs import BIN, SLOW
from provider import glewlwyd, log_in, start  # noqa: F401
from support.acme_ca import key_pem, pem
from support.domain import Laptop, succeeds
from support.joined import DEADLINE, DOMAIN, JoinedCluster
from support.ports import free_port
from support.tokens import bearer

CUSTOMERS = ("acme", "beta", "gamma")


class Vendor(JoinedCluster):
    """A cluster whose certificates also cover the customers' domains."""

    def certificate_flags(self):
        key = ec.generate_private_key(ec.SECP256R1())
        (self.folder / "customers.key").write_bytes(key_pem(key))
        flags = super().certificate_flags()
        for name in CUSTOMERS:
            (self.folder / name).write_bytes(pem(self.ca.sign(f"*.{name}.{DOMAIN}", key.public_key())))
            flags.append(f"--proxy.tls.certs={self.folder}/{name}:{self.folder}/customers.key")
        return flags

    def enable_logins_and_devices(self, issuer):
        for name in ("login", "fleet"):
            (self.folder / f"{name}.key").write_text(succeeds("token", "key"))
        work = {"id": "work", "issuer": issuer, "client_id": "piko", "client_secret": "secret", "scopes": ["openid"], "trust_email": True}
        login = {"host": f"login.{DOMAIN}:{self.port}", "key_files": [f"{self.folder}/login.key"], "providers": [work]}
        applied = self.nodes[0].apply({"login": login, "fleet": {"key_file": [f"{self.folder}/fleet.key"]}})
        assert applied.returncode == 0, applied.stderr

    def add_customer(self, tenant, node, program, page_port, ssh_port):
        """Returns the name of the customer's device, which serves a web page and ssh through that node."""
        succeeds("tenants", "put", tenant, "--domain", f"{tenant}.{DOMAIN}", *node.control)
        (self.folder / f"{tenant}.token").write_text(succeeds("tenants", "token", tenant, "--fleet", "box", *node.control))
        page = {"endpoint_id": "{device}", "addr": str(page_port)}
        ssh = {"endpoint_id": "{device}-ssh", "addr": str(ssh_port), "protocol": "tcp"}
        config = self.folder / f"{tenant}.yaml"
        config.write_text(json.dumps({"listeners": [page, ssh]}))
        identity = ["--enrol.token-file", self.folder / f"{tenant}.token", "--state-dir", self.folder / f"{tenant}.state"]
        agent = program("agent", "start", "--config.path", config, "--connect.tenant-id", tenant, *identity, *node.agent_flags())
        wait_until(lambda: len(agent.logged("^connected")) >= 2, DEADLINE, agent.tail)
        return agent.wait_log("^connected")["endpoint-id"].removesuffix("-ssh")


@pytest.fixture
def vendor(tmp_path_factory):
    with contextlib.closing(Vendor(tmp_path_factory.mktemp("staff"), workers=2)) as cluster:
        cluster.join()
        cluster.join()
        yield cluster


@pytest.fixture
def sshd(start, tmp_path):
    """The port of an sshd that admits the key `user`. `ssh` is the client's configuration."""
    port = free_port()
    for name in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", tmp_path / name], check=True)
    server = [f"ListenAddress 127.0.0.1:{port}", f"HostKey {tmp_path}/host", f"AuthorizedKeysFile {tmp_path}/user.pub"]
    (tmp_path / "sshd").write_text("\n".join([*server, "StrictModes no", "PasswordAuthentication no", "PidFile none\n"]))
    (tmp_path / "known").write_text(f"* {(tmp_path / 'host.pub').read_text()}")
    (tmp_path / "ssh").write_text(f"IdentityFile {tmp_path}/user\nUserKnownHostsFile {tmp_path}/known\nIdentitiesOnly yes\nBatchMode yes\n")
    Path("/run/sshd").mkdir(exist_ok=True)
    start(port, "/usr/sbin/sshd", "-D", "-e", "-f", tmp_path / "sshd")
    return port


def visits(node, *words):
    return json.loads(succeeds("events", *words, "--output", "json", *node.control))


def echoes(browser):
    return browser.execute_async_script("live.onmessage = (event) => arguments[0](event.data); live.send('hi')") == "hi"


@pytest.mark.timeout(600)
def test_staff_from_the_invite_to_the_audit(vendor, glewlwyd, chromium, sshd, service, program, tmp_path):
    """Her ssh enters at the first node and her browser at the second. The device is at the third, where she is also revoked."""
    first, second, third = vendor.nodes
    vendor.enable_logins_and_devices(glewlwyd(f"https://login.{DOMAIN}:{vendor.port}/_piko/callback"))
    page_port = service(agents.demo).port
    places = zip(CUSTOMERS, (third, second, first), strict=True)
    boxes = {tenant: vendor.add_customer(tenant, node, program, page_port, sshd) for tenant, node in places}
    hosts = {tenant: f"{box}.{tenant}.{DOMAIN}" for tenant, box in boxes.items()}
    succeeds("rules", "add", "*/box-*", "--token-or-user", *first.control)
    succeeds("fleet", "name", boxes["acme"], "berlin-1", "--tenant-id", "acme", *first.control)
    invite = first.invite("alice")
    succeeds("users", "change", "alice", "--reach", "acme/*,beta/*", "--email", "alice@example.org", *first.control)
    laptop = Laptop(tmp_path / "alice", program)
    logged_in = laptop.run("login", f"https://{DOMAIN}:{vendor.port}", "--ca", vendor.ca.file, "--token", invite)
    assert logged_in.returncode == 0, logged_in.stderr
    environment = {**os.environ, **laptop.environment}

    def ssh(tenant, command, name=None, flag=""):
        proxy = f"ProxyCommand={BIN}/piko connect {flag} {tenant}/%h --stdio"
        return ["ssh", "-F", tmp_path / "ssh", "-o", proxy, f"{name or boxes[tenant]}-ssh", command]

    def works(command):
        return subprocess.run(command, env=environment, capture_output=True, timeout=DEADLINE, check=False).returncode == 0

    # One invite reaches two customers' devices, and not the third's.
    wait_until(lambda: works(ssh("acme", "true")) and works(ssh("beta", "true")), DEADLINE, first.server.tail)
    assert works(ssh("acme", "true", "berlin-1", "--alias"))
    assert not works(ssh("gamma", "true"))

    # One endpoint admits the backend's token and her browser.
    tokens = {name: succeeds("tenants", "token", name, "--client", "--sub", "backend", *first.control).strip() for name in CUSTOMERS}

    def backend(tenant):
        return second.get(hosts[tenant], headers=bearer(tokens[tenant])).status

    wait_until(lambda: [backend(tenant) for tenant in CUSTOMERS] == [200] * 3, DEADLINE, second.server.tail)
    assert second.get(hosts["acme"]).status == 401
    for tenant, text in (("gamma", "You are logged in as alice@example.org"), ("beta", "a line"), ("acme", "a line")):
        chromium.get(f"https://{hosts[tenant]}:{vendor.port}/")
        log_in(chromium, "alice", text)
    chromium.execute_async_script("""
        window.live = new WebSocket(`wss://${location.host}/ws`);
        live.onopen = () => arguments[0]();
        live.onclose = () => { window.closedAt = Date.now() / 1000; };""")
    assert echoes(chromium)

    page, shell = f"acme/{boxes['acme']}", f"acme/{boxes['acme']}-ssh"
    command = ssh("acme", "echo in; cat")
    with subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session, ThreadPoolExecutor() as pool:
        try:
            assert session.stdout.readline() == b"in\n"
            opened_at = time.time()
            ending = pool.submit(lambda: (session.wait(), time.time()))

            def long_visits():
                rows = visits(third, "alice", "--open")
                return {row["subject"] for row in rows if row["visitor"] == "user alice" and row["seconds"] >= 10}

            wait_until(lambda: long_visits() >= {page, shell} and time.time() - opened_at > 15, 2 * DEADLINE, long_visits, 1, 1)
            assert echoes(chromium) and session.poll() is None

            # One command ends both.
            revoked_at = time.time()
            succeeds("users", "revoke", "alice", *third.control)
            status, ended_at = ending.result(DEADLINE)
        finally:
            session.kill()
    closed_at = wait_until(lambda: chromium.execute_script("return window.closedAt"), DEADLINE, "the WebSocket's end")
    delays = {"ssh": round(ended_at - revoked_at, 2), "WebSocket": round(closed_at - revoked_at, 2)}
    print(f"seconds from the start of piko users revoke: {delays}")
    assert status == 255 and all(0 <= delay < 2 * SLOW for delay in delays.values()), (status, delays)
    assert chromium.execute_async_script("fetch('/echo').then((one) => arguments[0](one.status))") in (401, 403)
    assert not works(ssh("acme", "true")) and not works(ssh("beta", "true"))
    assert backend("acme") == 200

    # A node that her ssh never passed names the session, a minute after its end.
    def ended():
        return {row["subject"]: row for row in visits(second, "alice", "--visits") if row["event"] == "disconnected"}

    wait_until(lambda: ended().keys() >= {page, shell}, 60 + DEADLINE, ended, 2, 2)
    print(succeeds("events", "--visits", "acme/berlin-1", "--output", "table", *second.control))
    visit = ended()[shell]
    assert (visit["visitor"], visit["alias"], visit["node"]) == ("user alice", "acme/berlin-1-ssh", first.id)
    # A worker reports a visit every five seconds.
    assert visit["seconds"] >= ended_at - opened_at - 6
    assert not [row for row in visits(second, "gamma", "--visits") if row["visitor"] != "token backend"]
