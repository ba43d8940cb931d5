"""Updates of agents without systemd: a signing key, a host for programs, and a device whose service manager is the test."""

import contextlib
import hashlib
import itertools
import json
import os
import platform
import re
import signal
import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from agent_life import Notifications
from peer.http1 import request, wait_until
from programs import BIN, SLOW, Program, is_alive
from support.clocks import SkippingClock

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
RANGE_BYTES = 65_536
AGENT = f'exec {BIN}/piko-agent "$@"'
NUMBERS = itertools.count(1)


def script(body=AGENT):
    """A program of four ranges, with a digest of its own."""
    return f"#!/bin/sh\n{body}\n# {next(NUMBERS)} ".encode().ljust(3 * RANGE_BYTES + 100, b"#")


class Signer:
    def __init__(self):
        self.key = Ed25519PrivateKey.generate()
        self.public = self.key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)

    def order(self, text, trial=1):
        return {"action": "update", "text": text, "signature": self.key.sign(text.encode()).hex(), "trial": trial}


class RangeHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        host = self.server
        first, last = map(int, re.fullmatch(r"bytes=(\d+)-(\d+)", self.headers["Range"]).groups())
        host.requests.append((first, self.headers))
        if host.drops:
            self.close_connection = True
            return
        content = host.files.get(self.path)
        status = host.status(first) or (404 if content is None else 416 if first >= len(content) else 206)
        body = content[first : last + 1] if status == 206 else content if status == 200 else b""
        self.send_response(status)
        if status == 206:
            self.send_header("Content-Range", f"bytes {first}-{first + len(body) - 1}/{host.claimed_size or len(content)}")
        self.send_header("Location", host.location(self.path))
        if host.is_chunked(first):
            self.send_header("Transfer-Encoding", "chunked")
            body = b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body)
        else:
            self.send_header("Content-Length", str(len(body) or host.unsent_bytes))
        self.end_headers()
        self.wfile.write(body)
        self.close_connection = host.closes

    def log_message(self, *_):
        pass


class ProgramHost(ThreadingHTTPServer):
    """`status` may replace the answer for the range at an offset.

    With `closes`, it ends each connection without warning after an answer. With `drops`, it does so before the answer.
    An error announces a page of `unsent_bytes`, which never comes. `open` has the connections that the device has not ended.
    """

    def __init__(self, certificates=None):
        super().__init__(("127.0.0.1", 0), RangeHandler)
        self.files, self.requests, self.closes, self.claimed_size = {}, [], False, None
        self.is_chunked, self.drops = lambda offset: False, False
        self.unsent_bytes, self.open = 0, set()
        self.status = lambda offset: None
        self.location = lambda path: "/elsewhere"
        self.url = f"{'https' if certificates else 'http'}://127.0.0.1:{self.server_port}"
        if certificates:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificates / "server.pem", certificates / "server.key")
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def finish_request(self, connection, address):
        self.open.add(connection)
        try:
            super().finish_request(connection, address)
        finally:
            self.open.discard(connection)

    def handle_error(self, *_):
        """Devices reset their connections."""

    def publish(self, content, version="99.0.0", architecture=ARCHITECTURE):
        """Returns the text to sign, with a serial above all earlier ones."""
        serial, name = next(NUMBERS), f"piko-agent-{version}-linux-{architecture}"
        self.files[f"/{serial}/{name}"] = content
        return f"piko-agent-update {serial} {self.url}/{serial}/\n{hashlib.sha256(content).hexdigest()}  {name}\n"

    def close(self):
        self.shutdown()
        self.server_close()


