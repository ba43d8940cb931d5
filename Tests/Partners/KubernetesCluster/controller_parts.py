"""The parts that check the controller."""

import functools
import json
import os
import re
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

import grpc

from cluster import NODE, run, start, wait_until
from report import expect, ok
from server_parts import SERVER
from workloads import DOMAIN, Client, Load, apply, helm, secret, service, start_demo, start_pod

EXPOSE = {"piko/expose": "true"}
URL = "http://piko-upstream.gateway:8001"


@functools.cache
def gateway(cluster):
    """A server that asks agents for a token, which is in the file `token`. Returns its client."""
    cluster.namespace("gateway")
    Path("key").write_text(run("piko token key"))
    secret("gateway", "agents", hmac=Path("key").read_text())
    Path("token").write_text(run("piko token create --key-file key --host *.shop.test --port any"))
    # A wildcard can't be claimed, so the operator routes it.
    server = {"workers": 1, "ports": [{"name": "agents", "port": 20000, "lastPort": 20003, "route": "agents"}], "config": {"proxy": SERVER["config"]["proxy"] | {
        "routes": [{"host": "*.eu.shop.test", "endpoint_id": "ingress._.eu.shop.test"}]}}}
    helm("install", "piko", "piko", "gateway", {"server": server, "auth": {"upstream": {"secretName": "agents", "hmacSecretKey": "hmac"}}})
    return Client(cluster.address("gateway", "piko-proxy"))


def install_controller(cluster, namespace, **values):
    gateway(cluster)
    secret(namespace, "piko", token=Path("token").read_text())
    return helm("install", "edge", "piko-agent", namespace, {"server": {"url": URL, "tokenSecretName": "piko"}} | values)


@functools.cache
def shop(cluster):
    """A namespace with a demo pod and two replicas of the controller. Returns the gateway's client."""
    cluster.namespace("shop")
    start_demo("shop")
    install_controller(cluster, "shop", config={"api": {"watch_timeout": "10s"}, "services": {"access_log": {"disable": True}}})
    return gateway(cluster)


def label(cluster, name, value, namespace="shop"):
    cluster.call("PATCH", f"/api/v1/namespaces/{namespace}/services/{name}", {"metadata": {"labels": {"piko/expose": value}}})


def reason(one):
    return next((condition["reason"] for condition in one["status"].get("conditions", [])), None)


def events(cluster, name):
    return sorted(one["reason"] for one in cluster.get("shop", f"events?fieldSelector=involvedObject.name%3D{name}")["items"])


def echoes(address):
    try:
        with socket.create_connection(address, timeout=5) as connection:
            connection.sendall(b"hello")
            return connection.recv(5) == b"hello"
    except OSError:
        return False


def is_serving(address, endpoint):
    with grpc.insecure_channel(f"{address}:8000") as channel:
        try:
            return channel.unary_unary("/grpc.health.v1.Health/Check")(b"", 5, [("x-piko-endpoint", endpoint)]) == b"\x08\x01"
        except grpc.RpcError:
            return False


