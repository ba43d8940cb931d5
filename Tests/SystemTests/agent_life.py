"""What the tests of an agent's life share: an agent with a file that is written anew, clients that note every failure, and a
service manager's end of the notifications."""

import os
import re
import signal
import socket
import struct
import threading

import pytest

from peer import http1
from peer.http1 import wait_until
from programs import BIN, SLOW, Pid, is_alive, kill


class ConfiguredAgent:
    """`piko agent start` with a YAML file, over reloads and upgrades: `pid` is the process that serves."""

    def __init__(self, make, path, arguments, command=None, **options):
        self.path = path
        self.program = make(*arguments, **options) if command is None else command(*arguments, **options)
        self.pid = self.program.pid
        self.pids = [self.pid]

    def __getattr__(self, name):
        return getattr(self.program, name)

    def write(self, text):
        """Puts a new file in the old one's place."""
        fresh = self.path.with_suffix(".new")
        fresh.write_text(text)
        os.rename(fresh, self.path)

    def signal(self, number):
        assert is_alive(self.pid), f"the agent has ended\n{self.program.tail()}"
        kill(self.pid, number)

    def successor(self, number):
        """Remembers a process that the agent has just started, and returns its pid."""
        self.pids.append(Pid(number))
        self.program.adopt(self.pids[-1:])
        return self.pids[-1]

    def reload(self, text=None, msg="^reloaded$"):
        """The log line with the outcome."""
        if text is not None:
            self.write(text)
        mark = self.program.mark()
        self.signal(signal.SIGHUP)
        return self.wait_line(msg, after=mark)

    def wait_line(self, msg, after=0, timeout=30, **fields):
        """As `wait_log`, but the program that was started may have left its place to another."""
        return wait_until(lambda: self.program.logged(msg, after, **fields), timeout * SLOW,
                          lambda: f"log line {msg!r}\n{self.program.tail()}")[0]

    def upgrade(self):
        """Lets another process take over, and gives the pid of the one before."""
        mark = self.program.mark()
        old = self.pid
        self.signal(signal.SIGUSR2)
        found = wait_until(lambda: self.program.logged("^handing over$|^upgrade failed", after=mark), 60 * SLOW,
                           lambda: f"an outcome of the upgrade\n{self.program.tail()}")[0]
        assert found["msg"] == "handing over", found
        self.pid = self.successor(found["pid"])
        self.wait_line("^took over$", after=mark)
        return old

    def wait_gone(self, pid, timeout=30):
        if pid == self.program.pid:
            # Not `Program.wait`, which reads the log to its end: another process still writes to it.
            assert self.program.process.wait(timeout * SLOW) == 0, self.program.tail()
        wait_until(lambda: not is_alive(pid), timeout * SLOW, lambda: f"the end of {pid}\n{self.program.tail()}")

    def finish(self):
        for pid in reversed(self.pids):
            if pid != self.program.pid and is_alive(pid):
                kill(pid, signal.SIGTERM)
                self.wait_gone(pid)


@pytest.fixture
def agent_file(program, backend, transport, tmp_path):
    """A factory: an agent of which `text` is the file (listeners and whatever else)."""
    made = []

    def make(upstream, text, *arguments, transport_flag=True, number=None, **options):
        path = tmp_path / f"agent{number if number is not None else len(made)}.yaml"
        path.write_text(text)
        # With an access time in the future, the kernel does not update it. That would count as a write by the agent.
        written = path.stat().st_mtime
        os.utime(path, (written + 3600, written))
        line = ["agent", "start", "--config.path", path, "--io-backend", backend]
        if upstream is not None:
            line += ["--connect.url", f"http://{upstream[0]}:{upstream[1]}"]
        if transport_flag:
            line += ["--connect.transport", "auto" if transport == "direct" else "mux"]
        one = ConfiguredAgent(program, path, [*line, *arguments], **options)
        made.append(one)
        return one
    yield make
    for one in made:
        one.finish()


def listeners(*rows, **more):
    """The YAML of listeners: each (endpoint, port), or (endpoint, port, "further: keys")."""
    lines = ["listeners:"]
    for row in rows:
        lines += [f"  - endpoint_id: {row[0]}", f"    addr: 127.0.0.1:{row[1]}"]
        lines += [f"    {line}" for line in row[2:]]
    return "\n".join(lines + [f"{key}: {value}" for key, value in more.items()]) + "\n"


def mirror(seen):
    return http1.response(body=seen.body)


class Notifications:
    """A service manager's socket; `abstract` or a path."""

    def __init__(self, path, abstract=False):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(f"\0{path}" if abstract else str(path))
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        self.name = f"@{path}" if abstract else str(path)
        self.heard = []              # (pid of the sender, {name: value})
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        while True:
            try:
                data, ancillary, _, _ = self.socket.recvmsg(65536, socket.CMSG_SPACE(12))
            except OSError:
                return
            pid = struct.unpack("iII", ancillary[0][2])[0] if ancillary else 0
            if data == b"end":
                return
            self.heard.append((pid, dict(line.split("=", 1) for line in data.decode().split("\n"))))

    def wait(self, after=0, **wanted):
        """The index of the first message from `after` on that has all of the assignments (None: any value)."""
        def find():
            for index, (_, message) in list(enumerate(self.heard))[after:]:
                if all(name in message and value in (None, message[name]) for name, value in wanted.items()):
                    return (index,)
        return wait_until(find, 30 * SLOW, lambda: f"notification {wanted}; heard {self.heard[-20:]}")[0]

    def close(self):
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as end:
            end.sendto(b"end", self.socket.getsockname())
        self.thread.join(5)
        self.socket.close()


def established(pid):
    """The inodes of a process's sockets: a connection that stays is the same inode."""
    found = set()
    for name in os.listdir(f"/proc/{pid}/fd"):
        try:
            match = re.match(r"socket:\[(\d+)\]", os.readlink(f"/proc/{pid}/fd/{name}"))
        except FileNotFoundError:
            continue
        if match:
            found.add(match[1])
    return found


__all__ = ["BIN", "ConfiguredAgent", "Notifications", "agent_file", "established", "listeners", "mirror"]
