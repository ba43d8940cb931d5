"""Makes chosen system calls of a node fail, with tools/shortage.c."""

import contextlib
import functools
import mmap
import struct
import subprocess
from pathlib import Path

import pytest

import abilities

LASTING = 1_000_000


class Shortage:
    """Only programs that have its `environment` are affected."""

    def __init__(self, library, folder):
        path = folder / "shortage"
        path.write_bytes(bytes(520))
        with open(path, "r+b") as file:
            self.plan = mmap.mmap(file.fileno(), 0)
        self.environment = {"LD_PRELOAD": str(library), "PIKO_CHILD_SHORTAGE": str(path)}

    @contextlib.contextmanager
    def of(self, pattern, nth=1, times=1):
        """Within the block, the nth call whose "PROGRAM CALL DETAIL" contains the pattern fails, and `times` calls in all."""
        self.plan[4:] = struct.pack("i256s256x", nth - 1, pattern.encode())
        self.plan[:4] = struct.pack("i", times)
        try:
            yield
        finally:
            self.plan[:4] = bytes(4)

    @property
    def failed(self):
        """The last call that the last block made fail; empty if there was none."""
        return self.plan[264:].split(b"\0")[0].decode()


@functools.cache
def built_library(folder):
    library = folder / "shortage.so"
    subprocess.run(["clang", "-shared", "-fPIC", "-o", library, Path(__file__).parents[1] / "tools/shortage.c"], check=True)
    return library


@pytest.fixture
def shortage(tmp_path, tmp_path_factory):
    abilities.PROGRAMS["clang"].require()
    return Shortage(built_library(tmp_path_factory.getbasetemp()), tmp_path)
