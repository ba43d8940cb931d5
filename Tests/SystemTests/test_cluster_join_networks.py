"""Joining and restarting on real networks: two machines around a router, with firewalls, NAT, a bridge and changing addresses."""

import json
import os
import shlex
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import namespaces
from peer.http1 import request, wait_until
from programs import BIN, Program
from support.joined import DEADLINE, DOMAIN

PORTS = [("tcp", 8003), ("udp", 8003), ("tcp", 443)]


class Machine(namespaces.Host):
    def __init__(self, name, address, folder):
        super().__init__(name, address)
        self.control = ["--server.control-socket", folder / f"{address}.sock"]
        self.state = folder / address
        self.flags = [*self.control, "--server.state-dir", self.state, "--server.workers", 1, "--io-backend", "epoll"]
        self.server = None

    def piko(self, *words):
        return subprocess.run(map(str, self.command(BIN / "piko", *words)), capture_output=True, text=True, timeout=DEADLINE, check=False)

    def start(self, *words, wrapper=()):
        self.server = Program(self.command(*wrapper, BIN / "piko", "server", *words, *self.flags), name=self.address)
        self.server.wait_log("server ready")
        wait_until(lambda: self.get("/ready").status == 200, DEADLINE, self.server.tail, 0.05)

    def get(self, target):
        with self.inside():
            return request(("127.0.0.1", 8002), target=target, host="localhost")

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
    def __init__(self, folder):
        self.folder, self.machines = folder, []
        self.router = namespaces.Host(f"piko{os.getpid()}-router", "")
        namespaces.run("ip", "netns", "add", self.router.name)
        self.router.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        key, certificate = folder / "key", folder / "cert"
        words = f"req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -addext subjectAltName=DNS:*.{DOMAIN}"
        namespaces.run("openssl", *words.split(), "-keyout", key, "-out", certificate)
        self.first_words = ["--domain", DOMAIN, "--proxy.tls.cert", certificate, "--proxy.tls.key", key]

    def machine(self, subnet):
        link = f"v{len(self.machines)}"
        machine = Machine(f"piko{os.getpid()}-{link}", f"{subnet}.2", self.folder)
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


def test_join_names_each_closed_port_and_keeps_its_token(network):
    first = network.machine("10.1.0")
    first.start(*network.first_words)
    words, cases = first.invite(), []
    network.firewall("-A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT")
    for protocol, port in PORTS:
        for is_inbound in True, False:
            new = network.machine(f"10.2.{len(cases)}")
            source, target = (first, new) if is_inbound else (new, first)
            network.firewall(f"-A FORWARD -s {source.address} -d {target.address} -p {protocol} --dport {port} -j DROP")
            cases.append((new, f"{target.address}:{port} by {protocol.upper()}"))
    with ThreadPoolExecutor(len(cases)) as pool:
        for (_, way), text in zip(cases, pool.map(lambda case: case[0].refusal(words), cases), strict=True):
            assert way in text and text.count("piko: ") == 1 and "firewalls" in text, text
    network.firewall("-F FORWARD")
    with new.inside(), socket.create_server((new.address, 443)):
        assert f"another program uses {new.address}:443" in new.refusal(words)
    new.start(*words)
    first.sees(first.address, new.address)


def test_join_names_the_public_addresses_behind_nat(network):
    first, new = network.machine("10.1.0"), network.machine("10.2.0")
    network.hide(first, "203.0.113.1")
    network.hide(new, "203.0.113.2")
    first.start(*network.first_words)
    words = first.invite()
    words[1] = "203.0.113.1"
    text = new.refusal(words)
    assert "add --address 203.0.113.2" in text and "invite-node --address 203.0.113.1" in text, text
    first.invite("--address", "203.0.113.1")
    new.start(*words, "--address", "203.0.113.2")
    first.sees("203.0.113.1", "203.0.113.2")


def test_nodes_ignore_a_bridge_and_survive_new_addresses(network, tmp_path):
    first, second = network.machine("192.0.2"), network.machine("10.2.0")
    first.run("sh", "-ec", "ip link add docker0 up type veth peer name box; ip link set box up; ip addr add 172.17.0.1/16 dev docker0")
    first.start(*network.first_words)
    second.start(*first.invite())
    assert second.piko("server", "backup", tmp_path / "backup", *second.control).returncode == 0
    # Version 0.4.0 did not write this file.
    (second.state / "address-origin").unlink()
    for machine, address, words in (second, "10.2.0.7", []), (first, "192.0.2.7", network.first_words):
        assert machine.server.stop() == 0
        machine.move(address)
        machine.start(*words)
        assert machine.server.logged("this node has a new address")
        assert "restart" not in machine.piko("server", "reload", *machine.control).stdout
    second.sees("192.0.2.7", "10.2.0.7")
    network.machine("10.3.0").start("restore", tmp_path / "backup", "--cluster.join", "192.0.2.7")
    first.sees("192.0.2.7", "10.2.0.7", "10.3.0.2")


def test_a_full_disk_does_not_stop_a_node_with_a_new_address(network):
    first, second = network.machine("10.1.0"), network.machine("10.2.0")
    first.start(*network.first_words)
    second.start(*first.invite())
    assert second.server.stop() == 0
    second.move("10.2.0.7")
    script = 'cd "$0" && mount -t tmpfs -o size=1m,mode=700 none "$0" && cp -a . "$0" && ! cat /dev/zero >"$0/fill" 2>&- && exec "$@"'
    second.start(wrapper=["unshare", "--mount", "sh", "-c", script, second.state])
    first.sees("10.1.0.2", "10.2.0.7")
    assert b"new address is not saved" in second.get("/status/problems").body
    done = second.piko("server", "reload", *second.control)
    assert done.returncode == 0 and "_addr" not in done.stdout, done

    disk = Path(f"/proc/{second.server.pid}/root{second.state}")
    (disk / "fill").unlink()
    wait_until(lambda: "10.2.0.7" in (disk / "node.yaml").read_text(), DEADLINE, second.server.tail, 0.1)
    wait_until(lambda: b"new address is not saved" not in second.get("/status/problems").body, DEADLINE, "the end of the problem")
