"""What this machine lets the tests do. Being root proves nothing, so each ability is tried, once in a process.

    @abilities.NAMESPACES.needed        skips a test, or a file as its `pytestmark`
    abilities.NAMESPACES.require()      skips from inside a test or fixture
    if abilities.INSPECTION: …          for a check that a test can do without

PIKO_REQUIRE lists abilities whose lack is a failure instead of a skip.

As a program, it lists what is missing, and exits with 1 if that is required. With a name, it tries only that ability, and exits with 77
if it is missing but not required. With --present, it prints the others in the form of PIKO_REQUIRE.
"""

import ctypes
import errno
import functools
import os
import re
import resource
import shutil
import socket
import struct
import subprocess
import sys
from pathlib import Path

BIN = Path(os.environ.get("PIKO_BIN", Path(__file__).resolve().parents[2] / ".build" / "debug"))
REQUIRED = set(filter(None, os.environ.get("PIKO_REQUIRE", "").split(",")))
ALL = {}


class Ability:
    """Its trial raises an OSError if the machine lacks it. Programs without pytest use this class too."""

    def __init__(self, name, trial):
        self.name = name
        self.trial = trial
        ALL[name] = self

    @functools.cached_property
    def missing(self):
        """The reason for a skip, or None."""
        try:
            self.trial()
        except OSError as error:
            return f"needs {self.name}: {error.strerror or error}"
        return None

    def __bool__(self):
        return self.missing is None

    @property
    def needed(self):
        import pytest

        return pytest.mark.needs(self)

    def require(self):
        import pytest

        if self.missing:
            pytest.skip(self.missing)


def attempt(*words, **options):
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, **options)
    if done.returncode != 0:
        raise OSError(done.stderr.strip().partition("\n")[0] or f"{words[0]} ended with status {done.returncode}")


def make_ring():
    """Asks the kernel and not the programs, so that a fault in their own probe cannot turn the tests off."""
    io_uring_setup, single_issuer, defer_taskrun = 425, 1 << 12, 1 << 13
    parameters = ctypes.create_string_buffer(struct.pack("3I", 0, 0, single_issuer | defer_taskrun), 120)
    ring = ctypes.CDLL(None, use_errno=True).syscall(io_uring_setup, 2, parameters)
    if ring < 0:
        raise OSError(os.strerror(ctypes.get_errno()))
    os.close(ring)
    # Rings count against their user's locked memory, which all nodes share unless each gets a user of its own.
    if 0 <= resource.getrlimit(resource.RLIMIT_MEMLOCK)[1] < 512 << 20 and not OTHER_USERS:
        raise OSError("run as root, or permit 512 MiB of locked memory (ulimit -l)")
    if (BIN / "piko-agent").exists() and b"this build has no io_uring" in (BIN / "piko-agent").read_bytes():
        raise OSError("the programs were built without liburing 2.3 or later")


def enter_namespaces(script="true"):
    attempt("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-ec", f"mount -t tmpfs none /run; {script}")


def filter_packets():
    enter_namespaces("ip netns add far; ip link add near type veth peer name far netns far; iptables -A INPUT -p tcp --dport 1 -j DROP")


def drop_incoming(connection):
    attach_filter = 26
    drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))
    connection.setsockopt(socket.SOL_SOCKET, attach_filter, struct.pack("HP", 1, ctypes.addressof(drop_all)))


def filter_socket():
    with socket.socket() as connection:
        drop_incoming(connection)


