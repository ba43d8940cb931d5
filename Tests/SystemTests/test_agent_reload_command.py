"""`piko agent reload` gets the agent's verdict, and the agent's status keeps it."""
# ruff: noqa: F811

import contextlib
import signal
import subprocess
import sys

import pytest

import abilities
from agent_life import Notifications, agent_file, listeners  # noqa: F401
from peer.http1 import request, wait_until
from programs import BIN, SLOW, become, kill
from support.domain import piko

NOWHERE = ("127.0.0.1", 1)
NOBODY = 65_534


@pytest.fixture(autouse=True)
def once(transport):
    if transport == "mux":
        pytest.skip("the same for both transports")


@pytest.fixture
def manager(tmp_path):
    with contextlib.closing(Notifications(tmp_path / "notify")) as one:
        yield one


def reload(pid, **options):
    return piko("agent", "reload", pid, **options)


def test_the_exit_status_says_whether_the_file_is_in_force(node, agent_file, service, endpoint, host):
    port = service().port
    agent = agent_file(node.upstream, listeners((endpoint, port)))
    agent.expected_errors.append("reload failed")
    agent.wait_log("^connected$")
    for _ in range(2):
        agent.write(listeners((endpoint, port, "basic_auth_file: /missing")))
        done = reload(agent.pid)
        assert (done.returncode, "refused" in done.stderr) == (1, True)
        agent.write(listeners((endpoint, port, "basic_auth: ada:correct-horse")))
        done = reload(agent.pid)
        assert (done.returncode, "has reloaded" in done.stdout) == (0, True)
    wait_until(lambda: request(node.proxy, host=host).status == 401, 20 * SLOW)


def test_a_reload_needs_no_server_and_works_after_an_upgrade(agent_file):
    agent = agent_file(NOWHERE, listeners(("web", 1)))
    agent.wait_log("^started$")
    assert "has reloaded" in reload(agent.pid).stdout
    agent.upgrade()
    assert "has reloaded" in reload(agent.pid).stdout


def test_the_new_process_answers_a_request_that_came_during_an_upgrade(node, agent_file, endpoint):
    agent = agent_file(node.upstream, listeners((endpoint, 1)))
    agent.wait_log("^connected$")
    # The new process cannot connect, and so not take over, until the request has arrived.
    workers = node.workers()
    for pid in workers:
        kill(pid, signal.SIGSTOP)
    try:
        agent.signal(signal.SIGUSR2)
        agent.wait_log("^upgrading$")
        asker = subprocess.Popen([BIN / "piko-agent", "agent", "reload", str(agent.pid)], stdout=subprocess.PIPE, text=True)
        agent.wait_log("received request", request="reload")
    finally:
        for pid in workers:
            kill(pid, signal.SIGCONT)
    agent.pid = agent.successor(agent.wait_line("^handing over$")["pid"])
    assert "has reloaded" in asker.communicate(timeout=30 * SLOW)[0]


def test_the_status_keeps_a_failure_until_a_reload_succeeds(node, agent_file, manager, endpoint):
    good = listeners((endpoint, 1))
    agent = agent_file(node.upstream, good, environment={"NOTIFY_SOCKET": manager.name})
    agent.expected_errors.append("reload failed")
    manager.wait(READY="1")
    agent.reload("mistyped: true", msg="reload failed")
    failed = manager.wait(READY="1", after=manager.wait(RELOADING="1"))
    status = manager.heard[failed][1]["STATUS"]
    assert status.startswith("1 of 1 listeners connected; the last reload failed: ")
    closed = piko("server", "disconnect", "--endpoint", endpoint, "--server.control-socket", node.control_socket)
    assert closed.returncode == 0, closed.stderr
    manager.wait(STATUS=status, after=failed + 1)
    agent.reload(good)
    manager.wait(STATUS="1 of 1 listeners connected", after=failed)


def test_the_status_asks_for_a_restart_until_the_setting_is_taken_back(agent_file, manager, tmp_path):
    plain = listeners(("web", 1))
    agent = agent_file(NOWHERE, plain, environment={"NOTIFY_SOCKET": manager.name})
    heard = manager.wait(READY="1")
    (tmp_path / "enrol.token").write_text("token")
    agent.write(plain + f"enrol: {{token_file: {tmp_path}/enrol.token}}\nstate_dir: {tmp_path}\n")
    for _ in range(2):
        done = reload(agent.pid)
        assert (done.returncode, "a restart is needed" in done.stdout) == (0, True)
        heard = manager.wait(READY="1", STATUS="0 of 1 listeners connected; a restart is needed for enrol, state_dir", after=heard + 1)
    agent.write(plain)
    assert "restart" not in reload(agent.pid).stdout
    manager.wait(READY="1", STATUS="0 of 1 listeners connected", after=heard + 1)


@pytest.mark.parametrize("text", ["0", "-1", "web", "", "99999999999"])
def test_a_word_that_is_no_process_id_is_a_usage_error(text):
    assert piko("agent", "reload", "--", text).returncode == 2


def test_another_process_gets_no_signal(node, program):
    connect = program("forward", "tcp", "127.0.0.1:0", "web", "--connect.url", node.proxy_url)
    connect.wait_log("^started$")
    mark = node.mark()
    with subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE) as other:
        for pid in other.pid, connect.pid, node.pid:
            done = reload(pid)
            assert (done.returncode, "is not a running agent" in done.stderr) == (1, True)
        other.communicate(b"\n")
    assert other.returncode == 0
    assert not connect.logged("received signal") and not node.logged("received signal", after=mark)
    done = reload(other.pid)
    assert (done.returncode, "there is no process" in done.stderr) == (1, True)


@abilities.OTHER_USERS.needed
def test_only_root_may_ask_the_agent_of_another_user(program):
    words = ["agent", "http", "web", "1", "--connect.url", "http://127.0.0.1:1"]
    agent = program(*words, before_exec=lambda: become(NOBODY))
    agent.wait_log("^started$")
    stranger = subprocess.run([BIN / "piko-agent", "agent", "reload", str(agent.pid)], user=NOBODY - 1, capture_output=True, text=True)
    assert (stranger.returncode, "belongs to another user" in stranger.stderr) == (1, True)
    assert not agent.logged("received request")
    assert "has reloaded" in reload(agent.pid).stdout
