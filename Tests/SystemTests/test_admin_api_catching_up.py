"""The API of a node that has restarted, and doesn't know yet what it has missed."""
# ruff: noqa: F811

import re
import signal
from concurrent.futures import ThreadPoolExecutor

from peer.http1 import wait_until
from support.api import Api, admin_of, admin_port, new_key
from support.domain import DEADLINE, succeeds
from support.users import team  # noqa: F401


def test_a_returning_node_accepts_no_key_until_it_has_caught_up(team):
    one, two = team.add(), team.add("--cluster.ready-timeout", "10m")
    revoked, kept = admin_of(one).credential, new_key(one.control[1], "kept")

    def status(key):
        return Api(admin_port(two), key).send("GET", "tenants").status

    def was_put_off():
        return re.search(rb'piko_api_requests_total{result="busy"} [1-9]', Api(admin_port(two)).send("GET", "/metrics").body)

    assert (status(revoked), status(kept)) == (200, 200)
    two.stop()
    wait_until(lambda: sum(node["status"] == "active" for node in one.status("cluster/nodes")) == 1, DEADLINE, "the node's leaving")
    succeeds("server", "admin-key", "--revoke", "test", *one.control)
    one.server.send_signal(signal.SIGSTOP)
    with ThreadPoolExecutor() as pool:
        try:
            two.start()
            early = pool.submit(status, revoked)
            wait_until(lambda: early.done() or was_put_off(), DEADLINE, two.server.tail, 0.05)
        finally:
            one.server.send_signal(signal.SIGCONT)
        # The worker repeats the call until the node has caught up, or for ten seconds.
        assert early.result() in (401, 503)
    wait_until(lambda: status(kept) == 200, DEADLINE, two.server.tail)
    assert status(revoked) == 401


def test_a_node_that_cannot_catch_up_answers_503(team):
    one, two = team.add(), team.add("--cluster.ready-timeout", "10m")
    key = admin_of(one).credential
    two.stop()
    one.server.send_signal(signal.SIGSTOP)
    try:
        two.start()
        answer = Api(admin_port(two), key).send("GET", "tenants")
    finally:
        one.server.send_signal(signal.SIGCONT)
    assert answer.status == 503 and b"catching up" in answer.body, answer.body
