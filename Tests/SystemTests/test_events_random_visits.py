"""Compares the history with what a seeded run has done: visits at three nodes, upgrades, a replaced node and reused names."""
# ruff: noqa: F811

import csv
import os
import random
import select
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import pytest

from peer.http1 import wait_until
from programs import BIN, SLOW
from support.domain import DEADLINE, succeeds
from support.events import call, gateway  # noqa: F401
from support.visits import join, open_stream, rfc3339, serve_streams

# Until then, a node takes a visit for one that may still run.
REPORT_DELAY = 8
# Lengths are rounded, and the node sees a close a little after the test has made it.
MARGIN = 1 * SLOW


class Visit(NamedTuple):
    address: str
    user: str
    endpoint: str
    asked: float
    admitted: float
    closed: float


class Run:
    def __init__(self, gateway, seed):
        self.gateway, self.random = gateway, random.Random(seed)
        self.visits, self.invites, self.created, self.agents = [], {}, {}, {}
        # It keeps the agents, and is never replaced.
        self.home = gateway.grow(3, "--grace-period", "15s")[-1]
        for name in "north", "south":
            self.add_tenant(name)
        for name in "ada", "bob":
            self.add_user(name)

    def add_tenant(self, name):
        self.agents[name] = serve_streams(self.gateway, self.home, name, "ssh", "db")
        self.created[name] = call(self.home, "GET", f"tenants/{name}")["created"]

    def add_user(self, name):
        self.invites[name] = call(self.home, "POST", f"users/{name}/invites", {"reach": ["*/*"]})["token"]
        self.created[name] = call(self.home, "GET", f"users/{name}")["created"]

    def visit(self, address, node, user, endpoint, delay, length):
        time.sleep(delay)
        asked = time.time()
        with wait_until(lambda: open_stream(node, self.invites[user], endpoint, address), DEADLINE, every=0.1) as stream:
            admitted = time.time()
            # A node with a short grace period closes it at an upgrade.
            select.select([stream], [], [], length)
        return Visit(address, user, endpoint, asked, admitted, time.time())

    def round(self, upgraded=None):
        choose, between = self.random.choice, self.random.uniform
        plans = [
            (f"127.0.1.{len(self.visits) + number + 1}", choose(self.gateway.nodes), choose(["ada", "bob"]))
            + (f"{choose(['north', 'south'])}/{choose(['ssh', 'db'])}", between(0, 3), choose([0, between(0, 3), between(3, 7)]))
            for number in range(15)
        ]
        with ThreadPoolExecutor(len(plans)) as pool:
            running = [pool.submit(self.visit, *plan) for plan in plans]
            if upgraded:
                time.sleep(between(1, 4))
                succeeds("server", "upgrade", "--binary", BIN / "piko", *upgraded.control)
            self.visits += [one.result() for one in running]

    def reuse_names(self):
        for agent in self.agents["south"]:
            agent.kill()
        call(self.home, "DELETE", "tenants/south")
        call(self.home, "DELETE", "users/bob")
        time.sleep(2 * MARGIN)
        self.add_tenant("south")
        self.add_user("bob")

    def compare(self, node, name, since, until):
        """Returns how many visits the list had to have."""
        words = [*([name] if name else []), "--visits", "--since", rfc3339(since), "--until", rfc3339(until), "--output", "csv"]
        rows = list(csv.DictReader(succeeds("events", *words, *node.control).splitlines()))
        listed = {row["address"]: row for row in rows}
        assert len(listed) == len(rows), (words, rows)
        created = self.created.get(name.split("/")[0], "")

        def is_meant(visit):
            is_named = name in ("", visit.user, visit.endpoint, visit.endpoint.split("/")[0])
            return is_named and (rfc3339(until) <= created or rfc3339(visit.asked) >= created)

        meant = [one for one in self.visits if is_meant(one)]
        certain = {one.address for one in meant if one.admitted < until and one.closed >= since + 0.5}
        possible = {one.address for one in meant if one.asked < until and one.closed + MARGIN >= since}
        assert certain <= set(listed) <= possible, (words, certain - set(listed), set(listed) - possible, self.visits)
        for one in meant:
            if row := listed.get(one.address):
                assert (row["visitor"], row["subject"]) == (f"user {one.user}", one.endpoint) and row["state"] != "unknown", (row, one)
                assert one.closed - one.admitted - 1 <= int(row["seconds"]) <= one.closed - one.asked + 1 + MARGIN, (row, one)
        return len(certain)


@pytest.mark.soak
@pytest.mark.timeout(600 * SLOW)
def test_any_period_and_name_has_exactly_the_visits_that_overlap_it(gateway):
    run = Run(gateway, int(os.environ.get("PIKO_SEED", "1")))
    began = int(time.time()) - 1  # a visit that ends in the first half second is not certain to be listed
    run.round(upgraded=gateway.nodes[0])
    run.round()
    replaced = gateway.nodes[1]
    join(gateway)
    gateway.nodes.remove(replaced)
    replaced.stop()
    run.reuse_names()
    run.round(upgraded=run.random.choice(gateway.nodes))
    ended = int(time.time())
    time.sleep(REPORT_DELAY + 3)

    assert [run.compare(node, "", began, ended + 2) for node in gateway.nodes] == [len(run.visits)] * 3
    names = ["", "ada", "bob", "north", "south", "north/ssh", "south/db"]
    found = 0
    for _ in range(60):
        since, until = sorted(run.random.sample(range(began, ended + 2), 2))
        found += run.compare(run.random.choice(gateway.nodes), run.random.choice(names), since, until)
    assert found > 60
