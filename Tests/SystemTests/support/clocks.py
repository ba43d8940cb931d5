"""A wall clock that a test can set while its program runs."""

import glob

import pytest

from support.confinement import is_sanitized


class UnsetClock:
    """Programs with its `environment` live decades ago, until `set`."""

    def __init__(self, folder):
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not libraries or is_sanitized():
            pytest.skip("needs faketime, and programs without a sanitizer")
        self.file = folder / "clock"
        self.file.write_text("-50y")
        self.environment = {
            "LD_PRELOAD": libraries[0],
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }

    def set(self):
        self.file.write_text("+0")
