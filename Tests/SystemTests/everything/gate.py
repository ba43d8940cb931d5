"""A guard that the operator opens and closes during the run."""

import threading

from .checks import Check, eventually


class Gate:
    """While a change spreads, both outcomes are right. Once every node has shown the new one, the old one is a violation."""

    def __init__(self, visit, refusal):
        self.visit, self.refusal = visit, refusal
        self.is_closed = self.is_changing = False
        self.lock = threading.Lock()

    def probe(self, address):
        with self.lock:
            if self.is_changing:
                return
            if self.is_closed:
                self.visit.refused(address, self.refusal)
            else:
                self.visit.served(address)

    def switch(self, is_closed, apply):
        """`apply` makes the change, and may read `is_closed`."""
        check, wanted = (Check.GUARD, self.refusal) if is_closed else (Check.LOSS, 200)

        def complaint():
            # Several connections to each node, to meet each of its workers.
            found = {(address, self.visit.status(address)) for address in list(self.visit.site.nodes) * 4}
            return any(status != wanted for _, status in found) and f"{self.visit.host} answers {sorted(found)}, not {wanted}"

        with self.lock:
            self.is_changing, self.is_closed = True, is_closed
        apply()
        eventually(check, complaint)
        self.is_changing = False
