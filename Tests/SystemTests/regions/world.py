"""Three cities with a router and a node each, joined by delay lines. The agents run in the second city, next to the node that will fail."""

import contextlib
import json
import os
import re
import socket
import subprocess
import threading
import time

import namespaces
from peer.http1 import wait_until
from programs import BIN, Program
from support.joined import DEADLINE
from support.machines import Network

DOMAIN = "piko.test"
# In milliseconds, between the cities.
ROUND_TRIPS = {(1, 2): 150, (2, 3): 80, (1, 3): 250}
# As in packaging/systemd/piko-server.service.
WATCHDOG_SECONDS = 30
RESTART_SECONDS = 1


class Watchdog:
    """Receives a supervisor's pings, as systemd does."""

    def __init__(self, path):
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(path))
        self.wrapper = ["env", f"NOTIFY_SOCKET={path}", f"WATCHDOG_USEC={WATCHDOG_SECONDS * 1_000_000}"]
        self.last_ping = time.monotonic()
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        while True:
            if b"WATCHDOG=1" in self.socket.recv(4096):
                self.last_ping = time.monotonic()

    def has_expired(self):
        return time.monotonic() - self.last_ping > WATCHDOG_SECONDS


class City(Network):
    """Its addresses start with 10.NUMBER. The node also has one in the nodes' private network."""

    def __init__(self, folder, number):
        folder.mkdir()
        super().__init__(folder, name=f"city{number}", hosts=[DOMAIN, f"*.{DOMAIN}", f"*.acme.{DOMAIN}"])
        self.number = number
        self.node = self.machine(f"10.{number}.0")
        self.node.flags = [*self.node.control, "--server.state-dir", self.node.state]
        self.private_address = f"10.{number}.0.100"
        self.node.run("ip", "addr", "add", f"{self.private_address}/24", "dev", "eth")
        self.people = self.machine(f"10.{number}.1")
        self.watchdog = Watchdog(folder / "notify")

    def start(self, *words):
        self.node.start(*words, wrapper=self.watchdog.wrapper)


class World(contextlib.ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.cities = {}
        # By the kind of agent: the endpoint's name in events, and its host.
        self.endpoints = {}
        self.hosts = {}

    @property
    def victim(self):
        return self.cities[2]

    @property
    def certificate(self):
        return self.cities[1].folder / "cert"

    def launch(self, name, words):
        program = Program(words, name=name)
        self.callback(program.kill)
        return program

    def build(self, wire):
        for number in 1, 2, 3:
            self.cities[number] = self.enter_context(contextlib.closing(City(self.folder / str(number), number)))
        for (one, other), round_trip in ROUND_TRIPS.items():
            self.connect(self.cities[one], self.cities[other], wire, round_trip)

    def connect(self, one, other, wire, round_trip):
        line = self.launch("wire", [wire, round_trip * 500, 0, *(f"/run/netns/{city.router.name}" for city in (one, other))])
        wait_until(lambda: "ready" in line.log, DEADLINE, line.tail)
        for near, far in (one, other), (other, one):
            device = f"to{far.number}"
            near.router.run("ip", "link", "set", "wan0", "name", device, "up")
            near.router.run("ip", "route", "add", f"10.{far.number}.0.0/16", "dev", device)

    def start_nodes(self, recorder, is_private):
        """The node with the lowest ID records the events."""
        first = self.cities[1]

        def address(city):
            return ["--address", city.private_address if is_private else city.node.address]

        for number, city in self.cities.items():
            words = first.first_words if city is first else [*first.node.invite(*address(first)), *address(city)]
            city.start(*words, "--cluster.node-id-prefix", f"{'a' if number == recorder else 'b'}-city{number}-")
            assert "cannot reach" not in city.node.server.output, city.node.server.output
        for city in self.cities.values():
            city.node.sees(*(address(other)[1] for other in self.cities.values()))

    def agent_words(self, *words):
        """Runs with a hosts file that gives the domain the addresses of all nodes."""
        variables = [f"HOME={self.folder}", "XDG_CONFIG_HOME=", "XDG_STATE_HOME=", f"SSL_CERT_FILE={self.certificate}"]
        variables += ["RESOLV_MULTI=on", "no_proxy=*", "NO_PROXY=*"]
        mount = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', self.folder / "hosts"]
        return self.victim.people.command(*mount, "env", *variables, BIN / "piko", *words)

    def start_agents(self):
        lines = [f"{self.cities[number].node.address} {DOMAIN} forward.{DOMAIN}\n" for number in (2, 3, 1)]
        (self.folder / "hosts").write_text("127.0.0.1 localhost\n" + "".join(lines))
        self.launch("service", self.victim.people.command(BIN / "piko-demo-service", "--listen", "127.0.0.1:3000"))
        self.start_device()
        self.start_tenant()
        self.start_user()

    def start_user(self):
        login = re.search("login https.*", self.victim.node.ask("users", "invite", "ada"))[0]
        namespaces.run(*self.agent_words(*login.split()))
        self.launch("user", self.agent_words("http", "ada", 3000, "--connect.redundancy", 2))
        self.endpoints["user"] = "ada"
        self.hosts["user"] = f"ada.{DOMAIN}"
        nodes = [city.node for city in self.cities.values()]
        wait_until(lambda: sum(node.has_agent("ada") for node in nodes) == 2, 2 * DEADLINE, "the user's second tunnel", 1, 1)

    def start_tenant(self):
        self.victim.node.ask("tenants", "put", "acme", "--domain", f"acme.{DOMAIN}", "--public")
        token = self.victim.node.ask("tenants", "token", "acme", "--sub", "berlin").strip()
        flags = ["--connect.url", f"https://{DOMAIN}", "--connect.tenant-id", "acme", "--connect.token", token]
        self.launch("tenant", self.agent_words("http", "web", 3000, *flags)).wait_log("^connected")
        self.endpoints["tenant"] = "acme/web"
        self.hosts["tenant"] = f"web.acme.{DOMAIN}"

    def start_device(self):
        key = self.write("fleet.key", subprocess.check_output([BIN / "piko", "token", "key"], text=True))
        self.victim.node.ask("server", "apply", self.write("fleet.yaml", json.dumps({"fleet": {"key_file": [key]}})))
        config = {
            "connect": {"url": f"https://{DOMAIN}"},
            "enrol": {"token_file": self.write("enrol.token", self.victim.node.ask("fleet", "key", "--prefix", "pump"))},
            "state_dir": str(self.folder / "device"),
            "listeners": [{"endpoint_id": "{device}", "addr": 3000}],
        }
        agent = self.launch("device", self.agent_words("agent", "start", "--config.path", self.write("agent.yaml", json.dumps(config))))
        self.endpoints["device"] = agent.wait_log("^connected")["endpoint-id"]
        self.hosts["device"] = f"{self.endpoints['device']}.{DOMAIN}"

    def write(self, name, text):
        path = self.folder / name
        path.write_text(text)
        os.chmod(path, 0o600)
        return str(path)
