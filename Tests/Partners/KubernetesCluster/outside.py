"""What surrounds a public cluster: a CA, a load balancer's address, disks, a proxy that ends TLS, and users' machines."""

import contextlib
import functools
import json
import os
import secrets
import subprocess
from pathlib import Path

from cluster import NODE, PUBLIC, certificate, run, start, wait_until
from workloads import DOMAIN, Client, apply, secret

DIRECTORY = f"https://{NODE}:14000/dir"
ROOTS = "roots.pem"


@functools.cache
def prepare():
    """Starts Pebble and the users' service. ROOTS then has Pebble's roots and own.crt, a certificate for the domain."""
    certificate("pebble", f"IP:{NODE}")
    certificate("own", f"DNS:{DOMAIN},DNS:*.{DOMAIN},DNS:*.acme.{DOMAIN}")
    Path("pebble.json").write_text(json.dumps({"pebble": {
        "listenAddress": f"{NODE}:14000", "managementListenAddress": f"{NODE}:15000", "certificate": "pebble.crt",
        "privateKey": "pebble.key", "httpPort": 80, "tlsPort": 443}}))
    os.environ["PEBBLE_VA_NOSLEEP"] = "1"
    start(f"pebble -config pebble.json -dnsserver {NODE}:53")
    start("piko-demo-service --listen 127.0.0.1:3000")
    root = run(f"curl -fsS --retry 60 --retry-delay 1 --retry-connrefused --cacert pebble.crt https://{NODE}:15000/roots/0")
    Path(ROOTS).write_text(root + Path("pebble.crt").read_text() + Path("own.crt").read_text())


def orders():
    return Path("pebble.log").read_text().count("Added order")


def visitor(address=PUBLIC, port=443):
    return Client(address, port, ROOTS)


def new_namespace(cluster):
    """The namespace piko, with the Secret `roots` and empty disks."""
    prepare()
    cluster.namespace("piko")
    secret("piko", "roots", **{"ca.crt": Path(ROOTS).read_text()})
    add_disks(cluster, 6)


def add_disks(cluster, count):
    """Empty volumes, for claims of any namespace."""
    here = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}
    disks = [cluster.folder / f"disk-{secrets.token_hex(4)}" for _ in range(count)]
    for disk in disks:
        disk.mkdir()
    apply("default", *({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": disk.name}, "spec": {
        "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(disk)},
        "nodeAffinity": {"required": here}}} for disk in disks))


def delete_namespace(cluster):
    if "namespace/piko" in run("kubectl get namespaces -o name").split():
        cluster.remove("piko")
        run("kubectl wait --for=delete namespace/piko --timeout 5m")


def give_address(cluster):
    """What a cloud does for a LoadBalancer. kube-proxy then carries the traffic."""
    cluster.call("PATCH", "/api/v1/namespaces/piko/services/piko-proxy/status", {"status": {"loadBalancer": {"ingress": [{"ip": PUBLIC}]}}})


@contextlib.contextmanager
def running(command):
    process = start(command)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def at_public_address(command):
    run(f"ip address add {PUBLIC}/32 dev lo")
    try:
        with running(command):
            yield
    finally:
        run(f"ip address del {PUBLIC}/32 dev lo")


def ingress_controller(cluster):
    """HAProxy, configured from the namespace's Ingresses."""
    Path("own.pem").write_text(Path("own.crt").read_text() + Path("own.key").read_text())
    lines = ["defaults", "mode http", "timeout connect 5s", "timeout client 1h", "timeout server 1h", "http-reuse always",
             "frontend public", f"bind {PUBLIC}:443 ssl crt own.pem", "option forwardfor", "http-request set-header X-Forwarded-Proto https"]
    backends = {}
    for rule in (rule for one in cluster.get("piko", "ingresses")["items"] for rule in one["spec"]["rules"]):
        target = rule["http"]["paths"][0]["backend"]["service"]
        spec = cluster.get("piko", f"services/{target['name']}")["spec"]
        port = next(port["port"] for port in spec["ports"] if port["name"] == target["port"]["name"])
        backends[target["name"]] = f"backend {target['name']}\nserver service {spec['clusterIP']}:{port}"
        pattern = rule["host"].replace(".", "[.]").replace("*", "[^.]+")
        lines.append(f"use_backend {target['name']} if {{ hdr_reg(host) '^{pattern}(:443)?$' }}")
    Path("haproxy.cfg").write_text("\n".join([*lines, *backends.values(), ""]))
    return at_public_address("haproxy -n 500 -f haproxy.cfg")


def log_in(invite):
    """Repeats the command, because the server may still lack its certificate."""
    command = [*invite.split(), "--ca", ROOTS]
    with open("piko.log", "a") as log:
        wait_until(lambda: subprocess.run(command, stdout=log, stderr=log).returncode == 0, 150, "piko login succeeds", 3)