def services(cluster):
    client = shop(cluster)
    # etcd is a gRPC service that is at hand.
    start_pod("shop", "etcd", "etcd --data-dir /tmp/etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:80",
              grpc=2379)
    apply("shop", service("web"), service("headless", clusterIP="None"), service("calls", "etcd", "grpc"),
          service("echo", target="echo", annotations={"piko/protocol": "tcp", "piko/endpoint": "echo"}),
          service("outside", labels=EXPOSE, type="ExternalName", externalName="elsewhere.test"))
    # Escaping makes this a line of 1.5 MB in the watch.
    cluster.call("POST", "/api/v1/namespaces/shop/services", service("large", labels=EXPOSE, annotations={"piko/port": "<" * 250_000}))
    forward = start(f"piko forward tcp 127.0.0.1:7007 echo --connect.url http://{client.address[0]}:8000")
    wait_until(lambda: echoes((cluster.address("shop", "echo"), 80)), 60, "kube-proxy has the Services")
    wait_until(lambda: reason(cluster.get("shop", "services/large")), 60, "the controller has read the large Service", 0.5)
    for kind, name, answers in [("HTTP", "web", lambda: client.answers("web--shop")),
                                ("headless", "headless", lambda: client.answers("headless--shop")),
                                ("gRPC", "calls", lambda: is_serving(client.address[0], "calls--shop")),
                                ("TCP", "echo", lambda: echoes(("127.0.0.1", 7007)))]:
        run(f"kubectl label -n shop service {name} piko/expose=true")
        took = wait_until(answers, 30, f"the {kind} Service answers", 0.02)
        expect(took < 2, f"the {kind} Service answers {took:.2f} s after its label")
        wait_until(lambda: reason(cluster.get("shop", f"services/{name}")) == "Connected", 30, "its condition is true")
        run(f"kubectl wait -n shop service/{name} --for=condition=piko/Exposed")
        run(f"kubectl label -n shop service {name} piko/expose-")
        took = wait_until(lambda: not answers(), 30, f"the {kind} Service stops", 0.02)
        wait_until(lambda: reason(cluster.get("shop", f"services/{name}")) is None, 30, "its condition is removed")
        ok(f"without the label, the next request fails after {took:.2f} s")
    forward.terminate()
    apply("shop", service("public", target="echo", labels=EXPOSE, annotations={"piko/protocol": "tcp", "piko/public-port": "20002"}))
    wait_until(lambda: echoes((client.address[0], 20002)), 30, "the claimed port answers")
    wait_until(lambda: ":20002" in json.dumps(cluster.get("shop", "services/public")["status"]), 30, "the condition names the port")
    ok("a TCP Service claims a public port")
    found = events(cluster, "outside") + events(cluster, "large")
    expect(found == ["ExternalService", "PortNotFound"], "each bad Service has one Event from two replicas", str(found))
    expect("ExternalService" in run("kubectl describe -n shop service outside"), "kubectl describe shows it")
    account = "--as system:serviceaccount:shop:edge-piko-agent"
    rights = [run(f"kubectl auth can-i {what} {account}", check=False).strip() for what in ("get secrets -n shop", "list services -n gateway")]
    expect(rights == ["no", "no"], "the controller can read neither Secrets nor other namespaces")


def ingress_object(name, rules, **spec):
    def rule(host, kind, path, backend):
        return {"host": host, "http": {"paths": [{"path": path, "pathType": kind, "backend": {"service": {"name": backend, "port": {"name": "main"}}}}]}}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"name": name},
            "spec": {"ingressClassName": "piko", "rules": [rule(*one) for one in rules]} | spec}


def ingress(cluster):
    client = shop(cluster)
    apply("shop", service("site"), service("pods", clusterIP="None"))
    wait_until(lambda: Client(cluster.address("shop", "site"), 80).answers("any"), 60, "kube-proxy has the Service")
    apply("shop",
          ingress_object("site", [("www.shop.test", "Prefix", "/api", "site"), ("www.shop.test", "Exact", "/one", "pods"),
                                  ("www.shop.test", "Prefix", "/api/gone", "missing"), ("*.eu.shop.test", "Prefix", "/", "site")]),
          ingress_object("denied", [("bank.test", "Prefix", "/", "site")]))
    rows = [("www.shop.test", "/api/x", 200), ("www.shop.test", "/apix", 404), ("www.shop.test", "/one", 200), ("www.shop.test", "/one/", 404),
            ("www.shop.test", "/api/gone", 503), ("a.eu.shop.test", "/x", 200)]
    wait_until(lambda: [client.get(host, path)[0] for host, path, _ in rows] == [status for *_, status in rows], 30, "the paths are routed")
    expect(client.get("a.b.eu.shop.test")[0] != 200 and client.get("bank.test")[0] != 200, "an Ingress routes its hosts and paths, and no others")

    def address(name):
        return cluster.get("shop", f"ingresses/{name}")["status"]["loadBalancer"].get("ingress")
    wait_until(lambda: [entry["hostname"] for entry in address("site") or []] == ["piko-upstream.gateway"], 30, "the Ingress has its address")
    wait_until(lambda: events(cluster, "denied"), 30, "the refused host has an Event")
    expect(address("denied") is None and "ServiceNotFound" in events(cluster, "site"), "a refused host and a missing Service get Events")
    cluster.call("PATCH", "/apis/networking.k8s.io/v1/namespaces/shop/ingresses/site", {"spec": {"ingressClassName": "other"}})
    wait_until(lambda: address("site") is None and client.get("www.shop.test", "/api")[0] != 200, 30, "another class ends it")
    ok("an Ingress that changes its class loses its routes and its address")


def received(cluster, pods):
    """The requests on each pod's open connections. A request is one TCP segment, and probes send none."""
    return [sum(map(int, re.findall(r"data_segs_in:(\d+)", run(f"nsenter -t {cluster.process(pod)} -n ss -Htni")))) for pod in pods]


