"""Certificate files that expire: which one a visitor gets, and how a renewal reaches all nodes."""

# ruff: noqa: F811
import os
import re
import ssl
import subprocess

from cryptography import x509

from peer.http1 import wait_until
from programs import BIN, ROOT
from support.acme import DOMAIN as ACME_DOMAIN
from support.acme import issued, setup  # noqa: F401
from support.certificates import SecureConnection, make_authority, make_certificate, port_tls
from support.domain import piko
from support.joined import DEADLINE, DOMAIN, JoinedCluster, joined  # noqa: F401


def shown(address, host):
    """The common name of the certificate that a visitor gets."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with SecureConnection(address, context, host, DEADLINE) as client:
        return x509.load_der_x509_certificate(client.socket.getpeercert(True)).subject.rfc4514_string().removeprefix("CN=")


def test_a_valid_file_beats_an_expired_one(new_node, tmp_path):
    make_authority(tmp_path, "authority")
    make_certificate(tmp_path, "old", "DNS:same.test,DNS:old.wild.test,DNS:*.wild.test", days=-1)
    make_certificate(tmp_path, "new", "DNS:same.test,DNS:*.wild.test")
    make_certificate(tmp_path, "exact", "DNS:same.test,DNS:exact.wild.test")
    make_certificate(tmp_path, "lone", "DNS:lone.test,DNS:*.lone.test", days=-1)
    more = ",".join(f"{tmp_path}/{name}.pem:{tmp_path}/{name}.key" for name in ("new", "exact", "lone"))
    node = new_node(arguments=port_tls(tmp_path, "proxy", name="old", certs=more))
    expected = {
        "same.test": "new",
        "old.wild.test": "new",
        "any.wild.test": "new",
        "exact.wild.test": "exact",
        "lone.test": "lone",
        "any.lone.test": "lone",
        "unknown.test": "old",
    }
    assert {host: shown(node.proxy, host) for host in expected} == expected


def test_an_automatic_wildcard_beats_only_an_expired_file(setup, tmp_path):
    make_authority(tmp_path, "authority")
    make_certificate(tmp_path, "old", f"DNS:old.{ACME_DOMAIN}", days=-1)
    make_certificate(tmp_path, "own", f"DNS:own.{ACME_DOMAIN}")
    files = {"cert": f"{tmp_path}/old.pem", "key": f"{tmp_path}/old.key", "certs": [f"{tmp_path}/own.pem:{tmp_path}/own.key"]}
    setup.ca.targets["dns-01"] = ["the hook's name server"]
    setup.ca.passes = lambda *_: True
    node = setup.node(setup.config({"public_url": f"https://*.{ACME_DOMAIN}", "tls": files}, dns={"hook": "/bin/true"}))
    issued(node, f"*.{ACME_DOMAIN}")
    wait_until(lambda: shown(node.proxy, f"old.{ACME_DOMAIN}") != "old", DEADLINE, node.tail)
    assert setup.serial(node, f"old.{ACME_DOMAIN}") is not None
    assert shown(node.proxy, f"own.{ACME_DOMAIN}") == "own"


def run_the_manuals_hook(node, folder, name):
    """Installs NAME.pem and NAME.key as site.pem and site.key. Returns the hook's status and output."""
    lineage = folder / name / "piko.example.com"
    lineage.mkdir(parents=True)
    (lineage / "fullchain.pem").symlink_to(folder / f"{name}.pem")
    (lineage / "privkey.pem").symlink_to(folder / f"{name}.key")
    hook = re.search(r"#!/bin/sh -e\n(.*?)```", (ROOT / "docs/debian.md").read_text(), re.S)[1]
    for documented, here in {
        "-o root -g piko": "",
        "/etc/piko": str(folder),
        "/var/lib/piko": str(node.state),
        "piko server apply": f"{BIN}/piko server apply --server.control-socket {node.control[1]}",
    }.items():
        hook = hook.replace(documented, here)
    environment = {**os.environ, "RENEWED_LINEAGE": str(lineage)}
    done = subprocess.run(["sh", "-ec", hook], env=environment, capture_output=True, text=True, timeout=2 * DEADLINE)
    return done.returncode, done.stdout + done.stderr


def test_the_manuals_hook_renews_a_shared_certificate(joined, tmp_path, monkeypatch):
    make_authority(tmp_path, "authority")
    for name, days in ("site", 1), ("old", -1), ("own", -1), ("new", 90):
        make_certificate(tmp_path, name, f"DNS:{DOMAIN},DNS:*.{DOMAIN}", days=days)
    monkeypatch.setattr(JoinedCluster, "certificate_flags", lambda _: port_tls(tmp_path, "proxy", name="site"))
    cluster = joined(1)
    first = cluster.nodes[0]
    assert run_the_manuals_hook(first, tmp_path, "old") == (0, "")
    wait_until(lambda: shown(first.address, DOMAIN) == "old", DEADLINE, first.server.tail)
    second = cluster.join()

    def warnings(node):
        return " ".join(str(row) for row in node.status("problems")["problems"] if "has expired" in str(row))

    wait_until(lambda: "piko server apply" in warnings(second), DEADLINE, lambda: warnings(second))
    assert "shared copy" in piko("server", "diagnose", "--server.state-dir", second.state).stdout
    third = cluster.join(*port_tls(tmp_path, "proxy", name="own"))
    for node in first, third:
        assert "replace the file" in warnings(node)

    _, output = run_the_manuals_hook(first, tmp_path, "new")
    for line in f"{first.id}: applied", f"{second.id}: applied", f"{third.id}: this node's own proxy.tls.cert":
        assert line in output
    wait_until(lambda: [shown(node.address, DOMAIN) for node in cluster.nodes] == ["new", "new", "own"], DEADLINE, second.server.tail)
    assert warnings(second) == ""
