"""History, status and messages agree with what a visitor saw, who asked every second. These tests mostly wait, so run them side by side."""
# ruff: noqa: F811

import calendar
import contextlib
import http.client
import json
import ssl
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW, Program
from support.events import MESSAGE_TIME, SECRET, Receiver, WebServer
from support.joined import DEADLINE, DOMAIN
from support.machines import network  # noqa: F401

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600 * SLOW)]

# The router also has the agents, the service, the webhook's receiver and the visitor.
ROUTER = "10.9.0.1"
# In seconds: how far an event's time may be off, and how long it takes to notice a silent link.
BLUR = 3 + SLOW
SILENCE = 45
# Failures are judged in rounds, from reports that are up to a round old.
ROUNDS = 15


def seconds(text):
    return calendar.timegm(time.strptime(text, "%Y-%m-%dT%H:%M:%SZ"))


class Visitor:
    """Like a browser, it tries the domain's other addresses if one does not answer. `seen` has (time, whether it was served)."""

    def __init__(self, network, endpoint):
        self.router = network.router
        self.addresses = [machine.address for machine in network.machines]
        self.host = f"{endpoint}.acme.{DOMAIN}"
        self.tls = ssl.create_default_context(cafile=network.folder / "cert")
        self.tls.check_hostname = False
        self.seen = []
        self.done = threading.Event()
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def run(self):
        with self.router.inside(), ThreadPoolExecutor(32) as pool:
            while not self.done.wait(1):
                pool.submit(self.visit)

    def visit(self):
        start = time.time()
        for address in self.addresses:
            client = http.client.HTTPSConnection(address, timeout=3, context=self.tls)
            with contextlib.closing(client), contextlib.suppress(OSError, http.client.HTTPException):
                client.request("GET", "/", headers={"Host": self.host})
                if client.getresponse().status != 200:
                    break
                self.addresses = [address, *(other for other in self.addresses if other != address)]
                self.seen.append((time.time(), True))
                return
        self.seen.append((start, False))

    def was_served(self, start, end):
        return any(is_served and start <= moment <= end for moment, is_served in self.seen)

    def stop(self):
        self.done.set()
        self.thread.join()


class Scene:
    def __init__(self, network, stack, count):
        self.network, self.stack, self.visitors = network, stack, {}
        network.router.run("sh", "-ec", f"ip link set lo up; ip addr add {ROUTER}/32 dev lo")
        with network.router.inside():
            self.service, self.receiver = WebServer(), Receiver(ROUTER)
        stack.callback(self.service.stop)
        stack.callback(self.receiver.stop)
        self.nodes = []
        self.add_node(*network.first_words)
        settings = network.folder / "events.yaml"
        settings.write_text(json.dumps({"events": {"url": self.receiver.url, "secret": SECRET}}))
        self.piko("server", "apply", settings)
        self.piko("tenants", "put", "acme", "--domain", f"acme.{DOMAIN}", "--public")
        self.token = self.piko("tenants", "token", "acme").strip()
        for _ in range(count - 1):
            self.add_node(*self.nodes[0].invite())
        self.settle()

    def add_node(self, *words):
        number = len(self.nodes)
        node = self.network.machine(f"10.{number + 1}.0")
        node.flags += ["--server.workers", 2, "--grace-period", "1s", "--cluster.node-id", f"node{number}"]
        node.start(*words)
        self.nodes.append(node)

    def settle(self):
        for node in self.nodes:
            node.sees(*(other.address for other in self.nodes))

    def piko(self, *words):
        """Runs at the last node, which survives every test."""
        done = self.nodes[-1].piko(*words, *self.nodes[-1].control)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def serve(self, endpoint, nodes, *flags):
        words = ["agent", "http", endpoint, self.service.port, "--connect.tenant-id", "acme", "--connect.token", self.token]
        words += ["--connect.urls", ",".join(f"https://{node.address}" for node in nodes), "--connect.tls.server-name", DOMAIN]
        words += ["--connect.tls.root-cas", self.network.folder / "cert", "--io-backend", "epoll", *flags]
        agent = Program(self.network.router.command(BIN / "piko", *words), name=endpoint)
        self.stack.callback(agent.kill)
        agent.wait_log("^connected")
        self.wait_state(endpoint, "online")
        if endpoint not in self.visitors:
            self.visitors[endpoint] = Visitor(self.network, endpoint)
            self.stack.callback(self.visitors[endpoint].stop)
        self.wait_served(endpoint)
        return agent

    def cut(self, node, action="-I"):
        for rule in "FORWARD -s", "FORWARD -d", "INPUT -s", "OUTPUT -d":
            self.network.firewall(f"{action} {rule} {node.address} -j DROP")

    def mend(self, node):
        self.cut(node, "-D")
        self.settle()

    def read(self, target):
        """A busy node may refuse a report."""

        def attempt():
            with contextlib.suppress(TimeoutError):
                answer = self.nodes[-1].get(target)
                return answer.status == 200 and json.loads(answer.body)

        return wait_until(attempt, DEADLINE, target, 1)

    def history(self, endpoint):
        return self.read(f"/api/v1/events?subject=acme/{endpoint}")

    def status(self, endpoint):
        """Its state, if that is a critical problem."""
        verdicts = self.read("/status/cluster/health")["verdicts"]
        return next((one["state"] for one in verdicts if one["endpoint"] == f"acme/{endpoint}" and one["severity"] == "critical"), None)

    def wait_state(self, endpoint, state):
        def holds():
            return state_at(self.history(endpoint), time.time()) == state

        wait_until(holds, MESSAGE_TIME * SLOW, lambda: self.history(endpoint), 0.5, 2)

    def wait_served(self, endpoint):
        start = time.time()
        wait_until(lambda: self.visitors[endpoint].was_served(start, time.time()), SILENCE + DEADLINE, "a response", 0.2)

    def agrees(self, endpoint, messages, notice=BLUR, blur=BLUR):
        visitor, history = self.visitors[endpoint], self.history(endpoint)
        visitor.stop()
        first = min(moment for moment, is_served in visitor.seen if is_served)
        for moment, is_served in visitor.seen:
            states = {state_at(history, moment + offset) for offset in range(-int(blur), int(blur) + 1)}
            if is_served:
                assert states - {"offline", "failing"}, (f"served at {time.ctime(moment)}", history)
            elif moment > first and not visitor.was_served(moment - notice, moment + blur):
                assert states != {"online"}, (f"not served at {time.ctime(moment)}", history)
        assert self.receiver.about(f"acme/{endpoint}") == messages


