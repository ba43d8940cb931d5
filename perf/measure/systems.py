"""The systems that are measured against each other. Each leads from a port to the same service, through two hops but for direct.

A system has `port` (where the load connects to) and `roles`: name -> program, whose CPU time is accounted under that name. The
roles `server` and `agent` are what ratios compare: for a peer, the hop beside the client and the hop beside the service. `forward`
is a third process that the load of raw TCP goes through where a user would run it; it is shown, and never part of a comparison.
"""

from contextlib import contextmanager
from pathlib import Path

from . import peer_tls
from .limits import earlier_name
from .processes import Failure, Program, family, free_port

PEERS = Path(__file__).resolve().parents[1] / "peers"
ENVOY = PEERS.parents[1] / ".build" / "envoy"    # a virtual environment


class System:
    """`scheme`: what is spoken at the port."""

    def __init__(self, name, port, roles, scheme="http"):
        self.name, self.port, self.roles, self.scheme = name, port, roles, scheme
        for program in roles.values():
            program.find_members()

    def check_members(self):
        """Whoever is not accounted for would make a figure too small."""
        for role, program in self.roles.items():
            if family(program.pid) != program.members:
                raise Failure(f"{self.name}: the processes of its {role} changed while it was measured")

    def end(self):
        for program in reversed(list(self.roles.values())):
            program.end()


