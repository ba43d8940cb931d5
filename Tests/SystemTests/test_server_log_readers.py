"""A log's reader that stalls holds up no request, and gets whole lines when it goes on."""

import contextlib
import fcntl
import json
import os
import pty
import re
import signal
import socket
import time

import pytest

from peer.http1 import Connection, readable, request, wait_until
from programs import LIBC, SLOW, metric
from support.ports import free_port

pytestmark = pytest.mark.parametrize("transport", ["direct"])
DEADLINE = 30 * SLOW
PR_CAPBSET_DROP, CAP_DAC_OVERRIDE = 24, 1
PADDING = "x" * 900


def open_ends(kind, folder):
    """The descriptors to read from and to write to. Except for the file, they hold little."""
    if kind == "terminal":
        return pty.openpty()
    if kind == "file":
        return os.open(folder / "log", os.O_RDONLY | os.O_CREAT), os.open(folder / "log", os.O_WRONLY)
    if kind == "socket":
        pair = socket.socketpair()
        pair[1].setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)
        return [end.detach() for end in pair]
    ends = os.pipe()
    fcntl.fcntl(ends[1], fcntl.F_SETPIPE_SZ, 16_384)
    if kind == "foreign pipe":
        os.fchmod(ends[1], 0)
    return ends


class Log:
    """A stderr that is only read on demand."""

    def __init__(self, kind, folder):
        self.kind = kind
        self.reader, self.writer = open_ends(kind, folder)
        self.text = b""

    def use(self):
        """For `before_exec`."""
        os.dup2(self.writer, 2)
        if self.kind == "foreign pipe":
            LIBC.prctl(PR_CAPBSET_DROP, CAP_DAC_OVERRIDE, 0, 0, 0)

    def read_until(self, condition):
        deadline = time.monotonic() + DEADLINE
        while not condition():
            assert time.monotonic() < deadline, self.text[-2_000:]
            while readable([self.reader], 0.05) and (more := os.read(self.reader, 65_536)):
                self.text += more

    def visits(self):
        """The number in each whole line of `visit`."""
        lines = [line for line in self.text.split(b"\n")[:-1] if b"/visit-" in line]
        for line in lines:
            if self.kind == "terminal":
                assert re.fullmatch(r"[^/]+/visit-\d+-x+… [^/]+endpoint-id=\S+\r", line.decode()) and line.count(b"request") == 1, line
            else:
                assert json.loads(line)["request"]["path"].endswith("-end")
        return sorted(int(re.search(rb"/visit-(\d+)", line)[1]) for line in lines)


@pytest.fixture
def log(request, tmp_path):
    one = Log(getattr(request, "param", "pipe"), tmp_path)
    yield one
    os.close(one.reader)
    os.close(one.writer)


def start(new_node, log, workers):
    ports = [free_port() for _ in range(3)]
    node = new_node(workers=workers, ports=ports, wait=False, before_exec=log.use)
    node.proxy, node.upstream, node.admin = [("127.0.0.1", port) for port in ports]
    wait_until(lambda: is_ready(node), DEADLINE, "readiness", 0.1)
    return node


def is_ready(node):
    with contextlib.suppress(OSError):
        return request(node.admin, target="/ready", host="admin").status == 200


def visit(node, host, numbers):
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.proxy, DEADLINE)) for _ in range(4)]
        for number in numbers:
            assert clients[number % 4].request("GET", f"/visit-{number}-{PADDING}-end", [("User-Agent", PADDING)], host=host).status == 200


def dropped(node):
    return metric(node, "piko_log_lines_dropped_total")


@pytest.mark.parametrize("log", ["pipe", "foreign pipe", "socket", "terminal", "file"], indirect=True)
def test_a_server_keeps_the_lines(log, new_node, tunnel, host):
    node = start(new_node, log, workers=2)
    for _ in range(2):
        tunnel(node)
    # A terminal gets shorter lines, and holds more.
    numbers = range(300 if log.kind == "terminal" else 80)
    visit(node, host, numbers)
    assert os.get_blocking(log.writer)
    log.read_until(lambda: log.visits() == list(numbers))
    assert dropped(node) == 0


@pytest.mark.parametrize("who", ["server", "agent"])
def test_an_orderly_exit_writes_the_backlog(log, new_node, real_agent, service, endpoint, host, who):
    node = start(new_node, log, workers=1) if who == "server" else new_node(workers=1)
    agent = real_agent(node.upstream, "http", endpoint, service().port, wait=False, before_exec=log.use if who == "agent" else None)
    wait_until(lambda: request(node.proxy, host=host).status == 200, DEADLINE, "the agent", 0.1)
    visit(node, host, range(100))
    (node if who == "server" else agent).send_signal(signal.SIGTERM)
    log.read_until(lambda: log.visits() == list(range(100)))
    assert (node if who == "server" else agent).wait() == 0


def test_a_full_backlog_drops_access_lines_first(log, new_node, tunnel, host):
    node = start(new_node, log, workers=1)
    tunnel(node)
    visit(node, host, range(1_500))
    assert dropped(node) > 0
    node.send_signal(signal.SIGHUP)
    log.read_until(lambda: b'"reloaded"' in log.text and len(log.visits()) + dropped(node) == 1_500)
    # A reader that never returns does not keep the node from ending.
    visit(node, host, range(20))
    assert node.stop() == 0
