"""Each cut names its true cause: at the visitor's node, at the agent's node, at the agent, in the metric and in the list of failures."""

import contextlib
import dataclasses
import signal
from collections.abc import Callable

import pytest

import programs
from clusters import status_command
from peer.http1 import wait_until
from programs import metric
from support.admin import usage
from support.cuts import TENANT, Site, leave
from support.joined import DEADLINE
from support.ports import releasing_ports

LEFT = ("client", "client_left")
SERVICE = ("service", "service_disconnected")
DRAINING = ("gateway", "draining")
DISCONNECTED = ("gateway", "disconnected")
UNREACHABLE = ("gateway", "node_unreachable")
WORKER = ("gateway", "worker_failed")
TIMEOUT = ("gateway", "client_timeout")
LOST = ("gateway", "tunnel_lost")


@dataclasses.dataclass
class Row:
    """What each log says; None if its program is killed. The agent learns of a cut by its stream or by its session, whichever is first."""

    act: Callable[[Site], object]
    entry: tuple | None
    holder: tuple | None
    agent: set | None
    options: dict = dataclasses.field(default_factory=dict)
    # The streams that enter at this node stay open.
    spares_holder: bool = False


def signal_agents(number):
    return lambda site: [agent.send_signal(number) for agent in site.agents.values()]


def kill(node):
    """All at once, so that no process outlives another long enough to report it."""
    pids = [node.server.pid, *node.server.children()]
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            programs.kill(pid, number)
    node.server.kill()


def disconnect(site):
    site.command("server", "disconnect", "--sub", "ada")


TENANTS = {"for_tenant": True}
ROWS = {
    "visitor leaves": Row(lambda site: [leave(visitor) for visitor in site.visitors.values()], LEFT, LEFT, {LEFT}),
    "service crashes": Row(lambda site: site.service.crash(), SERVICE, SERVICE, {SERVICE}),
    "holder stops": Row(lambda site: site.holder.server.stop(), DRAINING, DRAINING, {LEFT, LOST}),
    "entry stops": Row(lambda site: site.entry.server.stop(), DRAINING, DRAINING, {LEFT}, spares_holder=True),
    "holder is killed": Row(lambda site: kill(site.holder), UNREACHABLE, None, {LOST}),
    "entry is killed": Row(lambda site: kill(site.entry), None, UNREACHABLE, {LEFT}, spares_holder=True),
    "link is reset": Row(Site.reset_router, UNREACHABLE, UNREACHABLE, {LEFT}, {"routed": "links", **TENANTS}, spares_holder=True),
    "disconnect": Row(disconnect, DISCONNECTED, DISCONNECTED, {LEFT, LOST}),
    "user is suspended": Row(lambda site: site.command("users", "suspend", "ada"), DISCONNECTED, DISCONNECTED, {LEFT, LOST}),
    "tenant is suspended": Row(lambda site: site.command("tenants", "suspend", TENANT), DISCONNECTED, DISCONNECTED, {LEFT, LOST}, TENANTS),
    "tunnel is reset": Row(Site.reset_router, SERVICE, SERVICE, {LOST}, {"routed": "tunnels"}),
    "agent is killed": Row(signal_agents(signal.SIGKILL), SERVICE, SERVICE, None),
    "agent stops": Row(signal_agents(signal.SIGTERM), SERVICE, SERVICE, {DRAINING}),
}


@pytest.fixture
def start(peers, tmp_path_factory, backend):
    with releasing_ports(), contextlib.ExitStack() as stack:
        yield lambda **options: Site(stack, peers, tmp_path_factory.mktemp("cuts"), backend, **options)


def as_logged(way, verdict):
    """A WebSocket or a TCP stream may end as either side likes, so only Piko's own cuts have a cause."""
    outcome, _ = verdict
    return verdict if way.kind.is_request or outcome == "gateway" else (outcome, None)


def assert_logged(site, program, way, verdicts):
    assert site.wait_ending(program, way) in {as_logged(way, verdict) for verdict in verdicts}, (program.name, way.endpoint)


def assert_logs(site, row, way):
    if row.entry and way.entrance is site.entry:
        assert_logged(site, site.entry.server, way, {row.entry})
    if row.holder:
        assert_logged(site, site.holder.server, way, {row.holder})
    if row.agent:
        # A data connection is reset in the same way, whether its visitor has left or its worker has died.
        is_ambiguous = way.transport == "direct" and LOST in row.agent
        assert_logged(site, site.agents[way.transport], way, row.agent | ({LEFT} if is_ambiguous else set()))


