"""Shared records. Whatever the other features write, all nodes end up with the same ones."""

from ..checks import Check, eventually
from ..feature import Feature


class Records(Feature):
    def disagreement(self):
        reports = {address: self.site.status(address, "records") for address in self.site.nodes}
        states = {(report["state"], report["digest"]) for report in reports.values()}
        return [state for state, _ in states] != ["caught_up"] and f"the nodes' records differ: {reports}"

    def verify(self, after_faults):
        eventually(Check.STATE, self.disagreement)
