"""Installs and runs Piko from a release folder alone. script/check release runs this in private mount and process namespaces.

check_release.py WORK-FOLDER RELEASE-FOLDER CACHE-FOLDER
"""

import contextlib
import http.client
import http.server
import re
import secrets
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import helm_python as helm
from engine import Engine, Failure, run, wait_until
from network import Host, Network
from report import bad, expect, finish, ok, step

SUITES = {"bookworm": "12", "trixie": "13"}
ENVIRONMENT = ("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive")
# Every tunnel has its own network namespace, so the default ports are free.
PROXY, ADMIN, SERVICE = ("127.0.0.1", 8000), ("127.0.0.1", 8002), ("127.0.0.1", 3000)
AGENT = "agent http web 3000"


class Release:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.readme = (folder / "README.txt").read_text()
        title = re.match(r"Piko (\S+) for Linux on (\S+)\n", self.readme)
        if not title:
            raise Failure("README.txt does not start with the version and the architecture")
        self.version, self.architecture = title.groups()

    def command(self, start: str) -> str:
        """Returns the README's command that starts with these words, so that the check does what users are told to do."""
        found = re.search(rf"^    ({re.escape(start)}.*)$", self.readme, re.M)
        if not found:
            raise Failure(f"README.txt has no command that starts with '{start}'")
        return found[1]

    def expect_version(self, what: str, said: str) -> None:
        expect(said.strip() == f"piko version {self.version}", f"{what} has version {self.version}", said)


class Debian:
    """A clean Debian that has the release folder at /release."""

    def __init__(self, root: Path, archive: Path, release: Release) -> None:
        self.root, self.release = root, release
        (root / "release").mkdir(parents=True)
        run("tar", "-C", root, "--numeric-owner", "-xpf", archive)
        (root / "var/cache/apt/archives/partial").mkdir(parents=True, exist_ok=True)
        for name in ("hosts", "resolv.conf"):
            (root / "etc" / name).unlink(missing_ok=True)
            shutil.copy(Path("/etc") / name, root / "etc" / name)
        # A snapshot mirror needs the same expiry setting here as on this machine.
        expiry = "false" if "false" in run("apt-config", "shell", "expiry", "Acquire::Check-Valid-Until/b") else "true"
        (root / "etc/apt/apt.conf.d/90check").write_text(f'APT::Get::Assume-Yes "true";\nAcquire::Check-Valid-Until "{expiry}";\n')
        run("mount", "-t", "proc", "proc", root / "proc")
        run("mount", "--rbind", "/dev", root / "dev")
        run("mount", "--rbind", "/sys", root / "sys")
        run("mount", "--bind", "-o", "ro", release.folder, root / "release")

    def words(self, command: str, user: str = "root") -> list[str]:
        home = "/root" if user == "root" else "/nonexistent"
        start = ["chroot", f"--userspec={user}:{user}", str(self.root), "/usr/bin/env", "-i", "-C", "/release", f"HOME={home}"]
        return [*start, *ENVIRONMENT, "sh", "-c", f"exec {command}"]

    def run(self, command: str) -> str:
        try:
            return run(*self.words(command), timeout=600)
        except (Failure, subprocess.TimeoutExpired) as failure:
            raise Failure(f"{command}: {failure}") from failure

    def follow_readme(self, start: str) -> None:
        command = self.release.command(start)
        self.run(command)
        ok(command)

    @contextlib.contextmanager
    def running(self, host: Host, command: str, user: str) -> Iterator[Callable[[], str]]:
        """Runs a program in the host's network until the block ends. Yields a function that reads its log."""
        log = self.root.parent / f"{host.name}-{secrets.token_hex(4)}.log"
        with log.open("w") as file:
            process = subprocess.Popen(["nsenter", f"--net=/run/netns/{host.name}", *self.words(command, user)], stdout=file, stderr=file)
        try:
            yield lambda: log.read_text()[-2000:]
            process.terminate()
            wait_until(lambda: process.poll() is not None, 90, f"{command} stops", log.read_text)
            expect(process.returncode == 0, f"{command} stops with status 0", log.read_text()[-2000:])
        finally:
            process.kill()
            process.wait()

    def check_tunnel(self, host: Host, server: str, agent: str, users: tuple[str, str] = ("root", "root")) -> None:
        with self.running(host, server, users[0]) as server_log:
            wait_ready(host, server_log)
            with self.running(host, agent, users[1]) as agent_log:
                check_request(host, lambda: f"server: {server_log()}\nagent: {agent_log()}")


def check_program_files(release: Release, folder: Path) -> None:
    """perf/layout rewrites the worker and the agent, and the packages strip them afterwards."""
    [tarball] = release.folder.glob("piko-*-linux-*.tar.gz")
    folder.mkdir()
    run("tar", "-C", folder, "-xf", tarball, "--strip-components=2", f"piko-{release.version}/bin")
    for program in sorted(folder.iterdir()):
        headers = run("readelf", "-ldW", program)
        is_hardened = all(word in headers for word in ("DYN (", "GNU_RELRO", "BIND_NOW", "GNU_STACK")) and "RWE" not in headers
        expect(is_hardened, f"{program.name} is position-independent, with full RELRO and no writable code", headers)
        expect("starting at offset 64\n" in headers, f"Linux before 5.18 finds the program headers of {program.name}", headers)


def wait_ready(host: Host, logs: Callable[[], str]) -> None:
    wait_until(lambda: host.status(ADMIN, "/ready") == 200, 60, f"{host.name}: the server is ready", logs)


