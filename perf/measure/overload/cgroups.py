"""Limits a node's CPU time and memory as a container does, with cgroup v1 or v2. Groups are made below our own, so its limits still hold."""

import os
import signal
import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from ..processes import Failure

MOUNT = Path("/sys/fs/cgroup")
IS_V2 = (MOUNT / "cgroup.controllers").exists()
PERIOD_MICROSECONDS = 50_000


class Memory(NamedTuple):
    """Bytes. The page cache is left out, because the kernel can reclaim it."""

    heap: int
    sockets: int


@cache
def own_groups() -> dict[str, Path]:
    """The folder of each controller."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    paths = {controller: path.lstrip("/") for _, controllers, path in lines for controller in controllers.split(",")}
    if not IS_V2:
        return {controller: MOUNT / controller / paths[controller] for controller in ("cpu", "memory")}
    own = MOUNT / paths[""]
    # A group can pass its controllers on only while it has no processes itself.
    if (own / "cgroup.procs").read_text().split() != [str(os.getpid())]:
        raise Failure("this cgroup has other processes. Run: systemd-run --scope -p Delegate=yes perf/overload")
    (own / "runner").mkdir(exist_ok=True)
    (own / "runner" / "cgroup.procs").write_text(str(os.getpid()))
    (own / "cgroup.subtree_control").write_text("+cpu +memory")
    return {"cpu": own, "memory": own}


def counters(path: Path) -> dict[str, int]:
    return {name: int(value) for name, value in map(str.split, path.read_text().splitlines())}


class Group:
    def __init__(self, name: str) -> None:
        name = f"piko-overload-{os.getpid()}-{name}"
        self.cpu = own_groups()["cpu"] / name
        self.memory = own_groups()["memory"] / name
        self.folders = {self.cpu, self.memory}
        for folder in self.folders:
            folder.mkdir()
        if not IS_V2:
            (self.cpu / "cpu.cfs_period_us").write_text(str(PERIOD_MICROSECONDS))
            # v1 counts sockets apart from the limit, and only once they have a limit of their own.
            (self.memory / "memory.kmem.tcp.limit_in_bytes").write_text(str(1 << 40))

    def prefix(self) -> list[object]:
        """Makes a command start in this group."""
        script = 'echo $$ >"$1/cgroup.procs"; echo $$ >"$2/cgroup.procs"; shift 2; exec "$@"'
        return ["sh", "-ec", script, "sh", self.cpu, self.memory]

    def limit_cpu(self, cores: float | None) -> None:
        quota = round(cores * PERIOD_MICROSECONDS) if cores else None
        if IS_V2:
            (self.cpu / "cpu.max").write_text(f"{quota or 'max'} {PERIOD_MICROSECONDS}")
        else:
            (self.cpu / "cpu.cfs_quota_us").write_text(str(quota or -1))

    def limit_memory(self, limit: int) -> None:
        (self.memory / ("memory.max" if IS_V2 else "memory.limit_in_bytes")).write_text(str(limit))
        swap = self.memory / ("memory.swap.max" if IS_V2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")

    def used_memory(self) -> Memory:
        used = counters(self.memory / "memory.stat")
        if IS_V2:
            return Memory(used["anon"] + used["shmem"], used["sock"])
        return Memory(used["rss"] + used["shmem"], int((self.memory / "memory.kmem.tcp.usage_in_bytes").read_text()))

    def oom_kills(self) -> int:
        return counters(self.memory / ("memory.events" if IS_V2 else "memory.oom_control"))["oom_kill"]

    def pids(self) -> set[int]:
        return set(map(int, (self.memory / "cgroup.procs").read_text().split()))

    def close(self) -> None:
        """Kills the processes and removes the group."""
        self.limit_cpu(None)
        deadline = time.monotonic() + 30
        while remaining := [folder for folder in self.folders if folder.exists()]:
            if time.monotonic() > deadline:
                raise Failure(f"cannot remove the cgroup {remaining[0]}")
            # Processes may end meanwhile, and a group stays busy until they all have.
            with suppress(OSError):
                for pid in self.pids():
                    os.kill(pid, signal.SIGKILL)
            with suppress(OSError):
                remaining[0].rmdir()
            time.sleep(0.02)
