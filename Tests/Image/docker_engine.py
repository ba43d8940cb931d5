"""Debian's Docker Engine on one host of the test's network. Tests/Image/prepare unpacks its programs."""

import json
import os
import subprocess
from pathlib import Path

from engine import ROOT, run, wait_until

PROGRAMS = ROOT / ".venv-image/docker/usr"
CGROUPS = Path("/sys/fs/cgroup")


def client_environment(folder):
    """For a docker command that talks to folder/api.sock, and has none of the user's settings."""
    (folder / "config.json").write_text(json.dumps({"cliPluginsExtraDirs": [f"{PROGRAMS}/libexec/docker/cli-plugins"]}))
    path = f"{PROGRAMS}/bin:{PROGRAMS}/sbin:/usr/sbin:/usr/bin"
    return {"PATH": path, "HOME": str(folder), "DOCKER_CONFIG": str(folder), "DOCKER_HOST": f"unix://{folder}/api.sock"}


def make_cgroups(name):
    """One below each cgroup of this process."""
    groups = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controller, path = line.split(":", 2)
        parent = CGROUPS / controller.removeprefix("name=") / path.lstrip("/")
        if not (parent / "cgroup.procs").exists():
            continue
        group = parent / name
        group.mkdir()
        groups.append(group)
        if controller == "cpuset":
            for setting in ("cpuset.cpus", "cpuset.mems"):
                (group / setting).write_text((parent / setting).read_text())
    return groups


class Docker:
    """Runs while its `with` block lasts."""

    program = "docker"

    def __init__(self, folder, network, name):
        self.folder = folder / name
        self.host = network.host(name)
        self.settings = self.folder / "etc/docker/daemon.json"
        self.settings.parent.mkdir(parents=True)
        self.settings.write_text("{}")
        (self.folder / "etc/resolv.conf").write_text(f"nameserver {network.address}\n")
        self.environment = client_environment(self.folder)

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stop()

    def run(self, *words, **options):
        return run(*words, env=self.environment, **options)

    def start(self):
        self.cgroups = make_cgroups(f"piko-docker-{os.urandom(4).hex()}")
        log = self.folder / "dockerd.log"
        with self.host.inside(), log.open("w") as output:
            words = [ROOT / "Tests/Image/run-dockerd", self.folder, *self.cgroups]
            self.process = subprocess.Popen(words, env=self.environment, stdout=output, stderr=output)
        try:
            wait_until(lambda: "API listen on" in log.read_text(), 90, "Docker starts", lambda: log.read_text()[-2000:])
        except BaseException:
            self.stop()
            raise

    def stop(self):
        self.process.terminate()
        self.process.wait(120)
        for group in self.cgroups:
            remove = ["find", group, "-depth", "-type", "d", "-delete"]
            wait_until(lambda words=remove: subprocess.run(words, capture_output=True).returncode == 0, 30, f"{group} is empty")

    def restart(self):
        """Does to the containers what a reboot does."""
        self.stop()
        self.start()

    def load(self, archive):
        """Returns the name of the archive's last image."""
        return self.run("docker", "load", "--quiet", "--input", archive).split()[-1]
