"""What the parts install in the cluster, and the clients that they use."""

import http.client
import json
import socket
import ssl
import threading
import time

from cluster import Failure, certificate, run
from enclosure import ROOT

CHARTS = ROOT / "operations/helm"
# The node has few processors, and requests are all that the scheduler counts.
SMALL = {"image": {"repository": "localhost/piko", "tag": "test"}, "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}}
DOMAIN = "piko.test"


def helm(action, release, chart, namespace, values):
    """Runs `helm install` or `helm upgrade`, waits until Helm reports ready, and returns the notes."""
    return run(f"helm {action} {release} {CHARTS / chart} -n {namespace} --wait --timeout 8m -f -", json.dumps(SMALL | values))


def apply(namespace, *objects):
    run(f"kubectl -n {namespace} apply -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def secret(namespace, name, **data):
    apply(namespace, {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data})


def with_tls(namespace):
    """Creates the Secret `tls`, and returns the chart's values that use it."""
    certificate(namespace, f"DNS:*.{DOMAIN},DNS:piko-upstream.{namespace}")
    with open(f"{namespace}.crt") as public, open(f"{namespace}.key") as private:
        text = public.read()
        secret(namespace, "tls", **{"tls.crt": text, "ca.crt": text, "tls.key": private.read()})
    return {"proxy": {"secretName": "tls"}, "upstream": {"secretName": "tls"}, "nodes": {"serverName": f"node.{DOMAIN}", "caSecretName": "tls"}}


def service(name, app="demo", target="http", labels=None, annotations=None, **spec):
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "labels": labels or {}, "annotations": annotations or {}},
            "spec": {"selector": {"app": app}, "ports": [{"name": "main", "port": 80, "targetPort": target}]} | spec}


def start_pod(namespace, app, command, count=1, **ports):
    apply(namespace, *({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"{app}-{number}", "labels": {"app": app}}, "spec": {
        "enableServiceLinks": False, "volumes": [{"name": "tmp", "emptyDir": {}}],
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "containers": [{"name": app, "image": "localhost/services:test", "command": command.split(),
                        "ports": [{"name": name, "containerPort": port} for name, port in ports.items()],
                        "readinessProbe": {"tcpSocket": {"port": next(iter(ports))}, "periodSeconds": 2, "timeoutSeconds": 5},
                        "volumeMounts": [{"name": "tmp", "mountPath": "/tmp"}],
                        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}}]}}
        for number in range(count)))
    run(f"kubectl -n {namespace} wait --for=condition=Ready pod -l app={app} --timeout=3m")


def start_demo(namespace):
    start_pod(namespace, "demo", "piko-demo-service --listen :3000 --tcp-echo :3001", http=3000, echo=3001)


class Client:
    """Sends requests to one address, with TLS if it has an authority."""

    def __init__(self, address, port=8000, authority=None):
        self.address = (address, port)
        self.trust = authority and ssl.create_default_context(cafile=authority)

    def connect(self, host):
        connection = http.client.HTTPConnection(host)
        connection.sock = socket.create_connection(self.address, timeout=10)
        if self.trust:
            connection.sock = self.trust.wrap_socket(connection.sock, server_hostname=host)
        return connection

    def get(self, host, path="/"):
        """Returns the status and the body, or None and the error."""
        try:
            connection = self.connect(host)
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
            finally:
                connection.close()
        except (OSError, http.client.HTTPException) as error:
            return None, repr(error)

    def answers(self, endpoint):
        return self.get(f"{endpoint}.{DOMAIN}")[0] == 200


class Load:
    """POST requests, which nobody may retry, on one kept connection and on new ones. One of each is in flight most of the time."""

    CLIENTS = 2

    def __init__(self, client, endpoint):
        self.client, self.host = client, f"{endpoint}.{DOMAIN}"
        self.count, self.failures, self.is_over = 0, [], False
        self.threads = [threading.Thread(target=self.work, args=[keeps], daemon=True) for keeps in (True, False)]

    def work(self, keeps):
        connection = None
        while not self.is_over:
            try:
                connection = connection or self.client.connect(self.host)
                connection.request("POST", "/slow/100", b"body")
                response = connection.getresponse()
                body = response.read()
                if response.status != 200:
                    raise Failure(f"{response.status} {body[:100]}")
                if response.will_close or not keeps:
                    connection = connection.close()
            except (OSError, http.client.HTTPException, Failure) as error:
                self.failures.append(f"{time.strftime('%T')} {'kept' if keeps else 'new'}: {error!r}")
                connection = None
                time.sleep(0.1)
            self.count += 1

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.is_over = True
        for thread in self.threads:
            thread.join()

    def __str__(self):
        return f"{len(self.failures)} of {self.count} requests failed" + "".join(f"; {one}" for one in self.failures[:5])
