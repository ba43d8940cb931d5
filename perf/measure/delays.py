"""The scenarios `delays` and `lossy`: loads that suffer first when requests are batched or share a connection."""

import time
from argparse import Namespace
from functools import partial

from . import loads, machine, peer_tls
from .deployment import DOMAIN, Deployment, Load, hosts
from .network import Conditions, LongPath, build_wire, can_make_namespaces
from .processes import Failure, free_port
from .production import Figures
from .report import Report
from .systems import Bench, System, find_program


class Delays(Deployment):
    name = "delays"
    peers = ["haproxy"]
    compared = ["cpu_us", "p50", "p99"]

    def beside_downloads(self, bench: Bench, system: System) -> Figures:
        command = [*loads.ONE_CIPHER, find_program("wrk"), "-t1", "-c32", "-d600s", "--timeout", "60s", "-H", f"Host: {hosts('ada')[0]}"]
        downloads = bench.start("wrk", [*command, f"https://127.0.0.1:{system.port}/bytes/{16 << 20}"])
        try:
            time.sleep(0.5)
            result = self.browse(bench, system, connections=8, rate=200, user="bob")
            if not downloads.is_running():
                raise Failure(f"{system.name}: the downloads ended early: {downloads.tail()}")
        finally:
            downloads.end()
        return {"p50": result["p50"], "p99": result["p99"]}

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        neighbour: dict[str, Load] = {"a neighbour beside 32 downloads": self.beside_downloads}
        own: dict[str, Load] = {
            "one connection": partial(self.browse, connections=1),
            "4 KiB, and 1 MiB for one request in 50": partial(self.browse, kind="mixed"),
        }
        self.compare(bench, rounds, report, {**own, **neighbour})
        self.compare(bench, rounds, report, neighbour, crosses=True)


class Lossy(Deployment):
    name = "lossy"
    compared = ["p50", "p99"]

    def __init__(self, options: Namespace) -> None:
        super().__init__(options)
        self.title = f"TLS, {options.workers} workers, 64 visitors of one endpoint"

    def start_across(self, bench: Bench, path: LongPath, service_port: str) -> System:
        certificate, port = peer_tls.make_certificate(bench.folder), free_port()
        upstream = f"{path.server.address}:{free_port()}"
        flags = [f"--{kind}.tls.{part}={certificate}" for kind in ("proxy", "upstream") for part in ("cert", "key")]
        flags += [f"--proxy.bind-addr=127.0.0.1:{port}", f"--upstream.bind-addr={upstream}", f"--server.workers={self.options.workers}"]
        flags += ["--admin.bind-addr=127.0.0.1:0", "--cluster.gossip.bind-addr=127.0.0.1:0", "--grace-period=1s"]
        flags += [f"--server.control-socket={bench.folder}/control-{bench.started}.sock"]
        server = bench.start("piko-server", path.server.words(bench.binaries / "piko", "server", *flags))
        server.wait_for('"server ready"')
        flags = [f"--connect.url=https://{upstream}", f"--connect.tls.root-cas={certificate}", f"--connect.tls.server-name={DOMAIN}"]
        command = [bench.binaries / "piko", "agent", "http", "e0", f"127.0.0.1:{service_port}", "--grace-period=1s", *flags]
        agent = bench.start("piko-agent", path.agent.words(*command))
        agent.wait_for('"connected"')
        return System("piko-default", port, {"server": server, "agent": agent}, "https")

    def visit(self, path: LongPath, bench: Bench, system: System) -> Figures:
        # Few requests fit into a second, and a p99 needs many.
        seconds = 3 * self.options.seconds
        result, _ = loads.sampled(path.server.words(bench.tools / "browsers", system.port, "http1", 64, 1, seconds, 0), system)
        return dict(loads.figures(result, {}))

    def run(self, bench: Bench, rounds: int, report: Report) -> None:
        if not can_make_namespaces():
            report.say("lossy: left out, because it may not create network namespaces here. Run it as root.\n")
            return
        machine.install_missing({"ip": "iproute2", "nft": "nftables", "sysctl": "procps"})
        path = LongPath(bench.folder, build_wire(bench.folder), 0.08, Conditions([], "cubic", 0))
        try:
            service = bench.start("service", path.agent.words(bench.tools / "service"))
            path.programs.append(service)
            port = service.wait_for(r"^(\d+)\n", service.output_path).group(1)
            systems = bench.both_builds(partial(self.start_across, bench, path, port))
            path.lose(10)
            for system in systems:
                path.programs += system.roles.values()
                self.visit(path, bench, system)
            self.measure(bench, rounds, report, systems, "80 ms with 1 % loss", partial(self.visit, path))
        finally:
            path.end()
