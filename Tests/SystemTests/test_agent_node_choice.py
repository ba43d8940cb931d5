"""Which node an agent takes when its server's name has several addresses."""

# ruff: noqa: F811

import contextlib
import itertools
import sys
import time

import pytest

import abilities
from clusters import counter
from peer.http1 import request, wait_until
from support.distant_nodes import DEADLINE, PORT, wire, world  # noqa: F401
from support.python_client import SOURCE
from support.reload import changed, configure

pytestmark = [abilities.PACKET_FILTERS.needed, pytest.mark.timeout(4 * DEADLINE)]
REBALANCE = "upstream.rebalance: {threshold: 0.2, shed_rate: 0.1, min_conns: 1}"


@pytest.fixture
def transport():
    return "mux"


def addresses(agent):
    return [line["addr"].rpartition(":")[0].strip("[]") for line in agent.logged("^connected$")]


def test_the_nearest_node_wins_in_any_order_and_with_broken_ipv6(world):
    near, middle, far = world.add(10, 80, 200)
    for order in itertools.permutations(world.sites):
        world.dns(*order)
        assert addresses(world.agent("web")) == [near.ipv6]
    world.dns(far, middle, near)
    with world.silenced(6):
        assert addresses(world.agent("web")) == [near.ipv4]


def test_equally_near_nodes_share_the_agents_in_the_order_of_dns(world):
    for order in itertools.permutations(world.add(10, 11)):
        world.dns(*order)
        assert addresses(world.agent("web")) == [order[0].ipv6]


def test_many_listeners_share_one_race_and_fail_over_without_a_wait(world):
    near, middle, far = world.add(1, 100, 200)
    world.dns(far, middle, near, ipv6=False)
    with world.device.inside():
        before = opened_connections()
    agent = world.agent(*(f"web{number}" for number in range(40)), transport="mux")
    assert set(addresses(agent)) == {near.ipv4}
    with world.device.inside():
        assert opened_connections() - before < 60
    world.servers.run("iptables", "-I", "INPUT", "-d", near.ipv4, "-p", "tcp", "--syn", "-j", "REJECT", "--reject-with", "tcp-reset")
    near.node.kill()
    wait_until(lambda: len(addresses(agent)) == 80, DEADLINE, agent.tail, 0.1)
    assert not agent.logged("connect failed")


def opened_connections():
    with open("/proc/thread-self/net/snmp") as file:
        names, values = (line.split() for line in file if line.startswith("Tcp:"))
    return int(values[names.index("ActiveOpens")])


def test_agents_leave_a_hung_node_for_a_distant_one(world):
    near, far = world.add(1, 400)
    world.dns(near, far)
    early = world.agent("early", keep_alive="15s", timeout="5s")
    assert addresses(early) == [near.ipv6]
    with near.hung():
        far.wait_for("late", world.agent("late", timeout="5s"))
        far.wait_for("early", early)


def forget_busy_tunnel(site):
    """After a request, the agent pings often, so it soon notices the silence."""
    request(site.node.proxy, host="web.example.com", timeout=DEADLINE)
    site.forget_connections()


@abilities.SOCKET_FILTERS.needed
def test_a_forgotten_connection_is_no_reason_to_leave_the_nearest_node(world):
    near, far = world.add(1, 300)
    world.dns(far, near, ipv6=False)
    agent = world.agent("web", keep_alive="15s")
    forget_busy_tunnel(near)
    wait_until(lambda: len(addresses(agent)) >= 2, DEADLINE, agent.tail)
    # On an overloaded machine, the node may really be too slow.
    assert addresses(agent)[1] == near.ipv4 or "took too long" in agent.log


@abilities.SOCKET_FILTERS.needed
@pytest.mark.parametrize(
    ("round_trip", "delay", "ipv6", "failures"),
    [(1, 4, True, 1), (1, 4, False, 0), pytest.param(800, 2, True, 0, marks=pytest.mark.soak)],
    ids=["two addresses", "one address", "800 ms away"],
)
def test_a_silent_node_that_is_only_slow_gets_its_agents_back(world, round_trip, delay, ipv6, failures):
    (site,) = world.add(round_trip)
    world.dns(site, ipv6=ipv6)
    agent = world.agent("web", keep_alive="15s")
    site.delay = delay
    forget_busy_tunnel(site)
    wait_until(lambda: len(addresses(agent)) >= 2, DEADLINE, agent.tail)
    assert len(agent.logged("connect failed")) == failures


