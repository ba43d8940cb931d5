"""A long path between two machines, on one: two network namespaces and a wire with delay and loss between them.

Many kernels lack netem, so perf/wire.c delays the packets. It has no rate limit, and packets are lost only on request.
Both sides begin with the kernel's usual settings, not with this machine's.
"""

import itertools
import os
import shutil
import subprocess
from pathlib import Path

from .processes import Failure, Program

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


def build_wire(folder: Path) -> Path:
    source = Path(__file__).resolve().parents[1] / "wire.c"
    succeed(shutil.which("clang") or "cc", "-O2", "-std=gnu11", "-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-o", folder / "wire", source)
    return folder / "wire"


class Side:
    """One of the two machines."""

    def __init__(self, name: str, address: str) -> None:
        self.name, self.address = f"piko-wan-{os.getpid()}-{next(NUMBERS)}-{name}", address
        succeed("ip", "netns", "add", self.name)

    def words(self, *command: object) -> list[str]:
        """The words that run a command there."""
        return ["ip", "netns", "exec", self.name, *(str(word) for word in command)]

    def run(self, *command: object) -> None:
        succeed(*self.words(*command))

    def set_up(self) -> None:
        """What a machine has at its start."""
        self.run("sysctl", "-qw", *(f"{name}={value}" for name, value in SETTINGS.items()))
        # Where the machine itself has another default, only reno may be chosen here.
        if not self.controls("cubic"):
            self.controls("reno")
        self.run("ip", "link", "set", "lo", "up")

    def controls(self, name: str) -> bool:
        return subprocess.run(self.words("sysctl", "-qw", f"net.ipv4.tcp_congestion_control={name}"), capture_output=True).returncode == 0

    def connect(self) -> None:
        """Its end of the wire, once that is there."""
        self.run("ip", "link", "set", "wan0", "txqueuelen", "30000", "up")
        self.run("ip", "address", "add", f"{self.address}/24", "dev", "wan0")

    def move(self, address: str) -> None:
        """Another address instead of the one that it has."""
        self.run("ip", "address", "add", f"{address}/24", "dev", "wan0")
        self.run("ip", "address", "del", f"{self.address}/24", "dev", "wan0")
        # Some kernels take away all addresses of the network with its first.
        subprocess.run(self.words("ip", "address", "add", f"{address}/24", "dev", "wan0"), capture_output=True)
        self.address = address

    def filter(self, family: str, hook: str, rule: str) -> None:
        self.run("nft", f"table {family} wan {{\n chain wan {{\n type filter hook {hook} priority 0\n {rule}\n }}\n }}\n")

    def lose(self, permille: int) -> None:
        """Loses so many of a thousand frames that arrive."""
        subprocess.run(self.words("nft", "delete", "table", "netdev", "wan"), capture_output=True)
        if permille:
            self.filter("netdev", "ingress device wan0", "drop" if permille >= 1000 else f"numgen random mod 1000 < {permille} drop")


class LongPath:
    """The network: `server` and `agent`, `round_trip` seconds apart. The agent's machine has `OTHER` as a second address to move to."""

    OTHER = "10.77.0.3"

    def __init__(self, folder: Path, wire: Path, round_trip: float, settings: list[str]) -> None:
        self.round_trip = round_trip
        self.sides: list[Side] = []
        self.programs: list[Program] = []
        try:
            for name, address in (("server", "10.77.0.1"), ("agent", "10.77.0.2")):
                self.sides.append(Side(name, address))
                self.sides[-1].set_up()
                if settings:
                    self.sides[-1].run("sysctl", "-qw", *settings)
            self.server, self.agent = self.sides
            self.programs.append(Program(folder, "wire", [wire, round(round_trip * 500_000), *(f"/run/netns/{side.name}" for side in self.sides)]))
            self.programs[-1].wait_for("ready")
            for side in self.sides:
                side.connect()
        except BaseException:
            self.end()
            raise

    def congestion_control(self) -> str:
        words = self.server.words("sysctl", "-n", "net.ipv4.tcp_congestion_control")
        return subprocess.run(words, capture_output=True, text=True).stdout.strip()

    def lose(self, permille: int) -> None:
        """Loses so many of a thousand frames in each direction. A thousand: the wire is cut, and nobody is told."""
        for side in self.sides:
            side.lose(permille)

    def end(self) -> None:
        for program in reversed(self.programs):
            program.end()
        for side in self.sides:
            subprocess.run(["ip", "netns", "del", side.name], capture_output=True)
