"""What differs on other machines: the C library, preloaded libraries, liburing, and a clock that jumps."""

import re
import subprocess
from pathlib import Path

import pytest
import abilities
from peer.http1 import request, wait_until
from programs import ROOT, metric
from support.confinement import is_sanitized
from support.tokens import SECRET, token


@pytest.mark.skipif(is_sanitized(), reason="a sanitizer's runtime must be loaded first")
@pytest.mark.parametrize("backend, transport", [(abilities.backends()[0], "direct")])
def test_a_preloaded_library_and_a_clock_step(new_node, real_agent, service, endpoint, host, tmp_path):
    library, hours = tmp_path / "preloaded.so", tmp_path / "hours"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parent / "tools/preloaded.c"], check=True)
    hours.write_text("0")
    environment = {"LD_PRELOAD": str(library), "PIKO_CHILD_HOURS": str(hours)}
    node = new_node(arguments=["--upstream.auth.hmac-secret-key", SECRET], environment=environment)
    real_agent(node.upstream, "http", endpoint, service().port, "--connect.token", token(seconds=3000),
               environment=environment)
    assert [request(node.proxy, host=host).status for _ in range(5)] == [200] * 5
    with hours.open("r+") as file:
        file.write("2")
    node.wait_log("token expired; the tunnel is closed", timeout=30)
    # Each worker has its own timer for its data connections.
    wait_until(lambda: metric(node, "piko_direct_connections") == 0, 5, node.tail)
    assert request(node.proxy, host=host).status == 502


def test_the_core_builds_without_liburing_and_then_uses_epoll(tmp_path):
    (tmp_path / "linux").mkdir()
    for header in ("liburing.h", "linux/io_uring.h"):
        (tmp_path / header).write_text("#error this header is missing or too old")
    core, probe = ROOT / "Sources/CIOCore", tmp_path / "probe"
    flags = ["-D_GNU_SOURCE", "-Wall", "-Wextra", "-Werror", "-isystem", tmp_path, "-I", core / "include"]
    subprocess.run(["clang", *flags, *core.glob("*.c"), Path(__file__).parent / "tools/ask_for_io_uring.c", "-o", probe], check=True)
    said = subprocess.check_output([probe], text=True)
    assert said.startswith("epoll: ") and "install liburing-dev" in said
    refused_words = re.search(r"grep -qaF '(.*?)'", (ROOT / "script/release").read_text())[1]
    assert refused_words.encode() in probe.read_bytes()
