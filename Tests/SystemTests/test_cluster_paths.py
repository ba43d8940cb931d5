"""Paths between nodes that half work, and what the operator learns of them. `script/soak regions` has the long cases."""
# ruff: noqa: F811

import json
import ssl
import time

import pytest

from peer.http1 import Connection, wait_until
from programs import BIN, Program
from support.joined import DEADLINE, DOMAIN
from support.machines import network  # noqa: F401
from support.own_faults import frozen
from support.releases import PREVIOUS, built

# A silent link is cut after 30 s.
LINK_END = 25


def grow(network, count, workers=1):
    """The first node records the events."""
    nodes = [network.machine(f"10.{number + 1}.0", workers) for number in range(count)]
    for number, node in enumerate(nodes):
        node.start(*(nodes[0].invite() if number else network.first_words), "--cluster.node-id-prefix", f"n{number}-")
    for node in nodes:
        node.sees(*(other.address for other in nodes))
    return nodes


@pytest.fixture
def share(network):
    """Starts a user's agent on a node's machine. It has no service."""
    agents = []

    def start(node, user, endpoints):
        words = node.ask("users", "invite", user, "--max-endpoints", 100).split()
        connect = {
            "url": f"https://{node.address}",
            "token": words[words.index("--token") + 1].split("~")[0],
            "tls": {"server_name": DOMAIN, "root_cas": str(network.folder / "cert")},
        }
        file = network.folder / f"{user}.yaml"
        file.write_text(json.dumps({"connect": connect, "listeners": [{"endpoint_id": name, "addr": 3000} for name in endpoints]}))
        agent = Program(node.command(BIN / "piko", "agent", "start", "--config.path", file, "--grace-period", "1s"), name="agent")
        agents.append(agent)
        wait_until(lambda: len(agent.logged("^connected")) >= len(endpoints), DEADLINE, agent.tail)
        return agent

    yield start
    for agent in agents:
        agent.kill()


def visit(network, node, endpoint):
    host = f"{endpoint}.{DOMAIN}"
    with node.inside(), Connection((node.address, 443), timeout=DEADLINE) as client:
        client.socket = ssl.create_default_context(cafile=network.folder / "cert").wrap_socket(client.socket, server_hostname=host)
        return client.request(host=host).status


def events_of(node, subject, kind):
    return [event for event in node.events() if (event["subject"], event["event"]) == (subject, kind)]


def test_a_cut_from_the_recorder_has_an_event_and_a_problem(network, share):
    recorder, entrance, third = grow(network, 3)
    share(recorder, "ada", ["ada"])
    wait_until(lambda: events_of(third, "ada", "online"), DEADLINE, third.events, 1, 1)
    network.firewall(f"-A FORWARD -s {entrance.address} -d {recorder.address} -p tcp -j REJECT --reject-with tcp-reset")

    def failing():
        assert visit(network, entrance, "ada") == 502
        return events_of(third, "ada", "failing")

    [event] = wait_until(failing, 2 * DEADLINE, third.events, 1, 1)
    assert event["cause"] == "node_unreachable"
    assert f"node {entrance.id} can't reach its agent at node {recorder.id}" in event["detail"]
    [text] = [row["text"] for row in third.problems() if (row["subject"], row["problem"]) == (f"node {recorder.id}", "node_unreachable")]
    assert entrance.id in text and "--connect.redundancy 2" in text


@pytest.mark.parametrize("has_links", [False, True])
def test_one_request_shows_a_cut_to_all_workers(network, share, has_links):
    workers = 4
    far, entrance = grow(network, 2, workers)
    share(far, "ada", ["ada"])
    wait_until(lambda: json.loads(entrance.get(f"/status/cluster/nodes/{far.id}").body).get("endpoints"), DEADLINE, "the route")
    for _ in range(2 * workers * has_links):
        visit(network, entrance, "ada")
    network.firewall(f"-A FORWARD -s {entrance.address} -d {far.address} -p tcp -j DROP")
    assert visit(network, entrance, "ada") == 502

    def informed():
        return {line["worker"] for line in entrance.server.logged("cannot connect to another node") if "worker" in line}

    wait_until(lambda: len(informed()) == workers, DEADLINE, entrance.server.tail)


