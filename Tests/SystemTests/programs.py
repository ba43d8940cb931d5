"""The real binaries as a test handles them: started with ports from the kernel, watched, ended by their own pid only.

Invariants: nothing that was started outlives its test (the kernel kills it when the test process dies, too); every stderr
line of a program is kept, and must be one JSON object; a condition is waited for with a deadline, never slept for.
"""

import contextlib
import ctypes
import errno
import functools
import glob
import itertools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import abilities
from peer.http1 import request, wait_until
from peer.secure import SecureAddress

ROOT = Path(__file__).resolve().parents[2]
BIN = abilities.BIN
SOAK = os.environ.get("PIKO_SOAK") == "1"
# Chooses the samples, sizes and orders that tests draw. CI takes it from the commit.
SEED = int(os.environ.get("PIKO_SEED", "1"))
LIBC = ctypes.CDLL(None, use_errno=True)
PR_SET_PDEATHSIG = 1
DIES_WITH_US = [shutil.which("setpriv"), "--pdeathsig", "KILL", "--"]
# The tests may run under nohup, which the programs would inherit and respect. A handler is not inherited.
if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)
# Sanitizers make everything slower; deadlines grow with this factor.
SLOW = float(os.environ.get("PIKO_SLOW", "1"))
# They take more memory as well: they keep what is freed for a while.
HEAVY = 2 if SLOW > 1 else 1
# A program that is linked statically does not find by itself what writes its backtraces.
BACKTRACE = Path(shutil.which("swift") or "/usr/bin/swift").resolve().parent.parent / "libexec/swift/linux/swift-backtrace"
ENVIRONMENT = {**os.environ}
if BACKTRACE.exists():
    ENVIRONMENT["SWIFT_BACKTRACE"] = ("enable=yes,color=no,interactive=no,registers=none,images=none,threads=crashed,timeout=5s,"
                                      f"swift-backtrace={BACKTRACE}")


def scaled(soak, normal):
    """A size or count: `soak` in script/soak, `normal` in the everyday run."""
    return soak if SOAK else normal


# Seconds between the requests of one client under load. Without it, a few tests take all processor time from those beside them.
LOAD_PAUSE = scaled(0, 0.01)


def start_time(pid):
    """In clock ticks; None if the process has ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] == "Z" else int(fields[19])


class Pid(int):
    """A pid that is safe to remember. Its start time tells the process from a later one with the same number."""

    def __init__(self, number):
        self.started = number.started if isinstance(number, Pid) else start_time(number)


def kill(pid, number):
    """Like os.kill, but a `Pid` whose process has ended gets no signal, and that is no error."""
    if is_alive(pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def children_of(pid):
    """From the kernel's list for each thread (CONFIG_PROC_CHILDREN), which is much cheaper than a scan of all processes."""
    found = []
    for thread in glob.glob(f"/proc/{pid}/task/*"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"{thread}/children", "rb", buffering=0) as file:
            found += map(int, file.read().split())
    return sorted(found)


def descendants(pid):
    """All living processes below a pid."""
    assert os.path.exists("/proc/thread-self/children"), "the tests need a kernel with CONFIG_PROC_CHILDREN"
    # The kernel may skip a child while another one is reaped, so two readings must agree.
    children = children_of(pid)
    while (again := children_of(pid)) != children:
        children = again
    living = [child for child in map(Pid, children) if child.started is not None] if children and is_alive(pid) else []
    return living + [below for child in living for below in descendants(child)]


def command_of(pid):
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace").strip()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def is_alive(pid):
    started = start_time(pid)
    return started is not None and (not isinstance(pid, Pid) or started == pid.started)