def test_agents_and_clients_leave_an_address_that_another_site_has_taken(world, real_agent):
    near, far = world.add(1, 400)
    world.dns(near, far, ipv6=False)
    near.target = near.node.admin
    assert addresses(world.agent("web")) == [far.ipv4]

    real_agent(far.node.upstream, "tcp", "admin", far.node.admin[1])
    far.target = far.node.proxy
    client = world.piko("forward", "tcp", "127.0.0.1:3000", "admin")

    def is_served():
        with contextlib.suppress(OSError, EOFError), world.device.inside():
            return request(("127.0.0.1", 3000), target="/ready", host="localhost", timeout=DEADLINE).status == 200

    wait_until(is_served, DEADLINE, client.tail, 0.1)
    assert is_served()


@pytest.mark.parametrize("fault", ["hung node", "another site"])
def test_a_login_tries_the_next_address(world, fault):
    near, far = world.add(1, 100)
    world.dns(near, far)
    if fault == "another site":
        near.target = near.node.admin
    with near.hung() if fault == "hung node" else contextlib.nullcontext():
        login = world.log_in()
        assert login.wait(DEADLINE) == 0, login.tail()


@pytest.mark.parametrize("kind", ["one address", "dual-stack", "broken IPv6"])
def test_an_only_server_is_tried_again_after_it_failed(world, kind):
    (site,) = world.add(1)
    world.dns(site, ipv6=kind != "one address")
    site.target = site.node.admin
    with world.silenced(*[6] * (kind == "broken IPv6")):
        agent = world.piko("agent", "http", "web", "1")
        wait_until(lambda: len(agent.logged("connect failed")) >= 2, DEADLINE, agent.tail)
        site.target = site.node.upstream
        site.wait_for("web", agent)


def test_a_live_upgrade_moves_nobody(world):
    near, far = world.add(1, 300)
    world.dns(far)
    agent = world.agent("web")
    world.dns(near, far)
    # The agent keeps an answer of DNS for 5 s.
    expiry = time.monotonic() + 5
    for count in itertools.count(2):
        has_expired = time.monotonic() > expiry
        changed(far.node, "upgrade")
        wait_until(lambda count=count: len(addresses(agent)) >= count, DEADLINE, agent.tail)
        if has_expired:
            break
    assert set(addresses(agent)) <= {far.ipv4, far.ipv6}


def test_a_device_whose_network_was_down_returns_to_the_nearest_node(world):
    near, far = world.add(1, 200)
    world.dns(far, near, ipv6=False)
    agent = world.agent("web", keep_alive="15s")
    with world.silenced(4):
        agent.wait_log("connection to server lost", DEADLINE)
    wait_until(lambda: len(addresses(agent)) >= 2, DEADLINE, agent.tail)
    assert addresses(agent)[-1] == near.ipv4


@pytest.mark.parametrize("round_trips", [(10, 10, 10), (10, 80, 200)], ids=["equal", "unequal"])
def test_rebalancing_reaches_its_threshold_and_stops(world, round_trips):
    sites = world.add(*round_trips, workers=2, config="{}")
    world.dns(*sites)
    for agent in range(3):
        world.agent(*(f"web{agent}-{number}" for number in range(6)))
    for site in sites:
        configure(site.node, REBALANCE)
        changed(site.node, "reload")
    first_seen = {}

    def has_settled():
        counts = [len(site.endpoints) for site in sites]
        asked = sum(counter(site.node, "piko_upstreams_rebalanced_total") for site in sites)
        quiet_time = time.monotonic() - first_seen.setdefault((asked, *counts), time.monotonic())
        return sum(counts) == 18 and max(counts) <= 7 and quiet_time > 3

    wait_until(has_settled, 2 * DEADLINE, lambda: list(first_seen), 0.3)


def test_a_shed_listener_with_one_address_is_refused_and_then_admitted(world):
    full, _ = world.add(1, 1, workers=2, config=REBALANCE)
    world.dns(full, ipv6=False)
    agent = world.agent("web")
    assert "rebalancing" in agent.wait_log("connect failed")["err"]
    agent.wait_log("^connected$", after=agent.mark())
    assert not agent.logged("connection to server lost")


@pytest.mark.soak
@pytest.mark.parametrize("command", ["http", "login"])
def test_the_python_client_leaves_a_hung_node(world, new_node, command):
    near, far = world.add(1, 400)
    far.node = new_node(workers=1)
    far.target = far.node.upstream
    world.dns(near, far, ipv6=False)
    url = f"http://piko.test:{PORT}"
    words = [url, "--token", "any"] if command == "login" else ["web", "1", "--connect.url", url]
    with near.hung():
        client = world.start(sys.executable, "-m", "piko", command, *words, PYTHONPATH=str(SOURCE), XDG_CONFIG_HOME=str(world.folder))
        if command == "login":
            assert client.wait(DEADLINE) == 0, client.tail()
        else:
            far.wait_for("web", client)
