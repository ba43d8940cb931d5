"""The table in docs/streams.md. Each event hits over a hundred streams at once: every kind, on every path, through every kind of agent."""

import contextlib
import itertools
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import namespaces
import programs
from peer.http1 import wait_until
from streams.agents import FLEET, Make
from streams.ends import DEADLINE
from streams.network import LINK_HOSTS, NEW_ADDRESS, OLD_ADDRESS, Network
from streams.site import Kind, Site
from streams.traffic import Traffic, none_fails
from support.domain import succeeds
from support.ports import releasing_ports


@pytest.fixture
def stack():
    with releasing_ports(), contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def start(stack, tmp_path_factory, backend):
    def start(**options):
        site = Site(stack, tmp_path_factory.mktemp("streams"), backend, **options)
        return site, Traffic(site)

    return start


@pytest.fixture
def network(stack):
    if reason := namespaces.missing():
        pytest.skip(reason)
    host, _ = stack.enter_context(namespaces.hosts())
    stack.enter_context(host.inside())
    return Network(host)


def command(node, *words):
    succeeds(*words, *node.control)


def entering_at(site, node):
    return [way for way in site.ways if way.entrance is node]


def our_agents(site):
    return [agent for agent in site.agents if agent.is_ours]


def swift_agents(site):
    return [agent for agent in site.agents if agent.is_swift]


def visitors(stream):
    return [stream.visitor]


def services(stream):
    return stream.judged_ends[1:]


@contextlib.contextmanager
def agents_move(site, which=our_agents):
    marks = {agent: agent.program.mark() for agent in which(site)}
    yield
    for agent, mark in marks.items():
        agent.wait_connected(mark)


# ---- Streams go on ----


def nothing(site):
    pass


def reload_nodes(site):
    for node in site.nodes:
        command(node, "server", "reload")


def apply_setting(site):
    site.apply({"proxy": {"timeout": f"{3 * programs.SLOW:.0f}m"}})


def change_rules(site):
    """Leaves out zero-copy streams, which any new address list resets."""
    for pattern in "*-web", "*-tcp":
        command(site.holder, "rules", "add", pattern, "--allow-ip", "127.0.0.0/8")
        command(site.other, "rules", "add", pattern, "--allow-ip", "127.0.0.0/9")


def stall_log_readers(site):
    # A reader needs its lock to store a line. These requests log more than a pipe holds.
    with site.holder.server.condition, site.other.server.condition:
        assert not any(map(site.failure, [way for way in site.ways if way.kind is Kind.DOWNLOAD] * 25))


def upgrade_nodes(site):
    with agents_move(site):
        for node in site.nodes:
            command(node, "server", "upgrade")


def reload_agents(site):
    for agent in swift_agents(site):
        agent.reload()


def upgrade_agents(site):
    for agent in swift_agents(site):
        agent.upgrade()


def drain_holder(site):
    with agents_move(site):
        command(site.holder, "server", "drain")


@pytest.mark.parametrize("events", [
    pytest.param([reload_nodes, apply_setting, change_rules, stall_log_readers, upgrade_nodes], id="changes"),
    pytest.param([reload_agents, upgrade_agents], id="agent-reload"),
    pytest.param([upgrade_agents], id="agent-upgrade", marks=pytest.mark.soak),
    pytest.param([drain_holder], id="drain"),
])
def test_nothing_drops(start, events):
    site, traffic = start()
    for event in events:
        with none_fails(site, site.ways):
            event(site)
            traffic.assert_flowing(traffic.streams)
    # Longer than the grace periods, which must not apply.
    traffic.assert_open(traffic.streams, seconds=programs.scaled(15, 3))
    traffic.assert_go_on(traffic.streams)


def test_a_stopping_node_lets_its_streams_finish(start):
    site, traffic = start(flags=["--grace-period", "3m"])
    with none_fails(site, entering_at(site, site.other)):
        with agents_move(site):
            site.holder.server.send_signal(signal.SIGTERM)
        traffic.assert_open(traffic.streams, seconds=5)
        traffic.assert_go_on(traffic.streams)
        assert site.holder.server.wait(30) == 0


@pytest.mark.soak
@pytest.mark.parametrize("event", [upgrade_nodes, drain_holder, reload_agents, upgrade_agents])
def test_a_renewed_token_covers_retired_tunnels(start, event):
    site, traffic = start(token_ttl="15s")
    event(site)
    traffic.assert_open(traffic.streams, seconds=35)
    traffic.assert_go_on(traffic.streams)


# ---- A process ends ----


