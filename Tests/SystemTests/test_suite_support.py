"""The test support itself harms no other process, and loses neither connections nor findings."""

import gc
import signal
import socket

from clusters import Balancer
from everything.checks import Check, Findings
from peer.http1 import wait_until
from programs import SLOW, Pid, Program, descendants, is_alive, kill


def test_a_reused_pid_is_left_alone():
    stranger = Program(["timeout", "60", "sleep", "60"])
    try:
        wait_until(stranger.children, 10 * SLOW, "its child")
        ended = Pid(stranger.pid)
        ended.started -= 1  # an earlier process with the same number
        assert not is_alive(ended) and descendants(ended) == []
        kill(ended, signal.SIGKILL)
        program = Program(["sleep", "60"])
        program.adopt([ended])
        program.stop()
        assert stranger.process.poll() is None
        program.adopt([stranger.pid])
        assert all(map(is_alive, program.family))
    finally:
        stranger.stop()


def test_a_half_closed_connection_survives_the_garbage_collector(peers):
    with socket.create_server(("127.0.0.1", 0)) as server:
        balancer = Balancer(peers, [server.getsockname()])
        with socket.create_connection(balancer.address, 10 * SLOW) as client, server.accept()[0] as accepted:
            balancer.close()
            client.shutdown(socket.SHUT_WR)
            assert accepted.recv(1) == b""
            for _ in range(3):
                gc.collect()
                accepted.sendall(b"x")
                assert client.recv(1) == b"x"


def test_a_report_shows_every_kind_of_finding():
    findings = Findings((check, "text") for check in Check for _ in range(100))
    assert all(check.name in findings.report() for check in Check)
