"""Sends the same visitors to real servers through two builds and nginx. `script/check services` runs it in a network of its own.

That is the case "traffic". transparency.py runs the other cases.
Arguments: the folder of the programs to judge, the folder of the previous ones, and the names of servers and cases.
"""

import collections
import contextlib
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import transparency
from application import EVENT, EVENTS, UNREAD
from gateways import Nginx, Piko
from peer.http1 import BadMessage, Connection
from servers import DEADLINE, SERVERS, SIMPLE_SERVERS, SITES, Server, scratch_folder

HOST = "web.example.com"
# No site repeats a body, so an answer with this text has bytes of another request.
PRIVATE = b"private"
BODY = b"name=" + PRIVATE * 72
PARALLEL = 4
# Linux has 28,232 local ports. With fewer, a short flood shows what a long one would.
LOCAL_PORTS = 4_000
FLOOD = 5_000
# The agent treats a service as busy beyond 1,000 bodies, and then 50 a second.
UNREAD_FLOOD = 2_400
FAILURES = (OSError, EOFError, BadMessage)
THIS, PREVIOUS = "this build", "previous"
TRAFFIC = "traffic"


class Visitors:
    """Counts requests and failures by the kind of traffic."""

    def __init__(self, address):
        self.address = address
        self.requests = 0
        self.leaks = 0
        self.failures = collections.Counter()
        self.lock = threading.Lock()

    def note(self, kind, is_good):
        with self.lock:
            self.requests += 1
            if not is_good:
                self.failures[kind] += 1

    def send(self, kind, steps):
        """One visitor sends each step, a method and a target, and expects its status. It keeps its connection if it may."""
        client = None
        for method, target, status in steps:
            try:
                client = client or Connection(self.address, DEADLINE)
                answer = client.request(method, target, host=HOST, body=BODY if method == "POST" else b"")
            except FAILURES:
                answer = None
            self.note(kind, answer is not None and answer.status == status)
            if answer is not None and PRIVATE in answer.body + repr(answer.headers).encode():
                with self.lock:
                    self.leaks += 1
            if client and (answer is None or "close" in answer.options()):
                client.close()
                client = None
        if client:
            client.close()

    def send_in_parallel(self, kind, steps):
        with ThreadPoolExecutor(PARALLEL) as pool:
            list(pool.map(lambda _: self.send(kind, steps), range(PARALLEL)))

    def follow_events(self, has_begun):
        try:
            with Connection(self.address, DEADLINE) as client:
                client.send(f"GET /events HTTP/1.1\r\nHost: {HOST}\r\n\r\n")
                is_good = client.read_until(b"\r\n\r\n").startswith(b"HTTP/1.1 200")
                has_begun.set()
                for _ in range(EVENTS if is_good else 0):
                    client.read_until(EVENT)
        except FAILURES:
            is_good = False
        has_begun.set()
        self.note("event streams", is_good)

    def visit_across(self, change):
        """POSTs come first, because two GETs would show an agent that its service keeps connections."""
        has_begun, has_changed = threading.Event(), threading.Event()

        def posts():
            while not has_changed.is_set():
                yield "POST", "/", 200
            yield from [("POST", "/", 200)] * 60

        with ThreadPoolExecutor() as pool:
            stream = pool.submit(self.follow_events, has_begun)
            has_begun.wait()
            poster = pool.submit(self.send, "sequential POSTs", posts())
            try:
                change()
            finally:
                has_changed.set()
            poster.result()
            self.send_in_parallel("parallel POSTs", [("POST", "/", 200)] * 25)
            self.send("refused POSTs", [("POST", "/refuse", 429), ("GET", "/", 200)] * 20)
            self.send("forms", [("POST", "/form", 303), ("GET", "/", 200)] * 20)
            self.send_in_parallel("GETs", [("GET", "/", 200)] * 25)
            stream.result()

    def leave_bodies_unread(self):
        posts = [("POST", path, status) for path, status in UNREAD.items()]
        page = ("GET", "/", 200)
        for post in posts:
            self.send("unread bodies", [page, page, post, page] * 5)
        self.send_in_parallel("a flood of unread bodies", [*posts, page] * (UNREAD_FLOOD // len(posts) // PARALLEL))

    def flood(self):
        self.send_in_parallel("a flood of refusals", [("POST", "/refuse", 429)] * (FLOOD // PARALLEL))
        self.send("GETs", [("GET", "/", 200)] * 10)


@contextlib.contextmanager
def few_local_ports():
    setting = Path("/proc/sys/net/ipv4/ip_local_port_range")
    usual = setting.read_text()
    setting.write_text(f"61000 {61_000 + LOCAL_PORTS - 1}")
    try:
        yield
    finally:
        setting.write_text(usual)


def measure(name, label, make_gateway):
    """Prints one row, and returns the visitors."""
    with scratch_folder() as folder, Server(name, SERVERS[name], folder) as server, make_gateway(server, folder) as gateway:
        visitors = Visitors(gateway.address)
        for change in lambda: None, gateway.reload, gateway.upgrade:
            visitors.visit_across(change)
        if name in SIMPLE_SERVERS:
            visitors.leave_bodies_unread()
        if name == "forwarder":
            with few_local_ports():
                visitors.flood()
        kinds = ", ".join(f"{kind}: {count}" for kind, count in visitors.failures.items())
        print_row(name, label, visitors.requests, visitors.failures.total(), visitors.leaks, server.connections, server.held_ports, kinds)
        return visitors


def print_row(*cells):
    print("{:<17}{:<12}{:>9}{:>8}{:>7}{:>13}{:>11}  {}".format(*cells).rstrip(), flush=True)


def compare_traffic(programs, previous, names):
    """Returns where this build is worse than the previous one."""
    gateways = {
        THIS: lambda *place: Piko(programs, *place),
        PREVIOUS: lambda *place: Piko(previous, *place),
        "nginx": Nginx,
    }
    print()
    print_row("SERVER", "GATEWAY", "REQUESTS", "FAILED", "LEAKS", "CONNECTIONS", "TIME_WAIT", "FAILURES")
    regressions = []
    for name in names:
        visitors = {label: measure(name, label, gateway) for label, gateway in gateways.items()}
        failures = {label: counts.failures for label, counts in visitors.items()}
        if leaks := visitors[THIS].leaks:
            regressions.append(f"{name}: {leaks} answers had bytes of another visitor's body")
        for kind in failures[THIS] - failures[PREVIOUS]:
            regressions.append(f"{name}, {kind}: {failures[THIS][kind]} failed, and {failures[PREVIOUS][kind]} with the previous programs")
    return regressions


def compare_cases(programs, names, cases):
    """Returns where this build differs from a direct connection."""
    print()
    transparency.print_row("SERVER", "PATH", "CASE", "VERDICT", "RESULT")
    comparisons = [transparency.compare(programs, name, cases) for name in names]
    if reasons := sorted({reason for comparison in comparisons for reason in comparison.reasons}):
        print("\nAccepted limits:", *reasons, sep="\n  ")
    return [difference for comparison in comparisons for difference in comparison.differences]


def choose(known, names):
    """Those that are named, or all if none is."""
    return [name for name in known if name in names] or list(known)


def main(programs, previous, *names):
    all_servers, all_cases = {**SERVERS, **SITES}, [TRAFFIC, *transparency.CASES]
    if unknown := set(names) - {*all_servers, *all_cases}:
        print(f"no server or case is named {', '.join(unknown)}; choose from {', '.join([*all_servers, *all_cases])}", file=sys.stderr)
        return 2
    servers, cases = choose(all_servers, names), choose(all_cases, names)
    site_cases = [case for case in cases if case != TRAFFIC]
    traffic_servers = [name for name in servers if name in SERVERS and TRAFFIC in cases]
    sites = [name for name in servers if name in SITES and site_cases]
    if not traffic_servers and not sites:
        print("none of these servers has any of these cases; see --help", file=sys.stderr)
        return 2

    # A shell starts its background jobs with this signal ignored.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    print(f"{THIS}: {programs}\n{PREVIOUS}: {previous}")
    findings = []
    if traffic_servers:
        findings += compare_traffic(Path(programs), Path(previous), traffic_servers)
    # These come last, because they leave this network with small socket buffers.
    if sites:
        findings += compare_cases(Path(programs), sites, site_cases)
    print("", *findings or ["This build has passed."], sep="\n")
    return 1 if findings else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
