"""A long path between two machines, on one: two network namespaces and a wire with delay and loss between them.

Many kernels lack netem, so perf/wire.c delays the packets. It limits the rate and loses packets only on request.
Both sides begin with the kernel's usual settings, not with this machine's.
"""

import itertools
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from .processes import LIBC, Failure, Program

SETTINGS = {
    "net.ipv4.tcp_rmem": "4096 131072 6291456",
    "net.ipv4.tcp_wmem": "4096 16384 4194304",
    "net.ipv4.tcp_slow_start_after_idle": "1",
    "net.ipv6.conf.all.disable_ipv6": "1",
}
NUMBERS = itertools.count()


def succeed(*command: object) -> None:
    words = [str(word) for word in command]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise Failure(f"{' '.join(words)}: {done.stderr.strip()}")


def can_make_namespaces() -> bool:
    return subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode == 0


def build_wire(folder: Path) -> Path:
    source = Path(__file__).resolve().parents[1] / "wire.c"
    succeed(shutil.which("clang") or "cc", "-O2", "-std=gnu11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-o", folder / "wire", source)
    return folder / "wire"


class Side:
    """A network namespace that stands for one machine."""

    def __init__(self, name: str, address: str) -> None:
        self.name, self.address = f"piko-wan-{os.getpid()}-{next(NUMBERS)}-{name}", address
        succeed("ip", "netns", "add", self.name)

    def words(self, *command: object) -> list[str]:
        """The words that run a command there."""
        return ["ip", "netns", "exec", self.name, *(str(word) for word in command)]

    def run(self, *command: object) -> None:
        succeed(*self.words(*command))

    @contextmanager
    def entered(self) -> Iterator[None]:
        """This thread's new sockets, threads and processes belong to that machine."""
        with open("/proc/thread-self/ns/net") as before, open(f"/run/netns/{self.name}") as there:
            if LIBC.setns(there.fileno(), 0) != 0:
                raise Failure(f"cannot enter the network namespace {self.name}")
            try:
                yield
            finally:
                LIBC.setns(before.fileno(), 0)

    def remove(self) -> None:
        subprocess.run(["ip", "netns", "del", self.name], capture_output=True)

    def set_up(self) -> None:
        """What a machine has at its start."""
        self.run("sysctl", "-qw", *(f"{name}={value}" for name, value in SETTINGS.items()))
        self.run("ip", "link", "set", "lo", "up")


class WireEnd(Side):
    """One of the two machines of a long path."""

    def __init__(self, name: str, address: str, congestion_control: str) -> None:
        super().__init__(name, address)
        self.congestion_control = congestion_control

    def add_route(self) -> None:
        """A namespace's default algorithm must be on the machine's short list, but a route may name any."""
        self.run("ip", "route", "replace", "10.77.0.0/24", "dev", "wan0", "congctl", self.congestion_control)

    def connect(self) -> None:
        """Its end of the wire, once that is there."""
        self.run("ip", "link", "set", "wan0", "txqueuelen", "30000", "up")
        self.run("ip", "address", "add", f"{self.address}/32", "dev", "wan0")
        self.add_route()

    def move(self, address: str) -> None:
        """Another address instead of the one that it has."""
        self.run("ip", "address", "add", f"{address}/32", "dev", "wan0")
        self.run("ip", "address", "del", f"{self.address}/32", "dev", "wan0")
        self.address = address

    def filter(self, family: str, hook: str, rule: str) -> None:
        self.run("nft", f"table {family} wan {{\n chain wan {{\n type filter hook {hook} priority 0\n {rule}\n }}\n }}\n")

    def lose(self, permille: int) -> None:
        """Loses so many of a thousand frames that arrive."""
        subprocess.run(self.words("nft", "delete", "table", "netdev", "wan"), capture_output=True)
        if permille:
            self.filter("netdev", "ingress device wan0", "drop" if permille >= 1000 else f"numgen random mod 1000 < {permille} drop")


class Conditions(NamedTuple):
    """What the user chose for every wire of a run."""

    settings: list[str]
    congestion_control: str
    megabits: int

    def __str__(self) -> str:
        return self.congestion_control + (f", {self.megabits} Mbit/s" if self.megabits else "")


class LongPath:
    """The network: `server` and `agent`, `round_trip` seconds apart. The agent's machine has `OTHER` as a second address to move to."""

    OTHER = "10.77.0.3"

    def __init__(self, folder: Path, wire: Path, round_trip: float, conditions: Conditions) -> None:
        self.round_trip = round_trip
        self.sides: list[WireEnd] = []
        self.programs: list[Program] = []
        try:
            for name, address in (("server", "10.77.0.1"), ("agent", "10.77.0.2")):
                self.sides.append(WireEnd(name, address, conditions.congestion_control))
                self.sides[-1].set_up()
                if conditions.settings:
                    self.sides[-1].run("sysctl", "-qw", *conditions.settings)
            self.server, self.agent = self.sides
            ends = [f"/run/netns/{side.name}" for side in self.sides]
            self.programs.append(Program(folder, "wire", [wire, round(round_trip * 500_000), conditions.megabits, *ends]))
            self.programs[-1].wait_for("ready")
            for side in self.sides:
                side.connect()
        except BaseException:
            self.end()
            raise

    def lose(self, permille: int) -> None:
        """Loses so many of a thousand frames in each direction. A thousand: the wire is cut, and nobody is told."""
        for side in self.sides:
            side.lose(permille)

    def end(self) -> None:
        for program in reversed(self.programs):
            program.end()
        for side in self.sides:
            side.remove()
