"""The units for systemd: they are understood without a complaint, and are as closed as they should be."""

import contextlib
import re
import shlex
import socket
import subprocess

import pytest

import abilities
from agent_life import Notifications
from peer.http1 import request
from programs import BIN, ROOT, SLOW, Program

UNITS = sorted(path.name for path in (ROOT / "packaging" / "systemd").iterdir())


@pytest.fixture(scope="module")
def analyze():
    abilities.PROGRAMS["systemd-analyze"].require()
    abilities.PROGRAMS["kill"].require()
    return lambda *words: subprocess.run(["systemd-analyze", *map(str, words)], capture_output=True, text=True, timeout=60)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """The units as an installation would have them, with the programs that were built."""
    folder = tmp_path_factory.mktemp("units")
    for name in UNITS:
        text = (ROOT / "packaging" / "systemd" / name).read_text()
        (folder / name).write_text(text.replace("/usr/bin/piko", str(BIN / "piko")))
    return folder


def setting(unit, key):
    return re.search(rf"^{key}=(.+)$", (ROOT / "packaging" / "systemd" / unit).read_text(), re.M)[1]


def test_the_units_commands_start_reload_and_stop(service, tmp_path):
    """The test plays the service manager, with a temporary folder in place of /etc/piko and /run/piko."""
    def line(unit, key):
        return re.sub("/(etc|run)/piko", str(tmp_path), setting(unit, key)).replace("/usr/bin", str(BIN))

    def start(unit, before="", after="", **options):
        assert setting(unit, "Type") == "notify"
        manager = stack.enter_context(contextlib.closing(Notifications(tmp_path / unit)))
        program = Program(["/bin/bash", "-c", f"{before} exec {line(unit, 'ExecStart')} {after}"], unit, {"NOTIFY_SOCKET": manager.name}, **options)
        stack.callback(program.kill)
        manager.wait(READY="1")
        return program

    def reload(unit, program):
        subprocess.run(shlex.split(line(unit, "ExecReload").replace("${MAINPID}", str(program.pid))), check=True, capture_output=True, timeout=60 * SLOW)

    def write_agent(endpoint):
        (tmp_path / "agent.yaml").write_text(f"connect: {{url: 'http://{upstream}'}}\nlisteners: [{{endpoint_id: {endpoint}, addr: '{port}'}}]")
    port = service().port
    local = "bind_addr: '127.0.0.1:0'"
    config = f"upstream: {{{local}}}\nadmin: {{{local}}}\ncluster: {{gossip: {{{local}}}}}\nserver: {{workers: 1}}\n"
    (tmp_path / "server.yaml").write_text(config)
    with contextlib.ExitStack() as stack:
        proxy = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        assert setting("piko-server.socket", "Service") == "piko-server.service"
        passing = f"LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES={setting('piko-server.socket', 'FileDescriptorName')}"
        server = start("piko-server.service", passing, f"3<&{proxy.fileno()}", inherits=[proxy.fileno()])
        upstream = server.wait_log("server ready")["upstream_addr"]
        write_agent("first")
        agent = start("piko-agent.service")
        agent.wait_log("^connected")
        assert request(proxy.getsockname(), host="first.piko.test").body == b"hello"

        write_agent("second")
        reload("piko-agent.service", agent)
        agent.wait_log("^connected", **{"endpoint-id": "second"})
        (tmp_path / "server.yaml").write_text(config + "proxy: {routes: [shop.test=second]}")
        reload("piko-server.service", server)
        assert request(proxy.getsockname(), host="shop.test").body == b"hello"
        assert (agent.stop(), server.stop()) == (0, 0)


@pytest.mark.parametrize("name", UNITS)
def test_verify(analyze, folder, name):
    done = analyze("verify", "--man=no", "--recursive-errors=one", folder / name)
    assert done.returncode == 0, done.stderr
    # An unknown key is only warned of.
    ours = [line for line in done.stderr.splitlines() if "piko" in line]
    assert ours == [], done.stderr


@pytest.mark.parametrize("name", [name for name in UNITS if name.endswith(".service")])
def test_security(analyze, folder, name):
    """The exposure that systemd reckons with is at most 2 of 10 ("OK" begins at 2, "MEDIUM" at 5)."""
    done = analyze("security", "--offline=true", "--threshold=20", folder / name)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", [name for name in UNITS if name.endswith(".service")])
def test_filters_permit_what_is_used(analyze, name):
    """What the programs call is in the sets that the unit permits, and is not taken out again."""
    text = (ROOT / "packaging" / "systemd" / name).read_text()
    sets = {}

    def members(word):
        if not word.startswith("@"):
            return {word}
        if word not in sets:
            done = analyze("syscall-filter", word)
            if done.returncode != 0:
                pytest.skip(f"systemd-analyze does not know {word}")
            inner = [line.strip() for line in done.stdout.splitlines()[1:] if line.strip() and not line.strip().startswith("#")]
            sets[word] = set().union(*(members(one) for one in inner))
        return sets[word]
    permitted = set()
    for value in re.findall(r"^SystemCallFilter=(.+)$", text, re.M):
        found = set().union(*(members(word) for word in value.lstrip("~").split()))
        permitted = permitted - found if value.startswith("~") else permitted | found
    used = """io_uring_setup io_uring_enter io_uring_register epoll_create1 epoll_ctl epoll_pwait accept4 bind connect listen socket
        socketpair sendmsg recvmsg splice pipe2 signalfd4 clone3 pidfd_send_signal execve execveat close_range memfd_create mmap
        munmap mprotect getrandom prlimit64 sched_getaffinity rt_sigprocmask futex eventfd2 timerfd_create waitid wait4 dup2 fcntl
        prctl kill unlink chmod mkdir""".split()
    # Workers give up what capabilities there are.
    used += ["capset"] if name == "piko-server.service" else []
    assert [call for call in used if call not in permitted] == []


@pytest.mark.parametrize("name, key", [("piko-agent.service", "agent"), ("piko-server.service", "server")])
def test_stop_takes_longer_than_the_grace_period(name, key):
    text = (ROOT / "packaging" / "systemd" / name).read_text()
    document = (ROOT / "docs/configuration.md").read_text()
    grace = re.search(rf"<!-- table of {key}.*?\| `grace_period` \| `DURATION` \| `(\d+)m0s` \|", document, re.S)
    assert int(re.search(r"^TimeoutStopSec=(\d+)s$", text, re.M)[1]) > 60 * int(grace[1])
    assert re.match(rf"/usr/bin/piko(-agent)? {key} ", re.search(r"^ExecStart=(.+)$", text, re.M)[1])


@pytest.mark.parametrize("name", [name for name in UNITS if name.endswith(".service")])
def test_realtime_is_denied_by_a_limit_and_not_by_a_filter(name):
    """Since systemd 263, RestrictRealtime denies sched_setattr, which the programs call. A capability would lift the limit."""
    lines = (ROOT / "packaging" / "systemd" / name).read_text().splitlines()
    assert "LimitRTPRIO=0" in lines and "CapabilityBoundingSet=" in lines
    assert not any(line.startswith("RestrictRealtime") for line in lines)
