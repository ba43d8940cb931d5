"""A program behaves the same with swift_runtime.c as with Swift's own runtime."""

import re
import shutil
import subprocess

import pytest
from programs import ROOT

CORE = ROOT / "Sources/CIOCore"
ALLOWED = [("read", "read"), ("read", "load"), ("read", "none"), ("modify", "none")]
CONFLICTS = [("read", "modify"), ("read", "store"), ("modify", "read"), ("modify", "load"), ("modify", "modify"), ("modify", "store")]


@pytest.mark.skipif(not shutil.which("swiftc"), reason="needs the Swift compiler")
def test_conflicts_end_the_program_and_counts_stay_right(tmp_path):
    calls = re.findall(r'"(\w+)"', re.search(r"let runtimeCalls = .*", (ROOT / "Package.swift").read_text())[0])
    flags = [word for call in calls for flag in ("wrap", "undefined") for word in ("-Xlinker", f"--{flag}=swift_{call}")]
    subprocess.run(["clang", "-O2", "-fPIC", "-c", CORE / "swift_runtime.c"], cwd=tmp_path, check=True)
    sources = [ROOT / "Tests/SystemTests/tools/runtime_calls.swift", "swift_runtime.o", "-import-objc-header", CORE / "swift_runtime.h"]
    # The optimiser would remove the reads, whose values are not used.
    subprocess.run(["swiftc", "-Onone", "-static-stdlib", *sources, *flags, "-o", "calls"], cwd=tmp_path, check=True)

    def run(*words):
        return subprocess.run(
            [tmp_path / "calls", *words], cwd=tmp_path, capture_output=True, text=True, env={"SWIFT_BACKTRACE": "enable=no"}
        )

    for pair in ALLOWED:
        assert run(*pair).stdout.endswith("done\nfreed\n"), pair
    for pair in CONFLICTS:
        ended = run(*pair)
        assert ended.returncode < 0 and "Simultaneous accesses" in ended.stderr, pair
        assert ("Previous access (a read)" in ended.stderr) == (pair[0] == "read"), pair
    assert run("threads").stdout == "freed\nfreed\ndone\nfreed\n"
