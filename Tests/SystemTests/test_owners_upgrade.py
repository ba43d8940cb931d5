"""A cluster of the previous release with every kind of owner. The model test's probes show that each credential and guard keeps working."""

import time

import pytest

from owners.histories import fail
from owners.machine import Steps
from owners.model import DOMAIN, Effect, Gift, Kind
from peer.http1 import wait_until
from programs import BIN, SLOW
from support.domain import succeeds
from support.joined import DEADLINE
from support.load import Load
from support.releases import PREVIOUS, build_of, built

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1_800 * SLOW)]
IDLE_SECONDS = 10


class Cluster(Steps):
    node_count = 3

    def fill(self):
        self.model.may_run_previous_release = True
        changes = self.changes
        node = self.node
        self.ada = changes.add(node, Kind.USER, "ada")
        self.acme = changes.add(node, Kind.TENANT, "acme")
        self.shop = changes.add(node, Kind.TENANT, "shop", is_public=True)
        bob = changes.add(node, Kind.USER, "bob")
        beta = changes.add(node, Kind.TENANT, "beta")
        changes.add(node, Kind.FLEET, "pump")
        changes.end(node, changes.add(node, Kind.USER, "eve"))
        changes.replace_keys(node, self.acme)
        changes.replace_token(node, bob)
        changes.set(node, bob, {"reach": ["pump-*"]})
        changes.set(node, self.shop, {"routes": [{"host": "web.eu.shop.test", "endpoint_id": "web"}]})
        changes.route(node, {f"web.acme.{DOMAIN}": Gift("acme/web")})
        rules = {"pump-*": Effect.TOKEN, "ada-web": Effect.OFFICE_ONLY, "acme/web": Effect.HEADER}
        changes.apply_rules(node, [changes.new_rule(*rule) for rule in rules.items()])
        changes.add_guard(node, "beta/web", Effect.OFFICE_ONLY)
        changes.grant(node, self.ada, ["web.shop.test"], self.site.ports[:1])
        changes.grant(node, beta, [], self.site.ports[1:])
        self.check()
        for owner in self.ada, beta:
            for place in owner.grants:
                changes.claim(node, owner, place)
        assert "REFUSED" not in str(self.site.history), self.site.history
        places = {"web.shop.test", "web.eu.shop.test", f"web.acme.{DOMAIN}", *self.site.ports}
        for node in self.site.nodes:
            wait_until(lambda: places <= {probe.place for probe in self.visitors.visit_all(node)}, DEADLINE, every=0.5)
        self.check()
        self.first_visits = wait_until(lambda: self.history_of_access(self.site.nodes[0]), DEADLINE, "a visit", every=0.5)

    def upgrade(self, node, build=BIN):
        self.visitors.hang_up()
        self.site.history.append(f"upgrade {node.host} to {build}")
        succeeds("server", "upgrade", "--binary", build / "piko", *node.control)
        assert build_of(node.server) == build.resolve()
        self.check()
        self.assert_history_is_whole()

    def history_of_access(self, node):
        """The first line of each visit."""
        listed = self.site.ask(node, "GET", "visits?limit=1000")
        lines = listed["items"] if listed else []
        return {(line["id"], line["visitor"], line["subject"]) for line in lines if line["event"] == "connected"}

    def assert_history_is_whole(self):
        for node in self.site.nodes:
            wait_until(lambda node=node: self.first_visits <= self.history_of_access(node), DEADLINE, "the first visits", every=0.5)

    def own_visits(self):
        return {probe: (answer.owner, answer.secret) for probe, answer in self.answers.items() if not probe.is_steered}


class Visits(Load):
    pause = 0.03

    def connect(self, client):
        return self.address[client].connect(self.host)


@pytest.fixture
def cluster(monkeypatch, request):
    """Set up by the release's commands. Later commands are this build's."""
    with monkeypatch.context() as patch:
        for module in "domain", "joined":
            patch.setattr(f"support.{module}.BIN", built(PREVIOUS))
        one = Cluster(fail)
        request.addfinalizer(one.close)
        request.addfinalizer(lambda: print(*one.site.history, sep="\n"))
        one.fill()
        one.site.back_up(one.site.nodes[0])
    return one


