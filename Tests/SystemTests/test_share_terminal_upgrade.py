"""An upgrade must not turn a share at a terminal into a process that Ctrl+C and the terminal's end no longer stop."""

import fcntl
import os
import signal
import termios
from contextlib import suppress

import pytest

from peer.http1 import request, wait_until
from peer.secure import connect_flags
from programs import ENVIRONMENT
from support.domain import DEADLINE
from support.terminal import Terminal

pytestmark = pytest.mark.parametrize("transport", ["direct"])


@pytest.fixture
def share(node, service, endpoint, host, transport):
    """Starts a share as the foreground job of a terminal, and waits until it serves."""
    started = []

    def start(*flags, kind="xterm"):
        words = ["agent", "http", endpoint, service().port, *connect_flags(node.upstream), *flags]
        started.append(Terminal(*words, env=ENVIRONMENT | {"TERM": kind}, preexec_fn=lambda: fcntl.ioctl(2, termios.TIOCSCTTY, 0)))
        wait_until(lambda: request(node.proxy, host=host).status == 200, DEADLINE, lambda: started[0].text)
        return started[0]

    yield start
    for terminal in started:
        # An upgrade leaves a successor in the process group.
        with suppress(ProcessLookupError):
            os.killpg(terminal.process.pid, signal.SIGKILL)
        terminal.process.wait()


@pytest.mark.parametrize("kind", ["xterm", "dumb"])
def test_a_share_with_a_screen_refuses_it_and_goes_on(node, host, share, kind):
    terminal = share(kind=kind)
    terminal.process.send_signal(signal.SIGUSR2)
    terminal.wait("restart the share instead")
    assert request(node.proxy, host=host).status == 200
    terminal.end()


def test_an_agent_that_only_logs_there_upgrades(share):
    terminal = share("--log.format", "text")
    terminal.process.send_signal(signal.SIGUSR2)
    terminal.wait("handing over")
    assert terminal.process.wait(DEADLINE) == 0