@pytest.mark.soak
@pytest.mark.parametrize("cut", ["iptables -A OUTPUT -p tcp -d {} -j DROP", "ip rule add to {} ipproto tcp unreachable"])
def test_a_cut_on_the_nodes_own_machine_is_found_before_its_link_ends(network, share, cut):
    far, entrance = grow(network, 2)
    share(far, "ada", ["ada"])
    wait_until(lambda: json.loads(entrance.get(f"/status/cluster/nodes/{far.id}").body).get("endpoints"), DEADLINE, "the route")
    visit(network, entrance, "ada")
    entrance.run(*cut.format(far.address).split())
    start = time.monotonic()
    assert visit(network, entrance, "ada") == 502
    assert time.monotonic() - start < LINK_END


def assert_gossip_fits_a_vpn(network, share, near, far):
    # The smallest MTU that IPv6 allows, without the 20 bytes by which its header is longer.
    network.firewall("-A FORWARD -p udp -m length --length 1261:65535 -j DROP")
    names = [f"ada-{number}-{'x' * 50}" for number in range(30)]
    # During a gap, more than a packet of news piles up.
    network.firewall("-A FORWARD -p udp -m length --length 130:65535 -j DROP")
    share(far, "ada", names)
    network.firewall("-D FORWARD 2")

    def known():
        return json.loads(near.get(f"/status/cluster/nodes/{far.id}").body).get("endpoints") or {}

    wait_until(lambda: set(known()) >= set(names), DEADLINE, known, 0.2)


def test_gossip_crosses_a_path_that_drops_large_packets(network, share):
    assert_gossip_fits_a_vpn(network, share, *grow(network, 2))


@pytest.mark.soak
def test_the_packet_size_follows_a_rollback_and_an_upgrade(network, share):
    near, far = grow(network, 2)
    for programs in built(PREVIOUS), BIN:
        assert "restart" not in far.ask("server", "upgrade", "--binary", programs / "piko")
        assert "restart" not in far.ask("server", "reload")
        near.sees(near.address, far.address)
    assert_gossip_fits_a_vpn(network, share, near, far)


@pytest.mark.soak
@pytest.mark.parametrize("is_forgotten", [False, True], ids=["short pause", "long pause"])
def test_a_node_that_is_back_is_not_blamed_for_a_stopped_agent(network, share, is_forgotten):
    first, paused, _ = grow(network, 3)
    agent = share(paused, "ada", ["ada"])
    wait_until(lambda: events_of(first, "ada", "online"), DEADLINE, first.events, 1, 1)

    def causes():
        return [row["cause"] for row in first.status("endpoints") + events_of(first, "ada", "offline")[-1:]]

    with frozen([paused.server.pid, *paused.server.children()]):
        wait_until(lambda: causes() == ["node_unreachable"] * 2, 2 * DEADLINE, causes, 2, 2)
        agent.stop()
        if is_forgotten:
            wait_until(lambda: b"node_lost" in first.get("/status/problems").body, 3 * DEADLINE, "the forgotten node", 2, 2)
    wait_until(lambda: "node_unreachable" not in causes(), 2 * DEADLINE, causes, 2, 2)


@pytest.mark.soak
def test_a_cut_stays_a_problem_without_visitors_until_its_repair(network, share):
    home, entrance = grow(network, 2)
    share(home, "ada", ["ada"])
    wait_until(lambda: events_of(entrance, "ada", "online"), DEADLINE, entrance.events, 1, 1)
    network.firewall(f"-A FORWARD -s {entrance.address} -d {home.address} -p tcp --dport 443 -j REJECT --reject-with tcp-reset")
    assert visit(network, entrance, "ada") == 502

    def is_listed():
        return any(row["problem"] == "node_unreachable" for row in entrance.problems() if row["subject"] == f"node {home.id}")

    # A single failure is forgotten after a minute.
    end = time.monotonic() + 70
    wait_until(lambda: time.monotonic() > end or not is_listed(), 90, "the end of the watch", 2, 2)
    assert is_listed()
    network.firewall("-D FORWARD 1")
    wait_until(lambda: not is_listed(), 90, entrance.problems, 2, 2)
