"""A TLS cluster with the customer acme, its events, and a receiver of its webhook."""

import base64
import contextlib
import json
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from standardwebhooks import Webhook, WebhookVerificationError

from peer.http1 import wait_until
from programs import BIN, SLOW, Program
from support.domain import DEADLINE, piko, succeeds
from support.ports import free_port
from support.users import Team

SECRET = "whsec_" + base64.b64encode(b"the secret of the tests' webhook").decode()
# A minute until trouble is due, half a minute between messages, and some rounds.
MESSAGE_TIME = 110


class WebServer:
    """Keeps its port when it stops and starts again."""

    def __init__(self, host="127.0.0.1"):
        self.host = host
        self.port = free_port()
        self.delay = 0
        self.status = 200
        self.start()

    def answer(self, headers, body):
        time.sleep(self.delay)
        return self.status

    def start(self):
        answer = self.answer

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                status = answer(dict(self.headers), self.rfile.read(int(self.headers.get("content-length", 0))))
                self.send_response_only(status)
                self.send_header("Content-Length", "0")
                self.end_headers()

            do_GET = do_POST

        self.server = ThreadingHTTPServer((self.host, self.port), Handler)
        threading.Thread(target=self.server.serve_forever, args=(0.1,), daemon=True).start()

    def stop(self):
        self.server.shutdown()
        self.server.server_close()


class Receiver(WebServer):
    """`attempts` has the ID of each verified post, and `messages` the bodies of those that it has accepted."""

    def __init__(self, host="127.0.0.1"):
        self.attempts = []
        self.messages = []
        super().__init__(host)
        self.status = 204
        self.url = f"http://{host}:{self.port}/hush-hush"

    def answer(self, headers, body):
        try:
            message = Webhook(SECRET).verify(body, headers)
        except WebhookVerificationError:
            return 401
        self.attempts.append(headers["webhook-id"])
        if self.status == 204:
            self.messages.append(message)
        return self.status

    def about(self, subject):
        return [one["event"] for message in self.messages for one in message["data"]["events"] if one["subject"] == subject]

    def wait_about(self, subject, events):
        wait_until(lambda: self.about(subject) == events, MESSAGE_TIME * SLOW, lambda: self.messages)

    def stays_quiet(self, seconds=MESSAGE_TIME):
        count = len(self.messages)
        time.sleep(seconds)
        assert self.messages[count:] == []


def call(node, method, path, body=None):
    answer = node.ask(command="api", method=method, target=f"/api/v1/{path}", body=body)
    assert answer["status"] in (200, 201), answer
    return answer["body"]


def events(node, subject=""):
    """The oldest first."""
    return call(node, "GET", f"events?limit=1000&subject={subject}")["items"][::-1]


def wait_event(node, subject, kind, cause=None, timeout=DEADLINE):
    def find():
        return [one for one in events(node, subject) if one["event"] == kind and cause in (None, one["cause"])]

    return wait_until(find, timeout, lambda: (kind, cause, events(node, subject)), 0.2, 1)[-1]


def problems(node, kind):
    return [one for one in node.status("problems")["problems"] if one["problem"] == kind]


class Gateway(Team):
    def __init__(self, folder):
        super().__init__(folder)
        self.service = WebServer()
        self.receiver = Receiver()
        self.agents = []

    def grow(self, count, *flags):
        for _ in range(count):
            self.add("--cluster.gossip.bind-addr", f"127.0.0.1:{free_port()}", *flags)
        if len(self.nodes) > 1:
            succeeds("server", "records-key", *self.nodes[0].control)
        call(self.nodes[0], "PUT", "tenants/acme", {"domains": ["acme.localhost"], "public": True})
        return self.nodes

    def apply(self, **settings):
        file = self.folder / "events.yaml"
        file.write_text(json.dumps({"events": settings or None}))
        return piko("server", "apply", file, *self.nodes[0].control)

    def set_webhook(self, **more):
        done = self.apply(url=self.receiver.url, secret=SECRET, **more)
        assert done.returncode == 0, done.stderr

    def program(self, *words):
        self.agents.append(Program([BIN / "piko", *words], name="agent"))
        return self.agents[-1]

    def connect(self, node, endpoint="web", tenant="acme", **token):
        made = call(node, "POST", f"tenants/{tenant}/tokens", {"sub": "berlin", **token})["token"]
        return node.agent(self.program, made, "http", endpoint, self.service.port, "--connect.tenant-id", tenant)

    def visit(self, count, endpoint="web"):
        """The statuses of so many requests, spread over the nodes."""
        with ThreadPoolExecutor(count) as pool:
            return set(pool.map(lambda number: self.nodes[number % len(self.nodes)].get(f"{endpoint}.acme").status, range(count)))

    def upgrade(self):
        for node in self.nodes:
            succeeds("server", "upgrade", "--binary", BIN / "piko", *node.control)

    def restart_in_turn(self):
        for node in self.nodes:
            node.stop()
            node.start()
            self.settle()

    def close(self):
        for agent in self.agents:
            agent.kill()
        self.service.stop()
        self.receiver.stop()
        self.stop()


@pytest.fixture
def gateway(tmp_path_factory):
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("events"))) as one:
        yield one


def have_a_bad_day(gateway):
    """The service is slow, the link goes silent (7 requests fail), the service stops (5 fail), and the token expires."""
    first, _, last = gateway.grow(3)
    agent = gateway.connect(last)

    def visit_until(kind, cause):
        def has_happened():
            gateway.visit(6)
            return (kind, cause) in [(one["event"], one["cause"]) for one in events(first, "acme/web")]

        wait_until(has_happened, 90 * SLOW, lambda: events(first), 1, 1)

    wait_until(lambda: gateway.visit(3) == {200}, DEADLINE)
    # The usual speed comes from earlier rounds.
    for _ in range(6):
        gateway.visit(1)
        time.sleep(2)
    gateway.service.delay = 4
    visit_until("slow", "slow")
    gateway.service.delay = 0
    visit_until("recovered", "slow")

    agent.send_signal(signal.SIGSTOP)
    wait_event(first, "acme/web", "offline", "link_silent", 120 * SLOW)
    assert gateway.visit(7) == {502}
    agent.send_signal(signal.SIGCONT)
    wait_event(first, "acme/web", "online", "link_silent")

    gateway.service.stop()
    assert gateway.visit(5) == {502}
    wait_event(first, "acme/web", "failing", "service_unreachable")
    gateway.service.start()
    visit_until("recovered", "service_unreachable")

    gateway.connect(last, expires_in=int(10 * SLOW))
    agent.stop()
    wait_event(first, "acme/web", "offline", "token_expired", 2 * DEADLINE)

    gateway.upgrade()
    gateway.stop()
    for node in gateway.nodes:
        node.start()
    gateway.settle()
