"""Watches a node during a trial, as its operator would: memory, processes, /ready and problems."""

import math
import re
import threading
import time
from collections.abc import Callable

from .gateways import Node
from .slow import in_background


class Watch:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.first_pids = node.group.pids()
        self.memory = [node.group.used_memory()]
        self.slowest_ready = 0.0
        # When each kind of problem was first listed, and which are listed now.
        self.first_seen: dict[str, float] = {}
        self.problems: set[str] = set()
        self.has_ended = threading.Event()
        self.threads = [
            in_background(self.repeat, self.read_memory, 0.2),
            in_background(self.repeat, self.time_ready, 0.5),
            in_background(self.repeat, self.read_problems, 1),
        ]

    def repeat(self, step: Callable[[], None], seconds: float) -> None:
        while not self.has_ended.wait(seconds):
            step()

    def read_memory(self) -> None:
        self.memory.append(self.node.group.used_memory())

    def time_ready(self) -> None:
        began = time.monotonic()
        is_ready = self.node.ask_admin("/ready") is not None
        self.slowest_ready = max(self.slowest_ready, time.monotonic() - began if is_ready else math.inf)

    def read_problems(self) -> None:
        if report := self.node.ask_admin("/status/problems"):
            self.problems = set(re.findall(r'"problem":\s*"([^"]+)"', report))
            for problem in self.problems:
                self.first_seen.setdefault(problem, time.monotonic())

    def killed_processes(self) -> int:
        """The supervisor also kills a worker that hangs."""
        return max(self.node.group.oom_kills(), len(self.first_pids - self.node.group.pids()))

    def close(self) -> None:
        self.has_ended.set()
        for thread in self.threads:
            thread.join()
