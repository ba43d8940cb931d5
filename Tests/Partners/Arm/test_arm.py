"""The files of an arm64 release, with x86-64 partners. Each test has its own network, so fixed ports are free."""

# ruff: noqa: F811

import contextlib
import hashlib
import json
import re
import resource
import shutil
import subprocess
import tarfile

import pytest
from arm_machine import HERE, THERE, Machine

from peer.http1 import Connection, request, wait_until
from peer.secure import SecureAddress, connect_flags
from programs import BIN, ROOT, SLOW, Program
from support.domain import certificate, own_certificate, succeeds
from support.poor_link import PAGE, Endless, Mirror, Talk, Threads, Web
from support.udp import Client, Echo, own_network  # noqa: F401

DEADLINE = 60 * SLOW
KINDS = ("http", "tcp", "udp")


@pytest.fixture
def stack(own_network):
    with contextlib.ExitStack() as stack:
        yield stack


class Bench:
    """An Arm machine, services beside it, and settings for programs on either side. `host` is HERE or THERE."""

    def __init__(self, stack, folder, system="arm64", pages=4):
        self.stack = stack
        self.machine = Machine(folder / "shared", system, pages)
        stack.callback(self.machine.close)
        self.folder = self.machine.folder
        self.web = stack.enter_context(Threads(HERE, Endless))
        mirror, echo = stack.enter_context(Threads(HERE, Mirror)), Echo(HERE)
        stack.callback(echo.stop)
        self.services = {"http": self.web.server_address[1], "tcp": mirror.server_address[1], "udp": echo.port}
        # Each enrolled device's port for TCP and UDP.
        self.ports = {}
        words = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=piko -keyout key -out cert -addext"
        subprocess.run([*words.split(), f"subjectAltName=IP:{HERE},IP:{THERE},DNS:localhost"], cwd=self.folder, check=True)
        (self.folder / "fleet.key").write_text(succeeds("token", "key"))
        (self.folder / "enrol.token").write_text(succeeds("fleet", "key", "--key-file", self.folder / "fleet.key", "--prefix", "pump"))
        self.machine.run("install -D -m 644 -t /etc/piko key cert fleet.key enrol.token")

    def file(self, host, name):
        return f"{self.folder if host == HERE else '/etc/piko'}/{name}"

    def start(self, host, role, settings):
        """Returns a function that waits for a log line."""
        if host == THERE:
            self.machine.configure(f"{role}.yaml", settings)
            self.machine.run(f"systemctl restart --no-block piko-{role}")
            return lambda message: self.machine.wait_log(f"piko-{role}", message)
        file = self.folder / f"partner-{role}.yaml"
        file.write_text(json.dumps(settings))
        state = self.folder / role
        state.mkdir(0o700)
        words = ["agent", "start"] if role == "agent" else ["server", "--server.control-socket", state / "s"]
        partner = Program([BIN / "piko", *words, "--config.path", file], role, {"STATE_DIRECTORY": str(state)})
        self.stack.callback(partner.kill)
        return partner.wait_log

    def start_agent(self, host, server):
        settings = {
            "connect": {"url": f"https://{server}:8001", "tls": {"root_cas": self.file(host, "cert")}},
            "enrol": {"token_file": self.file(host, "enrol.token")},
            "listeners": [{"endpoint_id": f"{{device}}-{kind}", "protocol": kind, "addr": f"{HERE}:{self.services[kind]}"} for kind in KINDS],
        }
        device = self.start(host, "agent", settings)("starting listener")["endpoint-id"].rpartition("-")[0]
        self.ports[device] = 7001 + len(self.ports)
        return device

    def start_server(self, host):
        tls = {name: self.file(host, name) for name in ("cert", "key")}
        ports = [
            {"bind_addr": f"{host}:{port}", "protocol": kind, "endpoint_id": f"{device}-{kind}"}
            for device, port in self.ports.items()
            for kind in ("tcp", "udp")
        ]
        settings = {
            "proxy": {"bind_addr": f"{host}:8000", "tls": tls | {"client": {"root_cas": tls["cert"]}}, "ports": ports},
            "proxy.http.read_header_timeout": "5m",
            "upstream": {"tls": tls},
            "fleet": {"key_file": [self.file(host, "fleet.key")]},
            "cluster.join": [f"{HERE}:8003"] if host == THERE else [],
            "cluster.gossip": {"bind_addr": f"{host}:8003", "secret_keys": ["the key of the cluster, which is long enough"]},
            "server": {"workers": 2, "state_dir": str(self.folder / "server") if host == HERE else "/var/lib/piko"},
        }
        self.start(host, "server", settings)("device enrolled")

    def proxy(self, host):
        return SecureAddress((host, 8000), self.folder / "cert")

    def carry(self, host, device):
        """Sends each kind of traffic to a node. Returns the TCP connection."""

        def fetch():
            return request(self.proxy(host), host=f"{device}-http.example.com", timeout=DEADLINE)

        def talk():
            with contextlib.suppress(ConnectionResetError):
                made = Talk((host, self.ports[device]))
                return made.lives(DEADLINE) and made

        wait_until(lambda: fetch().status == 200, DEADLINE, f"{device} at {host}", every=1, slowest=1)
        assert fetch().body == PAGE
        connection = wait_until(talk, DEADLINE, "TCP", every=1, slowest=1)
        for size in 4095, 4097, 16383, 16385, 65537, 300_000:
            assert connection.lives(DEADLINE, size)
        Client(self.ports[device], host, HERE).wait()
        return connection


