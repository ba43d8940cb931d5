"""The haproxy of Debian unstable, unpacked with its libraries into .build. Nothing is installed."""

import re
import shutil
import subprocess
from pathlib import Path

FOLDER = Path(__file__).resolve().parents[2] / ".build" / "haproxy"
ROOT = FOLDER / "root"
SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian sid main\n"


def unpack() -> None:
    """apt gets an empty package database of its own, so it downloads every library too."""
    work = FOLDER / "apt"
    shutil.rmtree(work, ignore_errors=True)
    for name in ("lists/partial", "archives/partial", "parts"):
        (work / name).mkdir(parents=True)
    (work / "sources.list").write_text(SOURCE)
    (work / "status").touch()
    places = {"State": "", "Cache": "", "State::status": "status", "Etc::SourceList": "sources.list", "Etc::SourceParts": "parts"}
    apt = ["apt-get", "-qq", *(f"-oDir::{name}={work / place}" for name, place in places.items())]
    for words in (["update"], ["install", "--download-only", "--no-install-recommends", "haproxy"]):
        subprocess.run([*apt, *words], check=True, stdin=subprocess.DEVNULL, capture_output=True)
    for package in work.glob("archives/*.deb"):
        subprocess.run(["dpkg-deb", "-x", package, work / "root"], check=True)
    (work / "root").rename(ROOT)
    shutil.rmtree(work)


def command() -> list[str] | None:
    """How to run it. None if it can't be downloaded."""
    try:
        if not ROOT.exists():
            unpack()
    except (OSError, subprocess.CalledProcessError):
        return None
    loader = next(ROOT.glob("usr/lib/*-linux-gnu/ld-linux-*"))
    return [str(loader), "--library-path", str(loader.parent), str(ROOT / "usr/sbin/haproxy")]


def name(program: list[str]) -> str:
    """Such as haproxy-3.2."""
    text = subprocess.run([*program, "-v"], check=True, capture_output=True, text=True).stdout
    return "haproxy-" + str(re.findall(r"\d+\.\d+", text)[0])