def test_the_end_of_the_grace_period_cuts(start):
    site, traffic = start(flags=["--grace-period", "3s"])
    began = time.monotonic()
    site.holder.server.send_signal(signal.SIGTERM)
    traffic.assert_cut(traffic.streams, began, earliest=2.5, latest=20)
    assert site.holder.server.wait() == 0
    site.wait_served(entering_at(site, site.other))


@pytest.mark.soak
def test_the_drain_timeout_cuts(start):
    site, traffic = start(flags=["--reload.drain-timeout", "3s"])
    began = time.monotonic()
    upgrade_nodes(site)
    traffic.assert_cut(traffic.streams, began, earliest=3, latest=30)
    site.wait_served(site.ways)


def kill_workers(node):
    node.server.expected_errors.append("worker")
    for pid in node.server.children():
        programs.kill(pid, signal.SIGKILL)


def kill_supervisor(node):
    node.server.kill()


@pytest.mark.parametrize("kill", [kill_workers, kill_supervisor])
@pytest.mark.parametrize("victim", ["holder", pytest.param("other", marks=pytest.mark.soak)])
def test_a_killed_node_cuts(start, kill, victim):
    site, traffic = start()
    node = getattr(site, victim)
    hit, spared = traffic.split(lambda way: node in (site.holder, way.entrance))
    began = time.monotonic()
    kill(node)
    traffic.assert_cut(hit, began)
    traffic.assert_go_on(spared)


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL], ids=["stopped", "killed"])
def test_an_ending_agent_cuts(start, number):
    site, traffic = start()
    began = time.monotonic()
    for agent in site.agents:
        agent.send_signal(number)
    traffic.assert_cut(traffic.streams, began, latest=15)


def test_an_ending_piko_connect_cuts_only_its_own_streams(start):
    site, traffic = start()
    hit, spared = traffic.split(lambda way: way.kind is Kind.CONNECT)
    began = time.monotonic()
    for forward, number in zip(site.forwards, (signal.SIGTERM, signal.SIGKILL)):
        forward.send_signal(number)
    traffic.assert_cut(hit, began, latest=15)
    traffic.assert_go_on(spared)


# ---- The agents' address ----


@pytest.mark.soak
def test_a_new_preferred_address_cuts_nothing(network, start):
    network.prefer_address(OLD_ADDRESS)
    site, traffic = start(hosts=LINK_HOSTS)
    with none_fails(site, site.ways), agents_move(site, swift_agents):
        network.prefer_address(NEW_ADDRESS)
    traffic.assert_open(traffic.streams, seconds=20)
    traffic.assert_go_on(traffic.streams)


@pytest.mark.soak
@pytest.mark.parametrize("before, overlap", [(nothing, 0), (nothing, 1), (nothing, 5), (reload_agents, 0), (upgrade_agents, 0)])
def test_the_end_of_an_old_address_cuts(network, start, before, overlap):
    """A short overlap ends while the agent still probes the connections of its last session."""
    network.prefer_address(OLD_ADDRESS)
    site, traffic = start(hosts=LINK_HOSTS)
    hit, _ = traffic.split(lambda way: way.agent.is_swift)
    before(site)
    with agents_move(site, swift_agents):
        network.prefer_address(NEW_ADDRESS)
    traffic.assert_flowing(hit)
    traffic.assert_open(hit, seconds=overlap)
    began = time.monotonic()
    network.remove_address(OLD_ADDRESS)
    traffic.assert_cut(hit, began, latest=20)
    site.wait_served([stream.way for stream in hit])


@pytest.mark.soak
def test_a_failover_to_another_uplink_cuts(network, start):
    """The machine keeps its old address, but nothing from there gets through."""
    network.prefer_address(OLD_ADDRESS)
    site, traffic = start(hosts=LINK_HOSTS)
    hit, _ = traffic.split(lambda way: way.agent.is_swift)
    began = time.monotonic()
    with network.dropping("-m", "conntrack", "--ctorigsrc", OLD_ADDRESS):
        network.prefer_address(NEW_ADDRESS)
        traffic.assert_cut(hit, began, latest=60)


@pytest.mark.soak
def test_streams_from_an_old_address_outlast_a_silent_link(network, start):
    network.prefer_address(OLD_ADDRESS)
    site, traffic = start(hosts=LINK_HOSTS)
    waiting, _ = traffic.split(lambda way: way.agent.is_swift)
    with agents_move(site, swift_agents):
        network.prefer_address(NEW_ADDRESS)
    with network.silent_link():
        traffic.assert_open(waiting, seconds=55)
    traffic.assert_go_on(waiting, within=70 + DEADLINE)


# ---- Silence ----


