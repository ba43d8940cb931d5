"""Two tenants have an endpoint `web` at a server with --domain. A real Prometheus scrapes it with the manual's settings, and with the labels
that the Prometheus Operator gives it for the chart's ServiceMonitor. Every panel about endpoints must tell the two apart.
"""

import contextlib
import json
import re
import socket
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import live
from rig import BIN, ROOT, Program

from peer.http1 import Connection, request, response  # isort: skip
from programs import address_of, certificate_folder, secure  # isort: skip

# What each tenant's visitors ask for.
TARGETS = {"acme": "/", "beta": "/slow"}


def recipe():
    """The manual's settings for a remote Prometheus, moved to loopback addresses that the default does not listen on."""
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/observability.md").read_text(), re.S)
    [text] = [block for block in blocks if "bind_addr" in block]
    return text.replace("10.0.0.5:8002", "127.0.0.5:0").replace("10.0.0.0/24", "127.0.0.0/24")


def monitors_relabelings():
    """script/check-helm keeps the golden file equal to the chart."""
    text = (ROOT / "Tests/Helm/golden/auth.yaml").read_text()
    lines = re.search(r"^ +relabelings:\n((?: +- \{.*\}\n)+)", text, re.M)
    return [dict(re.findall(r"(\w+): (\w+)", line)) for line in (lines[1].splitlines() if lines else [])]


class Service(BaseHTTPRequestHandler):
    """Answers a POST with its body, and a GET with the status in its path."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        time.sleep(0.5 if self.path == "/slow" else 0)
        self.wfile.write(response(body=body))

    def do_GET(self):
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "test")]
        self.wfile.write(response(101, headers=upgrade, length=False) if self.path == "/101" else response(500))
        self.close_connection = self.path == "/101"


class Gateway:
    """The server, and each tenant's agents."""

    def __init__(self, folder, service, stack):
        self.stack, self.certificate = stack, Path(certificate_folder().name)
        self.control = ["--server.control-socket", folder / "s"]
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        (folder / "recipe.yaml").write_text(recipe())
        server = self.start(
            "server", "--domain", "localhost", "--config.path", folder / "recipe.yaml", "--proxy.tls.cert", self.certificate / "cert",
            "--proxy.tls.key", self.certificate / "key", "--proxy.bind-addr", f"127.0.0.1:{self.port}", "--server.workers", 1,
            "--cluster.gossip.bind-addr", "127.0.0.1:0", "--server.state-dir", folder / "state", "--io-backend", "epoll", *self.control)
        self.admin = server.wait_log("server ready")["admin_addr"]
        for tenant in TARGETS:
            self.piko("tenants", "put", tenant, "--public")
            token = self.piko("tenants", "token", tenant).strip()
            agent = self.start(
                "agent", "http", "web", service, "--connect.url", f"https://localhost:{self.port}", "--connect.tenant-id", tenant,
                "--connect.token", token, "--connect.tls.root-cas", self.certificate / "cert")
            agent.wait_log("^connected")

    def start(self, *words):
        program = Program([BIN / "piko", *words], name=words[0])
        self.stack.callback(program.kill)
        return program

    def piko(self, *words):
        return subprocess.run([BIN / "piko", *words, *self.control], check=True, capture_output=True, text=True).stdout

    def traffic(self):
        """A request with a body, a failure and an upgraded connection for each tenant."""
        address, host = secure(("127.0.0.1", self.port)), f"forward.localhost:{self.port}"
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "test")]
        for tenant, target in TARGETS.items():
            headers = [("x-piko-tenant-id", tenant), ("x-piko-endpoint", "web")]
            statuses = [request(address, "POST", target, headers, b"body", host=host).status,
                        request(address, "GET", "/500", headers, host=host).status,
                        request(address, "GET", "/101", headers + upgrade, host=host).status]
            assert statuses == [200, 500, 101], statuses


def check(folder, dashboards):
    """What is wrong."""
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        service = stack.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), Service))
        threading.Thread(target=service.serve_forever, daemon=True).start()
        stack.callback(service.shutdown)
        gateway = Gateway(folder, f"127.0.0.1:{service.server_port}", stack)
        with Connection(address_of(gateway.admin), source="127.0.1.1") as stranger, contextlib.suppress(OSError, EOFError):
            if stranger.request(target="/metrics", host="localhost").status == 200:
                yield "docs/observability.md: its settings show the metrics to another network"
        operators = [{"target_label": "endpoint", "replacement": "admin"}]
        jobs = [{"job_name": "piko", "static_configs": [{"targets": [gateway.admin]}], "relabel_configs": operators + monitors_relabelings()}]
        prometheus = stack.enter_context(live.Prometheus(folder, jobs, scrapes_itself=True))
        panels = [panel for dashboard in dashboards for panel in dashboard["panels"] if "targets" in panel]
        yield from check_endpoints(gateway, prometheus, [panel for panel in panels if "piko_endpoint_" in panel["targets"][0]["expr"]])
        for panel in panels:
            for query in (target["expr"] for target in panel["targets"] if "process_" in target["expr"]):
                if not prometheus.values(query) or prometheus.values(query, instance=prometheus.address):
                    yield f"panel {panel['title']!r}: must show Piko and no other program"


def check_endpoints(gateway, prometheus, panels):
    def lines(panel, **variables):
        """{the legend's first word: value}"""
        [target] = panel["targets"]
        return {re.sub(r"\{\{(\w+)\}\}", lambda name, labels=labels: dict(labels).get(name[1], ""), target["legendFormat"]).split()[0]: value
                for labels, value in prometheus.values(target["expr"], **variables).items()}

    def wrong_panels():
        return [panel for panel in panels if lines(panel).keys() != {"acme/web", "beta/web"}]

    deadline = time.monotonic() + 60
    while wrong_panels() and time.monotonic() < deadline:
        gateway.traffic()
    for panel in wrong_panels():
        yield f"panel {panel['title']!r}: shows {sorted(lines(panel))} for the endpoints acme/web and beta/web"
    for panel in panels:
        if panel["title"] != "Busiest endpoints" and lines(panel, tenant="beta").keys() != {"beta/web"}:
            yield f"panel {panel['title']!r}: does not follow the variable tenant"
        if panel["title"] == "Mean time of a request" and not lines(panel).get("beta/web", 0) > lines(panel).get("acme/web", 0):
            yield f"panel {panel['title']!r}: does not show the slow tenant: {json.dumps(lines(panel))}"
