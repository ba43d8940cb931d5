"""One clock for all programs of a test, which passes a day in seconds. They must use epoll.

It stands still between its steps until every program is idle. So no ping is ever under way during a step, however loaded the machine is.
"""

import contextlib
import mmap
import subprocess
import time
from pathlib import Path

import pytest

import programs
from peer.http1 import wait_until
from support.confinement import is_sanitized

HOUR, DAY = 3_600, 86_400
SECOND = 10**9
# The words of the shared file, as in tools/fast_clock.c.
SETTING, WALL_LEAD, ROUND = range(3)
LOOPS = range(3, 3 + 128 * 3, 3)
PID, IDLE_ROUND, TURNS = range(3)


class FastClock:
    def __init__(self, folder):
        library, file = folder / "fast_clock.so", folder / "clock"
        subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parents[1] / "tools/fast_clock.c"], check=True)
        file.write_bytes(bytes(4_096))
        with file.open("r+b") as opened:
            self.words = memoryview(mmap.mmap(opened.fileno(), 0)).cast("q")
        self.words[WALL_LEAD] = time.time_ns() - time.monotonic_ns()
        self.environment = {"LD_PRELOAD": str(library), "PIKO_CHILD_CLOCK": str(file)}

    def time(self):
        """What the programs take for time.time()."""
        return (self._monotonic() + self.words[WALL_LEAD]) / SECOND

    def run(self, seconds, step):
        """Each timer that is due fires once in a step."""
        with self._stopped():
            for _ in range(seconds // step):
                self.words[SETTING] -= step * SECOND
                self._settle()

    def jump(self, seconds):
        self.run(seconds, step=seconds)

    def _monotonic(self):
        setting = self.words[SETTING]
        return -setting if setting < 0 else time.monotonic_ns() + setting

    @contextlib.contextmanager
    def _stopped(self):
        self.words[SETTING] = -self._monotonic()
        try:
            self._settle()
            yield
        finally:
            # A short run may have taken longer than real time.
            self.words[SETTING] = max(0, self._monotonic() - time.monotonic_ns())

    def _settle(self):
        """Waits for two rounds in a row without work. A busy kernel may deliver a packet after the first."""
        quiet_rounds = 0
        while quiet_rounds < 2:
            before = self._turns()
            self.words[ROUND] += 1
            wait_until(lambda: not self._busy(), 60 * programs.SLOW, lambda: f"idle loops in {self._busy()}", 0.001)
            quiet_rounds = quiet_rounds + 1 if self._turns() == before else 0

    def _turns(self):
        return sum(self.words[loop + TURNS] for loop in LOOPS)

    def _busy(self):
        """The first process that has not been idle in this round, or None. It frees the entries of ended ones."""
        for loop in LOOPS:
            pid = self.words[loop + PID]
            if pid and self.words[loop + IDLE_ROUND] != self.words[ROUND]:
                if programs.is_alive(pid):
                    return pid
                self.words[loop + PID] = 0
        return None


@pytest.fixture
def clock(tmp_path, monkeypatch):
    """Every program and command that the test starts follows it, and so do the test CA, the login provider and new tokens."""
    if is_sanitized():
        pytest.skip("a sanitizer's runtime must be loaded first")
    made = FastClock(tmp_path)
    for name, value in made.environment.items():
        monkeypatch.setenv(name, value)
        monkeypatch.setitem(programs.ENVIRONMENT, name, value)
    for module in ("acme_ca", "logins", "tokens"):
        monkeypatch.setattr(f"support.{module}.time", made)
    return made
