"""The steps of docs/containers.md that set up a server with docker compose."""

import contextlib
import json
import re
import shutil

from engine import Container, wait_until
from machine import DEMO, DOMAIN, GREETING, IMAGE, block
from report import expect, ok

NAMED = re.search(r"PIKO_IMAGE=(\S+)", block("echo PIKO_DOMAIN"))[1]


def start(machine, image):
    machine.type(f"docker tag {image} {NAMED}")
    machine.type(block("echo PIKO_DOMAIN"))
    machine.server.wait_line("server ready")
    expect(GREETING in machine.type(block(">agent.env")), "an invite, an agent beside the server, and an HTTPS answer for curl")
    login = machine.folder / "agent.env"
    signature = login.read_text().partition("~")[0].rpartition(".")[2]
    is_private = login.stat().st_mode & 0o077 == 0 and signature not in machine.server.log + machine.agent.log
    expect(is_private, "the umask keeps agent.env private, and no log has its token")
    expect("home-app" in machine.type("docker compose exec -T agent piko status"), "piko status works in the agent's container")


def start_second(machine, second, image):
    for name in (".env", "agent.env"):
        shutil.copy(machine.folder / name, second.folder)
    second.type(f"docker tag {image} {NAMED}")
    expect(GREETING in second.type(block("https://home-lab.")), "a second machine shares its application")


def run_commands(machine):
    piko = "docker compose exec -T server piko"
    machine.type(f"echo 'limits: {{max_tunnels: 4711}}' | {piko} tenants put acme -")
    expect("4711" in machine.type(f"{piko} tenants show acme"), "tenants put reads its input")

    checks = json.loads(machine.type(f"{piko} server diagnose --output json || true"))["checks"]
    results = [check["result"] for check in checks if check["check"] == "DNS"]
    expect(results == ["note", "warn"], "diagnose takes no network alias for a DNS record", str(checks))

    said = machine.type("timeout 60 docker compose run --rm -T server 2>&1 || true")
    expect("another server is running on /var/lib/piko" in said, "a second server on the volume refuses to start", said)

    said = machine.type("docker compose exec -T agent piko agent diagnose http home-local 3000 || true")
    expect("is the container itself" in said, "the agent explains what localhost means in a container", said)


def open_page(machine):
    link = machine.type(block("piko server ui")).split()[-1]
    expect(link.startswith(f"https://admin.{DOMAIN}/") and "<html" in machine.visit(link), "apply - sets admin.host, and the link opens")


def replace(machine):
    before = machine.state()
    machine.type("docker compose down --timeout 30; docker compose up -d")
    after = machine.state()
    expect(after == before, f"new containers keep the users, the certificates and {before[0]}", f"{before} became {after}")


def restore(machine):
    before = machine.state()
    machine.type(block("server backup"))
    machine.type("cp piko-*.backup piko.backup")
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


def preview(machine, second):
    """piko http runs in a CI job on the second machine."""
    second.type(f"docker run --detach --name job-app {DEMO}")
    orders = machine.pebble.orders
    line = machine.type(block("invite ci"))
    options = f"--name job --network container:job-app --volume {machine.trust} --env PIKO_LOGIN --read-only"
    job = f'export PR_NUMBER=17 {line}\npiko() {{ docker run --detach {options} {IMAGE} "$@"; }}\n{block("PR_NUMBER")}'
    expect(GREETING in second.type(job) and machine.pebble.orders == orders, "a preview answers, and needs no certificate of its own")
    second.type("docker rm --force job job-app")


def share_localhost(machine):
    machine.type("docker compose run --detach --name local agent http home-local 3000")
    agent = Container(machine.engine, "local")
    agent.wait_line("connected")
    machine.type(f"curl https://home-local.{DOMAIN}")
    expect("is the container itself" in agent.wait_line("service unreachable")["hint"], "the log explains localhost too")
    machine.type("docker rm --force local")


def generate_name(machine):
    machine.overrides["agent"]["command"] = "http app:80"
    machine.type("docker compose up -d")
    replace(machine)
