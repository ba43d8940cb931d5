"""What happens to a server with docker compose after its first start: an upgrade, a reboot, and visitors over IPv6."""

import re
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

from engine import Failure, run, wait_until
from machine import DOMAIN, EXAMPLES, GREETING, IMAGE, block
from report import expect

# An agent on another machine tries again about 7 s and 12 s after the server has begun to stop.
OUTAGE_MAX = 13
VISITOR_IPV6 = "2001:db8::1"
SERVER_IPV6 = "2001:db8::2"


def seen_address(machine, endpoint, server_address):
    """The visitor's address as the application sees it, or None if the visit fails."""
    options = ["--disable", "--fail", "--max-time", 1, "--cacert", machine.pebble.roots, "--connect-to", f"::{server_address}:"]
    try:
        with machine.network.outside.inside():
            answer = run("curl", *options, f"https://{endpoint}.{DOMAIN}", env=machine.environment)
    except Failure:
        return None
    return re.search(r"x-forwarded-for: ([^,\s]+)", answer)[1]


def upgrade(machine, endpoint, *others):
    """`endpoint` has an open event stream. The `others` are visited too."""
    failures = {name: [] for name in (endpoint, *others)}
    for name in failures:
        machine.visit(f"https://{name}.{DOMAIN}")

    def is_over():
        is_replaced = command.done()
        failing = [name for name in failures if not seen_address(machine, name, machine.public_address)]
        for name in failing:
            failures[name].append(time.monotonic())
        return is_replaced and not failing

    with machine.running(f"curl --no-buffer https://{endpoint}.{DOMAIN}/events", until="data:"), ThreadPoolExecutor() as pool:
        command = pool.submit(machine.type, f"sed -i 's|PIKO_IMAGE=.*|PIKO_IMAGE={IMAGE}|' .env; docker compose up -d")
        wait_until(is_over, 120, "the shares answer after the upgrade")
        command.result()
    for name, times in failures.items():
        outage = times[-1] - times[0] if times else 0
        expect(outage <= OUTAGE_MAX, f"an upgrade of {machine.host.name} keeps the visitors of {name} out only briefly ({outage:.1f} s)")


def reboot(machine, second):
    machine.type("docker compose exec -T server piko server reload")
    for container in (machine.server, machine.agent, second.agent):
        container.signal("HUP")
    machine.engine.restart()
    second.engine.restart()
    for endpoint in ("home-app", "home-lab"):
        expect(GREETING in machine.visit(f"https://{endpoint}.{DOMAIN}"), f"{endpoint} is back after reloads and a restart of Docker")


def add_ipv6(machine):
    machine.network.switch("ip", "address", "add", f"{VISITOR_IPV6}/64", "dev", "switch", "nodad")
    run("ip", "-n", machine.host.name, "address", "add", f"{SERVER_IPV6}/64", "dev", "eth0", "nodad")

    def seen(address):
        return wait_until(lambda: seen_address(machine, "home-app", address), 60, f"an answer at {address}")

    expect(seen(machine.public_address) == machine.network.address, "an IPv4 visitor keeps the address")
    is_closed = "[::]" not in machine.type(f"docker port {machine.server.name}")
    expect(is_closed and not seen_address(machine, "home-app", f"[{SERVER_IPV6}]"), "without ipv6.yaml, IPv6 visitors are refused")

    shutil.copy(EXAMPLES / "hosted/ipv6.yaml", machine.folder / "compose.override.yaml")
    machine.environment["COMPOSE_FILE"] += ":compose.override.yaml"
    said = machine.type("docker compose up -d 2>&1 || true")
    expect("IPv6 address pool" in said, "without its settings, Docker 26 refuses ipv6.yaml", said)

    machine.engine.settings.write_text(block("ip6tables"))
    machine.engine.restart()
    machine.type("docker compose down; docker compose up -d")
    addresses = [seen(machine.public_address), seen(f"[{SERVER_IPV6}]")]
    expect(addresses == [machine.network.address, VISITOR_IPV6], "with them, all visitors keep their addresses", str(addresses))
