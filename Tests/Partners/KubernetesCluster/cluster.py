"""A one-node Kubernetes cluster, started in the current folder inside the namespaces of node.sh."""

import http.client
import json
import os
import secrets
import shlex
import ssl
import subprocess
import time
from pathlib import Path

NODE = "10.244.0.1"
# Every name below .test leads here.
PUBLIC = "10.97.0.1"


class Failure(Exception):
    """A part can't go on."""


def run(command, text=None, check=True):
    """Runs one command line without a shell, and returns its output."""
    done = subprocess.run(shlex.split(command), input=text or "", capture_output=True, text=True, timeout=600)
    if check and done.returncode != 0:
        raise Failure(f"{command}: {done.stdout[-1000:]}{done.stderr[-2000:]}")
    return done.stdout


def wait_until(condition, timeout, what, every=0.1):
    """Returns how long it took."""
    started = time.monotonic()
    while not condition():
        if time.monotonic() - started > timeout:
            raise Failure(f"not within {timeout} s: {what}")
        time.sleep(every)
    return time.monotonic() - started


def certificate(name, names):
    """Writes NAME.crt, which is its own authority, and NAME.key."""
    run(f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN={name} -keyout {name}.key -out {name}.crt "
        f"-addext subjectAltName={names}")


def start(command):
    words = shlex.split(command)
    with open(f"{words[0]}.log", "a") as log:
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


