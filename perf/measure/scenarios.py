"""What is measured. A scenario is a list of variants; a variant names its systems and measures one of them once.

The systems of a scenario are started together and stay up; rounds go over them in turn (A B C A B C), so that what changes on the
machine in the meantime meets all of them, and a ratio is made of two figures of the same round. A system that fails in a variant is
reported as failed there; the others go on.
"""

from argparse import Namespace
from itertools import count

from . import balancer, delays, deployed, far_nodes, footprint, loads, production, python_share, stdio, tunnels
from .processes import Failure

PEERS = ["direct", "haproxy", "nginx", "envoy"]
TCP_PEERS = ["direct", "haproxy-tcp", "nginx-stream"]
HTTP_PEERS = ["direct", "haproxy-http", "nginx-http", "envoy-http"]
HTTPS_PEERS = ["haproxy-https", "nginx-https", "envoy-https"]


class Variant:
    """`measure(bench, system)` gives figures. `check(bench, system)` runs once for each system, before."""

    def __init__(self, name, measure, check=None):
        self.name, self.measure, self.check = name, measure, check


class Scenario:
    """`columns`: the figures of the table. `compared`: those of which ratios are made."""

    def __init__(self, name, title, systems, variants, columns, compared):
        self.name, self.title, self.systems, self.variants = name, title, systems, variants
        self.columns, self.compared = columns, compared

    def run(self, bench, rounds, report):
        systems = [system for name in self.systems for system in bench.both_builds(lambda: bench.system(name))]
        try:
            for variant in self.variants:
                values, failures = {system.name: [] for system in systems}, {}
                for round in count():
                    if round > rounds and not report.needs_more_rounds(values):
                        break
                    for system in systems:
                        if system.name in failures:
                            continue
                        try:
                            if round > 0:
                                values[system.name].append(variant.measure(bench, system))
                            elif variant.check:
                                variant.check(bench, system)
                        except Failure as failure:
                            failures[system.name] = str(failure)
                            del values[system.name]
                report.add(self, variant.name, values, failures)
        finally:
            for system in reversed(systems):
                system.end()


def chosen(options, peers):
    return [name for name in peers if name.partition("-")[0] in options.peers]


def both_ways(options):
    """Our systems for raw TCP: through the proxy port, and through forward."""
    return [name for transport in options.transports for name in (f"piko-{transport}", f"piko-{transport}-forward")]


def tcp_bulk(options):
    def variant(direction, streams):
        def measure(bench, system):
            result, shares = loads.load(bench, system, direction, options.seconds, connections=streams)
            return loads.figures(result, shares, bulk=True)

        def warm(bench, system):
            loads.load(bench, system, direction, 0.5, connections=streams)
        return Variant(f"{direction}, {streams} stream{'s' * (streams > 1)}", measure, check=warm)
    ours = both_ways(options)
    return Scenario("tcp-bulk", "raw bytes in one direction", [*ours, *chosen(options, TCP_PEERS)],
                    [variant(direction, streams) for streams in (1, 16) for direction in ("up", "down")],
                    ["gb_s", "server_s_gb", "agent_s_gb", "cpu_s_gb", "forward_s_gb"], ["cpu_s_gb", "gb_s"])


def tcp_pingpong(options):
    def variant(size, connections):
        def measure(bench, system):
            result, shares = loads.load(bench, system, "echo", options.seconds, connections=connections, bytes=size)
            return loads.figures(result, shares)

        def warm(bench, system):
            loads.load(bench, system, "echo", 0.5, connections=connections, bytes=size)
        return Variant(f"{size} B, {connections} connection{'s' * (connections > 1)}", measure, check=warm)
    ours = both_ways(options)
    return Scenario("tcp-pingpong", "a message there and back, again and again", [*ours, *chosen(options, TCP_PEERS)],
                    [variant(size, connections) for size in (64, 1024) for connections in (1, 64, 512)],
                    ["rate", "server_us", "agent_us", "cpu_us", "forward_us", "p50", "p99", "p999"], ["cpu_us", "rate", "p99"])