def balance(cluster):
    client = shop(cluster)
    start_pod("shop", "ten", "piko-demo-service --listen :3000", count=10, http=3000)
    pods = cluster.get("shop", "pods?labelSelector=app%3Dten")["items"]
    apply("shop", service("ten", "ten"), service("own", labels=EXPOSE, clusterIP="None", selector={"app": "none"}), {
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4", "ports": [{"name": "main", "port": 3000}],
        "metadata": {"name": "own", "labels": {"kubernetes.io/service-name": "own"}}, "endpoints": [{"addresses": [pods[0]["status"]["podIP"]]}]})
    slices = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices?labelSelector=kubernetes.io/service-name%3Dten"
    wait_until(lambda: json.dumps(cluster.call("GET", slices)).count('"ready": true') == 10, 60, "Kubernetes lists ten ready pods", 0.5)
    label(cluster, "ten", "true")
    apply("shop", ingress_object("ten", [("ten.shop.test", "Prefix", "/", "ten")], ingressClassName="public", tls=[{"secretName": "x"}]),
          {"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": {"name": "public"}, "spec": {"controller": "piko/kubernetes"}})

    for kind, host in ("an Ingress", "ten.shop.test"), ("a labelled Service", f"ten--shop.{DOMAIN}"):
        wait_until(lambda: client.get(host)[0] == 200, 60, f"{kind} answers")
        before = received(cluster, pods)
        statuses = {client.get(host)[0] for _ in range(100)}
        shares = [now - then for now, then in zip(received(cluster, pods), before, strict=True)]
        expect(statuses == {200} and sum(shares) == 100 and min(shares) >= 8, f"100 requests to {kind} reach all ten pods: {shares}")
    wait_until(lambda: "TLSIgnored" in events(cluster, "ten"), 30, "spec.tls gets an Event")
    wait_until(lambda: "allow_external" in json.dumps(cluster.get("shop", "services/own")["status"]), 30, "the hand-made slice is seen")
    ok("an IngressClass counts by its controller, and ignored fields and slices are reported")
    for pod in pods[:3]:
        os.kill(cluster.process(pod), signal.SIGKILL)
    statuses = [client.get("ten.shop.test")[0] for _ in range(50)]
    expect(set(statuses) == {200}, "requests pass over three killed pods", str(statuses))
    run("kubectl -n shop delete pods -l app=ten --grace-period=1 --wait=false")


def namespaces(cluster):
    client = gateway(cluster)
    for name in "east", "west":
        cluster.namespace(name)
    # Only west has a backend, so a 200 comes from there.
    start_demo("west")
    apply("west", service("site"))
    install_controller(cluster, "east", controller={"namespaces": ["east", "west"], "class": "teams"})

    def site(host):
        return ingress_object("site", [(host, "Prefix", "/", "site")], ingressClassName="teams")

    def held(namespace):
        entries = cluster.get(namespace, "ingresses/site")["status"]["loadBalancer"].get("ingress", [])
        return [port["error"] for entry in entries for port in entry.get("ports", [])]

    def is_served():
        return all(client.get("west.shop.test")[0] == 200 for _ in range(10))

    apply("east", site("east.shop.test"))
    wait_until(lambda: held("east") == ["teams/Holds.ingress.east.shop.test"], 30, "the older Ingress records its host")
    apply("west", site("west.shop.test"))
    wait_until(lambda: held("west") and is_served(), 60, "the newer Ingress is served")
    cluster.call("PATCH", "/apis/networking.k8s.io/v1/namespaces/east/ingresses/site", {"spec": site("west.shop.test")["spec"]})
    wait_until(lambda: any(one["reason"] == "HostTaken" for one in cluster.get("east", "events")["items"]), 30, "the edit is refused")
    expect(is_served(), "an edit of an older Ingress takes no host from another namespace")
    for pod in cluster.pods("east", "piko-agent"):
        os.kill(cluster.process(pod), signal.SIGKILL)
    wait_until(is_served, 90, "the restarted replicas serve the host")
    expect(held("west") == ["teams/Holds.ingress.west.shop.test"] and not held("east"), "nor does it after a restart of all replicas")


