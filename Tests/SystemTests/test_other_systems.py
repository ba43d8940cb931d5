"""What differs on other machines: the C library, preloaded libraries, kernel headers, and a clock that jumps."""

import re
import subprocess
from pathlib import Path

import pytest
from peer.http1 import request
from programs import ROOT, SLOW
from support.tokens import SECRET, token


@pytest.mark.skipif(SLOW > 1, reason="a sanitizer's runtime must be loaded first")
@pytest.mark.parametrize("backend, transport", [("io_uring", "direct")])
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
    assert request(node.proxy, host=host).status == 502


def test_the_core_builds_without_io_uring_names_that_came_after_linux_5_15(tmp_path):
    newer = r"IORING_\w*(SUBMIT_ALL|TASKRUN|SINGLE_ISSUER|MULTISHOT|ASYNC_CANCEL_|RECVSEND|PBUF|SOCK_NONEMPTY|_ZC)|io_uring_buf"
    (tmp_path / "linux").mkdir()
    (tmp_path / "linux/io_uring.h").write_text(re.sub(newer, r"HIDDEN_\g<0>", Path("/usr/include/linux/io_uring.h").read_text()))
    core = ROOT / "Sources/CIOCore"
    done = subprocess.run(["clang", "-D_GNU_SOURCE", "-fsyntax-only", "-isystem", tmp_path, "-I", core / "include", *core.glob("*.c")],
                          capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