@pytest.mark.parametrize("pages", [4, 16])
def test_the_packages_carry_traffic_through_an_upgrade(stack, tmp_path, pages):
    bench = Bench(stack, tmp_path, pages=pages)
    machine = bench.machine
    machine.run("dpkg -i piko-agent_*.deb piko-server_*.deb")
    devices = [bench.start_agent(THERE, server=HERE), bench.start_agent(HERE, server=THERE)]
    bench.start_server(HERE)
    bench.start_server(THERE)

    def carry():
        return [bench.carry(host, device) for host in (HERE, THERE) for device in devices]

    held = carry()
    for pid in machine.processes("piko-agent") + machine.processes("piko-server"):
        assert "io_uring" in machine.run(f"ls -l /proc/{pid}/fd")
    assert "generation: 2" in machine.run("piko server upgrade")
    assert all(connection.lives(DEADLINE) for connection in held)
    assert "went over to the new program" in machine.run("dpkg -i piko-agent_*.deb")
    assert all(connection.lives(DEADLINE) for connection in held)
    carry()
    assert machine.run("systemctl show --value -p NRestarts piko-agent piko-server").split() == ["0", "0"]


def test_the_static_agent_in_an_armhf_system(stack, tmp_path):
    bench = Bench(stack, tmp_path, system="armhf")
    (bench.folder / "piko-agent.service").write_text(
        "[Service]\nStateDirectory=piko-agent\nExecStart=/usr/bin/piko-agent agent start --config.path /etc/piko/agent.yaml\n"
    )
    bench.machine.run("install piko-agent-*-linux-arm64 /usr/bin/piko-agent; cp piko-agent.service /etc/systemd/system")
    device = bench.start_agent(THERE, server=HERE)
    bench.start_server(HERE)
    bench.carry(HERE, device)


def serving(content):
    class Ranges(Web):
        def do_GET(self):
            first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
            piece = content[first : last + 1]
            self.send_response(206)
            self.send_header("Content-Range", f"bytes {first}-{first + len(piece) - 1}/{len(content)}")
            self.send_header("Content-Length", len(piece))
            self.end_headers()
            self.wfile.write(piece)

    return Ranges


def test_a_device_takes_a_signed_update(stack, tmp_path):
    """The static agent runs under the packaged unit. Its update is the same program under a higher version's name."""
    bench = Bench(stack, tmp_path)
    machine, folder = bench.machine, bench.folder
    program = next(folder.glob("piko-agent-*-linux-arm64")).read_bytes()
    digest = hashlib.sha256(program).hexdigest()
    port = stack.enter_context(Threads(HERE, serving(program))).server_address[1]
    # A device that chose the wrong architecture would find a wrong digest.
    lines = [f"piko-agent-update 1 http://{HERE}:{port}/", f"{'0' * 64}  piko-agent-99.0.0-linux-amd64", f"{digest}  piko-agent-99.0.0-linux-arm64"]
    (folder / "update").write_text("\n".join(lines) + "\n")
    for words in (
        "genpkey -algorithm ed25519 -out update.key",
        "pkey -in update.key -pubout -out update-keys.pem",
        "pkeyutl -sign -rawin -inkey update.key -in update -out update.sig",
    ):
        subprocess.run(["openssl", *words.split()], cwd=folder, check=True)
    shutil.copy(ROOT / "packaging/systemd/piko-agent.service", folder)
    machine.run("useradd --system piko-agent; install piko-agent-*-linux-arm64 /usr/bin/piko-agent")
    machine.run("install -m 644 piko-agent.service /etc/systemd/system; install -m 644 update-keys.pem /etc/piko")
    device = bench.start_agent(THERE, server=HERE)
    bench.start_server(HERE)
    held = bench.carry(HERE, device)

    def runs_the_update():
        running = machine.run("readlink /proc/$(systemctl show --value -p MainPID piko-agent)/exe")
        return running == f"/var/lib/piko-agent/update/{digest}/piko-agent"

    succeeds("fleet", "update", folder / "update", "--device", device, "--trial", "5s", "--server.control-socket", folder / "server/s")
    assert runs_the_update()
    assert held.lives(DEADLINE)
    bench.carry(HERE, device)
    assert machine.run("systemctl show --value -p NRestarts piko-agent") == "0"
    # As after a power cut. A kill alone is a crash: it leaves the runtime folder, and the installed program then serves first.
    machine.run("systemctl kill --signal KILL piko-agent; systemctl stop piko-agent; rm -r /run/piko-agent; systemctl start piko-agent")
    wait_until(runs_the_update, DEADLINE, "the kept program after a fresh start", every=3, slowest=3)
    bench.carry(HERE, device)