class ManagedDevice:
    """An enrolled agent with the folders and variables that the packaged unit gives it. `prefix` is a command that runs it."""

    def __init__(self, fleet, port, keys, flags=(), environment=None, prefix=(), skips_time=False, programs=BIN):
        self.fleet, self.prefix, self.programs = fleet, prefix, programs
        self.folder = fleet.folder / f"device-{next(NUMBERS)}"
        self.state, self.runtime, self.config = self.folder / "state", self.folder / "run", self.folder / "agent.yaml"
        for folder in (self.folder, self.state, self.runtime):
            folder.mkdir(0o700)
        self.keys = self.folder / "update-keys.pem"
        self.keys.write_bytes(keys)
        host, upstream = fleet.nodes[0].upstream[:2]
        self.config.write_text(
            f"listeners: [{{endpoint_id: '{{device}}', addr: {port}, access_log: {{disable: true}}}}]\n"
            f"connect: {{url: 'http://{host}:{upstream}'}}\nenrol: {{token_file: {fleet.enrolment}}}\nstate_dir: {self.state}\n"
        )
        self.manager = Notifications(f"piko-{os.getpid()}-update-{next(NUMBERS)}", abstract=True)
        self.clock = SkippingClock(self.folder) if skips_time else None
        # Only epoll takes its time from the C library.
        self.flags = [*flags, "--io-backend", "epoll"] if skips_time else flags
        unit = {"NOTIFY_SOCKET": self.manager.name, "WATCHDOG_USEC": "400000", "RUNTIME_DIRECTORY": str(self.runtime)}
        self.environment = unit | (self.clock.environment if self.clock else {}) | (environment or {})
        self.start()
        self.name = self.wait_log("^starting listener$")["endpoint-id"]
        wait_until(lambda: self.facts.get("instance") or self.facts.get("host"), 30 * SLOW, self.program.tail, every=0.05)

    def start(self):
        words = [*self.prefix, self.programs / "piko-agent", "agent", "start", "--config.path", self.config, *self.flags]
        self.heard_from = len(self.manager.heard)
        self.program = Program(words, environment=self.environment, before_exec=os.setsid)
        self.manager.wait(READY="1", after=self.heard_from)

    def kill(self):
        """Ends all of its processes, which are a process group of their own."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.program.pid, signal.SIGKILL)
        self.program.kill()

    def restart(self):
        """As after a crash: the runtime folder stays."""
        self.kill()
        self.start()

    def boot(self):
        self.kill()
        (self.runtime / "update").unlink(missing_ok=True)
        self.start()

    def close(self):
        self.kill()
        self.manager.close()

    @property
    def main_pid(self):
        named = [int(message["MAINPID"]) for _, message in self.manager.heard[self.heard_from :] if "MAINPID" in message]
        return named[-1] if named else self.program.pid

    @property
    def stored(self):
        """The files in the update folder."""
        folder = self.state / "update"
        return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())

    @property
    def facts(self):
        """What its node knows."""
        return next((one for one in self.fleet.get(self.fleet.nodes[0], "devices")["devices"] if one["name"] == self.name), {})

    def wait_log(self, msg, after=0, **fields):
        return wait_until(lambda: self.program.logged(msg, after, **fields), 40 * SLOW, lambda: f"{msg!r}\n{self.program.tail()}")[0]

    def wait_state(self, state):
        """Returns the report's `update` once it has this state and the device serves."""
        def matches():
            return (self.facts.get("update") or {}).get("state") == state and isinstance(self.fleet.fetch(self.name), bytes)
        wait_until(matches, 40 * SLOW, lambda: f"{state} in {self.facts}\n{self.program.tail()}", every=0.05)
        return self.facts.get("update")

    def wait_gone(self, pid):
        wait_until(lambda: not is_alive(pid), 40 * SLOW, lambda: f"the end of {pid}\n{self.program.tail()}")

    def give(self, order, until=None):
        """Repeats the order as the command does. Returns its result, or None once `until` accepts its detail."""
        order.setdefault("id", str(next(NUMBERS)))
        body = json.dumps({"order": order | {"devices": [self.name]}}).encode()
        headers = [("Authorization", f"Bearer {self.fleet.deploy_key()}")]

        def ask():
            result = self.facts.get("order") or {}
            if result.get("id") != order["id"]:
                result = {"state": "running", "detail": ""}
            if result["state"] != "running":
                return [result]
            if until and until(result["detail"]):
                return [None]
            request(self.fleet.nodes[0].admin, "POST", target="/api/v1/orders", host="admin", headers=headers, body=body)
            return None
        # A node takes three calls a second from a session.
        return wait_until(ask, 90 * SLOW, lambda: f"a result in {self.facts}\n{self.program.tail()}", every=0.5)[0]


@pytest.fixture
def signer():
    return Signer()


@pytest.fixture
def program_host():
    host = ProgramHost()
    yield host
    host.close()


@pytest.fixture
def managed(fleet, web, signer):
    """A factory of devices that trust `signer`. It starts the node if the test has not."""
    with contextlib.ExitStack() as stack:
        def make(**options):
            if not fleet.nodes:
                fleet.start()
            return stack.enter_context(contextlib.closing(ManagedDevice(fleet, web, signer.public, **options)))
        yield make
