"""Machines around a router, each in its own network namespace."""

import json
import os
import shlex
import subprocess

import pytest

import namespaces
from peer.http1 import request, wait_until
from programs import BIN, Program
from support.joined import DEADLINE, DOMAIN


class Machine(namespaces.Host):
    def __init__(self, name, address, folder, workers=1):
        super().__init__(name, address)
        self.control = ["--server.control-socket", folder / f"{address}.sock"]
        self.state = folder / address
        self.flags = [*self.control, "--server.state-dir", self.state, "--server.workers", workers, "--io-backend", "epoll"]
        self.server = None

    def piko(self, *words):
        return subprocess.run(map(str, self.command(BIN / "piko", *words)), capture_output=True, text=True, timeout=DEADLINE, check=False)

    def start(self, *words, wrapper=()):
        if not {"join", "restore"} & set(words):
            self.state.mkdir(0o700, exist_ok=True)
        self.server = Program(self.command(*wrapper, BIN / "piko", "server", *words, *self.flags), name=self.address)
        self.server.wait_log("server ready", timeout=60)
        self.id = self.server.wait_log("this node in its cluster")["node-id"]
        wait_until(lambda: self.get("/ready").status == 200, DEADLINE, self.server.tail, 0.05)

    def get(self, target):
        with self.inside():
            return request(("127.0.0.1", 8002), target=target, host="localhost")

    def ask(self, *words):
        """The output of a command that talks to this machine's node."""
        done = self.piko(*words, *self.control)
        assert done.returncode == 0, done
        return done.stdout

    def status(self, topic):
        """Of the whole cluster."""
        done = self.piko("server", "status", topic, "--output", "json")
        assert done.stdout, done
        return json.loads(done.stdout)

    def problems(self):
        return self.status("problems")

    def events(self):
        """The oldest first."""
        return sorted(json.loads(self.ask("events", "--output", "json")), key=lambda event: event["id"])

    def has_agent(self, endpoint):
        """`endpoint` may start with its tenant."""
        rows = json.loads(self.get("/status/endpoints").body)
        return any(row["agents"] for row in rows if row["endpoint"] == endpoint.rpartition("/")[2])

    def invite(self, *flags):
        return shlex.split(self.piko("server", "invite-node", *self.control, *flags).stdout)[2:]

    def refusal(self, words):
        done = self.piko("server", *words, *self.flags)
        assert done.returncode == 1 and not self.state.exists(), done
        return done.stderr

    def sees(self, *hosts):
        def active():
            return {row["proxy_addr"] for row in json.loads(self.get("/status/cluster/nodes").body) if row["status"] == "active"}

        wait_until(lambda: active() == {f"{host}:443" for host in hosts}, DEADLINE, active, 0.1)

    def move(self, address):
        router = address.rpartition(".")[0] + ".1"
        self.run("sh", "-ec", f"ip addr flush dev eth; ip addr add {address}/24 dev eth; ip route add default via {router}")


class Network:
    def __init__(self, folder, name="net", hosts=(DOMAIN, f"*.{DOMAIN}")):
        """`hosts`: those of the certificate. The first is the domain."""
        self.name = f"piko{os.getpid()}-{name}"
        self.folder, self.machines = folder, []
        self.router = namespaces.Host(f"{self.name}-router", "")
        namespaces.run("ip", "netns", "add", self.router.name)
        self.router.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        key, certificate = folder / "key", folder / "cert"
        names = ",".join(f"DNS:{host}" for host in hosts)
        words = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName={names}"
        namespaces.run("openssl", *words.split(), "-keyout", key, "-out", certificate)
        self.first_words = ["--domain", hosts[0], "--proxy.tls.cert", certificate, "--proxy.tls.key", key]

    def machine(self, subnet, workers=1):
        link = f"v{len(self.machines)}"
        machine = Machine(f"{self.name}-{link}", f"{subnet}.2", self.folder, workers)
        namespaces.run("ip", "netns", "add", machine.name)
        self.machines.append(machine)
        self.router.run("ip", "link", "add", link, "up", "type", "veth", "peer", "name", "eth", "netns", machine.name)
        self.router.run("ip", "addr", "add", f"{subnet}.1/24", "dev", link)
        machine.run("sh", "-ec", "ip link set lo up; ip link set eth up")
        machine.move(machine.address)
        return machine

    def firewall(self, rule):
        self.router.run("iptables", *rule.split())

    def hide(self, machine, public):
        """One-to-one NAT, as in a cloud."""
        self.firewall(f"-t raw -A PREROUTING -d {machine.address} -j DROP")
        self.firewall(f"-t nat -A PREROUTING -d {public} -j DNAT --to {machine.address}")
        self.firewall(f"-t nat -A POSTROUTING -s {machine.address} -j SNAT --to {public}")

    def close(self):
        for machine in self.machines:
            if machine.server:
                machine.server.kill()
        for host in *self.machines, self.router:
            namespaces.run("ip", "netns", "del", host.name)


@pytest.fixture
def network(tmp_path_factory):
    if reason := namespaces.missing():
        pytest.skip(reason)
    made = Network(tmp_path_factory.mktemp("net"))
    yield made
    made.close()
