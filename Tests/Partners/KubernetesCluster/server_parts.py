"""The parts that check the server's chart and the plain manifests."""

import json
import shutil
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster import run, wait_until
from enclosure import ROOT
from outside import add_disks
from report import expect, ok
from workloads import DOMAIN, Client, Load, apply, helm, service, start_demo, with_tls

SERVER = {"workers": 1, "config": {"proxy": {"access_log": {"disable": True}}}}


def known_nodes(cluster, namespace):
    """How many active nodes each pod knows."""
    answers = [Client(pod["status"]["podIP"], 8002).get("admin", "/status/cluster/nodes") for pod in cluster.pods(namespace, "piko")]
    return [sum(node["status"] == "active" for node in json.loads(body)) if status == 200 else 0 for status, body in answers]


def installs(cluster):
    def install(number):
        cluster.namespace(namespace := f"install-{number}")
        if number % 2:
            # The worst case: DNS has just cached that the name does not exist.
            run(f"getent ahosts piko-headless.{namespace}.svc.cluster.local.", check=False)
        helm("install", "piko", "piko", namespace, {"replicaCount": 3, "server": SERVER})
        known = known_nodes(cluster, namespace)
        cluster.remove(namespace)
        return known
    with ThreadPoolExecutor(3) as pool:
        results = list(pool.map(install, range(10)))
    expect(results == [[3, 3, 3]] * 10, "in ten fresh installs, every node knows the others once Helm reports ready", str(results))


def scale(cluster, namespace, count):
    """Waits until that many pods are ready, and no other is left."""
    def is_done():
        pods = cluster.get(namespace, "pods")["items"]
        ready = [pod for pod in pods if any(one["ready"] for one in pod["status"].get("containerStatuses", []))]
        return len(pods) == len(ready) == count
    run(f"kubectl -n {namespace} scale statefulset/piko --replicas {count}")
    return wait_until(is_done, 240, f"{count} pods are ready", 1)


def private_answers(cluster, namespace):
    """Each pod's answer for an endpoint without an agent: 403 with the rule, and 502 without."""
    return [Client(pod["status"]["podIP"]).get(f"private.{DOMAIN}")[0] for pod in cluster.pods(namespace, "piko")]


def zero(cluster):
    """Installs the chart, and scales it to zero and back, without and with volumes."""
    add_disks(cluster, 4)
    for kind, has_volumes in ("without", False), ("with", True):
        cluster.namespace(namespace := f"{kind}-volumes")
        values = {"replicaCount": 3, "server": SERVER | {"shutdownDelay": 1}, "state": {"persistent": has_volumes}}
        helm("install", "piko", "piko", namespace, values)
        wait_until(lambda: known_nodes(cluster, namespace) == [3, 3, 3], 90, "the nodes know each other", 1)
        command = cluster.get(namespace, "statefulsets/piko")["spec"]["template"]["spec"]["containers"][0]["command"]
        expect(("--cluster.ready-timeout" in command) != has_volumes, f"{kind} volumes, the chart installs", str(command))
        if has_volumes:
            run(f"kubectl -n {namespace} exec piko-0 -- piko rules add private --allow-ip 192.0.2.1")
        wanted = 403 if has_volumes else 502
        # With volumes, one pod is the only survivor of three members.
        for count in 3, 1:
            scale(cluster, namespace, 0)
            seconds = scale(cluster, namespace, count)
            answers = private_answers(cluster, namespace)
            expect(answers == [wanted] * count, f"{kind} volumes, it scales from 0 to {count} in {seconds:.0f} s", str(answers))
            wait_until(lambda: known_nodes(cluster, namespace) == [count] * count, 90, "the nodes know each other", 1)
        if has_volumes:
            run(f"kubectl -n {namespace} delete persistentvolumeclaim state-piko-1")
            scale(cluster, namespace, 2)
            answers = private_answers(cluster, namespace)
            expect(answers == [403, 403], "a pod with a new volume has the rule when it is ready", str(answers))
        cluster.remove(namespace)


def start_agents(namespace, server):
    start_demo(namespace)
    apply(namespace, service("web"), service("echo", target="echo"))
    helm("install", "edge", "piko-agent", namespace, values := {"server": server, "listeners": [
        {"endpoint_id": "web", "addr": "web:80", "access_log": {"disable": True}}, {"endpoint_id": "echo", "addr": "echo:80", "protocol": "tcp"}]})
    return values


