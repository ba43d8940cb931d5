"""Drives the Swift library's test application."""

import os
import resource
import subprocess

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW, Program, descriptors, scaled

DRIVER = os.environ.get("PIKO_LIBRARY_DRIVER", BIN / "PikoLibraryDriver")


def url(address, scheme: str = "http") -> str:
    return f"{scheme}://{address[0]}:{address[1]}"


class Application(Program):
    def tell(self, line: str) -> None:
        self.process.stdin.write(f"{line}\n".encode())
        self.process.stdin.flush()

    def expect(self, result: str, words: str = "") -> None:
        done = self.wait_log("^done$", timeout=scaled(800, 90))
        assert done["result"] == result and words in done.get("text", ""), done

    def heap(self) -> int:
        mark = self.mark()
        self.tell("heap")
        return int(self.wait_log("^heap$", after=mark)["bytes"])

    def wait_no_connections(self) -> None:
        """The one socket that stays watches for address changes."""
        wait_until(lambda: sum("socket:" in one for one in descriptors(self.pid).values()) <= 1, 20 * SLOW, lambda: descriptors(self.pid))

    def cancel(self, result: str = "ok") -> None:
        self.tell("cancel")
        self.expect(result)
        self.wait_no_connections()


@pytest.fixture
def start(endpoint):
    """Starts the driver. Its time limits are ten minutes unless a test sets them, so waiting for one fails the test."""
    started = []

    def make(command: str, urls: str, backend: str = "epoll", **options) -> Application:
        settings = [f"{name}={value}" for name, value in {"endpoint": endpoint, "urls": urls, **options}.items()]
        started.append(Application([DRIVER, command, *settings], stdin=subprocess.PIPE, environment={"PIKO_IO_BACKEND": backend},
                                   descriptors_max=min(16384, resource.getrlimit(resource.RLIMIT_NOFILE)[1])))
        return started[-1]
    yield make
    statuses = [one.process.poll() for one in started]
    for one in started:
        one.kill()
    for one, status in zip(started, statuses):
        # Crashes and sanitizer reports are the only lines that are not JSON.
        assert status in (None, 0) and all(parsed for parsed, _ in one.lines), one.log[-8000:]