def test_stalled_downloads_in_a_cgroup_of_64_mib(stack, tmp_path):
    count = 1000
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    bench = Bench(stack, tmp_path)
    machine = bench.machine
    machine.run("dpkg -i piko-agent_*.deb; systemctl set-property piko-agent MemoryMax=64M")
    device = bench.start_agent(THERE, server=HERE)
    bench.start_server(HERE)
    bench.carry(HERE, device)
    assert int(machine.cgroup("piko-agent", "memory.max")) == 64 << 20
    agent = machine.processes("piko-agent")
    Endless.expect(bench.web, count)
    clients = [stack.enter_context(Connection(bench.proxy(HERE), DEADLINE, receive_buffer=4096)) for _ in range(count)]
    for client in clients:
        client.send(f"GET /endless HTTP/1.1\r\nHost: {device}-http.example.com\r\n\r\n")
    sent = [0]

    def have_stalled():
        assert machine.processes("piko-agent") == agent, "the agent has died"
        sent.append(int(machine.run("cat /sys/class/net/eth0/statistics/tx_bytes")))
        return len(bench.web.begun) >= count and sent[-1] - sent[-2] < 100_000

    wait_until(have_stalled, 3 * DEADLINE, lambda: f"stalled downloads: {len(bench.web.begun)} began", every=5, slowest=5)
    print(f"{count} stalled downloads took at most {int(machine.cgroup('piko-agent', 'memory.peak')) >> 20} MiB")
    for client in clients:
        client.socket.close()
    bench.carry(HERE, device)
    assert machine.processes("piko-agent") == agent


def test_a_node_from_the_tarball_joins_and_the_images_agent_serves(stack, tmp_path, program):
    machine = Machine(tmp_path / "shared", "arm64", 4)
    stack.callback(machine.close)
    control = ["--server.control-socket", tmp_path / "s"]
    first = program("server", "--domain", "localhost", *own_certificate(), "--server.state-dir", tmp_path / "state", *control)
    first.wait_log("server ready")
    invite = succeeds("users", "invite", "ada", *control).split()[4]
    join = succeeds("server", "invite-node", "--address", HERE, *control).splitlines()[-1]
    machine.run("mkdir -p /usr/local; tar -xzf piko-*-linux-arm64.tar.gz -C /usr/local --strip-components=1")
    machine.run(f"systemd-run -u node {join} --address {THERE} --server.state-dir /var/lib/node")
    machine.wait_log("node", "server ready")

    with tarfile.open(next(machine.folder.glob("*-image-arm64.tar"))) as image:
        (manifest,) = json.load(image.extractfile("manifest.json"))
        assert json.load(image.extractfile(manifest["Config"]))["architecture"] == "arm64"
        for number, layer in enumerate(manifest["Layers"]):
            (machine.folder / f"layer{number}").write_bytes(image.extractfile(layer).read())
            machine.run(f"mkdir -p /image; tar -C /image -xf layer{number}")
    shutil.copy(certificate() / "cert", machine.folder)
    machine.run("cp cert /image; mount -t proc proc /image/proc; chroot /image piko-kubernetes --version; chroot /image piko server check")
    web = stack.enter_context(Threads(HERE, Web))
    flags = f"--connect.url https://{HERE} --connect.tls.root-cas /cert --connect.tls.server-name localhost --connect.token {invite}"
    machine.run(f"systemd-run -u agent chroot --userspec 10001:10001 /image piko agent http ada {HERE}:{web.server_address[1]} {flags}")
    machine.wait_log("agent", "connected")
    entrance = SecureAddress((THERE, 443), certificate() / "cert")
    entrance.context.check_hostname = False
    wait_until(lambda: request(entrance, host="ada.localhost", timeout=DEADLINE).body == PAGE, DEADLINE, every=1, slowest=1)


@pytest.mark.parametrize("backend", ["epoll"])
@pytest.mark.parametrize("processor, cipher", [("Nehalem", "TLS_CHACHA20"), ("Westmere", "TLS_AES")])
def test_the_cipher_suits_the_processor(new_node, processor, cipher):
    """Every Arm processor of QEMU has AES instructions, so x86-64 stands in."""
    node = new_node(tls=True, workers=1)
    words = [BIN / "piko-agent", "agent", "diagnose", "http", "web", str(node.admin[1]), *connect_flags(node.upstream)]
    assert cipher in subprocess.run(["qemu-x86_64-static", "-cpu", processor, *words], capture_output=True, text=True, check=False).stdout
