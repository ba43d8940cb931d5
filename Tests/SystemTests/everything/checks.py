"""What must hold in a run, and the record of what did not."""

import contextlib
import enum
import time

from peer.http1 import wait_until
from programs import SLOW

PATIENCE = 60 * SLOW


class Check(enum.Enum):
    OWNER = "no byte reaches the wrong owner"
    GUARD = "no forbidden request reaches a service"
    LOSS = "graceful actions lose nothing, and the cluster recovers from faults"
    CRASH = "no process ends or logs an error without a cause"
    DESCRIPTORS = "no descriptor leaks"
    PROCESSES = "no process is left over"
    MEMORY = "memory does not grow"
    STATE = "stored state survives"


class Violation(Exception):
    def __init__(self, check, text):
        super().__init__(text)
        self.check = check


def require(condition, check, text):
    if not condition:
        raise Violation(check, text)


def eventually(check, complaint):
    """Waits until `complaint()` returns nothing."""
    last = None

    def holds():
        nonlocal last
        last = complaint()
        return not last

    try:
        wait_until(holds, PATIENCE, every=0.2)
    except AssertionError as error:
        raise Violation(check, str(last or error)) from None


class Findings(list):
    """Pairs of a check and a text. Any thread may add one."""

    def add(self, check, text):
        self.append((check, f"{time.strftime('%T', time.gmtime())} {text}"))

    @contextlib.contextmanager
    def noting(self, subject, otherwise):
        """Records an exception instead of raising it. One that names no check counts for `otherwise`."""
        try:
            yield
        except Exception as error:
            self.add(check_of(error, otherwise), f"{subject}: {type(error).__name__}: {error}")

    def checks(self):
        return {check for check, _ in self}

    def report(self):
        return "\n".join(f"{check.name} ({check.value}): {text}" for check, text in self[:20])


def check_of(error, otherwise):
    return error.check if isinstance(error, Violation) else otherwise
