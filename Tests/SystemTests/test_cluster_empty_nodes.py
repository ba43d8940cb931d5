"""A node that starts without its cluster's records is not ready, admits no visitor, and says what to do."""

import re
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import pytest

from peer.http1 import request, wait_until
from programs import address_of
from support.domain import DEADLINE, piko, succeeds
from support.joined import free_gossip_port
from support.users import Member

RIGHT = "r" * 40
KEYS = {"missing": None, "wrong": "w" * 40, "right": RIGHT}
# A node with records waits 5 s for cluster.join.
BEYOND_THE_USUAL_WAIT = 6


class Machines:
    """Nodes with a domain, which a tool starts from the same flags."""

    def __init__(self, folder):
        self.folder = folder
        self.gossip = {name: f"127.0.0.1:{free_gossip_port()}" for name in "abc"}
        self.nodes = []

    def start(self, name, key, *flags, join="abc"):
        state = self.folder / name / "state"
        state.mkdir(0o700, parents=True)
        if key:
            (state / "records.key").write_text(key)
        config = self.folder / f"{name}.yaml"
        self.list_peers(name, join)
        shared = ["--cluster.gossip.secret-keys", "a key for the nodes of the test 0123456789", "--cluster.join-timeout", "5m"]
        own = ["--config.path", config, "--cluster.node-id", name, "--cluster.gossip.bind-addr", self.gossip[name]]
        self.nodes.append(Member(self.folder / name, "--server.workers", 1, *shared, *own, *flags))
        return self.nodes[-1]

    def list_peers(self, name, join):
        (self.folder / f"{name}.yaml").write_text(f"cluster.join: {[self.gossip[peer] for peer in join]}")

    def found(self):
        """The node a, with a rule. Its cluster.join lists only itself."""
        node = self.start("a", RIGHT, join="a")
        wait_ready(node)
        succeeds("rules", "add", "private", "--require-token", *node.control)
        return node


@pytest.fixture
def machines(tmp_path_factory):
    made = Machines(tmp_path_factory.mktemp("empty"))
    yield made
    for node in made.nodes:
        node.server.kill()


@pytest.fixture
def visit():
    """Sends a visitor without a token to the private endpoint. The request waits until the node admits it."""
    pool = ThreadPoolExecutor()
    yield lambda node: pool.submit(request, node.address, host=f"private.localhost:{node.port}", timeout=6 * DEADLINE)
    pool.shutdown(wait=False)


def is_ready(node):
    return request(address_of(node.ready["admin_addr"]), target="/ready", host="localhost", timeout=DEADLINE).status == 200


def wait_ready(node):
    wait_until(lambda: is_ready(node), 2 * DEADLINE, node.server.tail, 0.1)


def advice(node, pattern):
    """Waits until the node says this, and checks that it serves nobody meanwhile."""
    found = wait_until(lambda: re.search(f"serves nobody; {pattern}", str(node.status("problems"))), DEADLINE, node.server.tail, 0.1)
    backup = node.state.parent / "piko.backup"
    assert piko("server", "backup", backup, *node.control).returncode == 1 and not backup.exists()
    assert not is_ready(node)
    return found


def wanted_key_file(node):
    return Path(advice(node, r"copy the records key of a running node to (\S+),")[1])


@pytest.mark.parametrize("key", KEYS)
@pytest.mark.parametrize("peers", ["answer", "are dead", "are empty"])
def test_an_empty_node_serves_only_with_its_clusters_records(machines, visit, peers, key):
    if peers == "are empty":
        other = machines.start("a", None if key == "missing" else RIGHT)
    else:
        other = machines.found()
    if peers == "are dead":
        other.stop()
    node = machines.start("b", KEYS[key])
    visitor = visit(node)

    if peers == "are dead":
        wait([visitor], BEYOND_THE_USUAL_WAIT if key == "right" else 0)
        advice(node, "start a node in cluster.join")
        assert not visitor.done()
        other.start()
    if key == "wrong" or (key == "missing" and peers != "are empty"):
        file = wanted_key_file(node)
        assert not visitor.done()
        file.write_text(RIGHT)

    wait_ready(node)
    wait_ready(other)
    # A new cluster has no rule, and the endpoint has no agent.
    assert visitor.result().status == (502 if peers == "are empty" else 401)


def test_rebuilt_nodes_wait_together_even_while_their_cluster_restarts(machines, visit):
    first = machines.found()
    rebuilt = [machines.start(name, None) for name in "bc"]
    visitors = [visit(node) for node in rebuilt]
    files = [wanted_key_file(node) for node in rebuilt]
    assert "serves nobody" in piko("server", "upgrade", *rebuilt[0].control).stderr
    first.stop()
    assert not wait(visitors, 3).done and not any(map(is_ready, rebuilt))
    first.start()
    for file in files:
        file.write_text(RIGHT)
    assert [visitor.result().status for visitor in visitors] == [401, 401]


def test_an_unusable_key_counts_as_a_wrong_one(machines, visit):
    machines.found()
    node = machines.start("b", "cut short")
    visitor = visit(node)
    wanted_key_file(node).write_text(RIGHT)
    assert visitor.result().status == 401


def test_a_waiting_node_can_begin_a_new_cluster(machines):
    node = machines.start("a", RIGHT)
    advice(node, ".*list only this node")
    machines.list_peers("a", "a")
    succeeds("server", "reload", *node.control)
    wait_ready(node)


def test_a_peer_with_other_keys_closes_no_serving_node(machines):
    node = machines.start("a", None, join="a")
    wait_ready(node)
    machines.start("b", RIGHT)
    wait_until(lambda: "other keys" in str(node.status("problems")), DEADLINE, node.server.tail, 0.1)
    assert is_ready(node)
    succeeds("server", "upgrade", *node.control)
    wait_until(lambda: node.status("records")["state"] != "catching_up", DEADLINE, node.server.tail, 0.1)
    assert is_ready(node) and node.get("private").status == 502


def test_records_or_an_explicit_timeout_let_a_node_serve_alone(machines):
    machines.found().stop()
    machines.list_peers("a", "ac")
    with_records = machines.nodes[0]
    with_records.start()
    impatient = machines.start("b", RIGHT, "--cluster.ready-timeout", "100ms", join="bc")
    wait_ready(impatient)
    wait_ready(with_records)
    assert with_records.get("private").status == 401


def test_an_empty_node_without_a_domain_serves_alone(clusters, tmp_path):
    flags = ["--server.state-dir", tmp_path, "--cluster.gossip.secret-keys", RIGHT, "--cluster.join-timeout", "5m"]
    node = clusters.node(join=[f"127.0.0.1:{free_gossip_port()}"], arguments=flags, wait=False)
    node.wait_ready()
    wait_until(lambda: request(node.admin, target="/ready", host="localhost").status == 200, DEADLINE, node.tail, 0.1)
