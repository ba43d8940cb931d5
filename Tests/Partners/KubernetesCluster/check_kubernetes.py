"""Runs the parts of script/check kubernetes: first outside to prepare the images, then again inside the cluster's namespaces."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "Image"))
sys.path.append(str(Path(__file__).resolve().parents[2] / "SystemTests"))
import controller_parts  # noqa: E402
import domain_parts  # noqa: E402
import gateway_api  # noqa: E402
import nginx_parts  # noqa: E402
import rendered_chart  # noqa: E402
import server_parts  # noqa: E402
import tenant_parts  # noqa: E402
from cluster import Cluster, Failure  # noqa: E402
from enclosure import ROOT, run_enclosed, write_images  # noqa: E402
from report import bad, finish, say, step  # noqa: E402
from support import releases  # noqa: E402

# These parts start from the previous release.
UPGRADING = {"updates", "released", "tenants"}
SERVER_PROGRAMS = ["piko", "piko-supervisor", "piko-worker"]
PARTS = {part.__name__: part for part in (
    server_parts.installs, server_parts.zero, server_parts.updates, server_parts.manifests, server_parts.ports, gateway_api.gateways,
    domain_parts.guide, domain_parts.machine, domain_parts.released, tenant_parts.tenants, domain_parts.proxied, rendered_chart.rendered,
    controller_parts.services, controller_parts.ingress, controller_parts.balance, nginx_parts.logins, nginx_parts.sticky,
    controller_parts.namespaces, controller_parts.many, controller_parts.faults)}


def unpack_previous_release(folder):
    folder.mkdir()
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", releases.PREVIOUS, "operations/helm"])
    subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)


def outside(given):
    if not given.binaries:
        subprocess.run(["swift", "build", "-c", "release"], cwd=ROOT, check=True)
    binaries = (given.binaries or ROOT / ".build/release").resolve()
    images = {"localhost/piko:test": [binaries / name for name in [*SERVER_PROGRAMS, "piko-agent", "piko-kubernetes"]],
              "localhost/services:test": [binaries / "piko-demo-service", Path(shutil.which("etcd"))],
              "localhost/pause:test": [Path(shutil.which("sleep"))]}
    upgrades = not UPGRADING.isdisjoint(given.parts)
    if upgrades:
        released = given.released or releases.built(releases.PREVIOUS)
        images["localhost/piko:released"] = [released / name for name in SERVER_PROGRAMS]
    os.environ["PATH"] = f"{binaries}:{os.environ['PATH']}"
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="piko-kubernetes-", dir="/var/tmp") as name:
        folder = Path(name)
        write_images(folder, images)
        if upgrades:
            unpack_previous_release(folder / "released")
        return run_enclosed(folder.name, [sys.executable, "-B", __file__, "--inside", folder, *given.parts])


def inside(given):
    os.chdir(given.inside)
    step("starting the cluster")
    cluster = Cluster()
    # The order is fixed, because `faults` invalidates the tokens of running pods.
    for name in filter(given.parts.__contains__, PARTS):
        step(name)
        try:
            PARTS[name](cluster)
        except Failure as failure:
            bad(f"{name}: {failure}")
            say(cluster.describe())
    finish("script/check kubernetes")


def main():
    parser = argparse.ArgumentParser(prog="script/check kubernetes")
    for name in ("--binaries", "--released", "--inside"):
        parser.add_argument(name, type=Path)
    parser.add_argument("parts", nargs="*", default=list(PARTS))
    given = parser.parse_args()
    for name in set(given.parts) - set(PARTS):
        parser.error(f"no part is named {name}; choose from {', '.join(PARTS)}")
    sys.exit(inside(given) if given.inside else outside(given))


if __name__ == "__main__":
    main()