def http_systems(options):
    return [*(f"piko-{transport}" for transport in options.transports), *chosen(options, HTTP_PEERS)]


HTTP_COLUMNS = ["rate", "server_us", "agent_us", "cpu_us", "p50", "p99", "p999"]


def http_small(options):
    def variant(connections):
        def measure(bench, system):
            return loads.figures(*loads.wrk(bench, system, "/small", connections, options.seconds, loads.SMALL_BYTES))

        def check(bench, system):
            loads.check_bodies(bench, system, "/small")
            # wrk opens all its connections at once; this opens them a few at a time, and leaves every system warm.
            loads.load(bench, system, "http", 0.5, connections=connections, bytes=loads.SMALL_BYTES, path="/small")
        return Variant(f"{connections} connection{'s' * (connections > 1)}", measure, check)
    return Scenario("http-small", "responses of 13 bytes, connections kept", http_systems(options),
                    [variant(connections) for connections in (1, 64, 512)], HTTP_COLUMNS, ["cpu_us", "rate", "p99"])


def http_post(options):
    def measure(bench, system):
        return loads.figures(*loads.wrk(bench, system, "/small", 64, options.seconds, loads.SMALL_BYTES, "POST"))

    def warm(bench, system):
        loads.wrk(bench, system, "/small", 64, 1, loads.SMALL_BYTES, "POST")
    return Scenario("http-post", "only POSTs of 512 bytes, to a service that passes the probe, with max_idle_conns: auto",
                    [f"piko-{transport}-pooled" for transport in options.transports],
                    [Variant("64 connections", measure, check=warm)], HTTP_COLUMNS, ["cpu_us", "agent_us", "rate"])


def http2(options):
    def variant(label, path, streams, size):
        def measure(bench, system):
            return loads.h2load(system, path, streams, options.seconds, size)
        return Variant(f"{label}, {streams} streams", measure, check=measure)
    return Scenario("http2", "HTTP/2 from the client, HTTP/1.1 behind", [*(f"piko-{transport}" for transport in options.transports), "haproxy-http"],
                    [variant("13 B", "/small", 100, loads.SMALL_BYTES), variant("1 MiB", "/bytes/1048576", 16, 1048576)],
                    ["rate", "server_us", "agent_us", "cpu_us"], ["cpu_us", "rate"])


def http_latency(options):
    """The rate is half of what the slowest proxy of the run carries at most, the same for every system."""
    rate = 0

    def choose(bench, system):
        nonlocal rate
        if system.name == "direct":
            return
        result, _ = loads.wrk(bench, system, "/small", 64, options.seconds, loads.SMALL_BYTES)
        half = result["exchanges"] / result["seconds"] / 2
        rate = min(rate, half) if rate else half

    def measure(bench, system):
        result, shares = loads.load(bench, system, "http", options.seconds, connections=64, bytes=loads.SMALL_BYTES, path="/small", rate=int(rate))
        return loads.figures(result, shares)
    return Scenario("http-latency", "responses of 13 bytes at half of the load that saturates the slowest", http_systems(options),
                    [Variant("64 connections", measure, check=choose)], HTTP_COLUMNS, ["p50", "p99", "p999", "cpu_us"])


def http_body(options):
    def variant(size, label):
        path = f"/bytes/{size}"

        def measure(bench, system):
            return loads.figures(*loads.wrk(bench, system, path, 16, options.seconds, size))
        return Variant(f"{label}, 16 connections", measure, check=lambda bench, system: loads.check_bodies(bench, system, path))
    return Scenario("http-body", "responses with a large body, connections kept", http_systems(options),
                    [variant(65536, "64 KiB"), variant(1048576, "1 MiB")], HTTP_COLUMNS, ["cpu_us", "rate", "p99"])


