"""The agent runs on small devices, so its release build holds only what it needs."""

import os
import platform
import subprocess
from pathlib import Path

import pytest

RELEASE = os.environ.get("PIKO_RELEASE_BIN")
pytestmark = pytest.mark.skipif(not RELEASE, reason="PIKO_RELEASE_BIN names no release build")


def test_it_has_neither_the_servers_settings_nor_regular_expressions():
    symbols = subprocess.check_output(["nm", "--no-sort", Path(RELEASE, "piko-agent")], text=True)
    modules = ["PikoTunnels", "PikoServerSettings", "_StringProcessing", "_RegexParser", "PikoDocuments", "people_js"]
    assert [module for module in modules if module in symbols] == ["PikoTunnels"]


@pytest.mark.skipif(platform.machine() != "x86_64", reason="the limit is for x86-64")
def test_its_stripped_size(tmp_path):
    subprocess.run(["strip", "-o", tmp_path / "agent", Path(RELEASE, "piko-agent")], check=True)
    is_laid_out = ".bolt.org.text" in subprocess.check_output(["readelf", "-SW", tmp_path / "agent"], text=True)
    assert (tmp_path / "agent").stat().st_size <= (13_500_000 if is_laid_out else 11_200_000)
