"""A device, and a TLS cluster whose nodes are at different distances from it. One name has the nodes' IPv4 and IPv6 addresses."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import threading
import time

import pytest

import abilities
import namespaces
from clusters import status, wait_all_active
from peer.http1 import wait_until
from programs import BIN, ROOT, SLOW, Program, certificate_folder, kill
from support.confinement import with_hosts

DEADLINE = 60 * SLOW
# The network is the test's own, so this port is free.
PORT = 8001
URL = f"https://piko.test:{PORT}"


def carry(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65_536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


class Site:
    """A node's two public addresses. They pass each connection on to `target`."""

    def __init__(self, node, number):
        self.node = node
        self.target = node.upstream
        # For how many seconds a new connection waits, as at a busy node.
        self.delay = 0
        self.sockets = []
        self.ipv4, self.ipv6 = f"10.78.{number}.1", f"2001:db8:{number}::1"

    def listen(self, stack):
        for host, family in (self.ipv4, socket.AF_INET), (self.ipv6, socket.AF_INET6):
            listening = stack.enter_context(socket.create_server((host, PORT), family=family, backlog=1_024))
            stack.callback(listening.shutdown, socket.SHUT_RDWR)
            threading.Thread(target=self.accept, args=[listening], daemon=True).start()

    def accept(self, listening):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[listening.accept()[0]], daemon=True).start()

    def serve(self, client):
        time.sleep(self.delay)
        with contextlib.suppress(OSError), client, socket.create_connection(tuple(self.target)) as node:
            self.sockets += [client, node]
            back = threading.Thread(target=carry, args=[node, client], daemon=True)
            back.start()
            carry(client, node)
            back.join()

    def forget_connections(self):
        """As a router does when it restarts. Neither end is told, and new connections work."""
        for connection in self.sockets:
            with contextlib.suppress(OSError):
                abilities.drop_incoming(connection)

    @property
    def endpoints(self):
        return status(self.node, "upstream/endpoints")

    def wait_for(self, endpoint, agent):
        wait_until(lambda: endpoint in self.endpoints, DEADLINE, agent.tail, 0.1)

    @contextlib.contextmanager
    def hung(self):
        processes = self.node.processes()
        for pid in processes:
            kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            for pid in processes:
                kill(pid, signal.SIGCONT)


class DistantNodes:
    def __init__(self, stack, clusters, wire, folder):
        self.stack, self.clusters, self.wire, self.folder = stack, clusters, wire, folder
        self.servers, self.device = stack.enter_context(namespaces.hosts())
        self.hosts_file = folder / "hosts"
        self.sites = []
        stack.enter_context(self.servers.inside())

    def add(self, *round_trips, **options):
        """A site for each round trip, in milliseconds."""
        for round_trip in round_trips:
            number = len(self.sites) + 1
            self.lay_wire(number, round_trip)
            node = self.clusters.node(join=[site.node for site in self.sites[:1]], tls=True, **options)
            self.stack.callback(node.kill)
            self.sites.append(Site(node, number))
            self.sites[-1].listen(self.stack)
        wait_all_active([site.node for site in self.sites])
        return self.sites[-len(round_trips) :]

    def lay_wire(self, number, round_trip):
        ends = self.servers, self.device
        # Other tests must not lengthen the path.
        line = Program(["nice", "-n", "-20", self.wire, round_trip * 500, 0, *(f"/run/netns/{end.name}" for end in ends)], "wire")
        self.stack.callback(line.kill)
        wait_until(lambda: "ready" in line.log, DEADLINE, line.tail)
        for last, end in enumerate(ends, 1):
            link = f"wan{number}"
            end.run("ip", "link", "set", "wan0", "name", link, "up")
            end.run("ip", "address", "add", f"10.78.{number}.{last}/24", "dev", link)
            end.run("ip", "address", "add", f"2001:db8:{number}::{last}/64", "dev", link, "nodad")

    def dns(self, *sites, ipv6=True):
        addresses = [site.ipv6 for site in sites if ipv6] + [site.ipv4 for site in sites]
        self.hosts_file.write_text("".join(f"{address} piko.test\n" for address in addresses))

    @contextlib.contextmanager
    def silenced(self, *families):
        """No answer of these families (4, 6) reaches the device."""
        patterns = {4: "10.78.{}.2", 6: "2001:db8:{}::2"}
        addresses = [patterns[family].format(number + 1) for family in families for number in range(len(self.sites))]
        for address in addresses:
            self.servers.run("ip", "route", "add", "blackhole", address)
        yield
        self.servers.run("sh", "-ec", "; ".join(f"ip route del blackhole {address}" for address in addresses))

    def start(self, *words, **variables):
        variables.update(RESOLV_MULTI="on", no_proxy="*", NO_PROXY="*")
        with self.device.inside():
            program = Program(words, before_exec=lambda: with_hosts(self.hosts_file), environment=variables)
        self.stack.callback(program.kill)
        return program

    def piko(self, *words):
        tls = ["--connect.tls.root-cas", f"{certificate_folder().name}/cert", "--connect.tls.server-name", "localhost"]
        return self.start(BIN / "piko", *words, "--connect.url", URL, *tls)

    def log_in(self):
        words = ["login", URL, "--token", "any", "--ca", f"{certificate_folder().name}/cert"]
        return self.start(BIN / "piko", *words, XDG_CONFIG_HOME=str(self.folder))

    def agent(self, *names, **connect):
        """Returns once all its listeners are connected."""
        file = self.folder / f"{names[0]}.yaml"
        file.write_text(json.dumps({"listeners": [{"endpoint_id": name, "addr": 1} for name in names], "connect": connect}))
        agent = self.piko("agent", "start", "--config.path", file)
        wait_until(lambda: len(agent.logged("^connected$")) >= len(names), DEADLINE, agent.tail, 0.05)
        return agent


@pytest.fixture(scope="session")
def wire(tmp_path_factory):
    compiler = shutil.which("clang") or shutil.which("cc")
    if not compiler or not os.access("/dev/net/tun", os.W_OK) or not os.path.exists("/proc/net/if_inet6"):
        pytest.skip("needs a C compiler, tun devices and IPv6")
    program = tmp_path_factory.mktemp("wire") / "wire"
    subprocess.run([compiler, "-D_GNU_SOURCE", "-o", program, ROOT / "perf/wire.c"], check=True)
    return program


@pytest.fixture
def world(clusters, wire, tmp_path):
    with contextlib.ExitStack() as stack:
        yield DistantNodes(stack, clusters, wire, tmp_path)
