"""The `docker run` commands of docs/containers.md, with every flag that they have."""

from engine import Container, wait_until
from machine import DEMO, DOMAIN, GREETING, IMAGE, block
from report import expect, ok

NAMED = "registry.example.com/piko:0.13.0"
CONFIG = "grace_period: 20s\nserver: {workers: 2}\n"


def check(machine):
    """The machine has agent.env for a server elsewhere."""
    folder = machine.folder / "etc-piko"
    folder.mkdir()
    (folder / "server.yaml").write_text(CONFIG)
    server, agent = Container(machine.engine, "piko"), Container(machine.engine, "piko-agent")
    start, *commands, stop = block("--name piko ").replace("\\\n", " ").splitlines()
    machine.type(f"docker tag {IMAGE} {NAMED}")
    machine.type(start.replace("/etc/piko:/", f"{folder}:/"))
    server.wait_line("server ready")
    machine.type("\n".join(commands))
    server.wait_line("reloaded")
    ok("docker exec reaches the control socket on Docker's tmpfs, and reloads the server")
    ports = {port: machine.network.outside.status((machine.host.address, port), "/") for port in (8000, 8001, 8002)}
    expect(ports[8000] and ports[8001] and not ports[8002], "the published ports answer, but not the admin port", str(ports))
    expect("[::]" not in machine.type("docker port piko"), "no port is published for IPv6")

    machine.type(f"docker network create NETWORK; docker run --detach --restart always --name my-service --network NETWORK {DEMO}")
    machine.type(block("--name piko-agent").replace("--detach", f"--detach --volume {machine.trust}"))
    expect(GREETING in machine.visit(f"https://home-api.{DOMAIN}"), "the agent shares its service")
    machine.type("docker kill --signal HUP piko-agent")

    machine.engine.restart()
    wait_until(lambda: machine.host.status(("127.0.0.1", 8002), "/ready") == 200, 60, "the server is back")
    expect(GREETING in machine.visit(f"https://home-api.{DOMAIN}"), "after their reloads and a restart of Docker, both are back")

    machine.type(f"{stop}; docker stop piko-agent")
    codes = {container.name: container.inspect()["State"]["ExitCode"] for container in (server, agent)}
    expect(set(codes.values()) == {0}, "docker stop: both end by themselves, with status 0", str(codes))
    machine.type("docker rm --force piko piko-agent my-service")