def faults(cluster):
    client = shop(cluster)
    names = ["steady", "restart", "expiry", "silence", "token", "killed"]
    apply("shop", *map(service, names))
    wait_until(lambda: Client(cluster.address("shop", "killed"), 80).answers("any"), 60, "kube-proxy has the Services")
    pods = cluster.pods("shop", "piko-agent")

    def all_logged(text):
        return all(any(text in json.dumps(line) for line in cluster.log(pod)) for pod in pods)

    def arrives(name, what, meanwhile=lambda: None):
        label(cluster, name, "true")
        took = wait_until(lambda: meanwhile() or all_logged(f"{name}--shop") and client.answers(f"{name}--shop"), 60, f"a change after {what}")
        ok(f"after {what}, both replicas serve a change within {took:.1f} s")

    arrives("steady", "the start")
    with Load(client, "steady--shop") as load:
        wait_until(lambda: load.count > 10, 30, "requests are running")
        os.kill(cluster.process(pods[0]), signal.SIGKILL)
        arrives("killed", "a killed replica")
        wait_until(lambda: load.count > 60, 60, "requests go on")
    expect(len(load.failures) <= Load.CLIENTS, f"a killed replica of two costs only requests in flight: {load}")

    with Load(client, "steady--shop") as load:
        cluster.stop_api()
        wait_until(lambda: all_logged("Connection refused"), 30, "the replicas notice that the API is away")
        # Without its cache, the API refuses a version as soon as etcd has compacted it.
        cluster.start_api("--watch-cache=false")
        arrives("restart", "a restart of the API")

        for number in range(2):
            other = cluster.call("POST", "/api/v1/namespaces/shop/configmaps", {"metadata": {"name": f"later-{number}"}})
        run(f"etcdctl compact {other['metadata']['resourceVersion']}")
        wait_until(lambda: all_logged("the watch has expired"), 60, "the watches expire")
        arrives("expiry", "an expired watch")

        peers = re.findall(r":6443\s+(\S+):(\d+)", run("ss -Htn state established sport = :6443"))
        watches = ", ".join(f"{ip} . {port}" for ip, port in peers if ip != NODE)
        run("nft -f -", f"""table ip silence {{
            chain in {{ type filter hook input priority 0; ip saddr . tcp sport {{ {watches} }} drop; }}
            chain out {{ type filter hook output priority 0; ip daddr . tcp dport {{ {watches} }} drop; }}
        }}""")
        arrives("silence", "silently dropped watches")
        expect(all_logged("timed out"), "the replicas ended those watches themselves")

        cluster.stop_api()
        cluster.new_signing_key()
        cluster.start_api()
        wait_until(lambda: all_logged("status 401"), 60, "the old tokens are refused")
        # The kubelet would do this after 80 % of the token's life, which is at least eight minutes.
        token = run("kubectl create token -n shop edge-piko-agent")

        def rotate():
            """Repeated, because the kubelet puts its cached token back."""
            for pod in pods:
                for file in Path(f"kubelet/pods/{pod['metadata']['uid']}/volumes").glob("*projected/*/token"):
                    file.write_text(token)
        arrives("token", "a rotated token", rotate)
    expect(not load.failures, f"during all that, {load}")


def many(cluster):
    client = gateway(cluster)
    cluster.namespace("many")
    start_demo("many")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda number: cluster.call("POST", "/api/v1/namespaces/many/services", service(f"s{number}", labels=EXPOSE)), range(1_000)))
    last = Client(cluster.address("many", "s999"), 80)
    wait_until(lambda: last.answers("any") and len(cluster.get("many", "endpointslices")["items"]) >= 1_000, 300, "kube-proxy has them", 2)
    ok("1,000 labelled Services exist")
    install_controller(cluster, "many", replicaCount=1, controller={"ingress": {"createClass": False}})
    [pod] = cluster.pods("many", "piko-agent")

    def logged(message):
        return [datetime.fromisoformat(line["ts"]).timestamp() for line in cluster.log(pod) if line["msg"] == message]

    wait_until(lambda: all(reason(one) == "Connected" for one in cluster.get("many", "services")["items"]), 180, "all have their condition", 1)
    reported, [started] = time.time(), logged("started")
    connected = logged("connected")[999] - started
    expect(connected < 15, f"all are connected {connected:.1f} s after the controller's start, and have their status after {reported - started:.0f} s")
    expect(all(client.answers(f"s{number}--many") for number in range(1_000)), "each of them answers")
    peak = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{cluster.process(pod)}/status").read_text())[1]) * 1024 / 1e6
    expect(peak < 100, f"the controller's memory peaked at {peak:.0f} MB")
    before = len(logged("connected"))
    with Load(client, "s1--many") as load:
        cluster.call("PATCH", "/api/v1/namespaces/many/services/s0", {"metadata": {"annotations": {"piko/endpoint": "renamed"}}})
        took = wait_until(lambda: client.get(f"renamed.{DOMAIN}")[0] == 200, 30, "the changed Service answers", 0.02)
        wait_until(lambda: logged("listener ended"), 60, "its old listener ends", 0.5)
    expect(len(logged("connected")) == before + 1 and not load.failures, f"a change takes {took:.2f} s and reconnects no other; {load}")
    cluster.remove("many")
