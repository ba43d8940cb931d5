"""Programs that were started in a terminal: they end in good order when it is closed, unless nohup started them."""

import fcntl
import json
import os
import pty
import signal
import subprocess
import termios

import pytest

from peer.http1 import wait_until
from programs import BIN, ENVIRONMENT, SLOW, Pid, is_alive, kill

FLAGS = {
    "server": "server --server.workers 1 --proxy.bind-addr 127.0.0.1:0 --upstream.bind-addr 127.0.0.1:0 --admin.bind-addr 127.0.0.1:0 "
              "--cluster.gossip.bind-addr 127.0.0.1:0 --server.control-socket {folder}/control.sock",
    "agent": "agent http e1 1 --connect.url http://127.0.0.1:1",
    "forward": "forward tcp 127.0.0.1:0 e1 --connect.url http://127.0.0.1:1",
}
READY = {"server": "server ready", "agent": "started", "forward": "started"}
LAST = {"server": "server ended", "agent": "stopped", "forward": "stopped"}


class Terminal:
    """An interactive shell in a terminal of its own."""

    def __init__(self, folder):
        self.log = folder / "log"
        self.main, other = pty.openpty()

        def prepare():
            fcntl.ioctl(0, termios.TIOCSCTTY)
            # The tests themselves may run under nohup.
            signal.signal(signal.SIGHUP, signal.SIG_DFL)
        self.shell = subprocess.Popen(["bash", "--norc", "--noprofile", "-i"], stdin=other, stdout=other, stderr=other, start_new_session=True, cwd=folder,
                                      env=ENVIRONMENT | {"HISTFILE": ""}, preexec_fn=prepare)
        os.close(other)

    def type(self, line):
        os.write(self.main, line.encode() + b"\n")

    def messages(self):
        lines = self.log.read_text().splitlines() if self.log.exists() else []
        return [json.loads(line)["msg"] for line in lines if line.endswith("}")]

    def wait_log(self, message):
        wait_until(lambda: message in self.messages(), 20 * SLOW, lambda: f"{message!r} in {self.messages()}")

    def close(self):
        if self.main is not None:
            os.close(self.main)
            self.main = None
            assert self.shell.wait(20 * SLOW) is not None


@pytest.fixture
def terminal(tmp_path):
    made = Terminal(tmp_path)
    started = []

    def start(program, before="", after="&"):
        line = FLAGS[program].format(folder=tmp_path)
        # The program takes the place of the shell that says its number.
        made.type(f"{before} bash -c 'echo $$ >{tmp_path}/pid; exec {BIN}/piko {line} 2>{made.log}' {after}")
        made.wait_log(READY[program])
        started.append(Pid(int((tmp_path / "pid").read_text())))
        return started[-1]
    made.start = start
    yield made
    made.close()
    for pid in started:
        kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("where", ["&", ""], ids=["background", "foreground"])
@pytest.mark.parametrize("program", FLAGS)
def test_it_ends_with_its_terminal(terminal, program, where):
    pid = terminal.start(program, after=where)
    terminal.close()
    wait_until(lambda: not is_alive(pid), 20 * SLOW, lambda: f"the end: {terminal.messages()}")
    assert LAST[program] in terminal.messages()


@pytest.mark.parametrize("program", ["server", "agent"])
def test_nohup_outlives_it_and_still_reloads(terminal, program):
    pid = terminal.start(program, before="nohup")
    terminal.close()

    def reloads():
        os.kill(pid, signal.SIGHUP)    # the kernel merges it with the terminal's, if that is still pending
        return [one for one in terminal.messages() if "reload" in one]
    wait_until(reloads, 20 * SLOW, lambda: f"a reload: {terminal.messages()}", every=1)
    assert is_alive(pid)
    os.kill(pid, signal.SIGTERM)
    wait_until(lambda: not is_alive(pid), 20 * SLOW, "the end")


def test_a_shell_may_ask_for_a_reload(terminal):
    pid = terminal.start("server")
    terminal.type("kill -HUP %1")
    wait_until(lambda: [one for one in terminal.messages() if "reload" in one], 20 * SLOW, lambda: f"a reload: {terminal.messages()}")
    assert is_alive(pid)
