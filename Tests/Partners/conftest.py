"""The fixtures of the system tests, for the checks with real outside programs."""

import importlib.util
import sys
from pathlib import Path

SYSTEM_TESTS = Path(__file__).resolve().parents[1] / "SystemTests"
sys.path.insert(0, str(SYSTEM_TESTS))
specification = importlib.util.spec_from_file_location("system_fixtures", SYSTEM_TESTS / "conftest.py")
fixtures = importlib.util.module_from_spec(specification)
specification.loader.exec_module(fixtures)
# The system tests' modules import from `conftest` too.
globals().update({name: value for name, value in vars(fixtures).items() if not name.startswith("__")})
