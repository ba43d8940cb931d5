"""Follows docs/containers.md, with docker compose, docker run, docker exec and docker stop.

Two machines with Docker take all steps. podman, whose defaults differ, repeats the first start.
"""

import contextlib

import documented
import hosted
import maintenance
from docker_engine import Docker
from engine import Failure
from machine import IMAGE, Machine, Pebble
from report import bad, skipped, step


@contextlib.contextmanager
def reporting(machine):
    try:
        yield
    except Failure as failure:
        bad(f"the manual's steps fail: {failure}\n{machine.server.log[-3000:]}\n{machine.agent.log[-2000:]}")


def follow(machine, second, old_image):
    step("docs/containers.md on Docker: the first start and an upgrade")
    hosted.start(machine, old_image)
    hosted.start_second(machine, second, old_image)
    maintenance.upgrade(machine, "home-app", "home-lab")
    maintenance.upgrade(second, "home-lab")
    step("commands, a reboot and IPv6")
    hosted.run_commands(machine)
    hosted.open_page(machine)
    maintenance.reboot(machine, second)
    maintenance.add_ipv6(machine)
    step("backups and previews")
    hosted.replace(machine)
    hosted.restore(machine)
    hosted.get_wildcard(machine)
    hosted.preview(machine, second)
    hosted.share_localhost(second)
    hosted.generate_name(machine)
    step("docker run")
    documented.check(second)


def on_docker(folder, network, pebble, archive, previous):
    if not previous:
        skipped("an upgrade from an earlier release: without --previous, the image replaces itself")
    with Docker(folder, network, "hosted") as one, Docker(folder, network, "hosted-agent") as other:
        for docker in (one, other):
            if previous:
                docker.run("docker", "tag", docker.load(previous), "previous")
            docker.load(archive)
        machine = Machine(one, one.folder, one.host, network, pebble, "hosted")
        second = Machine(other, other.folder, other.host, network, pebble, "hosted-agent")
        with reporting(machine):
            follow(machine, second, "previous" if previous else IMAGE)


def on_podman(engine, network, pebble):
    step("docs/containers.md on podman: the first start")
    folder = engine.folder / "podman"
    folder.mkdir()
    machine = Machine(engine, folder, network.host("podman"), network, pebble, "hosted")
    service = engine.serve_api(machine.host.name, folder / "api.sock")
    with reporting(machine):
        machine.type("sed -i s/0.0.0.0://g compose.yaml")
        hosted.start(machine, IMAGE)
        machine.type("docker compose down --volumes --timeout 30")
    service.terminate()


def check(engine, network, archive, previous):
    pebble = Pebble(engine.folder, network)
    on_docker(engine.folder, network, pebble, archive, previous)
    on_podman(engine, network, pebble)
    pebble.process.terminate()