class Cluster:
    def __init__(self):
        self.folder = Path.cwd()
        self.token = secrets.token_hex(16)
        certificate("api", f"IP:{NODE},IP:10.96.0.1")
        self.trust = ssl.create_default_context(cafile="api.crt")
        Path("tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        Path("kubeconfig").touch(0o600)
        Path("kubeconfig").write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{NODE}:6443", "certificate-authority": f"{self.folder}/api.crt"}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
            del os.environ[name]
        os.environ.update(KUBECONFIG=f"{self.folder}/kubeconfig", HOME=str(self.folder))
        self.new_signing_key()
        start("etcd --data-dir etcd --unsafe-no-fsync")
        self.start_containerd()
        self.start_api()
        start("kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --leader-elect=false --root-ca-file api.crt --kube-api-qps 200 "
              f"--controllers *,-endpoints-controller,-endpointslice-mirroring-controller --flex-volume-plugin-dir {self.folder}/flex")
        start("kube-scheduler --kubeconfig kubeconfig --secure-port 0 --leader-elect=false")
        self.start_node()

    def new_signing_key(self):
        """After the next start of the API, no earlier token of a service account is valid."""
        run("openssl genrsa -out accounts.key 2048")

    def start_api(self, flags=""):
        self.api = start(
            f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address {NODE} --advertise-address {NODE} --tls-cert-file api.crt "
            "--tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 "
            "--service-account-issuer https://kubernetes.default.svc --service-account-key-file accounts.key "
            f"--service-account-signing-key-file accounts.key --kubelet-preferred-address-types InternalIP {flags}")

        def is_ready():
            try:
                return self.call("GET", "/readyz")
            except (OSError, Failure):
                return False
        wait_until(is_ready, 180, "the API server is ready", 0.3)

    def stop_api(self):
        self.api.kill()
        self.api.wait()

    def start_containerd(self):
        Path("cni").mkdir()
        Path("cni/10.conflist").write_text(json.dumps({"cniVersion": "1.0.0", "name": "pods", "plugins": [{
            "type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True,
            "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}))
        Path("containerd.toml").write_text(f"""version = 2
            root = "{self.folder}/containerd"
            [plugins."io.containerd.internal.v1.opt"]
            path = "{self.folder}/opt"
            [plugins."io.containerd.grpc.v1.cri"]
            sandbox_image = "localhost/pause:test"
            restrict_oom_score_adj = true
            cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{self.folder}/cni"}}
            """)
        start("containerd --config containerd.toml")
        wait_until(Path("/run/containerd/containerd.sock").exists, 60, "containerd listens")
        run("ctr -n k8s.io images import images.tar")

    def start_node(self):
        Path("kubelet.yaml").write_text(json.dumps({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "address": NODE,
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}}, "authorization": {"mode": "AlwaysAllow"},
            "cgroupDriver": "cgroupfs", "failCgroupV1": False, "failSwapOn": False, "oomScoreAdj": 0, "clusterDNS": [NODE],
            "clusterDomain": "cluster.local", "evictionHard": {"memory.available": "10Mi"}, "imageGCHighThresholdPercent": 100,
            "volumePluginDir": f"{self.folder}/flex"}))
        start(f"kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip {NODE} --root-dir {self.folder}/kubelet")
        start("kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0 "
              "--oom-score-adj 0")
        # As in most distributions, the cache also remembers that a name does not exist.
        Path("Corefile").write_text(
            f"cluster.local {{\n bind {NODE}\n kubernetes cluster.local {{\n  kubeconfig kubeconfig test\n  ttl 30\n }}\n cache 30\n}}\n"
            f'test {{\n bind {NODE}\n template IN A {{\n  answer "{{{{ .Name }}}} 5 IN A {PUBLIC}"\n }}\n template ANY ANY\n}}\n')
        start("coredns")
        wait_until(lambda: " Ready" in run("kubectl get nodes", check=False), 180, "the node is ready", 1)

    def call(self, method, path, body=None):
        """One request to the API as its administrator. It is much cheaper than kubectl."""
        connection = http.client.HTTPSConnection(NODE, 6443, context=self.trust, timeout=60)
        try:
            kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
            connection.request(method, path, body and json.dumps(body), {"Authorization": f"Bearer {self.token}", "Content-Type": kind})
            response = connection.getresponse()
            data = response.read()
        finally:
            connection.close()
        if response.status >= 300:
            raise Failure(f"{method} {path}: {response.status} {data[:500]}")
        return json.loads(data) if data.startswith(b"{") else data.decode()

    def get(self, namespace, path):
        group = {"ingresses": "apis/networking.k8s.io/v1", "statefulsets": "apis/apps/v1", "endpointslices": "apis/discovery.k8s.io/v1"}
        return self.call("GET", f"/{group.get(path.split('/')[0], 'api/v1')}/namespaces/{namespace}/{path}")

    def namespace(self, name):
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}})
        wait_until(lambda: self.get(name, "serviceaccounts")["items"], 120, "the namespace has its service account")

    def remove(self, *namespaces):
        """Ends their pods without a graceful shutdown."""
        for name in namespaces:
            run(f"kubectl -n {name} delete statefulsets,deployments --all --wait=false")
            run(f"kubectl -n {name} delete pods --all --grace-period=1 --wait=false")
            self.call("DELETE", f"/api/v1/namespaces/{name}")

    def pods(self, namespace, name):
        """The pods with this app.kubernetes.io/name, except those that are terminating."""
        found = self.get(namespace, f"pods?labelSelector=app.kubernetes.io/name%3D{name}")["items"]
        return [pod for pod in found if "deletionTimestamp" not in pod["metadata"]]

    def log(self, pod):
        text = "".join(path.read_text() for path in sorted(Path("/var/log/pods").glob(f"*_{pod['metadata']['uid']}/*/*.log")))
        return [json.loads(line[line.index("{"):]) for line in text.splitlines() if " F {" in line]

    def process(self, pod):
        """The process ID of the pod's first container."""
        container = pod["status"]["containerStatuses"][0]["containerID"].split("//")[1]
        return int(Path(f"/run/containerd/io.containerd.runtime.v2.task/k8s.io/{container}/init.pid").read_text())

    def address(self, namespace, service):
        return self.get(namespace, f"services/{service}")["spec"]["clusterIP"]

    def describe(self):
        """What helps to understand a failure."""
        text = run("kubectl get pods -A -o wide", check=False) + run("kubectl get events -A --field-selector type=Warning", check=False)[-3000:]
        for path in sorted(Path("/var/log/pods").glob("*/*/*.log")):
            lines = [line[:400] for line in path.read_text().splitlines() if '"level":"info"' not in line]
            text += "\n".join([f"{path.parts[4]}:", *lines[-5:], ""])
        return text + run("tail -n 12 piko.log haproxy.log", check=False)
