"""The part that follows the server's half of docs/guides/kubernetes.md, with the guide's own values."""

import re
import subprocess
from pathlib import Path

import yaml
from cluster import certificate, run, start, wait_until
from enclosure import ROOT
from report import expect
from workloads import apply, helm, secret


def install(cluster):
    values = yaml.safe_load(re.search(r"values.yaml <<'END'\n(.*?)END", (ROOT / "docs/guides/kubernetes.md").read_text(), re.S)[1])
    # This cluster has no registry, load balancer, storage class or public CA.
    del values["image"], values["service"]
    values["tls"]["nodes"]["caSecretName"] = "authority"
    cluster.namespace("piko")
    for number in range(values["replicaCount"]):
        (folder := cluster.folder / f"state-{number}").mkdir()
        folder.chmod(0o777)
        volume = {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": str(folder)}}
        apply("piko", {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": folder.name}, "spec": volume})
    certificate("guide", "DNS:piko.example.com,DNS:*.piko.example.com")
    secret("piko", "authority", **{"ca.crt": Path("guide.crt").read_text()})
    run("kubectl -n piko create secret tls piko-tls --cert guide.crt --key guide.key")
    helm("install", "piko", "piko", "piko", values)


def open_page():
    link, key = re.search(r"(http://\S+)/ui/#key=(\S+)", run("kubectl -n piko exec piko-0 -- piko server page")).groups()
    forward = start("kubectl -n piko port-forward piko-0 8002")
    try:
        curl = "curl -s --noproxy * --max-time 10"
        wait_until(lambda: "<html" in run(f"{curl} {link}/ui/", check=False), 30, "the page's link opens")
        remove = f"{curl} -o /dev/null -w %{{http_code}} -X DELETE {link}/api/v1/users/ada"
        refused, accepted = run(remove), run(f"{remove} -H 'Authorization: Bearer {key}'")
        expect(refused in ("401", "403") and accepted.startswith("2"), "only the link's key removes a user", f"{refused}, {accepted}")
    finally:
        forward.kill()
        forward.wait()


def guide(cluster):
    install(cluster)
    invite = run("kubectl -n piko exec piko-0 -- piko users invite ada")
    expect("piko login" in invite, "a pod invites a user", invite)
    wait_until(lambda: '"ada"' in run("kubectl -n piko exec piko-2 -- piko users list"), 30, "another pod knows the user", 1)
    open_page()
    backup = subprocess.run("kubectl -n piko exec piko-0 -- piko server backup -".split(), capture_output=True, timeout=60)
    expect(backup.returncode == 0 and backup.stdout, "a pod writes a backup to standard output", backup.stderr.decode())
    cluster.remove("piko")
