"""A real load balancer in front of a cluster."""

import csv
import re
import shutil
import socket
import tempfile
from pathlib import Path

from peer.http1 import wait_until
from programs import ROOT, SLOW, Program

PROGRAM = shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin:/usr/local/sbin")
EXAMPLE = ROOT / "docs" / "examples" / "haproxy.cfg"
MODES = ("http", "tcp")


class Haproxy:
    """haproxy with the documented configuration, but for addresses; each of its sections is there in both modes. `addresses` has
    where they listen, by name and mode."""

    def __init__(self, nodes):
        self.folder = tempfile.TemporaryDirectory(prefix="piko-haproxy-")
        self.socket = Path(self.folder.name) / "stats.sock"
        self.addresses, self.listeners = {}, []
        head, *sections = re.split(r"^(?=listen )", EXAMPLE.read_text(), flags=re.M)
        text = f"global\n    stats socket {self.socket} level admin\n    maxconn 1000\n\n{head}"
        for section in sections:
            lines = [line for line in section.splitlines() if re.match("    (?!mode|bind|server )", line)]
            name = section.split()[1]
            for mode in MODES:
                listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
                self.listeners.append(listener)
                self.addresses[name, mode] = listener.getsockname()
                text += "\n".join([f"listen {name}-{mode}", f"    mode {mode}", f"    bind fd@{listener.fileno()}", *lines])
                for node in nodes:
                    address = node.proxy if name == "clients" else node.upstream
                    text += f"\n    server {node.id} {address[0]}:{address[1]} port {node.admin[1]}"
                text += "\n\n"
        path = Path(self.folder.name) / "haproxy.cfg"
        path.write_text(text)
        self.program = Program([PROGRAM, "-db", "-f", path], name="haproxy", inherits=[one.fileno() for one in self.listeners])
        try:
            wait_until(lambda: self.socket.exists() or self.program.process.poll() is not None, 20 * SLOW, "haproxy's socket")
            assert self.program.process.poll() is None, self.program.tail()
            self.wait("UP", *nodes)
        except BaseException:
            self.stop()
            raise

    def rows(self):
        """What haproxy counts: a dictionary for each of its frontends, backends and servers."""
        with socket.socket(socket.AF_UNIX) as one:
            one.settimeout(10 * SLOW)
            one.connect(str(self.socket))
            one.sendall(b"show stat\n")
            with one.makefile() as answer:
                return list(csv.DictReader(answer.read().removeprefix("# ").strip().splitlines()))

    def states(self):
        """{node: what haproxy holds of it}, a set because each of its sections looks by itself."""
        found = {}
        for row in self.rows():
            if row["svname"] not in ("FRONTEND", "BACKEND"):
                # Before the first look a node is "UP", too.
                is_checked = row["check_status"] not in ("INI", "* INI", "")
                found.setdefault(row["svname"], set()).add(row["status"] if is_checked else "unknown")
        return found

    def wait(self, state, *nodes, timeout=20):
        for node in nodes:
            self._wait(state, node, timeout * SLOW)

    def _wait(self, state, node, seconds):
        wait_until(lambda: self.states()[node.id] == {state}, seconds, lambda: f"{node.id} {state}: {self.states()}\n{node.tail()}")

    def passed(self):
        """Connections of clients by mode, and requests in the mode that knows of them."""
        rows = {row["pxname"]: row for row in self.rows() if row["svname"] == "FRONTEND"}
        return {"http": int(rows["clients-http"]["req_tot"]), "tcp": int(rows["clients-tcp"]["stot"])}

    def stop(self):
        self.program.stop()
        for one in self.listeners:
            one.close()
        self.folder.cleanup()