def resident_bytes(pid):
    """Resident memory without the pages of files (code): what the program itself holds."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS:"):
            return int(line.split()[1]) * 1024
    return 0


def descriptors(pid):
    """{number: what it is} of a process."""
    found = {}
    try:
        for name in os.listdir(f"/proc/{pid}/fd"):
            try:
                found[int(name)] = os.readlink(f"/proc/{pid}/fd/{name}")
            except FileNotFoundError:
                pass
    except (FileNotFoundError, ProcessLookupError):
        pass
    return found


def address_of(text):
    host, _, port = text.rpartition(":")
    return (host.strip("[]") or "127.0.0.1", int(port))


class Program:
    """A started program with its log."""

    living = []

    def __init__(self, arguments, name=None, environment=None, before_exec=None, descriptors_max=None, stdin=None, inherits=()):
        self.arguments = [str(argument) for argument in arguments]
        self.name = name or Path(self.arguments[0]).name
        if (tool := Path(self.arguments[0]).name) in abilities.PROGRAMS:
            abilities.PROGRAMS[tool].require()
        self.lines = []              # (parsed or None, text)
        self.condition = threading.Condition()
        self.family = set()          # every descendant that was ever seen
        self.expected_errors = []    # patterns of log lines at level error that the test provokes
        self.stdout_file = tempfile.TemporaryFile()

        def prepare():
            LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
            if descriptors_max:
                import resource
                resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors_max, descriptors_max))
            if before_exec:
                before_exec()
        # With preexec_fn, Python copies this whole process for each program. setpriv costs a tenth of that.
        is_plain = not (descriptors_max or before_exec or environment)
        if self.arguments[1:2] == ["server"] and "HOME" not in (environment or {}):
            # This machine may have a node in the default state folder.
            environment = {"XDG_STATE_HOME": "/proc/no-state", **(environment or {})}
        self.process = subprocess.Popen(DIES_WITH_US * is_plain + self.arguments, stdin=stdin or subprocess.DEVNULL, stdout=self.stdout_file,
                                        stderr=subprocess.PIPE, pass_fds=inherits, env={**ENVIRONMENT, **(environment or {})},
                                        preexec_fn=None if is_plain else prepare)
        self.pid = Pid(self.process.pid)
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()
        Program.living.append(self)

    def _read(self):
        for raw in self.process.stderr:
            text = raw.decode("utf-8", "replace").rstrip("\n")
            try:
                parsed = json.loads(text)
            except ValueError:
                parsed = None
            with self.condition:
                self.lines.append((parsed, text))
                self.condition.notify_all()

    # ---- The log ----

    @property
    def log(self):
        with self.condition:
            return "\n".join(text for _, text in self.lines)

    @property
    def output(self):
        # The program shares the file's offset: a seek would make it overwrite its own output.
        number = self.stdout_file.fileno()
        return os.pread(number, os.fstat(number).st_size, 0).decode("utf-8", "replace")

    def logged(self, msg=None, after=0, **fields):
        """The parsed log lines whose `msg` matches the pattern and whose fields are as given."""
        with self.condition:
            lines = self.lines[after:]
        return [line for line, _ in lines if line is not None and (msg is None or re.search(msg, line.get("msg", "")))
                and all(line.get(key) == value for key, value in fields.items())]

    def wait_log(self, msg, timeout=20, after=0, **fields):
        """The first such line, waiting for it; fails at once when the program ends before."""
        deadline = time.monotonic() + timeout * SLOW
        while True:
            found = self.logged(msg, after, **fields)
            if found:
                return found[0]
            if self.process.poll() is not None:
                self.reader.join(2)
                found = self.logged(msg, after, **fields)
                if found:
                    return found[0]
                raise AssertionError(f"{self.name} ended with {self.process.returncode} before {msg!r}:\n{self.tail()}")
            if time.monotonic() > deadline:
                raise AssertionError(f"{self.name}: no log line {msg!r} {fields} within {timeout} s:\n{self.tail()}")
            with self.condition:
                self.condition.wait(0.05)

    def mark(self):
        """A position in the log, for `after`."""
        with self.condition:
            return len(self.lines)

    def tail(self, count=60):
        with self.condition:
            texts = [text if len(text) < 900 else text[:900] + " …" for _, text in self.lines[-count:]]
        return "\n".join([f"--- {self.name} (pid {self.pid}): {' '.join(self.arguments)}", *texts, self.output[-3000:]])

    # ---- The process ----

    def children(self):
        found = descendants(self.pid)
        self.adopt(found)
        return found

    def adopt(self, pids):
        """These processes must end with the program. Each replaces an earlier one that had its number."""
        self.family.difference_update(pids)
        self.family.update([Pid(pid) for pid in pids])

    def send_signal(self, number):
        self.children()
        if self.process.poll() is None:
            self.process.send_signal(number)

    def wait(self, timeout=20):
        """The exit status."""
        try:
            status = self.process.wait(timeout * SLOW)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"{self.name} did not end within {timeout} s:\n{self.tail()}") from None
        self.reader.join(5)
        return status

    def stop(self, number=signal.SIGTERM, timeout=20):
        """Asks it to end and gives the status; afterwards none of its processes may be left."""
        self.send_signal(number)
        try:
            return self.wait(timeout)
        finally:
            self._finish()

    def kill(self):
        self.send_signal(signal.SIGKILL)
        self.process.wait(10)
        self._finish()

    def _finish(self):
        if self.process.poll() is None:
            self.children()
            self.process.kill()
            self.process.wait(10)
        if self in Program.living:
            Program.living.remove(self)
        deadline = time.monotonic() + 10 * SLOW
        left = [pid for pid in self.family if is_alive(pid)]
        while left and time.monotonic() < deadline:
            time.sleep(0.02)
            left = [pid for pid in left if is_alive(pid)]
        commands = [f"{pid}: {command_of(pid)}" for pid in left]
        for pid in left:
            kill(pid, signal.SIGKILL)
        self.reader.join(5)
        self.stdout_file.seek(0)
        assert not left, f"processes outlived {self.name}: {commands}\n{self.tail()}"

    def check_log(self):
        """Every line is one JSON object with the fixed fields, and no error that was not expected."""
        with self.condition:
            lines = list(self.lines)
        for place, (parsed, text) in enumerate(lines):
            # A crash writes such a line. Its cause comes before it, and its stack after it.
            assert isinstance(parsed, dict), f"{self.name}: not a JSON line: {text!r}\n" + "\n".join(
                near for _, near in lines[max(0, place - 10):place + 20])
            assert {"level", "ts", "subsystem", "msg"} <= parsed.keys(), f"{self.name}: {text}"
            if parsed["level"] == "error":
                assert any(re.search(pattern, text) for pattern in self.expected_errors), f"{self.name} logged an error: {text}"


def become(user):
    """For `before_exec`: another user, in the group of the same number and no other."""
    os.setgroups([])
    os.setresgid(user, user, user)
    os.setresuid(user, user, user)
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)      # the change of user clears it


accounts = itertools.count()


@functools.cache
def certificate_folder():
    """Holds `cert` and `key` for the loopback address. The certificate is its own authority."""
    folder = tempfile.TemporaryDirectory(prefix="piko-certificate-")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=piko",
                    "-addext", "subjectAltName=IP:127.0.0.1,DNS:localhost,DNS:piko.test", "-addext", "keyUsage=digitalSignature,keyCertSign",
                    "-keyout", "key", "-out", "cert"],
                   cwd=folder.name, check=True, capture_output=True)
    return folder


def tls_flags():
    """TLS for clients, agents and other nodes."""
    folder = certificate_folder().name
    pairs = [f"--{port}.tls.{file}={folder}/{file}" for port in ("proxy", "upstream") for file in ("cert", "key")]
    return [*pairs, f"--proxy.tls.client.root-cas={folder}/cert"]


def secure(address):
    return SecureAddress(address, f"{certificate_folder().name}/cert")


class Node(Program):
    """`piko server`, with ports from the kernel."""

    tls = False

    def __init__(self, backend="auto", workers=2, arguments=(), config=None, wait=True, ports=(0, 0, 0), host="127.0.0.1",
                 gossip="127.0.0.1:0", command=lambda *words: list(words), user=None, own_account=True, tls=False, **options):
        # io_uring's memory counts against the limit of the workers' user, all his processes together, and root can't lift that limit
        # everywhere: so that nodes of tests that run side by side take nothing from each other, each has a user of its own.
        if own_account and abilities.OTHER_USERS and user is None and "--server.user" not in arguments and "user:" not in (config or ""):
            account = 100_000 + (os.getpid() * 64 + next(accounts)) % 1_000_000
            arguments = ["--server.user", f"{account}:65534", *arguments]
        self.folder = tempfile.TemporaryDirectory(prefix="piko-test-")
        if user is not None:
            os.chown(self.folder.name, user, user)
            options["before_exec"] = lambda: become(user)
        self.backend = backend
        self.control_socket = Path(self.folder.name) / "control.sock"
        line = [BIN / "piko", "server", "--io-backend", backend, "--server.workers", workers,
                "--server.control-socket", self.control_socket]
        for name, port in zip(("proxy", "upstream", "admin"), ports):
            line += [f"--{name}.bind-addr", f"{host}:{port}"]
        self.tls = tls
        if tls:
            line += tls_flags()
        if gossip is not None:
            line += ["--cluster.gossip.bind-addr", gossip]
        if config is not None:
            path = Path(self.folder.name) / "server.yaml"
            path.write_text(config)
            line += ["--config.path", path]
        super().__init__(command(*line, *arguments), name="server", **options)
        if wait:
            self.wait_ready()

    def wait_ready(self):
        ready = self.wait_log("server ready")
        self.proxy = address_of(ready["proxy_addr"])
        self.upstream = address_of(ready["upstream_addr"])
        if self.tls:
            self.proxy, self.upstream = secure(self.proxy), secure(self.upstream)
        self.admin = address_of(ready["admin_addr"])
        self.gossip = address_of(ready["gossip_addr"]) if "gossip_addr" in ready else None
        self.children()

    def workers(self):
        return [pid for pid in self.children() if "piko-worker" in command_of(pid)]

    def wait_replaced(self, victims, workers):
        """Waits until the victims are gone and there are so many workers. A killed worker stays in the list for a moment."""
        def replaced():
            found = self.workers()
            return len(found) == workers and not set(found) & set(victims)
        wait_until(replaced, 20 * SLOW, lambda: f"{workers} workers without {victims}: {self.tail()}")

    def kill_workers(self):
        """Kills every worker, and waits until all are replaced."""
        victims = self.workers()
        for victim in victims:
            os.kill(victim, signal.SIGKILL)
        self.wait_replaced(victims, len(victims))

    def processes(self):
        return [self.pid] + self.workers()

    def descriptor_counts(self):
        """Without the sockets that join the node's processes, because a test does not control when they appear.

        A worker has a message socket to the supervisor and to each sibling. The latter arrive a moment after "server ready".
        It also has up to two links to each sibling, which stay once a request was relayed.
        Where the processes cannot be inspected, there are no counts, and the tests find no leaks."""
        if not abilities.INSPECTION:
            return {}
        workers = self.workers()
        owned = {pid: descriptors(pid) for pid in workers}
        rows = [line.split() for line in Path(f"/proc/{self.pid}/net/unix").read_text().splitlines()[1:]]
        counts = {self.pid: len(descriptors(self.pid)), **{pid: len(own) for pid, own in owned.items()}}
        for kind, most in ((socket.SOCK_SEQPACKET, len(workers)), (socket.SOCK_STREAM, 2 * (len(workers) - 1))):
            pairs = {f"socket:[{row[6]}]" for row in rows if int(row[4], 16) == kind and len(row) == 7}
            for pid, own in owned.items():
                counts[pid] -= min(most, sum(number > 2 and what in pairs for number, what in own.items()))
        return counts

    def assert_descriptors_return_to(self, before, timeout=15, more=0):
        """The total over the node's processes is back at (or below) what it was, `more` aside."""
        total = sum(before.values()) + more
        wait_until(lambda: sum(self.descriptor_counts().values()) <= total, timeout * SLOW,
                   lambda: f"descriptors back to {before}, now {self.descriptor_counts()}: "
                           f"{[sorted(descriptors(pid).values()) for pid in self.processes()]}")

    @property
    def upstream_url(self):
        return f"http://{self.upstream[0]}:{self.upstream[1]}"

    @property
    def proxy_url(self):
        return f"http://{self.proxy[0]}:{self.proxy[1]}"