def https(options):
    def variant(label, path, size, connections):
        def measure(bench, system):
            return loads.figures(*loads.wrk(bench, system, path, connections, options.seconds, size))

        def check(bench, system):
            loads.check_bodies(bench, system, path)
            loads.check_cipher(system)
        return Variant(f"{label}, {connections} connections", measure, check)
    return Scenario("https", "TLS from the client and between the hops, connections kept",
                    [*(f"piko-{transport}-tls" for transport in options.transports), *chosen(options, HTTPS_PEERS)],
                    [variant("13 B", "/small", loads.SMALL_BYTES, 64), variant("64 KiB", "/bytes/65536", 65536, 16),
                     variant("1 MiB", "/bytes/1048576", 1048576, 16)], HTTP_COLUMNS, ["cpu_us", "rate", "p99"])


def scaling(options):
    def measure(bench, system):
        return loads.figures(*loads.wrk(bench, system, "/small", 256, options.seconds, loads.SMALL_BYTES))
    return Scenario("scaling", "the same load on one worker and on two", ["piko-direct-1-workers", "piko-direct-2-workers"],
                    [Variant("256 connections", measure, check=measure)], HTTP_COLUMNS, ["server_us", "rate"])


def http_connect(options):
    def measure(bench, system):
        result, shares = loads.load(bench, system, "close", options.seconds, connections=16, bytes=loads.SMALL_BYTES, path="/small")
        return loads.figures(result, shares)
    return Scenario("http-connect", "responses of 13 bytes, a new connection for each", http_systems(options),
                    [Variant("16 at a time", measure)], HTTP_COLUMNS, ["cpu_us", "rate", "p99"])


def observed(options):
    """What watching costs: the full access log (to a file), and a scrape of the metrics every second, beside neither."""
    def measure(bench, system):
        watch = footprint.Scraper(system.roles["server"].ports["admin"]) if system.name.endswith("-scraped") else None
        try:
            return loads.figures(*loads.wrk(bench, system, "/small", 64, options.seconds, loads.SMALL_BYTES))
        finally:
            if watch:
                watch.stop()
    names = [f"piko-{transport}{kind}" for transport in options.transports for kind in ("", "-scraped", "-logged")]
    return Scenario("observed", "responses of 13 bytes; scraped every second, or with the full access log", names,
                    [Variant("64 connections", measure, lambda bench, system: loads.check_bodies(bench, system, "/small"))],
                    HTTP_COLUMNS, ["server_us", "cpu_us", "rate"])


def only(scenario, variant):
    scenario.variants = [found for found in scenario.variants if found.name == variant]
    return scenario


def main_rows(options):
    """The scenarios of --main."""
    direct, mux = (Namespace(**{**vars(options), "transports": [transport]}) for transport in ("direct", "mux"))
    return [production.Production(options), only(http_small(direct), "1 connection"), http_connect(direct),
            only(http_body(mux), "1 MiB, 16 connections")]


ALL = {"production": production.Production, "quiet": production.Quiet, "deployed": deployed.Deployed,
       "zero-copy": deployed.ZeroCopy, "delays": delays.Delays, "lossy": delays.Lossy, "far-nodes": far_nodes.FarNodes,
       "balancer": balancer.Balancer, "tunnels": tunnels.Tunnels, "mixed-tcp": tunnels.MixedTCP,
       "python": python_share.PythonShare, "stdio": stdio.Stdio,
       "tcp-bulk": tcp_bulk, "tcp-pingpong": tcp_pingpong, "http-small": http_small, "http-latency": http_latency, "http-body": http_body,
       "http-post": http_post, "https": https, "scaling": scaling, "http2": http2, "http-connect": http_connect, "observed": observed, "scrape": footprint.scrape, "idle-tunnels": footprint.idle_tunnels, "registration": footprint.registration, "agent": footprint.agent}