def updates(cluster):
    cluster.namespace("updates")
    values = {"replicaCount": 3, "server": SERVER, "tls": with_tls("updates")}
    earlier = {"image": {"repository": "localhost/piko", "tag": "released"}}
    helm("install", "piko", cluster.folder / "released/operations/helm/piko", "updates", values | earlier)
    wait_until(lambda: known_nodes(cluster, "updates") == [3, 3, 3], 90, "the earlier release forms a cluster", 1)
    agents = start_agents("updates", {"url": "https://piko-upstream.updates:8001", "caSecretName": "tls"})
    client = Client(cluster.address("updates", "piko-proxy"), authority="updates.crt")
    wait_until(lambda: client.answers("web"), 30, "the agent's chart serves its fixed listener")

    def settled(count):
        pods = cluster.get("updates", "pods")["items"]
        return not any("deletionTimestamp" in pod["metadata"] for pod in pods) and known_nodes(cluster, "updates") == [count] * count

    for what, change in [("an upgrade from the earlier chart", {}), ("a rolling update", {"podLabels": {"round": "two"}}),
                         ("scaling from 3 to 5", {"replicaCount": 5}), ("scaling from 5 to 2", {"replicaCount": 2})]:
        values |= change
        with Load(client, "web") as load:
            helm("upgrade", "piko", "piko", "updates", values)
            run("kubectl -n updates rollout status statefulset/piko")
            wait_until(lambda: settled(values["replicaCount"]), 120, f"the nodes know each other after {what}", 1)
        expect(not load.failures, f"{what}, with TLS: {load}")
    with Load(client, "web") as load:
        helm("upgrade", "edge", "piko-agent", "updates", agents | {"podLabels": {"round": "two"}})
        wait_until(lambda: settled(2), 90, "the old agents have ended", 1)
    expect(not load.failures, f"a rolling update of the agents: {load}")
    helm("upgrade", "piko", "piko", "updates", values | {"autoscaling": {"enabled": True, "minReplicas": 1}})
    expect(cluster.get("updates", "statefulsets/piko")["spec"]["replicas"] == 2, "enabling autoscaling keeps the number of nodes")
    cluster.remove("updates")


def manifests(cluster):
    """The manual's commands."""
    shutil.copytree(ROOT / "operations/kubernetes", "mine/plain")
    Path("mine/kustomization.yaml").write_text(json.dumps({
        "resources": ["plain"], "images": [{"name": "registry.example.com/piko", "newName": "localhost/piko", "newTag": "test"}],
        "patches": [{"target": {"kind": "StatefulSet"},
                     "patch": '[{"op": "remove", "path": "/spec/template/spec/containers/0/resources/requests/cpu"}]'}]}))
    run("kubectl apply -f mine/plain/namespace.yaml")
    run("kubectl create secret -n piko generic piko-gossip --from-file=gossip-key=/dev/stdin", "a key for this test, of 32 bytes\n")
    run("kubectl apply -k mine")
    run("kubectl rollout status -n piko statefulset/piko")
    table = run("kubectl exec -n piko piko-0 -- piko server status cluster nodes --output table")
    expect(all(f"piko-{number}" in table for number in range(3)), "the plain manifests form a cluster", table)
    control = "kubectl exec -n piko piko-1 -- piko server {} --server.control-socket /run/piko/server.sock"
    admin = Client(cluster.get("piko", "pods/piko-1")["status"]["podIP"], 8002)
    for command, status in ("reload", 200), ("drain", 503), ("drain --off", 200):
        run(control.format(command))
        wait_until(lambda: admin.get("admin", "/ready")[0] == status, 20, f"/ready answers {status} after {command}")
    ok("piko server reload and drain work in a pod")
    found = run("kubectl exec -n piko piko-0 -- piko server diagnose --config.path /etc/piko/server.yaml --config.expand-env --output json",
                check=False)
    failed = [one for one in json.loads(found)["checks"] if one["result"] == "fail" and "in use" not in one["found"]]
    expect(not failed, "piko server diagnose finds nothing but the ports of the running server", str(failed))
    cluster.remove("piko")


def ports(cluster):
    """One port for clients and agents, a TCP port, and the command in the notes."""
    cluster.namespace("ports")
    server = SERVER | {"agentHost": "piko-upstream.ports", "ports": [
        {"name": "echo", "port": 7007, "servicePort": 7, "endpointId": "echo"},
        {"name": "agents", "port": 20000, "lastPort": 20003, "route": "agents"}]}
    notes = helm("install", "piko", "piko", "ports", {"server": server, "tls": with_tls("ports") | {"admin": {"secretName": "tls"}}})
    command = next(line for line in notes.splitlines() if "piko server status" in line)
    expect("piko-0" in run(command), "the status command in the notes works with tls.admin")
    start_agents("ports", {"url": "https://piko-upstream.ports:8001", "caSecretName": "tls"})
    address = cluster.address("ports", "piko-proxy")
    wait_until(lambda: Client(address, authority="ports.crt").get(f"web.{DOMAIN}")[0] == 200, 30, "clients and agents share a port")
    with socket.create_connection((address, 7), timeout=10) as connection:
        connection.sendall(b"hello")
        expect(connection.recv(5) == b"hello", "clients and agents share one port, and a TCP port reaches its endpoint")
    cluster.remove("ports")
