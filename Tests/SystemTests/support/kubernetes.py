"""A server and Kubernetes controllers around the mock of the Kubernetes API."""

import shutil
import subprocess

import pytest

from peer import http1
from peer.http1 import request, wait_until
from peer.kubernetes import KubernetesAPI
from programs import BIN, SLOW, address_of, certificate_folder

EXPOSE = {"piko/expose": "true"}


class Cluster:
    """The API, a server, and the controllers between them."""

    def __init__(self, folder, new_node, program, service):
        self.folder, self.new_node, self.program, self.service = folder, new_node, program, service
        self.api = KubernetesAPI(certificate_folder().name)
        self.node = None
        shutil.copy(f"{certificate_folder().name}/cert", folder / "ca.crt")
        (folder / "token").write_text("first\n")
        (folder / "namespace").write_text("shop")

    def controller(self, *arguments):
        self.node = self.node or self.new_node(workers=1)
        one = self.program(
            "kubernetes", "--connect.url", self.node.upstream_url, "--api.account-dir", self.folder, "--server.enabled",
            "--server.bind-addr", "127.0.0.1:0", "--api.url", f"https://127.0.0.1:{self.api.port}", *arguments)
        one.admin = address_of(one.wait_log("listening")["addr"])
        return one

    def backend(self, text):
        """The port of a service that answers with the text."""
        async def handle(stream):
            while True:
                await http1.read_message(stream)
                await stream.write(http1.response(body=text.encode()))
        return self.service(handle).port

    def put(self, name, labels=EXPOSE, annotations=None, namespace="shop", port=None, **spec):
        spec = {"clusterIP": "127.0.0.1", "selector": {"app": name}, "ports": [{"port": port or self.backend(name)}]} | spec
        self.api.put("services", namespace, name, labels, annotations, spec=spec)
        return spec["ports"][0]["port"]

    def put_pod(self, service, name, port=None, is_ready=True, manager="endpointslice-controller.k8s.io"):
        """All pods have one address, so each has a slice with its own port."""
        labels = {"kubernetes.io/service-name": service, "endpointslice.kubernetes.io/managed-by": manager}
        self.api.put("endpointslices", "shop", name, labels, addressType="IPv4", ports=[{"port": port or self.backend(name)}],
                     endpoints=[{"addresses": ["127.0.0.1"], "conditions": {"ready": is_ready}}])

    def ask(self, host, path="/"):
        response = request(self.node.proxy, target=path, host=host if "." in host else f"{host}.example.com")
        return response.body.decode() if response.status == 200 else response.status

    def wait(self, host, expected, path="/"):
        wait_until(lambda: self.ask(host, path) == expected, 15 * SLOW, lambda: f"{host}{path}: {self.ask(host, path)}, not {expected}")

    def wait_reason(self, name, expected):
        def reason():
            return next((one["reason"] for one in self.api.status("services", "shop", name).get("conditions", [])), None)
        wait_until(lambda: reason() == expected, 15 * SLOW, lambda: f"{name} is {reason()}, not {expected}")


@pytest.fixture
def cluster(tmp_path, new_node, service, program):
    one = Cluster(tmp_path, new_node, program, service)
    yield one
    one.api.close()


def ingress(host, *paths):
    rules = [{"path": path, "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": port}}}} for path, name, port in paths]
    return {"ingressClassName": "piko", "rules": [{"host": host, "http": {"paths": rules}}]}


def claiming_node(cluster, hosts, *arguments, workers=1):
    """Starts the cluster's server. Returns a token that may claim the hosts."""
    key = cluster.folder / "key"
    key.write_bytes(subprocess.check_output([BIN / "piko", "token", "key"]))
    token = subprocess.check_output([BIN / "piko", "token", "create", "--key-file", key, "--host", hosts], text=True).strip()
    (cluster.folder / "state").mkdir()
    cluster.node = cluster.new_node(workers=workers, arguments=[
        "--upstream.auth.hmac-secret-key-file", key, "--server.state-dir", cluster.folder / "state",
        "--cluster.gossip.secret-keys", "a key of sixteen bytes", *arguments])
    return token
