"""What must hold in a run, and the record of what did not."""

import contextlib
import enum
import time

from peer.http1 import wait_until
from programs import SLOW

PATIENCE = 60 * SLOW
SHOWN_PER_CHECK = 10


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
        """The first findings of each check, so that a flood of one kind hides no other."""
        lines = []
        for check in dict.fromkeys(check for check, _ in self):
            texts = [text for other, text in self if other == check]
            if len(texts) > SHOWN_PER_CHECK:
                texts[SHOWN_PER_CHECK:] = [f"and {len(texts) - SHOWN_PER_CHECK} more"]
            lines += [f"{check.name} ({check.value}): {text}" for text in texts]
        return "\n".join(lines)


def check_of(error, otherwise):
    return error.check if isinstance(error, Violation) else otherwise
