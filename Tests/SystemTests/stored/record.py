"""Writes a folder of Tests/Stored. script/record-state runs it."""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from peer.background import Background
from programs import ROOT
from stored import checks, histories, servers
from stored.recording import Recording
from stored.site import STORED, Ports
from support import releases


@dataclass
class Release:
    commit: str
    version: tuple[int, ...]
    build: Path


def git(*words):
    return subprocess.run(["git", "-C", ROOT, *words], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def release_at(commit):
    commit = git("rev-parse", "--verify", f"{commit}^{{commit}}")
    version = re.search(r'"(\d+\.\d+\.\d+)"', git("show", f"{commit}:Sources/Base/BuildInfo.swift"))[1]
    return Release(commit, tuple(map(int, version.split("."))), releases.built(commit))


def facts_of(name):
    return json.loads((STORED / name / "facts.json").read_text())


def free_ports(name):
    others = [file.parent.name for file in STORED.glob("*/facts.json") if file.parent.name != name]
    taken = {facts_of(other)["first_port"] for other in others}
    return Ports(next(first for first in range(Ports.FIRST, 20_000, Ports.COUNT) if first not in taken))


def record(name, fill):
    """The folder is replaced only if the release itself, after a restart, behaves as the facts say."""
    peers = Background()
    with tempfile.TemporaryDirectory(prefix="piko-") as temporary:
        folder = Path(temporary) / "recorded"
        folder.mkdir()
        try:
            with Recording(folder, free_ports(name), peers) as site:
                fill(site)
                site.stop_servers()
                site.save_facts()
            with checks.open_copy(folder, Path(temporary) / "copy", site.build, peers) as copy:
                copy.start_recorded_servers()
                copy.check_access()
                copy.check_machines()
        finally:
            peers.stop()
        shutil.rmtree(STORED / name, ignore_errors=True)
        shutil.copytree(folder, STORED / name)
    print(f"Wrote Tests/Stored/{name}.")


def main(wanted, name=None):
    if history := histories.HISTORIES.get(wanted):
        record(wanted, lambda site: history(site, lambda version: release_at(facts_of(version)["commits"][0])))
        return
    release = release_at(wanted)

    def fill(site):
        site.use(release)
        servers.record_release(site)

    record(name or ".".join(map(str, release.version)), fill)


if __name__ == "__main__":
    main(*sys.argv[1:])