def assert_counted(site, node, ways, cause):
    """A request counts once, where its visitor came in. Byte streams are only logged."""
    requests = [way.endpoint for way in ways if way.entrance is node and way.kind.is_request]
    left_earlier = sum(count for way, count in site.closed.items() if way.entrance is node and way.kind.is_request)
    assert metric(node, "piko_failures_total", port="proxy", cause=cause) == len(requests) + left_earlier * (cause == "client_left")
    assert metric(node, "piko_failures_total", port="proxy") == len(requests) + left_earlier
    listed = sorted((one["endpoint"], one["cause"]) for one in node.status("failures")["failures"] if one["port"] == "proxy")
    assert listed == [(endpoint, cause) for endpoint in sorted(requests) if cause != "client_left"]


def cut_ways(site, row):
    return [way for way in site.ways if not (row.spares_holder and way.entrance is site.holder)]


@pytest.mark.parametrize("name", ROWS)
def test_each_log_names_the_cause(start, name):
    row = ROWS[name]
    site = start(**row.options)
    site.start_agents()
    site.open_streams()
    row.act(site)
    ways = cut_ways(site, row)
    for way in ways:
        assert_logs(site, row, way)
    for node, verdict in ((site.entry, row.entry), (site.holder, row.holder)):
        if node.is_running:
            assert_counted(site, node, ways, verdict[1])
    assert not any(site.ending(site.holder.server, way) for way in set(site.ways) - set(ways))
    if site.for_tenant:
        assert usage(site.entry)[TENANT]["no_agent"] == 0


def test_a_killed_worker_is_named_by_those_that_outlive_it(start):
    site = start()
    site.start_agents()
    site.open_streams()
    site.holder.server.expected_errors.append("worker")
    # A link to this node ends at one of its workers, and so does each tunnel. Whichever dies, some streams cross it.
    tunnels = site.holder.status("upstream/tunnels")["tunnels"]
    doomed = [way for way in site.ways if way.transport == "mux" and way.entrance is site.entry]
    worker = next(one["worker"] for one in tunnels if one["endpoint"] == doomed[0].endpoint)
    programs.kill(next(one["pid"] for one in site.holder.status("node")["workers"] if one["id"] == worker), signal.SIGKILL)
    lost = {one["endpoint"] for one in tunnels if one["worker"] == worker}
    for way in doomed:
        if way.endpoint in lost:
            assert_logged(site, site.entry.server, way, {WORKER, UNREACHABLE})
            assert_logged(site, site.agents["mux"], way, {LOST})
    for way in site.ways:
        assert site.ending(site.holder.server, way) in (None, WORKER, UNREACHABLE), way.endpoint


def test_a_visitor_who_does_not_read_has_timed_out(start):
    site = start(flags=["--proxy.http.write-timeout", "1s"])
    site.ways = [way for way in site.ways if way.kind.is_request]
    site.start_agents()
    site.open_streams("/flood")
    for way in site.ways:
        assert_logs(site, Row(None, TIMEOUT, TIMEOUT, {LEFT}), way)
    for node in site.cluster.nodes:
        assert_counted(site, node, site.ways, "client_timeout")


def test_a_rolling_restart_blames_no_service_but_a_crash_does(start):
    site = start()
    nodes = [site.holder, site.entry, site.cluster.join()]
    site.start_roaming_agent("ada-events")

    def subscribe():
        for node in nodes:
            node.wait_status("ada-events", 204, "/probe")
        for node in nodes * 4:
            site.subscribe(node, "ada-events")

    def verdicts(node):
        return {(line["outcome"], line.get("cause")) for line in node.server.logged("^request$") if line["request"]["path"] == "/events"}

    def critical():
        return [one for one in status_command(site.entry, "problems")[0] if one["severity"] == "critical"]

    cuts = set()
    for node in nodes:
        subscribe()
        assert node.server.stop() == 0
        cuts |= verdicts(node)
        node.start(*(site.cluster.first_words if node is site.holder else ()))
        site.cluster.settle()
        assert critical() == []
    subscribe()
    assert cuts.union(*map(verdicts, nodes)) == {DRAINING}
    assert "service" not in site.command("events", "--output", "table")
    assert status_command(site.entry, "problems")[0] == []
    site.service.crash()
    assert [one["problem"] for one in wait_until(critical, DEADLINE, "a critical problem", 0.3)] == ["service_disconnected"]
