"""A request on a kept connection costs the worker no allocation once everything is warm: counted by a library that is preloaded
into the release binaries (PIKO_RELEASE_BIN; a debug build allocates for its checks)."""

import os
import shutil
import struct
import subprocess
from pathlib import Path

import pytest

import programs
from peer import agent as agents
from peer import http1
from programs import command_of
from support.tcp_ports import ports
from support.udp import Client, echo, udp_entry, udp_port  # noqa: F401

HERE = Path(__file__).parent
COMPILER = shutil.which("clang") or shutil.which("cc")
RELEASE = os.environ.get("PIKO_RELEASE_BIN")
pytestmark = pytest.mark.skipif(not RELEASE, reason="PIKO_RELEASE_BIN names no release build")


@pytest.fixture(scope="session")
def counting(tmp_path_factory):
    """The environment that counts, and a function that reads a process's count."""
    if COMPILER is None:
        pytest.skip("there is no C compiler")
    folder = tmp_path_factory.mktemp("allocations")
    library = folder / "count.so"
    subprocess.run([COMPILER, "-O2", "-shared", "-fPIC", "-o", library, HERE / "tools" / "count_allocations.c"], check=True)

    def read(pid):
        return struct.unpack("<Q", (folder / str(pid)).read_bytes())[0]
    # A release build has its runtime inside, which can't find the program that prints a backtrace, and says so.
    return {"LD_PRELOAD": str(library), "PIKO_CHILD_ALLOCATIONS": str(folder), "SWIFT_BACKTRACE": "enable=no"}, read


def test_datagrams_allocate_nothing(new_node, real_agent, echo, counting, monkeypatch):
    monkeypatch.setattr(programs, "BIN", Path(RELEASE))
    (environment, read), port = counting, udp_port()
    node = new_node(workers=1, config=ports(udp_entry(port, endpoint_id="echo")), environment=environment)
    pids = [*node.workers(), real_agent(node.upstream, "udp", "echo", echo.port, environment=environment).pid]
    client, counts = Client(port).wait(), []
    for _ in range(10):
        before = [read(pid) for pid in pids]
        for _ in range(100):
            client.wait()
        counts.append([read(pid) - count for pid, count in zip(pids, before)])
    assert min(map(sum, counts)) < 2, f"allocations of the worker and the agent per 100 datagrams: {counts}"


@pytest.mark.parametrize("method, body, flags", [("GET", b"", []), ("POST", b"x" * 100, []), ("GET", b"", ["--trusted-proxies", "none"])])
def test_kept_connection_allocates_nothing(new_node, real_agent, service, counting, endpoint, host, transport, method, body, flags, monkeypatch):
    if transport == "mux" and method == "POST":
        pytest.skip("what may not be repeated takes a fresh stream of the session")
    monkeypatch.setattr(programs, "BIN", Path(RELEASE))
    environment, read = counting
    node = new_node(workers=1, arguments=["--proxy.access-log.disable", *flags], environment=environment)
    real_agent(node.upstream, "http", endpoint, service(agents.Recorder(body=b"small")).port, "--access-log.disable")
    (worker,) = node.workers()
    assert "piko-worker" in command_of(worker)
    with http1.Connection(node.proxy) as client:
        for _ in range(300):
            assert client.request(method, host=host, body=body).status == 200
        counts = []
        while 0 not in counts and len(counts) < 60:
            before = read(worker)
            for _ in range(50):
                assert client.request(method, host=host, body=body).status == 200
            counts.append(read(worker) - before)
        # Timers allocate too, the more often the slower the machine is. What requests allocate shows in every batch.
        assert 0 in counts, f"allocations per 50 requests: {counts}"