def start_load(nodes, program, service):
    program("agent", "http", "load", service().port, *nodes[1].agent_flags(nodes[1].invite("load")), "--access-log.disable")
    for node in nodes:
        node.wait_status("load")
    return Visits(nodes, f"load.{DOMAIN}", "POST", b"x" * 1_000, clients=3)


def switch_under_load(cluster, load, build):
    nodes = cluster.site.nodes
    before = cluster.own_visits()
    for node in nodes:
        cluster.upgrade(node, build)
        assert cluster.own_visits() == before
        load.more(30)
        if node is nodes[0]:
            # Each version must follow the other's writes.
            for writer, is_public in (nodes[0], False), (nodes[2], True):
                assert cluster.changes.set(writer, cluster.shop, {"public": is_public})
                cluster.check()


def test_it_upgrades_goes_back_and_upgrades_again_under_load(cluster, program, service):
    nodes = cluster.site.nodes
    with start_load(nodes, program, service) as load:
        switch_under_load(cluster, load, BIN)
        assert cluster.changes.add(nodes[0], Kind.USER, "kim")
        assert cluster.changes.add(nodes[1], Kind.TENANT, "gamma")
        cluster.changes.reset(nodes[2], cluster.ada)
        cluster.add_guard("gamma/web", Effect.OFFICE_ONLY, removes_oldest=False)
        switch_under_load(cluster, load, built(PREVIOUS))
        switch_under_load(cluster, load, BIN)
    before = cluster.own_visits()
    cluster.restart()
    cluster.check()
    cluster.assert_history_is_whole()
    assert cluster.own_visits() == before


def test_the_previous_release_starts_on_what_this_build_stored(cluster, monkeypatch):
    nodes = cluster.site.nodes
    for node in nodes:
        cluster.upgrade(node)
    assert cluster.changes.add(nodes[0], Kind.USER, "kim")
    cluster.changes.replace_keys(nodes[1], cluster.acme)
    cluster.add_guard("shop/web", Effect.OFFICE_ONLY, removes_oldest=False)
    before = cluster.own_visits()
    monkeypatch.setattr("support.joined.BIN", built(PREVIOUS))
    for node in nodes:
        cluster.stop(node)
        cluster.site.start(node)
    cluster.check()
    assert cluster.own_visits() == before


def assert_idle(nodes):
    """Every write changes the digest, even one that repeats a value."""

    def digests():
        return {node.status("records")["digest"] for node in nodes}

    def stays_the_same():
        first, end = digests(), time.monotonic() + IDLE_SECONDS
        while len(first) == 1 and digests() == first:
            if time.monotonic() > end:
                return True
            time.sleep(0.1)
        return False

    # A repair may follow the last change.
    wait_until(stays_the_same, DEADLINE, "records that stay the same")


def test_a_mixed_cluster_writes_no_record_while_it_is_idle(cluster):
    """Two versions that repair each other's records would never stop."""
    nodes, changes = cluster.site.nodes, cluster.changes
    cluster.upgrade(nodes[0])
    assert_idle(nodes)
    for writer, pattern, is_public in (nodes[2], "bob-web", False), (nodes[0], "shop/web", True):
        changes.apply_rules(writer, [*cluster.model.lists["applied"], changes.new_rule(pattern, Effect.TOKEN)])
        assert changes.set(writer, cluster.shop, {"public": is_public})
        assert_idle(nodes)
    cluster.upgrade(nodes[1])
    changes.remove_guards(nodes[0], "beta/web")
    assert_idle(nodes)
    changes.add_guard(nodes[0], "beta/web", Effect.OFFICE_ONLY)
    assert_idle(nodes)
    assert "REFUSED" not in str(cluster.site.history), cluster.site.history
    cluster.check()


def test_its_backup_restores(cluster):
    before = cluster.own_visits()
    for node in cluster.site.nodes:
        cluster.stop(node)
    new = cluster.site.cluster.machine()
    new.start("restore", cluster.site.folder / "backup", "--address", new.host, *new.flags)
    cluster.check()
    assert cluster.own_visits() == before
