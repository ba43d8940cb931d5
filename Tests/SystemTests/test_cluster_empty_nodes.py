"""A node that lacks its cluster's records is not ready, admits no visitor, and says what to do. No peer closes any other node."""
# ruff: noqa: F811

import json
import socket
import subprocess
import time

import pytest

from peer.http1 import request
from programs import BIN, SLOW, address_of
from support.by_hand import DENIED, NO_AGENT, RIGHT, WRONG, machines  # noqa: F401
from support.domain import DEADLINE
from support.releases import PREVIOUS, built

KEYS = {"missing": None, "wrong": WRONG, "right": RIGHT}
# A node with records waits 5 s for cluster.join.
BEYOND_THE_USUAL_WAIT = 6
NEEDS_KEY = "serves nobody; copy the records key of a running node to "
TEMPORARY = {"PIKO_STATE_IS_TEMPORARY": "1"}


def serves_nobody(node, advice):
    """Waits until the node gives this advice, and returns all of it."""
    text = node.wait_problem(advice)
    backup = node.state.parent / "piko.backup"
    assert node.run("server", "backup", backup).returncode == 1 and not backup.exists()
    assert not node.is_ready
    return text


def needs_key(node):
    text = serves_nobody(node, NEEDS_KEY)
    assert f"{node.state}/records.key," in text
    return text


def awaits(node, silent):
    """Waits until the node names this entry of cluster.join."""
    serves_nobody(node, f"{silent} in cluster.join has not answered")
    assert not node.is_listening


def keeps_waiting(*nodes):
    deadline = time.monotonic() + BEYOND_THE_USUAL_WAIT
    while time.monotonic() < deadline:
        assert not any(node.is_ready or node.is_listening for node in nodes)
        time.sleep(0.2)


def has_met(node, other):
    """Waits until the node's pull has failed for some seconds, and it has the other's announcement."""
    node.wait(lambda: "//holds" in node.ask_admin(f"/status/gossip/nodes/{other.name}").body.decode())
    node.wait_problem("it has other keys")


def wait_gone(node, other):
    node.wait(lambda: {row["id"]: row["status"] for row in node.status("cluster/nodes")}.get(other.name) not in ("active", "draining"))


def keeps_serving(node):
    node.wait_ready()
    assert node.visit("public") == NO_AGENT and not node.server.logged("this node serves no visitor")


@pytest.mark.parametrize("key", KEYS)
@pytest.mark.parametrize("peer", ["answers", "is dead"])
def test_an_empty_node_serves_only_with_its_clusters_records(machines, peer, key):
    first = machines.found()
    if peer == "is dead":
        first.server.kill()
    node = machines["b"].start(KEYS[key], join="ab")
    if peer == "is dead":
        awaits(node, first.gossip)
        first.start(RIGHT, join="a")
    if key != "right":
        assert "to that node" not in needs_key(node)
        assert not node.is_listening
        node.give_key(RIGHT)
    node.wait_guarded()


@pytest.mark.parametrize("has_domain", [True, False], ids=["domain", "no domain"])
def test_rebuilt_nodes_that_meet_only_each_other_wait_for_the_third(machines, has_domain):
    machines.has_domain = has_domain
    first = machines.found()
    first.server.kill()
    rebuilt = [machines[name].launch(RIGHT) for name in "bc"]
    for node in rebuilt:
        awaits(node.wait_started(), first.gossip)
        node.wait(lambda node=node: node.status("records")["peers"])
    keeps_waiting(*rebuilt)
    first.start(RIGHT)
    for node in rebuilt:
        node.wait_guarded()


def test_a_revocation_is_no_copy_of_the_clusters_records(machines):
    node = machines["b"].start(RIGHT, join="b").wait_ready()
    assert node.call_api("POST", "revocations", {"jti": "stolen", "tenant": "*"}) in (200, 201)
    assert node.server.stop() == 0
    awaits(node.start(RIGHT, join="ab"), machines["a"].gossip)


def test_the_wait_outlasts_the_join_timeout_and_a_name_without_an_address(machines):
    flags = ["--cluster.join", "no-such-host..invalid:1", "--cluster.join-timeout", "1s", "--cluster.abort-if-join-fails=false"]
    node = machines["a"].start(RIGHT, *flags, join="a")
    awaits(node, "no-such-host..invalid:1 (no address)")
    keeps_waiting(node)


def test_a_staggered_first_install(machines):
    a, b, c = machines
    awaits(a.start(RIGHT), b.gossip)
    awaits(b.start(RIGHT), c.gossip)
    awaits(a, c.gossip)
    c.start(RIGHT)
    for node in machines:
        assert node.wait_ready().visit("public") == NO_AGENT


