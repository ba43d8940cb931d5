"""A share of the Python client lasts as long as its program, and follows the machine's network."""

import contextlib
import socket
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import namespaces
from peer.http1 import wait_until
from programs import Node
from support import python_client
from support.joined import DEADLINE, DOMAIN
from support.middlebox import Middlebox
from support.poor_link import Mirror, Talk, Threads
from support.tcp_ports import entry, ports

cluster = python_client.cluster
listening = python_client.listening
laptop = python_client.laptop
ada = python_client.ada
piko = python_client.piko

WITHOUT_MAIN_THREAD = """
import logging, sys, threading, piko
from piko._server import Connector
logging.basicConfig(level="INFO")
piko.share(sys.argv[1], "ada-late", protocol="tcp", server=piko.Server(*sys.argv[2:4], root_cas=sys.argv[4]))
real = Connector.open

def fail_once(*_):
    Connector.open = real
    raise RuntimeError("a surprise")

def stay():
    threading.main_thread().join()
    print("ended", flush=True)
    threading.Event().wait()

Connector.open = fail_once
threading.Thread(target=stay).start()
"""


def test_a_share_outlasts_the_main_thread_and_any_exception(piko, ada, cluster, peers, listening):
    ada.command = [sys.executable, "-c", WITHOUT_MAIN_THREAD]
    with Middlebox(peers, cluster.nodes[0].address) as box:

        async def cut():
            for writer in box.connections[0]:
                writer.transport.abort()

        share = ada.start(f"127.0.0.1:{listening.getsockname()[1]}", f"{DOMAIN}:{box.address[1]}", cluster.invite, cluster.ca.file)
        peers.call(cut())
        wait_until(lambda: share.log.count("Connected") == 2, DEADLINE, share.tail)
        assert "a surprise" in share.log
        with piko.connect("ada-late"):
            listening.accept()[0].close()


def test_slow_dns_stalls_no_other_share(piko, listening, monkeypatch):
    real = socket.getaddrinfo
    released = threading.Event()
    lookups = []

    def look_up(host, *arguments, **options):
        if host != "slow.test":
            return real(host, *arguments, **options)
        lookups.append(host)
        released.wait()
        raise socket.gaierror("no answer")

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        for name, address in ("ada-slow", "slow.test:1"), ("ada-quick", f"127.0.0.1:{listening.getsockname()[1]}"):
            stack.enter_context(piko.share(address, name, protocol="tcp"))
        stack.callback(released.set)
        # More than asyncio has threads for lookups.
        for connection in pool.map(piko.connect, ["ada-slow"] * 33):
            stack.enter_context(connection)
        with piko.connect("ada-quick"):
            listening.accept()[0].close()
        assert len(lookups) == 1


def test_an_address_needs_no_lookup(piko, listening, monkeypatch):
    real = socket.getaddrinfo
    port = listening.getsockname()[1]
    asked_ports = []

    def look_up(host, port, *arguments, **options):
        asked_ports.append(port)
        return real(host, port, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    with piko.share(f"127.0.0.1:{port}", "ada-plain", protocol="tcp"), piko.connect("ada-plain"):
        listening.accept()[0].close()
    assert port not in asked_ports


class Roaming:
    """A laptop with one stream through its share, and one through its `connect` and then its share."""

    # The network is the test's own, so these are free.
    SERVER = "10.89.0.1"
    PORT = 7001

    def __init__(self, laptop):
        self.server, self.host = laptop.enter_context(namespaces.hosts())
        self.other_address = self.host.address + "0"
        self.server.run("ip", "address", "add", self.SERVER, "dev", "lo")
        self.route()
        with self.server.inside():
            binds = ["--upstream.bind-addr", f"{self.SERVER}:8001", "--proxy.bind-addr", f"{self.SERVER}:8000"]
            laptop.callback(Node(workers=1, arguments=binds, config=ports(entry(self.PORT, endpoint_id="db"))).kill)
        with self.host.inside():
            mirror = laptop.enter_context(Threads("127.0.0.1", Mirror))
            flags = ["--connect.proxy-url", "none", "--connect.url"]
            self.share = laptop.start("tcp", "db", mirror.server_address[1], *flags, f"http://{self.SERVER}:8001")
            laptop.start("connect", "db", self.PORT, *flags, f"http://{self.SERVER}:8000")
        self.talks = self.talk()

    def route(self, *words):
        self.host.run("ip", "route", "replace", "default", "via", self.server.address, *words)

    def talk(self):
        talks = []
        for side in self.server, self.host:
            with side.inside():
                talks.append(Talk(("127.0.0.1", self.PORT)))
        assert all(talk.lives(DEADLINE) for talk in talks)
        return talks

    def assert_streams_are_cut(self):
        for talk in self.talks:
            talk.socket.settimeout(30 + DEADLINE)
            with pytest.raises(ConnectionResetError):
                talk.socket.recv(1)
        self.talk()


def test_streams_outlast_a_gap_and_a_preference_but_not_their_address(laptop):
    site = Roaming(laptop)
    site.host.run("ip", "link", "set", "cable", "down")
    assert not site.talks[0].lives(2.5)
    site.host.run("ip", "link", "set", "cable", "up")
    site.route()
    assert all(talk.lives(DEADLINE) for talk in site.talks)

    site.host.run("ip", "address", "add", f"{site.other_address}/25", "dev", "cable")
    site.route("src", site.other_address)
    wait_until(lambda: site.share.log.count("Connected") == 2, DEADLINE, site.share.tail)
    assert all(talk.lives(DEADLINE) for talk in site.talks)

    site.host.run("ip", "address", "delete", f"{site.host.address}/24", "dev", "cable")
    site.assert_streams_are_cut()


@pytest.mark.soak
def test_streams_are_cut_when_another_link_replaces_theirs(laptop):
    site = Roaming(laptop)
    site.host.run("ip", "link", "add", "wifi", "type", "veth", "peer", "name", "wifi", "netns", site.server.name)
    for number, side in enumerate((site.server, site.host), 1):
        side.run("ip", "address", "add", f"10.89.1.{number}/24", "dev", "wifi")
        side.run("ip", "link", "set", "wifi", "up")
    site.host.run("ip", "link", "set", "cable", "down")
    site.host.run("ip", "route", "add", "default", "via", "10.89.1.1")
    site.talks[1].say()
    site.assert_streams_are_cut()
