"""Where containers keep their state: on a new volume, and with the volumes and command lines that the image of 0.6.0 needed."""

import contextlib
import shlex

import life
from engine import Container, run
from report import expect, step

STATE = "/var/lib/piko"
SERVER = ("server", "--domain", "piko.localhost", "--server.workers", "1", "--grace-period", "1s")
CONFINED = ("--read-only", "--read-only-tmpfs=false", "--tmpfs", "/tmp", "--cap-drop", "all")


def without_state_folder(engine, image):
    """An image with the folders of 0.6.0. Returns its name."""
    container = engine.run("buildah", "from", "--pull-never", image).strip()
    run("rmdir", engine.run("buildah", "mount", container).strip() + STATE)
    engine.run("buildah", "commit", "--rm", "--signature-policy", engine.folder / "policy.json", container, "piko-before")
    return "piko-before"


class Machine:
    """Its containers share one loopback interface."""

    def __init__(self, engine, network):
        self.engine = engine
        self.options = ["--pull", "never", "--network", network.host("volumes").option]
        self.count = 0

    def new_name(self):
        self.count += 1
        return f"state-{self.count}"

    def volume(self):
        return "--volume", f"{self.new_name()}:{STATE}"

    def folder(self, target, owner=10001):
        folder = self.engine.folder / self.new_name()
        run("install", "-d", "-m", "700", "-o", owner, folder)
        return "--volume", f"{folder}:{target}"

    def file(self, target, text):
        file = self.engine.folder / self.new_name()
        file.write_text(text)
        return "--volume", f"{file}:{target}:ro"

    def run(self, image, options, *command):
        return self.engine.run("podman", "run", "--rm", *self.options, *options, image, *command)

    @contextlib.contextmanager
    def running(self, image, options, *command):
        container = Container(self.engine, self.new_name())
        self.engine.run("podman", "run", "--detach", "--name", container.name, *self.options, *options, image, *command)
        try:
            container.wait_line("server ready" if command[0] == "server" else "connected")
            yield container
        finally:
            container.remove()


def check_servers(machine, image, before):
    cases = {
        "a new volume and another user": (image, [*CONFINED, "--user", "1234:1234", *machine.volume()]),
        "a new volume and root": (image, ["--user", "0", *machine.volume()]),
        "an earlier volume and root": (before, ["--user", "0", *machine.volume()]),
        "an earlier folder of the host": (before, [*CONFINED, *machine.folder(STATE)]),
        "an earlier HOME=/data": (before, [*CONFINED, "--env", "HOME=/data", *machine.folder("/data")]),
    }
    for name, (first, options) in cases.items():
        with machine.running(first, options, *SERVER) as server:
            server.execute("piko", "users", "invite", "ada")
        with machine.running(image, options, *SERVER) as server:
            server.execute("piko", "server", "backup", "/tmp/backup")
            expect('"ada"' in server.execute("piko", "users", "list"), f"a server keeps its users with {name}")
    for name, options in {"no volume": [], "Docker's tmpfs": [*CONFINED, *life.tmpfs(machine.engine, image, STATE)]}.items():
        with machine.running(image, options, *SERVER) as server:
            expect(server.lines("server ready"), f"a server below localhost starts with {name}")


def check_agents(machine, image, before, login, trust):
    cases = {
        "a new volume": (image, machine.volume()),
        "a new volume and another user": (image, ["--user", "1234:1234", *machine.volume()]),
        "earlier volumes at /.config and /.local": (before, [*machine.folder("/.config"), *machine.folder("/.local")]),
        "an earlier HOME=/data": (before, ["--env", "HOME=/data", *machine.folder("/data")]),
    }
    for name, (first, options) in cases.items():
        machine.run(first, [*CONFINED, *options, *trust], *login)
        found = []
        for one in (first, image):
            with machine.running(one, [*CONFINED, *options], "http", "3000", "--secret-link", "1h") as agent:
                link = agent.wait_line("secret link")
                found.append((link["endpoint-id"], link["file"], link["until"], agent.log.count("cannot save")))
        expect(found[0] == found[1] and not found[1][-1], f"an agent keeps its login, name and secret link with {name}", str(found))


def check_device(machine, image, before, options, flags):
    places = {
        "--state-dir": (machine.folder(STATE), ["--state-dir", STATE]),
        "STATE_DIRECTORY": ([*machine.folder("/data"), "--env", "STATE_DIRECTORY=/data"], []),
    }
    for place, (volume, state) in places.items():
        names = set()
        for one in (before, image):
            with machine.running(one, [*CONFINED, *options, *volume], "agent", "http", "{device}", "3000", *flags, *state) as device:
                names.add(device.wait_line("connected")["endpoint-id"])
        expect(len(names) == 1, f"a device keeps its identity with {place}", str(names))


def check(engine, network, image, before):
    step("volumes")
    machine = Machine(engine, network)
    check_servers(machine, image, before)
    key = machine.file("/etc/piko/fleet.key", machine.run(image, [], "token", "key"))
    with machine.running(image, key, *SERVER, "--fleet.key-file", "/etc/piko/fleet.key") as server:
        _, _, url, _, certificate, _, token = shlex.split(server.execute("piko", "users", "invite", "ada"))
        trust = machine.file("/etc/piko/ca", run("cat", f"/proc/{server.pid}/root{certificate}"))
        check_agents(machine, image, before, ["login", url, "--ca", "/etc/piko/ca", "--token", token], trust)
        enrolment = machine.file("/etc/piko/enrol", server.execute("piko", "fleet", "key"))
        flags = ["--connect.url", url, "--connect.tls.root-cas", "/etc/piko/ca", "--enrol.token-file", "/etc/piko/enrol"]
        check_device(machine, image, before, [*trust, *enrolment], flags)