def state_at(history, moment):
    state = None
    for event in reversed(history["items"]):
        if seconds(event["time"]) <= moment and event["event"] in ("online", "offline", "failing", "recovered"):
            state = event["event"].replace("recovered", "online")
    is_unwatched = any(seconds(gap["start"]) <= moment <= seconds(gap["end"]) for gap in history["unwatched"])
    return "unwatched" if is_unwatched and state == "online" else state


@pytest.fixture
def scene(network, count):
    with contextlib.ExitStack() as stack:
        yield Scene(network, stack, count)


@pytest.mark.parametrize("count", [2, 3])
def test_a_failover(scene):
    first, *others = scene.nodes
    for node in others:
        scene.network.firewall(f"-A OUTPUT -d {node.address} -p tcp --dport 443 -j REJECT --reject-with tcp-reset")
    scene.serve("web", scene.nodes)
    scene.network.firewall("-F OUTPUT")
    first.server.kill()
    scene.receiver.wait_about("node0", ["problem"])
    scene.wait_served("web")
    assert scene.status("web") is None
    scene.agrees("web", [], SILENCE)


@pytest.mark.parametrize("count, victim", [(1, 0), (2, 0), (3, 0), (3, 1)])
def test_a_node_loses_its_network_and_returns(scene, count, victim):
    lost = scene.nodes[victim]
    scene.serve("only", [lost])
    spared = {"stays": [scene.nodes[-1]], "both": [lost, scene.nodes[-1]]} if count > 1 else {}
    for endpoint, nodes in spared.items():
        scene.serve(endpoint, nodes, "--connect.redundancy", len(nodes))
    scene.cut(lost)
    # Long enough for a wrong message to become due.
    time.sleep(MESSAGE_TIME)
    scene.wait_state("only", "offline")
    if spared:
        assert [scene.status(name) for name in ("only", *spared)] == ["offline", None, None]
    scene.mend(lost)
    scene.receiver.wait_about("acme/only", ["offline", "online"])
    time.sleep(30)
    scene.agrees("only", ["offline", "online"], SILENCE, ROUNDS)
    for endpoint in spared:
        scene.agrees(endpoint, [], SILENCE)
        assert "offline" not in [one["event"] for one in scene.history(endpoint)["items"]]


@pytest.mark.parametrize("count", [2, 3])
def test_all_nodes_but_one_die(scene):
    *others, survivor = scene.nodes
    scene.serve("lost", others)
    agent = scene.serve("stays", [survivor])
    for node in others:
        node.server.kill()
    scene.receiver.wait_about("acme/lost", ["offline"])
    assert "unreachable from node" in scene.history("lost")["current"][0]["detail"]
    assert (scene.status("lost"), scene.status("stays")) == ("offline", None)
    agent.kill()
    scene.receiver.wait_about("acme/stays", ["offline"])
    scene.agrees("lost", ["offline"], SILENCE)
    scene.agrees("stays", ["offline"])


@pytest.mark.parametrize("count, end", [(1, "stop"), (1, "kill"), (2, "stop"), (3, "kill")])
def test_a_reboot(scene, end):
    scene.serve("web", scene.nodes)
    for node in scene.nodes:
        getattr(node.server, end)()
    time.sleep(25)
    scene.nodes[0].start(*scene.network.first_words)
    for node in scene.nodes[1:]:
        node.start()
    scene.settle()
    scene.wait_served("web")
    scene.wait_state("web", "online")
    table = scene.piko("events", "acme", "--output", "table")
    assert "unwatched" in table and "the history starts here" in table
    assert "unwatched" not in scene.piko("events", "acme", "--output", "json")
    # The agent takes a while to try again.
    scene.agrees("web", [], blur=20)


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_flapping_agent(scene):
    for _ in range(4):
        scene.serve("web", scene.nodes[-1:]).kill()
        time.sleep(25)
        assert scene.status("web") == "offline"
    scene.serve("web", scene.nodes[-1:])
    assert scene.receiver.about("acme/web") == ["offline"]
    scene.receiver.wait_about("acme/web", ["offline", "online"])
    scene.agrees("web", ["offline", "online"])


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_dead_service_behind_two_agents(scene):
    for endpoint in "web", "quiet":
        for node in scene.nodes[0], scene.nodes[-1]:
            scene.serve(endpoint, [node], "--health.path", "/", "--health.interval", "2s")
    scene.visitors["quiet"].stop()
    scene.service.stop()
    for endpoint in "web", "quiet":
        scene.receiver.wait_about(f"acme/{endpoint}", ["failing"])
        assert scene.status(endpoint) == "failing"
    with scene.network.router.inside():
        scene.service.start()
    for endpoint in "web", "quiet":
        scene.receiver.wait_about(f"acme/{endpoint}", ["failing", "recovered"])
    assert scene.status("quiet") is None
    scene.agrees("web", ["failing", "recovered"], blur=ROUNDS)
