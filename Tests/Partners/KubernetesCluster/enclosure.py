"""Runs a command in new namespaces and cgroups, and makes the images that the cluster there needs."""

import hashlib
import io
import json
import re
import shutil
import subprocess
import tarfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]


def run_enclosed(name, command):
    """Returns the command's exit status. Its processes, mounts and network end with it."""
    groups = []
    try:
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, path = line.split(":", 2)
            if not controllers:
                continue
            groups.append(group := Path("/sys/fs/cgroup", controllers.removeprefix("name="), path.strip("/"), name))
            group.mkdir()
            if controllers == "cpuset":
                for file in ("cpuset.cpus", "cpuset.mems"):
                    (group / file).write_text((group.parent / file).read_text())
            if "cpu" in controllers.split(","):
                # Otherwise the whole cluster would weigh as much as one process.
                (group / "cpu.shares").write_text("4096")

        def enter():
            for group in groups:
                (group / "cgroup.procs").write_text("0")
        apart = ["setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--uts", "--ipc", "--cgroup", "--pid", "--fork",
                 "--kill-child", "--mount-proc", ROOT / "Tests/Partners/KubernetesCluster/node.sh"]
        return subprocess.run([*apart, *command], preexec_fn=enter, stdin=subprocess.DEVNULL).returncode
    finally:
        for group in groups:
            remove_group(group)


def remove_group(group):
    """Killed processes may take a moment to leave it."""
    deadline = time.monotonic() + 30
    while group.exists():
        try:
            for folder in [*sorted((path for path in group.rglob("*") if path.is_dir()), reverse=True), group]:
                folder.rmdir()
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def layer(folder):
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w") as archive:
        archive.add(folder, ".")
    shutil.rmtree(folder)
    return data.getvalue()


def programs_layer(base, folder, programs):
    """The programs, and the libraries that the base lacks: a debug build loads the Swift runtime."""
    (folder / "usr/bin").mkdir(parents=True)
    for program in programs:
        subprocess.run(["strip", "-o", folder / "usr/bin" / program.name, program], check=True)
        for library in re.findall(r"=> (/\S+)", subprocess.run(["ldd", program], capture_output=True, text=True).stdout):
            if not any(base.rglob(Path(library).name)):
                (folder / "usr/lib").mkdir(exist_ok=True)
                shutil.copy(library, folder / "usr/lib")
    return layer(folder)


def write_images(folder, images):
    """Writes images.tar. `images` maps each image's name to its programs, which go on the root file system of build/Dockerfile."""
    base = folder / "base"
    subprocess.run(["sh", ROOT / "build/assemble-root", "make", base], check=True)
    layers = {name: programs_layer(base, folder / "layer", programs) for name, programs in images.items()}
    files, manifest = {"base.tar": layer(base)}, []
    for number, (name, data) in enumerate(layers.items()):
        digests = [f"sha256:{hashlib.sha256(one).hexdigest()}" for one in (files["base.tar"], data)]
        files[f"{number}.tar"] = data
        files[f"{number}.json"] = json.dumps({
            "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(), "os": "linux",
            "config": {"Entrypoint": ["sleep", "infinity"], "Env": ["PATH=/usr/bin"], "User": "10001:10001"},
            "rootfs": {"type": "layers", "diff_ids": digests}}).encode()
        manifest.append({"Config": f"{number}.json", "RepoTags": [name], "Layers": ["base.tar", f"{number}.tar"]})
    files["manifest.json"] = json.dumps(manifest).encode()
    with tarfile.open(folder / "images.tar", "w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