def inspect_hidden_process():
    """Like our programs, the child turns PR_SET_DUMPABLE off. That hides its descriptors and memory."""
    script = "import ctypes, sys; ctypes.CDLL(None).prctl(4, 0, 0, 0, 0); print(flush=True); sys.stdin.read()"
    with subprocess.Popen([sys.executable, "-IS", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        try:
            os.readlink(f"/proc/{child.pid}/fd/0")
        except PermissionError:
            raise OSError("only root with CAP_SYS_PTRACE can look into the programs") from None


def count_descriptors():
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 16_384:
        raise OSError("permit 16,384 open files (ulimit -Hn)")


def enlarge_buffer(receiver):
    """Asks for 4 MiB, and returns whether the socket got them."""
    forced, size = 33, 4 << 20
    try:
        receiver.setsockopt(socket.SOL_SOCKET, forced, size)
    except PermissionError:
        receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
    return receiver.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) >= size


def get_large_buffer():
    with socket.socket(type=socket.SOCK_DGRAM) as receiver:
        if not enlarge_buffer(receiver):
            raise OSError("raise net.core.rmem_max to 4 MiB")


def find_program(name, package):
    if not shutil.which(name, path=f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"):
        raise OSError(f"install {package}")


IO_URING = Ability("io_uring", make_ring)
NAMESPACES = Ability("namespaces", enter_namespaces)
USER_NAMESPACES = Ability("user-namespaces", lambda: attempt("unshare", "-rm", "mount", "-t", "tmpfs", "none", "/run"))
PACKET_FILTERS = Ability("packet-filters", filter_packets)
SOCKET_FILTERS = Ability("socket-filters", filter_socket)
PACKET_CAPTURE = Ability("packet-capture", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW).close())
# A rootless container has only 65,536 users, and the tests take higher numbers.
OTHER_USERS = Ability("other-users", lambda: attempt("/bin/true", user=1_100_000, group=65_534, extra_groups=[]))
INSPECTION = Ability("inspection", inspect_hidden_process)
DESCRIPTORS = Ability("descriptors", count_descriptors)
UDP_BUFFERS = Ability("udp-buffers", get_large_buffer)
IPV6 = Ability("ipv6", lambda: socket.create_server(("::1", 0), family=socket.AF_INET6).close())

PACKAGES = {
    "clang": "Swift or clang",
    "curl": "curl",
    "faketime": "faketime",
    "h2load": "nghttp2-client",
    "haproxy": "haproxy",
    "ip": "iproute2",
    "kill": "procps",
    "nghttp": "nghttp2-client",
    "nghttpd": "nghttp2-server",
    "nm": "binutils",
    "promtool": "prometheus",
    "puttygen": "putty-tools",
    "ss": "iproute2",
    "sshd": "openssh-server",
    "strace": "strace",
    "strip": "binutils",
    "systemd-analyze": "systemd",
    "tmux": "tmux",
    "zbarimg": "zbar-tools",
}
PROGRAMS = {name: Ability(name, functools.partial(find_program, name, package)) for name, package in PACKAGES.items()}


def excuse(error):
    """The reason for a skip, if a missing ability explains the error. Such tests need no mark."""
    if not isinstance(error, OSError):
        return None
    if isinstance(error, PermissionError) and re.match(r"/proc/\d+/", str(error.filename)):
        return INSPECTION.missing
    if isinstance(error, FileNotFoundError) and error.filename in PROGRAMS:
        return PROGRAMS[error.filename].missing
    return DESCRIPTORS.missing if error.errno == errno.EMFILE else None


def forbids_skip(reason):
    return any(reason.startswith(f"needs {name}:") for name in REQUIRED)


def backends():
    """Those that the tests run on. The first is for tests that need only one."""
    usual = "io_uring,epoll" if IO_URING.name in REQUIRED or IO_URING else "epoll"
    return os.environ.get("PIKO_BACKENDS", usual).split(",")


def main(names):
    if names == ["--present"]:
        print(",".join(name for name, ability in ALL.items() if ability))
        return 0
    if unknown := {*names, *REQUIRED} - ALL.keys():
        print(f"no ability is named {', '.join(sorted(unknown))}; choose from: {', '.join(ALL)}")
        return 2
    # A test that misses a program says so when it skips.
    listed = [name for name in ALL if name not in PROGRAMS or name in REQUIRED]
    reasons = [ALL[name].missing for name in names or listed if not ALL[name]]
    for reason in reasons:
        print(f"{reason} (required by PIKO_REQUIRE)" if forbids_skip(reason) else reason)
    if any(map(forbids_skip, reasons)):
        return 1
    return 77 if names and reasons else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
