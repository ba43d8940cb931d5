"""Types the blocks of docs/containers.md that host a server with docker compose. podman serves Docker's API.

Pebble and the visitors are outside the machine, so they come through its published ports. An override file names Pebble as the CA,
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
from compose import TOOLS
from documented import DOCUMENT
from engine import ROOT, Container, Failure, run, wait_until
from report import expect, ok, step

FILE = ROOT / "docs/examples/hosted/compose.yaml"
DOMAIN = "piko.example.com"
GREETING = "Hello from the demo service"
SYSTEM_ROOTS = "/etc/ssl/certs/ca-certificates.crt"


def block(words):
    [found] = [text for text in re.findall(r"```sh\n(.*?)```", DOCUMENT.read_text(), re.S) if words in text]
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
    """The operator's machine, and a shell in the folder with the Compose file."""

    def __init__(self, engine, network, demo):
        self.engine = engine
        self.network = network
        self.host = network.host("hosted")
        self.folder = engine.folder / "hosted"
        self.folder.mkdir()
        shutil.copy(FILE, self.folder)
        for label in ("", "forward.", "home-app.", "admin."):
            network.names[label + DOMAIN] = [self.host.address]
        self.pebble = Pebble(self.folder, network)
        self.service = engine.serve_api(self.host.name, self.folder / "api.sock")
        self.environment = engine.environment | {"DOCKER_HOST": f"unix://{self.folder}/api.sock", "CURL_HOME": str(self.folder)}
        (self.folder / ".curlrc").write_text(f'cacert = "{self.pebble.roots}"\nconnect-to = "::{self.host.address}:"\nnoproxy = "*"\n-sS\n')
        self.trust = f"{self.pebble.roots}:{SYSTEM_ROOTS}:ro"
        outside = {"volumes": [self.trust], "pull_policy": "never"}
        command = yaml.safe_load(FILE.read_text())["services"]["server"]["command"]
        self.overrides = {
            "server": outside | {"command": f"{command} --acme.directory {self.pebble.directory}"},
            "agent": outside,
            "app": {"image": demo, "command": "--listen :80", "user": "0", "pull_policy": "never"},
        }
        self.server = Container(engine, "piko-server-1")
        self.agent = Container(engine, "piko-agent-1")

    def shell(self, text):
        (self.folder / "compose.override.yaml").write_text(json.dumps({"services": self.overrides}))
        return ["bash", "-euo", "pipefail", "-c", f'docker() {{ shift; "{TOOLS}/docker-compose" "$@"; }}\n{text}']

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

    def end(self):
        for process in (self.service, self.pebble.process):
            process.terminate()
            process.wait()


def start(machine, image):
    first = block("echo PIKO_DOMAIN")
    machine.engine.run("podman", "tag", image, re.search(r"PIKO_IMAGE=(\S+)", first)[1])
    machine.type(first)
    machine.server.wait_line("server ready")
    expect("no volume" not in machine.server.log, "a server with a domain starts on a new volume")
    expect(GREETING in machine.type(block(">agent.env")), "an invite, an agent beside the server, and an HTTPS answer for curl")
    login = machine.folder / "agent.env"
    signature = login.read_text().partition("~")[0].rpartition(".")[2]
    is_private = login.stat().st_mode & 0o077 == 0 and signature not in machine.server.log + machine.agent.log
    expect(is_private, "the umask keeps agent.env private, and no log has its token")
    expect("home-app" in machine.type("docker compose exec -T agent piko status"), "piko status works in the agent's container")


def open_page(machine):
    link = machine.type(block("piko server page")).split()[-1]
    expect(link.startswith(f"https://admin.{DOMAIN}/") and "<html" in machine.visit(link), "apply - sets admin.host, and the link opens")


def replace(machine):
    before = machine.state()
    machine.type("docker compose down --timeout 30; docker compose up -d")
    after = machine.state()
    expect(after == before, f"new containers keep the users, the certificates and {before[0]}", f"{before} became {after}")


def restore(machine):
    before = machine.state()
    machine.type(block("server backup"))
    machine.type("docker compose down --volumes --timeout 30")
    with machine.running(block("docker compose run"), until="server ready"):
        machine.type(block("--remove-orphans"))
    after = machine.state()
    expect(after == before, "a backup brings all that back on new volumes", f"{before} became {after}")


def get_wildcard(machine):
    address = machine.host.address
    machine.network.delegated[f"_acme-challenge.{DOMAIN}"] = address
    machine.overrides["server"]["command"] += " --acme.dns.bind-addr :53"
    machine.overrides["server"]["ports"] = [f"{address}:53:53", f"{address}:53:53/udp"]
    machine.type("docker compose up -d")

    def has_wildcard():
        with contextlib.suppress(OSError):
            return machine.certificate(f"any.{DOMAIN}")
    wait_until(has_wildcard, 120, "a wildcard certificate")
    ok("the server gets a wildcard certificate through its published port 53")


def preview(machine, image, demo):
    """piko http runs on a CI job's own host."""
    host = machine.network.host("job")
    application = machine.engine.start(demo, "job-app", network=host.option)
    orders = machine.pebble.orders
    line = machine.type(block("invite ci"))
    options = f"--name job --network {host.option} --dns {machine.network.address} --volume {machine.trust} --env PIKO_LOGIN --read-only"
    job = f'export PR_NUMBER=17 {line}\npiko() {{ podman run --detach --pull never {options} {image} "$@"; }}\n{block("PR_NUMBER")}'
    expect(GREETING in machine.type(job) and machine.pebble.orders == orders, "a preview answers, and needs no certificate of its own")
    Container(machine.engine, "job").remove()
    application.remove()


def check(engine, network, image, demo):
    step("docs/containers.md: hosting with Compose")
    machine = Machine(engine, network, demo)
    try:
        start(machine, image)
        open_page(machine)
        replace(machine)
        restore(machine)
        get_wildcard(machine)
        preview(machine, image, demo)
        machine.overrides["agent"]["command"] = "http app:80"
        machine.type("docker compose up -d")
        replace(machine)
    except Failure as failure:
        expect(False, "the manual's steps work", f"{failure}\n{machine.server.log[-3000:]}\n{machine.agent.log[-2000:]}")
    finally:
        machine.type("docker compose down --remove-orphans --volumes --timeout 30")
        machine.end()