def test_one_member_is_enough_for_a_new_node(machines):
    machines["a"].start(RIGHT, join="a").wait_ready()
    assert machines["b"].start(RIGHT, join="abc").wait_ready().visit("public") == NO_AGENT


def test_a_node_answers_at_an_address_that_it_does_not_advertise(machines):
    pair = [machines["a"], machines["b"]]
    for node in pair:
        node.launch(RIGHT, "--cluster.gossip.advertise-addr", node.gossip.replace("127.0.0.1", "localhost"), join="ab")
    for node in pair:
        assert node.wait_started().wait_ready().visit("public") == NO_AGENT


def test_a_new_node_with_a_rule_closes_no_server_with_users(machines):
    server = machines["a"].start(RIGHT, join="a").wait_ready()
    server.succeeds("users", "invite", "ada")
    new = machines["b"].start(WRONG, join="b").wait_ready()
    new.add_rule()
    new.list_peers("ab")
    new.succeeds("server", "reload")
    has_met(server, new)
    keeps_serving(server)


@pytest.mark.parametrize("change", ["users invite ada", "rules add other --allow-ip 192.0.2.1"])
def test_a_rebuilt_node_closes_despite_a_change_before_it_met_its_cluster(machines, change):
    node, peer = machines.pair()
    node.add_rule()
    peer.server.kill()
    node.lose_disk()
    node.start(WRONG, join="a").wait_ready().succeeds(*change.split())
    peer.start(RIGHT, join="ab")
    needs_key(node)
    node.wait(lambda: node.visit("private") == DENIED)
    peer.wait_guarded()
    node.give_key(RIGHT)
    node.wait_guarded()


@pytest.mark.parametrize("has_domain", [True, False], ids=["domain", "no domain"])
def test_a_rebuilt_node_closes_when_its_peer_appears_late(machines, has_domain):
    machines.has_domain = has_domain
    node, peer = machines.pair()
    node.add_rule()
    peer.server.kill()
    node.lose_disk()
    node.start(None, join="a").wait_ready()
    assert node.visit("private") == NO_AGENT

    peer.start(RIGHT, join="ab")
    assert "the records of node b" in needs_key(node)
    node.wait(lambda: node.visit("public") == DENIED)
    assert node.visit("private") == DENIED
    assert "serves nobody" in node.run("server", "upgrade").stderr
    assert "serves nobody" in node.server.wait_log("this node serves no visitor", level="warn")["err"]
    peer.wait_guarded()

    # It stays closed without the peer, and leaves no mark that would outlast it.
    assert peer.server.stop() == 0
    wait_gone(node, peer)
    assert not node.is_ready and node.visit("private") == DENIED
    assert not (node.state / "records.guarded").exists()

    # Its own record of a member does not open it after a restart.
    peer.start(RIGHT, join="ab")
    node.server.kill()
    needs_key(node.start(None, join="ab"))
    node.give_key(RIGHT)
    node.wait_guarded()


def test_a_closed_node_sends_agents_away_and_opens_with_the_shared_settings(machines, program, service, tmp_path):
    machines.has_domain = False
    peer = machines["b"].start(RIGHT, join="b").wait_ready()
    (tmp_path / "shared.yaml").write_text("proxy.access.deny: [127.0.0.9]")
    peer.succeeds("server", "apply", tmp_path / "shared.yaml")
    node = machines["a"].start(WRONG, join="a").wait_ready()
    url = f"http://{node.ready['upstream_addr']}"
    program("agent", "http", "web", service().port, "--connect.url", url, "--grace-period", "1s").expected_errors.append("")
    node.wait(lambda: node.visit("web") == 200)

    peer.list_peers("ab")
    peer.succeeds("server", "reload")
    needs_key(node)
    node.wait(lambda: node.visit("web") == DENIED)
    upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", "A" * 22 + "==")]
    node.wait(lambda: request(address_of(node.ready["upstream_addr"]), "GET", "/piko/v1/upstream/new", upgrade, host="a").status == 503)
    checks = json.loads(node.run("server", "diagnose", "--output", "json").stdout)["checks"]
    assert [check["result"] for check in checks if NEEDS_KEY in check.get("hint", "")] == ["fail"]

    def admits(source):
        with socket.create_connection(("127.0.0.1", node.port), DEADLINE, (source, 0)) as client:
            try:
                client.sendall(b"GET / HTTP/1.1\r\nHost: public.localhost\r\n\r\n")
                return client.recv(12).endswith(b"502")
            except ConnectionError:
                return False

    node.give_key(RIGHT)
    deadline = time.monotonic() + 2 * DEADLINE
    while not admits("127.0.0.1"):
        assert not admits("127.0.0.9") and time.monotonic() < deadline
        time.sleep(0.01)
    assert not admits("127.0.0.9")
    node.wait(lambda: node.visit("web") == 200)
    assert "serves no visitor" not in node.run("server", "diagnose").stdout


