"""Load on a node while a test changes it: a few clients in threads, or many in a process of their own."""

import contextlib
import json
import os
import subprocess
import sys
import threading

from peer.http1 import BadMessage, Connection, wait_until
from programs import LOAD_PAUSE, ROOT, SLOW


class Load:
    """Clients that send requests until they are stopped, and record each failure. `inside` enters their network namespace.

    As a context manager, it waits for the first answers, and asserts at the end that nothing failed."""

    pause = LOAD_PAUSE

    def __init__(self, address, host, method="GET", body=b"", clients=4, inside=contextlib.nullcontext):
        self.address, self.host, self.method, self.body, self.inside = address, host, method, body, inside
        self.failures, self.answers = [], 0
        self.stopping = threading.Event()
        self.threads = [threading.Thread(target=self._run, args=[client], daemon=True) for client in range(clients)]
        for thread in self.threads:
            thread.start()

    def connect(self, client):
        return Connection(self.address, timeout=30 * SLOW)

    def ask(self, client, connection):
        """Sends one request and checks the answer. Returns whether to keep the connection."""
        answer = connection.request(self.method, host=self.host, body=self.body)
        assert answer.status == 200, answer
        return "close" not in answer.options()

    def _run(self, client):
        with self.inside():
            while not self.stopping.is_set():
                answered, keeps = 0, True
                try:
                    with self.connect(client) as connection:
                        while keeps and not self.stopping.is_set():
                            keeps = self.ask(client, connection)
                            answered += 1
                            self.answers += 1
                            if keeps:
                                self.stopping.wait(self.pause)
                except (OSError, EOFError, BadMessage, AssertionError) as error:
                    self.failures.append(f"client {client} of {self.host}, after {answered} answers on its connection: {error!r}")
                self.stopping.wait(self.pause)

    def more(self, count=200, timeout=60):
        """Waits for `count` more answers, or for a failure."""
        goal = self.answers + count
        wait_until(lambda: self.answers >= goal or self.failures, timeout * SLOW, lambda: f"{self.answers} of {goal} answers")

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def __enter__(self):
        self.more(50)
        return self

    def __exit__(self, kind, *_):
        self.stop()
        if kind is None:
            assert not self.failures, f"{len(self.failures)} requests failed and {self.answers} succeeded: {self.failures[:5]}"


class EchoLoad(Load):
    """Sends random bodies to several hosts and expects them back. Every second client opens a connection for each request."""

    def __init__(self, address, hosts, clients=8):
        self.hosts = hosts
        super().__init__(address, ", ".join(hosts), clients=clients)

    def ask(self, client, connection):
        body = os.urandom(200)
        answer = connection.request("POST", f"/{client}", host=self.hosts[client % len(self.hosts)], body=body)
        assert (answer.status, answer.body) == (200, body)
        return client % 2 == 0 and "close" not in answer.options()


class LoadProcess:
    """tools/load.py on a node."""

    def __init__(self, node, http, tcp=None, **counts):
        words = [sys.executable, ROOT / "Tests/SystemTests/tools/load.py", "--proxy", f"{node.proxy[0]}:{node.proxy[1]}", "--http", http]
        if hasattr(node.proxy, "authority"):
            words += ["--authority", node.proxy.authority]
        if tcp:
            words += ["--tcp", tcp]
        for name, value in counts.items():
            words += [f"--{name.replace('_', '-')}", str(value)]
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout.readline() == "running\n"

    def phase(self, name):
        self.process.stdin.write(f"phase {name}\n")
        self.process.stdin.flush()

    def stop(self, timeout=120):
        out, _ = self.process.communicate("stop\n", timeout=timeout * SLOW)
        return json.loads(out)