def check_request(host: Host, logs: Callable[[], str]) -> None:
    """Starts a small service and fetches its random body through the tunnel."""
    body = secrets.token_bytes(200_000)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    def fetch() -> tuple[int, bytes] | None:
        with contextlib.suppress(OSError, http.client.HTTPException):
            answer = host.get(PROXY, "/", {"x-piko-endpoint": "web"})
            return answer if answer[0] == 200 else None
        return None

    with host.inside():
        service = http.server.ThreadingHTTPServer(SERVICE, Handler)
    with service:
        threading.Thread(target=service.serve_forever, daemon=True).start()
        try:
            _, received = wait_until(fetch, 60, f"{host.name}: a request passes through the tunnel", logs)
        finally:
            service.shutdown()
    expect(received == body, f"{host.name}: a request through the tunnel returns the service's body")


def check_files(release: Release) -> None:
    run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=release.folder)
    listed = {line.split()[1] for line in (release.folder / "SHA256SUMS").read_text().splitlines()}
    present = {path.name for path in release.folder.iterdir()} - {"SHA256SUMS"}
    expect(listed == present, f"SHA256SUMS matches all {len(present)} files", " ".join(sorted(listed ^ present)))
    heading, program = (release.folder / "update").read_text().splitlines()
    expect(re.fullmatch(r"piko-agent-update \d+ URL", heading) is not None, "the update text lacks only its URL", heading)
    expect(program in (release.folder / "SHA256SUMS").read_text().splitlines(), "and has the static agent's digest", program)


def check_charts(release: Release) -> None:
    image = {"image": {"repository": "registry.example.com/piko"}}
    for name, values in (("piko", image), ("piko-agent", image | {"server": {"url": "https://piko.example.com:8001"}})):
        with helm.Chart.load(release.folder / f"{name}-{release.version}.tgz") as chart:
            chart.validate_schema(chart.merge_values(values))
            text = "".join(chart.render(values, name=name, namespace="piko").values())
        expect(f"image: registry.example.com/piko:{release.version}\n" in text, f"the chart {name} renders with this release's image")


def check_playbook(release: Release, folder: Path) -> None:
    """script/check ansible runs the playbook."""
    folder.mkdir()
    run(*release.command("tar -xzf piko-ansible-").split(), "-C", folder, cwd=release.folder)
    for name in ("piko.yaml", "inventory.yaml", "roles/piko_server/tasks/main.yaml", "roles/piko_agent/tasks/main.yaml"):
        expect((folder / "ansible" / name).is_file(), f"the playbook's archive has {name}")


def check_tarball_and_static_agent(system: Debian, network: Network, suite: str) -> None:
    release = system.release
    for start in ("apt-get update", "apt-get install libssl3", "tar "):
        system.follow_readme(start)
    release.expect_version("the tarball", system.run("piko --version"))
    system.check_tunnel(network.host(f"{suite}-tarball"), "piko server", f"piko {AGENT}")

    system.follow_readme("install ")
    release.expect_version("the static agent", system.run("piko-agent --version"))
    expect("INTERP" not in run("readelf", "-lW", system.root / "usr/local/bin/piko-agent"), "the installed agent is static")
    system.check_tunnel(network.host(f"{suite}-static-agent"), "piko server", f"piko-agent {AGENT}")


def check_packages(system: Debian, network: Network, suite: str) -> None:
    """Runs the programs as the packages' users. script/check-packages covers systemd."""
    release = system.release
    for start in ("apt-get update", "apt-get install ./piko-server"):
        system.follow_readme(start)
    installed = system.run("dpkg-query --show piko-server").split()[1]
    expect(installed.rsplit("-", 1)[0] == release.version, f"the packages have the release's version: {installed}")
    server = "piko server --config.path /etc/piko/server.yaml"
    system.check_tunnel(network.host(f"{suite}-packages"), server, f"piko-agent {AGENT}", ("piko", "piko-agent"))

    system.follow_readme("apt-get install ./piko-client")
    release.expect_version("piko-client", system.run("piko --version"))


def check_image(release: Release, engine: Engine, network: Network) -> None:
    image = f"localhost/piko:{release.version}"
    engine.load(release.folder / f"piko-{release.version}-image-{release.architecture}.tar")
    release.expect_version("the image", engine.run("podman", "run", "--rm", "--pull", "never", "--network", "none", image, "--version"))
    host = network.host("image")
    server = engine.start(image, "server", "server", network=host.option)
    wait_ready(host, lambda: server.log)
    agent = engine.start(image, "agent", *AGENT.split(), "--connect.url", "http://127.0.0.1:8001", network=host.option)
    check_request(host, lambda: f"server: {server.log}\nagent: {agent.log}")
    agent.remove()
    server.remove()


@contextlib.contextmanager
def part(name: str) -> Iterator[None]:
    """Reports a failure and lets the remaining parts run."""
    step(name)
    try:
        yield
    except (Failure, helm.HelmError) as failure:
        bad(f"{name}: {failure}")


def main() -> None:
    work, folder, cache = map(Path, sys.argv[1:])
    release = Release(folder)
    step("checksums")
    check_files(release)
    with part("worker"):
        check_program_files(release, work / "programs")
    with part("charts"):
        check_charts(release)
    with part("playbook"):
        check_playbook(release, work / "playbook")
    engine, network = Engine(work), Network()
    for suite, number in SUITES.items():
        # Each check gets a fresh system, so that the packages must pull in their own dependencies.
        for name, check in (("tarball", check_tarball_and_static_agent), ("packages", check_packages)):
            with part(f"Debian {number}: {name}"):
                system = Debian(work / f"{suite}-{name}", engine.debian_archive(suite, cache), release)
                found = (system.root / "etc/debian_version").read_text().strip()
                expect(found.split(".")[0] == number, f"the system is Debian {number}", found)
                check(system, network, suite)
    with part("image"):
        check_image(release, engine, network)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        bad(str(failure))
    finish("script/check release")
