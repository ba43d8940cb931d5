"""Runs each case at a real server directly, and then through Piko. Only the manual's limits may make a difference."""

import collections
import functools
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import cases
from flood import Flood
from gateways import Piko
from servers import SITES, Server, scratch_folder

# Each case, and its result over a direct connection.
CASES = {
    "export": (cases.export, "broke off"),
    "early-answer": (cases.early_answer, "202, stored"),
    "work": (cases.work, "202, finished"),
    "uploads": (cases.uploads, "arrived"),
    "login": (cases.login, "logged in"),
}
# Another visitor's request could end the job, so the clients take turns.
JOBS = {"early-answer", "work"}
# The sites speak only HTTP/1.1, so a direct visit uses that.
CLIENTS = {"httpx": cases.Httpx, "niquests": cases.Niquests, "httpx, HTTP/1.1": functools.partial(cases.Httpx, http2=False)}


class Limit(NamedTuple):
    case: str
    paths: set
    result: str
    reason: str

    def applies(self, path, case):
        return case == self.case and path in self.paths


# The accepted differences. Their reasons are from "Request bodies" in docs/agent.md.
NOT_PROBED = "a busy service that has not passed the probe is told to close, and a TCP listener has no probe"
LIMITS = [
    Limit("work", {"tcp", "tcp, flood"}, "202, cancelled", "a TCP listener ends the connection after the answer"),
    Limit("work", {"http, flood"}, "202, cancelled", "another request can cancel work after an answer"),
    Limit("export", {"tcp, flood"}, "complete 200", NOT_PROBED),
    Limit("early-answer", {"tcp, flood"}, "202, lost", NOT_PROBED),
]

# Each endpoint's name, protocol, and the path in its `addr`.
LISTENERS = [("http", "http", ""), ("tcp", "tcp", ""), ("app", "http", "/app")]
ROUTED_HOST = "localhost"
ROUTES = [
    {"host": ROUTED_HOST, "path": path, "endpoint_id": endpoint, "strip_path": True}
    for path, endpoint in [("/whole", "http"), ("/shop", "app")]
]
# The public paths that lead to the site's /app.
ROUTED_LOGINS = ["/whole/app", "/shop"]


def use_small_buffers(server):
    """With Linux's usual buffers, the sockets alone would hold an upload to a busy service."""
    for network in [], server.inside:
        sizes = ["net.ipv4.tcp_rmem=4096 131072 262144", "net.ipv4.tcp_wmem=4096 16384 262144"]
        subprocess.run([*network, "sysctl", "--quiet", "--write", *sizes], check=True)


def print_row(*cells):
    print("{:<8}{:<18}{:<14}{:<11}{}".format(*cells), flush=True)


class Comparison:
    """Prints a row for each case on each path, and collects the differences and the limits that it met."""

    def __init__(self, name, server):
        self.name, self.server = name, server
        self.differences, self.reasons = [], set()

    def run(self, path, names, url, headers=None):
        for case in names:
            with ThreadPoolExecutor(1 if case in JOBS else len(CLIENTS)) as pool:
                visits = {client: pool.submit(self._visit, case, client, url, headers) for client in CLIENTS}
            self._judge(path, case, {client: visit.result() for client, visit in visits.items()})

    def _visit(self, case, client, url, headers):
        with CLIENTS[client](url, headers, self.server.program) as visitor:
            try:
                if url.startswith("https:") and visitor.uses_http2() == client.endswith("HTTP/1.1"):
                    return "another version of HTTP"
                return CASES[case][0](visitor)
            # Beside their own errors, the clients let those of their protocol libraries through.
            except Exception as error:
                return f"{type(error).__name__}: {error}"[:100]

    def _judge(self, path, case, results):
        expected = CASES[case][1]
        limits = {limit.result: limit.reason for limit in LIMITS if limit.applies(path, case)}
        clients = collections.defaultdict(list)
        for client, result in results.items():
            clients[result].append(client)
        for result, names in clients.items():
            text = result if len(clients) == 1 else f"{result} ({'; '.join(names)})"
            if result == expected:
                verdict = "ok"
            elif result in limits:
                verdict = "limit"
                self.reasons.add(f"{case}: {limits[result]}")
            else:
                verdict = "DIFFERENT"
                self.differences.append(f"{self.name}, {case}, {path}: {text}; expected: {expected}")
            print_row(self.name, path, case, verdict, text)

    def run_in_flood(self, path, names, url, headers, address):
        with Flood(address, headers) as flood:
            self.run(path, names, url, headers)
        if failures := dict(collections.Counter(flood.failures)):
            self.differences.append(f"{self.name}, {path}: of {flood.requests} small POSTs, these failed: {failures}")


def compare(programs, name, chosen):
    """Returns the finished `Comparison` of one server."""
    logins = [case for case in chosen if case == "login"]
    others = [case for case in chosen if case != "login"]
    with scratch_folder() as folder, Server(name, SITES[name], folder) as server:
        use_small_buffers(server)
        comparison = Comparison(name, server)
        site = "http://%s:%d" % server.address
        comparison.run("direct", others, site)
        comparison.run("direct", logins, f"{site}/app")

        with Piko(programs, server, folder, LISTENERS, ROUTES) as piko:
            url = "https://%s:%d" % piko.address
            comparison.run("addr /app", logins, url, {"x-piko-endpoint": "app"})
            for prefix in ROUTED_LOGINS:
                comparison.run(f"route {prefix}", logins, f"https://{ROUTED_HOST}:{piko.address[1]}{prefix}")
            for listener in ("http", "tcp") if others else ():
                headers = {"x-piko-endpoint": listener}
                comparison.run(listener, others, url, headers)
                comparison.run_in_flood(f"{listener}, flood", others, url, headers, piko.address)
        return comparison