def test_a_visitor_fails_over_from_a_waiting_node(machines):
    healthy = machines.found()
    waiting = machines["b"].start(None)
    needs_key(waiting)
    began = time.monotonic()
    with pytest.raises(ConnectionRefusedError):
        waiting.visit("public")
    assert time.monotonic() - began < SLOW
    assert healthy.visit("public") == NO_AGENT


def test_a_waiting_node_keeps_a_port_that_the_kernel_chose(machines):
    machines.has_domain = False
    machines.found()
    node = machines["b"].start(WRONG)
    needs_key(node)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address_of(node.ready["upstream_addr"]))
    node.give_key(RIGHT)
    node.wait_guarded()
    socket.create_connection(address_of(node.ready["upstream_addr"])).close()


def test_the_socket_of_a_service_manager_keeps_listening(machines):
    machines.found()
    node = machines["b"]
    with socket.create_server(("127.0.0.1", node.port)) as port:
        wrapper = ["/bin/bash", "-c", f'LISTEN_PID=$$ LISTEN_FDS=1 LISTEN_FDNAMES=proxy exec "$@" 3<&{port.fileno()}', "bash"]
        options = {"wrapper": wrapper, "inherits": [port.fileno()]}
        needs_key(node.start(None, **options))
        assert node.is_listening and port.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
        assert node.server.stop() == 0 and node.is_listening

        needs_key(node.start(None, **options))
        node.server.kill()
        node.start(RIGHT, **options).wait_guarded()


def test_rebuilt_nodes_wait_together_even_while_their_cluster_restarts(machines):
    first = machines.found()
    rebuilt = [machines[name].launch(None) for name in "bc"]
    for node in rebuilt:
        needs_key(node.wait_started())
    assert first.server.stop() == 0
    for node in rebuilt:
        wait_gone(node, first)
        assert not node.is_ready and not node.is_listening
    first.start(RIGHT, join="abc")
    for node in rebuilt:
        node.give_key(RIGHT)
    for node in rebuilt:
        node.wait_guarded()


def test_a_closed_node_answers_no_pull(machines):
    machines.found()
    needs_key(machines["b"].start(None))
    machines["c"].start(None).wait_problem("it lacks the cluster's records itself")


def test_an_unusable_key_counts_as_a_wrong_one(machines):
    machines.found()
    node = machines["b"].start("cut short")
    needs_key(node)
    node.give_key(RIGHT)
    node.wait_guarded()


def test_a_waiting_node_can_begin_a_new_cluster(machines):
    node = machines["a"].start(RIGHT)
    serves_nobody(node, "list only running nodes")
    node.list_peers("a")
    node.succeeds("server", "reload")
    node.wait_ready()


@pytest.mark.parametrize("environment", [{}, TEMPORARY], ids=["lasting", "temporary"])
def test_a_stray_node_closes_no_pair(machines, environment):
    machines.environment = environment
    pair = machines.pair()
    machines.environment = {}
    stray = machines["c"].start(WRONG, join="c").wait_ready()
    stray.add_rule()
    stray.list_peers("abc")
    stray.succeeds("server", "reload")
    for node in pair:
        has_met(node, stray)
        keeps_serving(node)

    pair[0].succeeds("server", "upgrade")
    has_met(pair[0], stray)
    keeps_serving(pair[0])
    if environment:
        # No record shows that this pod has shared records, and after the upgrade it can pull from nobody.
        assert pair[1].server.stop() == 0
        wait_gone(pair[0], pair[1])
        pair[0].succeeds("server", "upgrade")
        has_met(pair[0], stray)
        return keeps_serving(pair[0])
    # After a power cut, one member meets only the stray.
    for node in pair:
        node.server.kill()
    has_met(pair[0].start(RIGHT), stray)
    keeps_serving(pair[0])
    keeps_serving(stray)


def test_a_first_install_with_one_wrong_key_serves_until_the_first_rule(machines):
    a, b, c = machines["a"].launch(RIGHT), machines["b"].launch(RIGHT), machines["c"].launch(WRONG)
    for node in machines:
        assert node.wait_started().wait_ready().visit("private") == NO_AGENT
    has_met(a, c)
    a.wait(lambda: a.status("records")["state"] == b.status("records")["state"] == "caught_up")
    assert "c has not confirmed it" in a.run("rules", "add", "private", "--allow-ip", "192.0.2.1").stderr
    needs_key(c)
    a.wait_guarded()
    b.wait_guarded()
    c.give_key(RIGHT)
    c.wait_guarded()


