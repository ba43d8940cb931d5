"""Runs the probes against random nodes, at a gentle pace, and decides which failures count."""

import collections
import contextlib
import itertools
import random
import threading
from concurrent.futures import ThreadPoolExecutor

from peer.http1 import wait_until

from .checks import PATIENCE, Check, check_of, eventually

PAUSE = 0.1


class Traffic:
    def __init__(self, addresses, probes, findings):
        self.probes, self.findings = probes, findings
        self.in_service = list(addresses)
        self.visitors = collections.Counter()  # by address
        self.counts = collections.Counter()
        self.fault_edges = 0  # odd during a fault
        self.lock = threading.Lock()

    @contextlib.contextmanager
    def running(self):
        short = [probe for probe in self.probes if not probe.is_lasting]
        lists = [short, short[::-1], *([probe] for probe in self.probes if probe.is_lasting)]
        is_over = threading.Event()
        threads = [threading.Thread(target=self._loop, args=(probes, is_over), daemon=True) for probes in lists]
        for thread in threads:
            thread.start()
        try:
            self.progress()
            yield
        finally:
            is_over.set()
            for thread in threads:
                thread.join()

    def progress(self, count=15):
        goal = self.counts["visits"] + count
        wait_until(lambda: self.counts["visits"] >= goal, 2 * PATIENCE, "more visits")

    @contextlib.contextmanager
    def avoiding(self, address):
        """What a load balancer does before a node stops. Visits through the other nodes still reach this node's agents."""
        with self.lock:
            self.in_service.remove(address)
        wait_until(lambda: not self.visitors[address], 2 * PATIENCE, f"the end of the visits at {address}")
        yield
        self.in_service.append(address)

    @contextlib.contextmanager
    def fault(self):
        """Excuses the losses of visits that overlap with this context. It excuses nothing else."""
        self.fault_edges += 1
        yield
        self.fault_edges += 1

    def wait_all_pass(self):
        """Waits until each short probe has passed at each node."""

        def wait_at(address):
            for probe in self.probes:
                if not probe.is_lasting:
                    eventually(Check.LOSS, lambda: self._attempt(probe, address))

        with ThreadPoolExecutor() as pool:
            list(pool.map(wait_at, self.in_service))

    def _attempt(self, probe, address):
        """Returns the text of a loss. Other violations are recorded at once."""
        try:
            probe.run(address)
        except Exception as error:
            text = f"{probe.name} at {address}: {type(error).__name__}: {error}"
            if check_of(error, Check.LOSS) == Check.LOSS:
                return text
            self.findings.add(error.check, text)

    def _loop(self, probes, is_over):
        for probe in itertools.cycle(probes):
            with self.lock:
                address = random.choice(self.in_service)
                self.visitors[address] += 1
            edges = self.fault_edges
            loss = self._attempt(probe, address)
            is_excused = edges % 2 == 1 or edges != self.fault_edges
            if loss and not is_excused:
                self.findings.add(Check.LOSS, loss)
            with self.lock:
                self.visitors[address] -= 1
                self.counts.update({"visits": 1, "visits lost to faults": int(bool(loss) and is_excused)})
            if is_over.wait(PAUSE):
                return
