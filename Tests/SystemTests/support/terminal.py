"""Runs a program on a pseudo-terminal."""

import codecs
import fcntl
import os
import pty
import re
import struct
import subprocess
import termios
import threading

from peer.http1 import wait_until
from programs import BIN, SLOW


class Terminal:
    """A program whose standard error is a terminal."""

    def __init__(self, *words, columns=200, command=(BIN / "piko",), **options):
        main, other = pty.openpty()
        fcntl.ioctl(other, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
        self.process = subprocess.Popen([*command, *map(str, words)], stdin=subprocess.DEVNULL, stdout=other, stderr=other,
                                        start_new_session=True, **options)
        os.close(other)
        self.text = ""
        self.reader = threading.Thread(target=self._read, args=(main,), daemon=True)
        self.reader.start()

    def _read(self, main):
        decoder = codecs.getincrementaldecoder("utf-8")(errors="replace")
        try:
            while piece := os.read(main, 65_536):
                self.text += decoder.decode(piece)
        except OSError:
            pass
        os.close(main)

    def screen(self):
        """All that a short command prints."""
        self.process.wait(60 * SLOW)
        self.reader.join(20 * SLOW)
        return self.text.replace("\r\n", "\n")

    def wait(self, pattern):
        return wait_until(lambda: re.search(pattern, self.text), 20 * SLOW, lambda: f"{pattern!r} in {self.text[-3000:]}")

    def end(self):
        self.process.terminate()
        assert self.process.wait(20 * SLOW) == 0
