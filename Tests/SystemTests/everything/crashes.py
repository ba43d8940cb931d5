"""Finds processes that ended, and error lines that the run did not provoke."""

import re

from programs import is_alive

from .checks import Check, require

# The access log has failed requests as errors. The clients judge those.
ACCESS_LOG = '"msg":"request"'


def is_alarming(line):
    """A crash writes lines that are not JSON. An old worker's crash shows only in its status."""
    if not isinstance(line, dict) or line["level"] == "error":
        return True
    return line["msg"] == "worker ended" and (line["level"] == "warn" or line.get("status", "exit code 0") != "exit code 0")


class Crashes:
    def __init__(self, site):
        self.site = site
        self.marks = {}

    def check(self):
        self.check_logs()
        for one in [*self.site.nodes.values(), *(agent.running for agent in self.site.agents.values())]:
            require(is_alive(one.pid), Check.CRASH, f"{one.name} has ended")

    def check_logs(self):
        """An expected error is excused only until this call."""
        expected, self.site.expected_errors = [ACCESS_LOG, *self.site.expected_errors], []
        for program in self.site.programs:
            start, self.marks[program] = self.marks.get(program, 0), program.mark()
            for line, text in program.lines[start : self.marks[program]]:
                if is_alarming(line):
                    require(any(re.search(pattern, text) for pattern in expected), Check.CRASH, f"{program.name} logged {text}")
