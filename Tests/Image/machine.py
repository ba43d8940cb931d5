"""An operator's machine, on which the blocks of docs/containers.md are typed.

Pebble and the visitors are outside the machine, so they come through its published ports. An extra Compose file names Pebble as the CA,
and replaces the application.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import ssl
import subprocess

import yaml
from docker_engine import client_environment
from engine import ROOT, Container, run, wait_until

DOCUMENT = ROOT / "docs/containers.md"
EXAMPLES = ROOT / "docs/examples"
DOMAIN = "piko.example.com"
GREETING = "Hello from the demo service"
SYSTEM_ROOTS = "/etc/ssl/certs/ca-certificates.crt"
IMAGE = "localhost/piko:latest"
DEMO = "localhost/piko-demo-service:latest"


def block(words):
    [found] = [text for text in re.findall(r"```\w+\n(.*?)```", DOCUMENT.read_text(), re.S) if words in text]
    return found


class Pebble:
    def __init__(self, folder, network):
        self.log = folder / "pebble.log"
        self.roots = folder / "roots.pem"
        self.directory = f"https://{network.address}:14000/dir"
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=pebble", "-keyout", "pebble.key", "-out", self.roots,
            "-addext", f"subjectAltName=IP:{network.address}", cwd=folder)
        settings = {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
                    "certificate": str(shutil.copy(self.roots, folder / "pebble.crt")), "privateKey": "pebble.key"}
        (folder / "pebble.json").write_text(json.dumps({"pebble": settings}))
        with network.outside.inside(), self.log.open("w") as log:
            self.process = subprocess.Popen(["pebble", "-config", "pebble.json", "-dnsserver", f"{network.address}:53"], cwd=folder,
                                            env={"PATH": os.environ["PATH"], "PEBBLE_VA_NOSLEEP": "1"}, stdout=log, stderr=log)
            root = run("curl", "--noproxy", "*", "--retry", 6, "--retry-connrefused", "--cacert", self.roots,
                       f"https://{network.address}:15000/roots/0")
        self.roots.write_text(self.roots.read_text() + root)

    @property
    def orders(self):
        return self.log.read_text().count("Added order")


class Machine:
    """A shell in a folder with the example's Compose file. The engine listens at folder/api.sock."""

    def __init__(self, engine, folder, host, network, pebble, example):
        self.engine = engine
        self.folder = folder
        self.host = host
        self.network = network
        self.pebble = pebble
        self.environment = client_environment(folder) | {"COMPOSE_FILE": "compose.yaml:test.yaml"}
        self.trust = f"{pebble.roots}:{SYSTEM_ROOTS}:ro"
        outside = {"volumes": [self.trust], "pull_policy": "never"}
        self.overrides = {"agent": outside, "app": {"image": DEMO, "command": "--listen :80", "user": "0", "pull_policy": "never"}}
        shutil.copy(EXAMPLES / example / "compose.yaml", folder)
        if server := yaml.safe_load((folder / "compose.yaml").read_text())["services"].get("server"):
            self.overrides["server"] = outside | {"command": f"{server['command']} --acme.directory {pebble.directory}"}
            for label in ("", "forward.", "home-app.", "home-lab.", "admin."):
                network.names[label + DOMAIN] = [host.address]
        [self.public_address] = network.names[DOMAIN]
        (folder / ".curlrc").write_text(f'cacert = "{pebble.roots}"\nconnect-to = "::{self.public_address}:"\nconnect-timeout = 15\n-sS\n')
        self.server = Container(engine, "piko-server-1")
        self.agent = Container(engine, "piko-agent-1")

    def shell(self, text):
        (self.folder / "test.yaml").write_text(json.dumps({"services": self.overrides}))
        return ["bash", "-euo", "pipefail", "-c", text]

    def type(self, text):
        with self.network.outside.inside():
            return run(*self.shell(text), cwd=self.folder, env=self.environment, timeout=300)

    @contextlib.contextmanager
    def running(self, text, until):
        """Types a command that stays, and must have ended afterwards."""
        output = self.folder / "output"
        with self.network.outside.inside(), output.open("w") as log:
            process = subprocess.Popen(self.shell(text), cwd=self.folder, env=self.environment, stdout=log, stderr=log)
        try:
            wait_until(lambda: until in output.read_text(), 90, f"{text} says '{until}'", output.read_text)
            yield
            process.wait(90)
        finally:
            process.kill()

    def visit(self, url):
        return self.type(f"curl --fail --retry 6 --retry-all-errors {url}")

    def certificate(self, name):
        context = ssl.create_default_context(cafile=self.pebble.roots)
        with self.network.outside.inside(), socket.create_connection((self.host.address, 443), 20) as plain:
            with context.wrap_socket(plain, server_hostname=name) as secure:
                return secure.getpeercert()

    def state(self):
        """What must outlast the containers. The agent's address must answer."""
        url = self.agent.wait_line("public address")["url"]
        self.visit(url)
        users = json.loads(self.type("docker compose exec -T server piko users list"))
        serials = [self.certificate(name)["serialNumber"] for name in (DOMAIN, url.removeprefix("https://"))]
        return url, [user["name"] for user in users], serials, self.pebble.orders
