"""Runs a program on a pseudo-terminal."""

import os
import pty
import re
import subprocess
import threading

from peer.http1 import wait_until
from programs import BIN, SLOW


class Terminal:
    """A program whose standard error is a terminal."""

    def __init__(self, *words):
        main, other = pty.openpty()
        self.process = subprocess.Popen([BIN / "piko", *map(str, words)], stdin=subprocess.DEVNULL, stdout=other, stderr=other, start_new_session=True)
        os.close(other)
        self.text = ""
        self.reader = threading.Thread(target=self._read, args=(main,), daemon=True)
        self.reader.start()

    def _read(self, main):
        try:
            while piece := os.read(main, 65_536):
                self.text += piece.decode(errors="replace")
        except OSError:
            pass

    def wait(self, pattern):
        return wait_until(lambda: re.search(pattern, self.text), 20 * SLOW, lambda: f"{pattern!r} in {self.text[-3000:]}")

    def end(self):
        self.process.terminate()
        assert self.process.wait(20 * SLOW) == 0
