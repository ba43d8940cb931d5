"""A device behind a NAT router, and a TLS cluster on the router's other side. The test and its clients run beside the cluster."""

import contextlib
import http.server
import json
import random
import socket
import socketserver
import subprocess
import threading
import time

import pytest

import namespaces
from clusters import endpoints
from peer.http1 import request, wait_until
from programs import BIN, SLOW, Program
from support.tcp_ports import entry, ports
from support.udp import Client, Echo, udp_entry

# The network is the test's own, so these ports are free.
TCP_PORT, UDP_PORT, UPSTREAM_PORT = 7001, 7002, 8001
PAGE = random.Random(1).randbytes(100_000)


class Threads(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, host, handler):
        super().__init__((host, 0), handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """The clients judge what has arrived."""

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Mirror(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(65536):
            self.request.sendall(data)


class Web(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_GET(self):
        """/slow takes half an hour."""
        self.send_response(200)
        self.send_header("Content-Length", len(PAGE))
        self.end_headers()
        if self.path != "/slow":
            self.wfile.write(PAGE)
            return
        for start in range(0, len(PAGE), 10):
            self.wfile.write(PAGE[start : start + 10])
            time.sleep(0.2)


class Endless(Web):
    @staticmethod
    def expect(server, count):
        server.begun = []
        server.socket.listen(count)
        server.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65536)

    def do_GET(self):
        if self.path == "/":
            super().do_GET()
            return
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1000000000\r\n\r\n")
        self.server.begun.append(self.path)
        while True:
            self.wfile.write(bytes(65536))


class Talk:
    """A connection to a `Mirror`."""

    def __init__(self, address):
        self.socket = socket.socket()
        self.socket.connect(tuple(address))
        self.random = random.Random(2)
        self.owed = b""

    def __del__(self):
        self.socket.close()

    def say(self, size=100):
        data = self.random.randbytes(size)
        self.owed += data
        with contextlib.suppress(OSError):
            self.socket.sendall(data)

    def lives(self, timeout, size=100):
        self.socket.settimeout(timeout)
        self.say(size)
        with contextlib.suppress(OSError):
            while self.owed and (data := self.socket.recv(len(self.owed))):
                assert self.owed.startswith(data), "wrong bytes"
                self.owed = self.owed[len(data) :]
        return not self.owed


class Download(Talk):
    """A slow response. It lives if it delivers what the service is writing now."""

    def __init__(self, address):
        super().__init__(address)
        self.socket = address.context.wrap_socket(self.socket, server_hostname="localhost")
        self.socket.settimeout(20 * SLOW)
        self.socket.sendall(b"GET /slow HTTP/1.1\r\nHost: web.example.com\r\n\r\n")
        head = b""
        while not head.endswith(b"\r\n\r\n") and (byte := self.socket.recv(1)):
            head += byte
        assert head.startswith(b"HTTP/1.1 200"), head
        self.began = time.monotonic()
        self.offset = 0

    def say(self, size=0):
        end = int((time.monotonic() - self.began) * 50) + 10
        self.owed += PAGE[self.offset : end]
        self.offset = end


class Router:
    def __init__(self, host, device):
        self.host = host
        self.mappings = 0
        host.run("ip", "link", "add", "lan", "type", "veth", "peer", "name", "lan", "netns", device.name)
        for number, side in enumerate((host, device), 1):
            side.run("ip", "address", "add", f"10.88.0.{number}/24", "dev", "lan")
            side.run("ip", "link", "set", "lan", "up", "gso_max_segs", 1)
        # The kernel marks a new link as running up to a second late. Until then, the agent takes its address for lost.
        wait_until(lambda: b"state UP" in subprocess.check_output(device.command("ip", "link", "show", "lan")), 20 * SLOW, "the link runs")
        device.run("ip", "route", "add", "default", "via", "10.88.0.1")
        host.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
        host.run("iptables", "-t", "nat", "-A", "POSTROUTING", "-o", "cable", "-j", "MASQUERADE")

    @contextlib.contextmanager
    def dropping(self, *match):
        self.host.run("iptables", "-I", "FORWARD", *match, "-j", "DROP")
        try:
            yield
        finally:
            self.host.run("iptables", "-D", "FORWARD", *match, "-j", "DROP")

    def small_mtu(self):
        return self.dropping("-m", "length", "--length", "1301:65535")

    def forget_mappings(self):
        """It gets another public address."""
        self.mappings += 1
        self.host.run("ip", "address", "flush", "dev", "cable")
        self.host.run("ip", "address", "add", f"{self.host.address.rpartition('.')[0]}.{10 + self.mappings}/24", "dev", "cable")


class Device:
    """Its agent has default settings, and serves HTTP, TCP and UDP. Clients enter at the node that does not hold its tunnels."""

    def __init__(self, stack, clusters, folder):
        server, middle = stack.enter_context(namespaces.hosts())
        self.host, _ = stack.enter_context(namespaces.hosts())
        self.router = Router(middle, self.host)
        server.run("ip", "link", "set", "cable", "gso_max_segs", 1)
        stack.enter_context(server.inside())
        self.mirror = stack.enter_context(Threads(server.address, Mirror))
        self.holder = clusters.node(tls=True, workers=2, arguments=["--upstream.bind-addr", f"{server.address}:{UPSTREAM_PORT}"])
        fixed = ports(entry(TCP_PORT, endpoint_id="tcp"), udp_entry(UDP_PORT, endpoint_id="udp"))
        self.entrance = clusters.node(join=[self.holder], tls=True, config=fixed)
        with self.host.inside():
            web, mirror = (stack.enter_context(Threads("127.0.0.1", handler)).server_address[1] for handler in (Web, Mirror))
            echo = Echo()
        stack.callback(echo.stop)
        rows = [("web", "http", web), ("tcp", "tcp", mirror), ("udp", "udp", echo.port)]
        listeners = [{"endpoint_id": name, "protocol": kind, "addr": port} for name, kind, port in rows]
        tls = {"root_cas": self.holder.upstream.authority, "server_name": "localhost"}
        self.file = folder / "agent.yaml"
        self.file.write_text(json.dumps({"listeners": listeners, "connect": {"url": f"https://{server.address}:{UPSTREAM_PORT}", "tls": tls}}))
        self.datagrams = Client(UDP_PORT)
        for node in self.holder, self.entrance:
            stack.callback(node.kill)
        self.boot()
        stack.callback(lambda: self.agent.kill())
        wait_until(lambda: len(self.agent.logged("^connected$")) == len(rows), 30 * SLOW, self.agent.tail)
        # Gossip may bring the routes one by one.
        wait_until(lambda: len(endpoints(self.entrance, self.holder.id) or {}) == len(rows), 30 * SLOW, "the routes at the other node")

    def boot(self, **options):
        self.agent = Program(self.host.command(BIN / "piko-agent", "agent", "start", "--config.path", self.file), "agent", **options)

    def plain(self):
        """A connection across the same router, without Piko."""
        with self.host.inside():
            return Talk(self.mirror.server_address)

    def talk(self):
        return Talk(("127.0.0.1", TCP_PORT))

    def serves_page(self):
        with contextlib.suppress(OSError, EOFError):
            answer = request(self.entrance.proxy, host="web.example.com", timeout=SLOW)
            assert answer.status != 200 or answer.body == PAGE, "wrong bytes"
            return answer.status == 200
        return False

    def serves_tcp(self):
        with contextlib.suppress(OSError):
            return self.talk().lives(SLOW, size=5000)
        return False

    def serves_udp(self):
        return self.datagrams.ask() is not None

    def recovery(self):
        """The seconds until each kind of traffic has worked."""
        began = time.monotonic()
        failing = {self.serves_page, self.serves_tcp, self.serves_udp}

        def all_work():
            failing.difference_update([serves for serves in failing if serves()])
            return not failing

        wait_until(all_work, 60 * SLOW, lambda: [serves.__name__ for serves in failing], every=0.1)
        return time.monotonic() - began


@pytest.fixture
def device(clusters, tmp_path):
    if reason := namespaces.missing():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        yield Device(stack, clusters, tmp_path)