def metric(node, name, **labels):
    """The sum of a metric's series that have the labels."""
    text = request(node.admin, target="/metrics", host="admin").body.decode()
    wanted = [f'{label}="{value}"' for label, value in labels.items()]
    series = re.findall(rf"\n{name}({{[^}}]*}})? (\S+)$", "\n" + text, re.M)
    return sum(float(value) for found, value in series if all(label in found for label in wanted))


def deny_io_uring(error=errno.EPERM):
    """For `before_exec`: a seccomp filter that refuses io_uring_setup, with EPERM as container runtimes do."""
    class Filter(ctypes.Structure):
        _fields_ = [("code", ctypes.c_ushort), ("jt", ctypes.c_ubyte), ("jf", ctypes.c_ubyte), ("k", ctypes.c_uint)]

    class Program_(ctypes.Structure):
        _fields_ = [("len", ctypes.c_ushort), ("filter", ctypes.POINTER(Filter))]
    io_uring_setup = 425
    rows = (Filter * 4)(Filter(0x20, 0, 0, 0),                       # load the system call's number
                        Filter(0x15, 0, 1, io_uring_setup),          # equal: next, else skip one
                        Filter(0x06, 0, 0, 0x00050000 | error),      # return it
                        Filter(0x06, 0, 0, 0x7FFF0000))              # allow
    program = Program_(4, rows)
    if LIBC.prctl(38, 1, 0, 0, 0) != 0 or LIBC.prctl(22, 2, ctypes.byref(program), 0, 0) != 0:
        os._exit(97)
