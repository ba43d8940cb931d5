"""A node with the chart's settings and a wrong key says so, and is not ready."""

import json

import pytest

from peer.http1 import request, wait_until
from programs import BIN, Program, address_of
from support.domain import DEADLINE, own_certificate, succeeds
from support.ports import free_port

RIGHT, WRONG = "r" * 40, "w" * 40


@pytest.fixture
def pod(tmp_path):
    """Starts the pod a or b. Each knows the other's address, as from the headless Service."""
    gossip = {name: f"127.0.0.1:{free_port()}" for name in "ab"}
    started = []

    def start(name, cluster_key=RIGHT, records_key=RIGHT):
        (tmp_path / f"{name}.key").write_text(records_key)
        patience = "10ms" if name == "a" else "5m"
        node = Program([
            BIN / "piko", "server", "--domain", "localhost", *own_certificate(), "--proxy.bind-addr", f"127.0.0.1:{free_port()}",
            "--admin.bind-addr", "127.0.0.1:0", "--server.workers", 1, "--server.state-dir", tmp_path / name,
            "--server.control-socket", tmp_path / f"{name}.s", "--cluster.node-id", name, "--cluster.gossip.bind-addr", gossip[name],
            "--cluster.join", ",".join(gossip.values()), "--cluster.join-timeout", "5m", "--cluster.ready-timeout", patience,
            "--cluster.gossip.secret-keys", cluster_key], environment={"PIKO_RECORDS_KEY_FILE": str(tmp_path / f"{name}.key")})
        started.append(node)
        node.admin = address_of(node.wait_log("server ready")["admin_addr"])
        return node
    yield start
    for node in started:
        node.kill()


def get(node, target):
    return request(node.admin, target=target, host="localhost", timeout=DEADLINE)


def wait_ready(node):
    wait_until(lambda: get(node, "/ready").status == 200, 2 * DEADLINE, node.tail)


def test_a_wrong_cluster_key(pod):
    first, second = pod("a"), pod("b", cluster_key=WRONG)
    second.wait_log("cluster key differs", level="error")
    assert get(second, "/ready").status == 503
    wait_ready(first)


def test_a_wrong_records_key_holds_back_only_a_new_pod(pod, tmp_path):
    wait_ready(pod("a"))
    succeeds("users", "invite", "ada", "--server.control-socket", tmp_path / "a.s")
    second = pod("b", records_key=WRONG)
    wait_until(lambda: b"other keys" in get(second, "/status/problems").body, DEADLINE, second.tail)
    assert get(second, "/ready").status == 503

    (tmp_path / "b.key").write_text(RIGHT)
    wait_ready(second)
    assert json.loads(get(second, "/status/records").body)["records"] > 0

    # The first step of a rolling change of the key.
    second.stop()
    wait_ready(pod("b", records_key=WRONG))