@pytest.mark.soak
@pytest.mark.parametrize("before", [nothing, reload_agents, upgrade_agents])
def test_streams_wait_for_the_only_agent(network, start, before):
    site, traffic = start(hosts=LINK_HOSTS)
    before(site)
    waiting, _ = traffic.split(lambda way: way.agent.is_ours)
    with network.silent_link():
        traffic.assert_open(waiting, seconds=50)
        began = time.monotonic()
        with ThreadPoolExecutor(len(site.ways)) as pool:
            assert all(pool.map(site.failure, site.ways))
        assert time.monotonic() - began < 10 * programs.SLOW, "new visitors should fail after reconnect_wait"
    # TCP has backed off, and resends after up to a minute.
    traffic.assert_go_on(waiting, within=70 + DEADLINE)
    site.wait_served([stream.way for stream in waiting])


@pytest.mark.soak
@pytest.mark.parametrize("place", ["holder", "other"])
def test_a_silent_agents_streams_are_cut_while_another_agent_serves(network, start, place):
    site, traffic = start(hosts=LINK_HOSTS)
    # Only a device itself can serve its endpoints.
    site.start_agents([(make, path) for make, path in FLEET if make is not Make.ENROLLED], [getattr(site, place).host])
    hit, waiting = traffic.split(lambda way: way.agent.make is not Make.ENROLLED)
    began = time.monotonic()
    with network.silent_link():
        # An original agent's tunnel ends with its first missed ping.
        traffic.assert_cut(hit, began, latest=46, ends=visitors)
        ours = [stream for stream in hit if stream.way.agent.is_ours]
        traffic.assert_cut(ours, began, earliest=29, latest=46, ends=visitors)
        assert not any(site.failure(stream.way) for stream in hit)
    traffic.assert_cut(ours, time.monotonic(), earliest=-46, latest=70, ends=services)
    traffic.assert_go_on(waiting, within=70 + DEADLINE)


@pytest.mark.soak
def test_a_new_process_of_a_silent_agent_cuts_the_old_streams(network, start):
    site, traffic = start(hosts=LINK_HOSTS)
    began = time.monotonic()
    with network.silent_link():
        for agent in site.agents:
            agent.close()
        site.start_agents(FLEET, [site.other.host])
        traffic.assert_cut(traffic.streams, began, latest=46)
        assert not any(map(site.failure, site.ways))


@pytest.mark.soak
@pytest.mark.parametrize("age, latest", [(12, 46), (0, 55)], ids=["steady", "new"])
def test_an_agent_that_lost_its_session_cuts_its_streams(network, start, age, latest):
    """Until its traffic is steady, a tunnel pings every 30 s. The agent reports the loss 2 s later, and the node then probes for 17 s."""
    site, traffic = start(hosts=LINK_HOSTS)
    traffic.assert_open(traffic.streams, seconds=age)
    began = time.monotonic()
    network.forget_mappings()
    traffic.assert_cut(traffic.streams, began, latest=latest)
    site.wait_served([way for way in site.ways if way.agent.is_ours])


def wait_alone(node):
    wait_until(lambda: "unreachable" in [row["status"] for row in node.status("cluster/nodes")], DEADLINE)


@pytest.mark.soak
def test_streams_outlast_a_gap_in_gossip(network, start):
    site, traffic = start()
    with network.dropping("-p", "udp"), network.dropping("-p", "tcp", "--dport", site.cluster.gossip_port):
        wait_alone(site.other)
        traffic.assert_open(traffic.streams, seconds=5)
    traffic.assert_go_on(traffic.streams)


@pytest.mark.soak
@pytest.mark.parametrize("victim, state, before", [
    *itertools.product(["holder", "other"], ["dead", "frozen"], [nothing]),
    ("holder", "dead", reload_agents),
    ("holder", "dead", upgrade_agents),
])
def test_a_lost_nodes_streams_are_cut(network, start, victim, state, before):
    site, traffic = start(hosts=LINK_HOSTS)
    before(site)
    node = getattr(site, victim)
    [survivor] = [one for one in site.nodes if one is not node]
    site.start_agents([(make, path) for make, path in FLEET if make is not Make.ENROLLED], [survivor.host])
    hit, spared = traffic.split(lambda way: node in (site.holder, way.entrance))
    began = time.monotonic()
    if state == "dead":
        network.unplug(node)
    for pid in node.server.pid, *node.server.children():
        programs.kill(pid, signal.SIGSTOP)
        site.stack.callback(programs.kill, pid, signal.SIGKILL)
    wait_alone(survivor)
    assert not any(site.failure(way) for way in entering_at(site, survivor) if way.agent.make is not Make.ENROLLED)

    def reachable_ends(stream):
        return services(stream) if stream.way.entrance is node else stream.judged_ends

    traffic.assert_cut(hit, began, latest=80, ends=reachable_ends)
    traffic.assert_go_on(spared)
    site.wait_served(entering_at(site, survivor))
