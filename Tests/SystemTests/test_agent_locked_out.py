"""What a suspended or revoked agent costs on a metered link."""

# ruff: noqa: F811

import json
import signal
import time
from pathlib import Path

import pytest

import namespaces
from peer.http1 import wait_until
from programs import SLOW
from support.clocks import SkippingClock
from support.domain import certificate, new_site, succeeds  # noqa: F401
from support.fleets import fleet  # noqa: F401
from support.udp import own_network  # noqa: F401

# On a busy machine, the clock would skip in the middle of an attempt.
pytestmark = [pytest.mark.soak, pytest.mark.skipif(bool(namespaces.missing()), reason="counts the bytes of a network of its own")]

LISTENERS = 8
# OutageTests holds the waits to these.
WAIT_MAX, ATTEMPTS_A_MONTH = 4000, 800


def carried_bytes():
    return int(Path("/proc/thread-self/net/dev").read_text().split("lo:")[1].split()[0])


class LockedOutAgent:
    def __init__(self, program, folder, prefix, address, *flags):
        file = folder / "agent.yaml"
        file.write_text(json.dumps({"listeners": [{"endpoint_id": f"{prefix}-{number}", "addr": 1} for number in range(LISTENERS)]}))
        self.clock = SkippingClock(folder)
        flags += ("--connect.url", f"https://localhost:{address[1]}", "--connect.tls.root-cas", certificate() / "cert")
        # Only epoll takes its time from the C library.
        self.agent = program("agent", "start", "--config.path", file, "--io-backend", "epoll", *flags, environment=self.clock.environment)
        wait_until(lambda: self.tunnels() == LISTENERS, 20 * SLOW, self.agent.tail)

    def tunnels(self, after=0):
        return len({line["endpoint-id"] for line in self.agent.logged("^connected$", after)})

    def skip(self, seconds):
        self.agent.send_signal(signal.SIGSTOP)
        self.clock.skip(seconds)
        self.agent.send_signal(signal.SIGCONT)

    def next_hour(self):
        """Returns the failed attempts, and their bytes."""
        mark, before = self.agent.mark(), carried_bytes()
        self.skip(WAIT_MAX)
        self.agent.wait_log("connect failed", 40, mark)
        seen = None
        while seen != (seen := carried_bytes()):
            time.sleep(0.1 * SLOW)
        return len(self.agent.logged("connect failed", mark)), seen - before

    def check(self, readmit):
        self.agent.wait_log("connect failed", 40)
        hours = []

        def is_steady():
            hours.append(self.next_hour())
            return [attempts for attempts, _ in hours[-5:]] == [1] * 5

        wait_until(is_steady, 60 * SLOW, lambda: f"one attempt an hour: {hours[-5:]}")
        month = sum(size for _, size in hours) + hours[-1][1] * ATTEMPTS_A_MONTH
        print(f"{month / 1e6:.1f} MB a month")
        assert month < 30e6

        mark = self.agent.mark()
        readmit()
        wait_until(lambda: self.tunnels(mark) or self.skip(WAIT_MAX), 40 * SLOW, self.agent.tail, every=SLOW, slowest=SLOW)
        wait_until(lambda: self.tunnels(mark) == LISTENERS, 40 * SLOW, self.agent.tail)


def test_a_suspended_user(new_site, program, tmp_path):
    site = new_site()
    agent = LockedOutAgent(program, tmp_path, "ada", site.address, "--connect.token", site.invite("ada"))
    succeeds("users", "suspend", "ada", *site.control)
    agent.check(lambda: succeeds("users", "resume", "ada", *site.control))


def test_a_revoked_device(fleet, new_node, program, tmp_path):
    node = new_node(tls=True, config=fleet.config(0))
    flags = ["--enrol.token-file", fleet.enrolment, "--state-dir", tmp_path / "device"]
    agent = LockedOutAgent(program, tmp_path, "{device}", node.upstream, *flags)
    fleet.revoke(jti="image-1")
    agent.check(fleet.revoke)