@pytest.mark.parametrize("environment", [{}, TEMPORARY], ids=["lasting", "temporary"])
def test_the_start_of_the_chart_and_a_rolling_change_of_the_key(machines, environment):
    """All pods start at once, list each other, and wait for an answer. They do the same after a scale to zero."""
    machines.has_domain, machines.environment = not environment, environment

    def launch(node, key):
        return node.launch(key, *(["--cluster.ready-timeout", "1m"] if environment else []), join="ab")

    def stop(node):
        assert node.server.stop() == 0
        if environment:
            node.lose_disk()

    def start_all(pods):
        for node in [launch(pod, RIGHT) for pod in pods]:
            assert node.wait_started().wait_ready().visit("public") == NO_AGENT

    pods = [machines["a"], machines["b"]]
    start_all(pods)
    if not environment:
        pods[0].add_rule()
    for node in pods:
        stop(node)
    start_all(pods)
    for node in pods:
        stop(node)
        launch(node, WRONG).wait_started().wait_ready()
        assert [pod.visit("private") for pod in pods] == [NO_AGENT if environment else DENIED] * 2
        assert all(pod.is_ready and pod.visit("public") == NO_AGENT for pod in pods)


def test_records_or_an_explicit_timeout_let_a_node_serve_alone(machines):
    with_records = machines.found()
    with_records.server.kill()
    with_records.start(RIGHT, join="ac")
    impatient = machines["b"].start(RIGHT, "--cluster.ready-timeout", "100ms", join="bc").wait_ready()
    with_records.wait_guarded()

    piped = subprocess.run([BIN / "piko", "server", "backup", "-", *impatient.control], capture_output=True, timeout=DEADLINE)
    assert (piped.returncode, piped.stdout) == (1, b"") and b"has no records" in piped.stderr
    with_records.succeeds("server", "backup", machines.folder / "piko.backup")


def test_the_only_survivor_of_a_cluster_without_records_is_ready(machines):
    first, survivor = machines.pair()
    first.server.kill()
    survivor.server.kill()
    keeps_serving(survivor.start(RIGHT, join="ab"))
    survivor.succeeds("server", "backup", survivor.state.parent / "piko.backup")


@pytest.mark.parametrize("lacking", ["cluster key", "lasting folder"])
def test_a_node_that_can_have_no_shared_records_serves_alone(machines, lacking):
    machines.has_domain = False
    machines.environment = TEMPORARY if lacking == "lasting folder" else {}
    keeps_serving(machines["a"].start(None, has_cluster_key=lacking != "cluster key"))


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("older", ["a", "b"], ids=["older cluster", "older empty node"])
def test_an_empty_node_in_a_mixed_cluster(machines, older):
    programs = {"a": BIN, "b": BIN, older: built(PREVIOUS)}
    first = machines.found(programs=programs["a"])
    node = machines["b"].start(None, programs=programs["b"])
    needs_key(node)
    first.wait_guarded()
    node.give_key(RIGHT)
    node.wait_guarded()
    # The versions change places. The note about the level outlasts the rollback.
    for name, next_programs in zip("ab", reversed(programs.values())):
        machines[name].succeeds("server", "upgrade", "--binary", next_programs / "piko")
        machines[name].wait_guarded()
    node.lose_disk()
    needs_key(node.start(None, programs=programs["a"]))
    node.give_key(RIGHT)
    node.wait_guarded()


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("change", ["users invite ada", "rules add private --allow-ip 192.0.2.1"])
def test_a_pair_closes_and_opens_a_node_of_the_previous_release(machines, change):
    first, _ = machines.pair()
    first.succeeds(*change.split())
    node = machines["c"].start(None, programs=built(PREVIOUS))
    needs_key(node)
    node.give_key(RIGHT)
    node.wait_ready().wait(lambda: node.visit("public") == NO_AGENT)
    assert node.visit("private") == (DENIED if change.startswith("rules") else NO_AGENT)


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_new_node_of_the_previous_release_closes_no_server_with_users(machines):
    node = machines["a"].start(RIGHT, join="a").wait_ready()
    node.succeeds("users", "invite", "ada")
    stray = machines["b"].start(WRONG, join="b", programs=built(PREVIOUS)).wait_ready()
    stray.add_rule()
    node.list_peers("ab")
    node.succeeds("server", "reload")
    has_met(node, stray)
    keeps_serving(node)
