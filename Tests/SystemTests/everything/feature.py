"""The interface between a run and one feature of Piko."""

import contextlib
from collections.abc import Callable
from dataclasses import dataclass


@dataclass
class Probe:
    """One client's visit. `run` takes a node's address, and raises if the outcome is wrong.

    A lasting probe keeps its connection for seconds, and has a thread of its own. So every action meets such a connection."""

    name: str
    run: Callable[[str], object]
    is_lasting: bool = False


class Feature:
    """All methods are optional. The settings of all features are merged, and asked for again whenever a file is written."""

    def __init__(self, site):
        self.site = site

    def node_settings(self, address):
        """This feature's part of the configuration of the node at the address."""
        return {}

    def tenant_settings(self):
        """{tenant: part of its file}. A tenant exists as soon as one feature names it."""
        return {}

    def listeners(self):
        """{tenant: listeners of its agent}."""
        return {}

    def start(self):
        """Runs once, when the nodes and the tenants' agents are up."""

    def probes(self):
        return []

    def actions(self):
        """Functions that must lose nothing. If one is a generator, a node is reloaded, upgraded or restarted where it yields."""
        return []

    def stored(self):
        """A value that describes stored state. It must be the same after every action, fault and restart."""

    def verify(self, after_faults):
        """Checks state that changes during the run. No client is active meanwhile."""

    def across_restart(self):
        """A context around the start of all nodes after a stop. It can take away what would hide a loss of stored state."""
        return contextlib.nullcontext()
