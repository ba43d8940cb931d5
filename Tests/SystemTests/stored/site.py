"""A folder with the files of servers, agents and users, and the programs of one build that run in it."""

import asyncio
import contextlib
import functools
import json
import os
import socket
import ssl
import subprocess
import tempfile
from pathlib import Path

from peer.agent import Recorder
from peer.direct import TcpStream
from peer.http1 import request, wait_until
from programs import ENVIRONMENT, ROOT, SLOW, Program
from support.tokens import bearer

STORED = ROOT / "Tests/Stored"
DEADLINE = 30 * SLOW
LOOPBACK = "127.0.0.1"
FROM_FILE = ("--config.path", "server.yaml")
SERVICE = "the service"


class Ports:
    """Settings, logins, links and generated names all depend on port numbers. So each recording has a fixed block of them."""

    FIRST, COUNT = 14_000, 20

    def __init__(self, first):
        self.first = first
        self.proxy, self.upstream, self.admin, self.gossip, self.sni, self.claimed, self.tenants_claimed = range(first, first + 7)
        self.second_proxy, self.second_admin, self.second_gossip = range(first + 7, first + 10)
        self.service, self.authority, self.provider, self.tap = range(first + 10, first + 14)

    def reserve(self):
        """Waits until no other test or recorder uses the block. Closing the returned socket frees it."""
        lock = socket.socket(socket.AF_UNIX)

        def is_ours():
            with contextlib.suppress(OSError):
                lock.bind(f"\0piko-stored-{self.first}")
                return True

        wait_until(is_ours, 6 * DEADLINE, f"the ports from {self.first}")
        return lock


class AnyCertificate(tuple):
    """An address with TLS. Certificates have the dates of their recording, so the client does not verify them."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE


class Site:
    """Each program runs in a subfolder, and its settings name files by relative paths. So the folder works anywhere."""

    def __init__(self, folder, ports, build, peers, environment=None):
        self.folder, self.ports, self.build, self.peers = folder, ports, build, peers
        self.environment = environment or {}
        self.has_domain, self.admin_token = True, None
        self.servers = {}
        self.cleanup = contextlib.ExitStack()
        self.cleanup.enter_context(ports.reserve())
        self.sockets = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory(prefix="piko-")))

    @property
    def proxy(self):
        return AnyCertificate((LOOPBACK, self.ports.proxy))

    @property
    def upstream(self):
        return AnyCertificate(("localhost", self.ports.proxy if self.has_domain else self.ports.upstream))

    def connect_flags(self, port=None):
        return ["--connect.url", f"https://localhost:{port or self.upstream[1]}", "--connect.tls.root-cas", "../ca.crt"]

    def serve(self):
        """Starts the service that the real agents share."""

        async def answer(reader, writer):
            with contextlib.suppress(EOFError, OSError), contextlib.closing(writer):
                await Recorder(body=SERVICE.encode())(TcpStream(reader, writer))

        self.listen(answer, self.ports.service)

    def listen(self, handler, port, **options):
        server = self.peers.call(asyncio.start_server(handler, LOOPBACK, port, **options))

        async def close():
            server.close()

        self.cleanup.callback(lambda: self.peers.call(close()))

    def environment_in(self, home):
        (self.folder / home).mkdir(0o700, exist_ok=True)
        return {"HOME": str(self.folder / home), "XDG_CONFIG_HOME": "", "XDG_STATE_HOME": "", **self.environment}

    def run(self, *words, **options):
        """Runs a command that must succeed, and returns its output."""
        return self.complete(*words, **options).stdout.strip()

    def complete(self, *words, home="server", stdin=""):
        environment = {**ENVIRONMENT, **self.environment_in(home)}
        line = [self.build / "piko", *map(str, words)]
        done = subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=DEADLINE, cwd=self.folder / home, env=environment)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done

    def control(self, home="server"):
        return ["--server.control-socket", self.sockets / home]

    def manage(self, *words):
        """Runs a command at the first server."""
        return self.run(*words, *self.control())

    def api(self, method, path, body=None, home="server"):
        call = {"command": "api", "method": method, "target": f"/api/v1/{path}"}
        if body is not None:
            call["body"] = body
        with socket.socket(socket.AF_UNIX) as control:
            control.settimeout(DEADLINE)
            control.connect(str(self.sockets / home))
            control.sendall(json.dumps(call).encode() + b"\n")
            with control.makefile() as lines:
                answer = json.loads(lines.readline())
        assert answer["status"] in (200, 201), (path, answer)
        return answer["body"]

    def ask_admin_port(self, target, token=None, home="server"):
        address = (LOOPBACK, self.ports.second_admin if home == "second-server" else self.ports.admin)
        token = token or self.admin_token
        return request(address, target=target, headers=bearer(token) if token else [], host="localhost", timeout=DEADLINE)

    def status(self, path):
        return json.loads(self.ask_admin_port(f"/status/{path}").body)

    def start(self, *words, home):
        enter = functools.partial(os.chdir, self.folder / home)
        program = Program([self.build / "piko", *words], name=home, environment=self.environment_in(home), before_exec=enter)
        self.cleanup.callback(program.kill)
        return program

    def start_servers(self, *homes, words=FROM_FILE):
        """`words` are for the first of them."""
        for home in homes:
            self.servers[home] = self.start("server", *(words if home == homes[0] else FROM_FILE), *self.control(home), home=home)
        for home in homes:
            self.servers[home].wait_log("server ready")
        for home in homes:
            self.wait_ready(home)

    def wait_ready(self, home):
        wait_until(lambda: self.ask_admin_port("/ready", home=home).status == 200, DEADLINE, self.servers[home].tail)

    def stop_servers(self):
        for server in self.servers.values():
            assert server.stop() == 0, server.tail()
        self.servers.clear()

    def __enter__(self):
        return self

    def __exit__(self, _, error, __):
        if error:
            print(*(server.tail(30) for server in self.servers.values()), sep="\n")
        self.cleanup.close()