class Bench:
    """Where systems are made: the run's folder, the built programs, the service, and how many threads a server gets."""

    def __init__(self, folder, binaries, tools, threads, earlier=None):
        self.earlier = earlier
        self.folder, self.binaries, self.tools, self.threads = Path(folder), Path(binaries), Path(tools), threads
        self.started = 0
        self.service, self.service_port = self.start_service()

    def start_service(self):
        service = self.start("service", [self.tools / "service"])
        return service, int(service.wait_for(r"^(\d+)\n", service.output_path).group(1))

    @contextmanager
    def service_at(self, place):
        """Meanwhile, new systems lead to a service on that machine."""
        usual = self.service, self.service_port
        with place.entered():
            self.service, self.service_port = self.start_service()
        try:
            yield
        finally:
            self.service.end()
            self.service, self.service_port = usual

    def start(self, name, command):
        self.started += 1
        return Program(self.folder, f"{self.started:03}-{name}", command)

    # ---- Ours ----

    def on_earlier(self, work, *arguments):
        """What `work` gives with the programs of the earlier build."""
        binaries, self.binaries = self.binaries, Path(self.earlier)
        try:
            return work(*arguments)
        finally:
            self.binaries = binaries

    def both_builds(self, start):
        """The system that `start` gives. If it is ours and there is an earlier build, the same of that build follows it."""
        system = start()
        if not self.earlier or not system.name.startswith("piko-"):
            return [system]
        earlier = self.on_earlier(start)
        earlier.name = earlier_name(system.name)
        return [system, earlier]

    def start_server(self, workers=None, flags=(), logs=False):
        """A server, without access log unless it `logs`: program, proxy port, upstream port."""
        server = self.start("piko-server", [
            self.binaries / "piko", "server", "--proxy.bind-addr", "127.0.0.1:0", "--upstream.bind-addr", "127.0.0.1:0",
            "--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0", "--server.workers", workers or self.threads, *([] if logs else ["--proxy.access-log.disable"]),
            "--server.control-socket", self.folder / f"control-{self.started}.sock", "--grace-period", "1s", *flags])
        line = server.wait_for(r'.*"server ready".*').group(0)
        ports = {}
        for kind in ("proxy", "upstream", "admin"):
            text = line.split(f'"{kind}_addr":"', 1)[1].split('"', 1)[0]
            ports[kind] = int(text.rpartition(":")[2])
        server.find_members()
        server.ports = ports
        return server, ports["proxy"], ports["upstream"]

    def start_agent(self, kind, endpoint, upstream_port, transport="mux", certificate=None, idle_max="1024"):
        # Without a wait: who measures start-up has its own.
        # As many connections to the service as the peers keep.
        flags = ["--access-log.disable", "--http-client.max-idle-conns", idle_max] if kind == "http" else []
        flags += ["--connect.tls.root-cas", certificate] if certificate else []
        return self.start("piko-agent", [
            self.binaries / "piko-agent", "agent", kind, endpoint, f"127.0.0.1:{self.service_port}",
            "--connect.url", f"{'https' if certificate else 'http'}://127.0.0.1:{upstream_port}", "--connect.transport", transport, "--grace-period", "1s", *flags])

    def piko(self, transport, kind=""):
        """`kind`: "forward" for raw TCP through it; "logged" with the full access log; "scraped", which scenarios do; "tls" for
        clients and the agent; "N-workers"; "pooled" with the agent's default pool. Else plain."""
        forward = kind == "forward"
        certificate = peer_tls.make_certificate(self.folder) if kind == "tls" else None
        flags = [f"--{port}.tls.{part}={certificate}" for port in ("proxy", "upstream") for part in ("cert", "key") if certificate]
        workers = int(kind.partition("-")[0]) if kind.endswith("-workers") else None
        server, proxy_port, upstream_port = self.start_server(workers, flags, logs=kind == "logged")
        agent = self.start_agent("tcp" if forward else "http", "perf", upstream_port, transport, certificate,
                                 idle_max="auto" if kind == "pooled" else "1024")
        agent.wait_for('"connected"')
        roles, port = {"server": server, "agent": agent}, proxy_port
        if forward:
            port = free_port()
            roles["forward"] = self.start("piko-forward", [
                self.binaries / "piko-agent", "forward", f"127.0.0.1:{port}", "perf", "--connect.url", f"http://127.0.0.1:{proxy_port}",
                "--connect.transport", transport])
            roles["forward"].wait_for('"listening"')
        return System(f"piko-{transport}-{kind}" if kind else f"piko-{transport}", port, roles, "https" if certificate else "http")

    # ---- Peers ----

    def peer_hop(self, name, role, target, threads, executable=None, **values):
        """One hop from the configuration in peers/. A port can be lost between its choice and its use: then another."""
        program = name.partition("-")[0]
        values = {"address": "127.0.0.1", "accept_tls": "", "connect_tls": "", "scheme": "http", **values}
        template = next(PEERS.glob(f"{name}.*"))
        for attempt in range(3):
            port = free_port()
            folder = self.folder / f"{name}-{role}-{self.started}"
            folder.mkdir(exist_ok=True, mode=0o777)
            folder.chmod(0o777)    # nginx's workers may run as somebody else
            text = template.read_text()
            for key, value in {"threads": threads, "port": port, "target": target, "folder": folder, **values}.items():
                text = text.replace("{%s}" % key, str(value))
            path = folder / template.name
            path.write_text(text)
            command = [*(executable or [find_program(program)]),
                       *{"haproxy": ["-db", "-f"], "nginx": ["-e", "stderr", "-c"],
                         "envoy": ["--disable-hot-restart", "--concurrency", threads, "-l", "error", "-c"]}[program], path]
            hop = self.start(f"{name}-{role}", command)
            try:
                hop.wait_port(port, address=values["address"])
                # nginx listens before its workers are there.
                hop.wait_children(threads if program == "nginx" else 0)
                return hop, port
            except Failure:
                if attempt == 2 or hop.is_running():
                    raise
                hop.end()

    def peer(self, name):
        agent, agent_port = self.peer_hop(name, "agent", self.service_port, 1)
        server, server_port = self.peer_hop(name, "server", agent_port, self.threads)
        return System(name, server_port, {"server": server, "agent": agent})

    def secure_peer(self, program):
        """TLS from the client to the first hop, and between the hops."""
        certificate, name = peer_tls.make_certificate(self.folder), f"{program}-http"
        accept = peer_tls.accepting(program, certificate)
        agent, agent_port = self.peer_hop(name, "agent", self.service_port, 1, accept_tls=accept)
        server, server_port = self.peer_hop(name, "server", agent_port, self.threads, accept_tls=accept, scheme="https",
                                            connect_tls=peer_tls.connecting(program, certificate))
        return System(f"{program}-https", server_port, {"server": server, "agent": agent}, "https")

    def system(self, name):
        if name.endswith("-https"):
            return self.secure_peer(name.removesuffix("-https"))
        if name == "direct":
            return System(name, self.service_port, {})
        if name.startswith("piko-"):
            transport, _, rest = name.removeprefix("piko-").partition("-")
            return self.piko(transport, rest)
        return self.peer(name)


def find_program(name):
    """Debian puts daemons where a user's PATH may not look."""
    for folder in ("/usr/sbin", "/usr/local/sbin", "/usr/bin", "/usr/local/bin", "/sbin", "/bin", ENVOY / "bin"):
        if (path := Path(folder) / name).exists():
            return str(path)
    raise Failure(f"{name} is not installed")
