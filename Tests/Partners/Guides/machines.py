"""The machines and the DNS that a reader of the guides works with."""

import atexit
import contextlib
import dataclasses
import itertools
import os
import signal
import subprocess
import time
from pathlib import Path

from run_document import commands_of, ready_text

DEADLINE = 60 * float(os.environ.get("PIKO_SLOW", 1))
ROUTER = "192.0.2.100"
numbers = itertools.count()


def eventually(what, attempt, seconds=DEADLINE):
    end = time.monotonic() + seconds
    while not (result := attempt()):
        assert time.monotonic() < end, f"not within {seconds:.0f} s: {what}"
        time.sleep(0.5)
    return result


class Terminal:
    """A command that keeps running, at most until the test ends."""

    def __init__(self, folder, words):
        self.log = folder / f"terminal-{next(numbers)}.txt"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        # A machine cannot shut down while nsenter has a child in it.
        atexit.register(self.close)

    def output(self):
        return self.log.read_text(errors="replace")

    def wait_for(self, text):
        with contextlib.suppress(AssertionError):
            eventually(text, lambda: text in self.output() or self.process.poll() is not None)
        assert text in self.output(), f"{self.process.args[-1]} did not print {text}:\n{self.output()}"

    def close(self):
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGTERM)
        self.process.wait()


@dataclasses.dataclass
class Machine:
    """An account on a machine."""

    work: Path
    name: str
    address: str
    pid: str
    user: str = "root"

    @property
    def home(self):
        return Path("/root") if self.user == "root" else Path("/home", self.user)

    def file(self, path):
        return self.work / self.name / (self.home / path).relative_to("/")

    def add_user(self, name):
        self.run(f"useradd --create-home {name}")
        return dataclasses.replace(self, user=name)

    def shell(self, script):
        enter = ["nsenter", "--target", self.pid, "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--"]
        account = ["/usr/bin/setpriv", "--reuid", self.user, "--regid", self.user, "--init-groups"]
        variables = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", f"HOME={self.home}", "LC_ALL=C.UTF-8", "PYTHONUNBUFFERED=1"]
        return [*enter, *account, "/usr/bin/env", "-i", "-C", self.home, *variables, "bash", "-euo", "pipefail", "-c", script]

    def attempt(self, script):
        return subprocess.run(self.shell(script), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=2 * DEADLINE)

    def announce(self, script):
        print(f"{self.user}@{self.name}$ {script.splitlines()[0][:100]}")

    def run(self, script):
        self.announce(script)
        done = self.attempt(script)
        assert done.returncode == 0, f"status {done.returncode}:\n{script}\n{done.stdout}{done.stderr}"
        for line in (done.stdout + done.stderr).splitlines():
            if line.startswith(("warning", "Warning")):
                print(f"    {line}")
        return done.stdout.strip()

    def await_output(self, script, text):
        self.announce(script)
        eventually(f"{script} prints {text}", lambda: text in self.attempt(script).stdout)

    def install(self, block):
        self.run(f"cd /packages; {block}")

    def start(self, command, ready=None):
        self.announce(command)
        terminal = Terminal(self.work, self.shell(command))
        ready = ready_text(command) if ready is None else ready
        terminal.wait_for(ready)
        return terminal

    def follow(self, block):
        """Gives each command that keeps running its own terminal, and returns those."""
        terminals = []
        for command in commands_of(block):
            if ready_text(command):
                terminals.append(self.start(command))
            else:
                self.run(command)
        return terminals

    def send(self, path, other):
        other.file(path).write_bytes(self.file(path).read_bytes())


RESOLVER = """server:
  interface: {address}
  access-control: 0.0.0.0/0 allow
  username: ""
  chroot: ""
  directory: "{folder}"
  pidfile: ""
  use-syslog: no
  do-ip6: no
  module-config: "iterator"
  local-zone: "." refuse
  local-zone: "example.com." transparent
auth-zone:
  name: "example.com."
  zonefile: "zone"
  for-downstream: no
"""


class DNS:
    """The zone example.com, behind a resolver that follows its NS records."""

    def __init__(self, folder):
        self.folder = folder
        self.names = set()
        self.delegations = set()
        self.resolver = None
        (folder / "unbound.conf").write_text(RESOLVER.format(address=ROUTER, folder=folder))

    def publish(self, nodes, records=""):
        """Adds the records, and points every name with an A record at these nodes."""
        for record in records.splitlines():
            name, kind, _ = record.split()
            if kind == "A":
                self.names.add(name)
            else:
                self.delegations.add(record)
        zone = ["$ORIGIN example.com.", "$TTL 1", "@ SOA ns hostmaster 1 60 60 60 0", "@ NS ns", f"ns A {ROUTER}", *self.delegations]
        zone += [f"{name} A {node.address}" for name in self.names for node in nodes]
        (self.folder / "zone").write_text("\n".join(zone) + "\n")
        if self.resolver:
            self.resolver.close()
        self.resolver = Terminal(self.folder, ["unbound", "-d", "-c", self.folder / "unbound.conf"])
        self.resolver.wait_for("start of service")
