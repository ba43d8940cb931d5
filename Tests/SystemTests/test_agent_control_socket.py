"""The agent's control socket: `piko agent upgrade` and `stop`, overlapping requests, silence, and who may ask."""
# ruff: noqa: F811

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import abilities
from agent_life import Notifications, agent_file, listeners  # noqa: F401
from peer import agent as agents
from peer.http1 import wait_until
from programs import BIN, SLOW, is_alive
from support.domain import piko
from support.held_requests import Asking, Held

NOWHERE = ("127.0.0.1", 1)
SHARE = ["agent", "http", "web", "1", "--connect.url", "http://127.0.0.1:1"]
NOBODY = 65_534


@pytest.fixture(autouse=True)
def once(transport):
    if transport == "mux":
        pytest.skip("the same for both transports")


@pytest.fixture
def agent(agent_file):
    one = agent_file(NOWHERE, listeners(("web", 1)))
    one.wait_log("^started$")
    return one


def socket_name(pid):
    return f"piko-agent/{os.stat('/proc/self/ns/pid').st_ino}/{pid}"


def connect(pid):
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    connection.settimeout(30 * SLOW)
    connection.connect("\0" + socket_name(pid))
    return connection


def ask(pid, packet):
    with connect(pid) as connection:
        connection.send(packet)
        return connection.recv(8192)


def command(verb, pid):
    return subprocess.Popen([BIN / "piko", "agent", verb, str(pid)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def test_the_packets_keep_their_form(agent):
    agent.expected_errors.append("reload failed")
    assert ask(agent.pid, b"reload").startswith(b"ok ")
    for packet in b"restart", b"reload\n", b"\xff" * 5000:
        assert ask(agent.pid, packet).startswith(b"failed ")
    agent.write("mistyped: true")
    assert re.match(b"failed .*mistyped", ask(agent.pid, b"reload"), re.S)


def test_upgrade_names_the_process_that_the_service_manager_knows(agent_file, tmp_path):
    with contextlib.closing(Notifications(tmp_path / "notify")) as manager:
        agent = agent_file(NOWHERE, listeners(("web", 1)), environment={"NOTIFY_SOCKET": manager.name})
        manager.wait(READY="1")
        done = piko("agent", "upgrade", agent.pid)
        agent.pid = agent.successor(agent.wait_line("^handing over$")["pid"])
        assert (done.returncode, re.findall(r"\d+", done.stdout)) == (0, [str(agent.pid)])
        manager.wait(MAINPID=str(agent.pid))


def test_a_failed_upgrade_gives_its_reason(agent):
    agent.expected_errors.append("upgrade failed")
    agent.write("mistyped: true")
    done = piko("agent", "upgrade", agent.pid)
    assert (done.returncode, "mistyped" in done.stderr) == (1, True)
    assert is_alive(agent.pid)


def test_stop_waits_for_the_end_and_a_second_one_cuts_nothing(node, agent_file, service, peers, endpoint, host):
    held = Held()
    agent = agent_file(node.upstream, listeners((endpoint, service(agents.Recorder(held)).port)))
    agent.wait_log("^connected$")
    visitor = Asking(node.proxy, host)
    wait_until(lambda: held.events, 20 * SLOW)
    stops = [command("stop", agent.pid) for _ in range(2)]
    wait_until(lambda: len(agent.logged("received request", request="stop")) == 2, 30 * SLOW)
    for verb in "reload", "upgrade":
        done = piko("agent", verb, agent.pid)
        assert (done.returncode, "shutting down" in done.stderr) == (1, True)
    assert [stop.poll() for stop in stops] == [None, None]
    held.release(peers)
    assert visitor.result().body == b"in time"
    for stop in stops:
        assert "has stopped" in stop.communicate(timeout=30 * SLOW)[0]
        assert stop.returncode == 0
    agent.wait_gone(agent.pid)


def test_stop_succeeds_if_nothing_runs():
    """systemd runs the command after the agent's own end, too."""
    with subprocess.Popen(["true"]) as ended:
        pass
    assert [piko("agent", "stop", "--", pid).returncode for pid in ("", ended.pid)] == [0, 0]


def test_each_of_many_requests_gets_the_verdict(agent):
    agent.expected_errors.append("reload failed")
    agent.write("mistyped: true")
    with ThreadPoolExecutor(40) as pool:
        answers = list(pool.map(lambda _: ask(agent.pid, b"reload"), range(40)))
    assert all(b"mistyped" in answer for answer in answers)


def test_connections_are_bounded_and_released(agent):
    for _ in range(2):
        with contextlib.ExitStack() as stack:
            for _ in range(64):
                stack.enter_context(connect(agent.pid))
            done = piko("agent", "reload", agent.pid)
            assert (done.returncode, "already waiting" in done.stderr) == (1, True)
        wait_until(lambda: piko("agent", "reload", agent.pid).returncode == 0, 30 * SLOW)


def test_silence_fails(agent):
    agent.signal(signal.SIGSTOP)
    try:
        done = piko("agent", "stop", agent.pid)
    finally:
        agent.signal(signal.SIGCONT)
    assert (done.returncode, "has not answered" in done.stderr) == (1, True)
    agent.wait_gone(agent.pid)


def test_a_taken_name_only_warns_and_the_command_does_not_trust_it(program):
    def leave_a_child_on_the_name():
        ready, tell = os.pipe()
        parent = os.getpid()
        if os.fork() == 0:
            with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as other:
                other.bind("\0" + socket_name(parent))
                other.listen()
                other.settimeout(60 * SLOW)
                os.closerange(0, other.fileno())
                os.closerange(other.fileno() + 1, 65_536)
                with contextlib.suppress(OSError):
                    other.accept()[0].send(b"ok done")
            os._exit(0)
        os.close(tell)
        os.read(ready, 1)

    agent = program(*SHARE, before_exec=leave_a_child_on_the_name)
    agent.wait_log("^started$")
    assert agent.logged("cannot open the control socket")
    done = piko("agent", "reload", agent.pid)
    assert (done.returncode, f"kill -HUP {agent.pid}" in done.stderr) == (1, True)


@abilities.OTHER_USERS.needed
def test_the_agent_refuses_another_user(agent):
    client = f"""
import socket
connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
connection.connect("\\0{socket_name(agent.pid)}")
print(connection.recv(4096).decode())
"""
    done = subprocess.run([os.path.realpath(sys.executable), "-c", client], user=NOBODY, cwd="/", capture_output=True, text=True, timeout=30 * SLOW)
    assert done.stdout.startswith("failed only root"), done.stderr


@abilities.NAMESPACES.needed
def test_two_containers_on_one_network_answer_for_themselves_and_refuse_an_upgrade():
    def inside(pid, verb):
        words = ["nsenter", "--target", pid, "--pid", "--mount", BIN / "piko-agent", "agent", verb, "1"]
        return subprocess.run(words, capture_output=True, text=True, timeout=60 * SLOW)

    with contextlib.ExitStack() as stack:
        agents = []
        for _ in range(2):
            parent = subprocess.Popen(["unshare", "--pid", "--kill-child", "--mount-proc", BIN / "piko-agent", *SHARE], stderr=subprocess.PIPE)
            stack.enter_context(parent)
            stack.callback(parent.kill)
            next(line for line in parent.stderr if b'"started"' in line)
            agents.append(Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text().strip())
        for pid in agents:
            done = inside(pid, "upgrade")
            assert (done.returncode, "process 1" in done.stderr) == (1, True)
            assert inside(pid, "reload").returncode == 0
