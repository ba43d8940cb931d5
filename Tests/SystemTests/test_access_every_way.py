"""Every guard holds at every way in. Tests/README.md says how to add a guard or a way."""

import collections
import contextlib
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from guards import judge
from guards.needs import describe
from guards.site import Site
from guards.table import SERVERS
from guards.visits import Visit, visitors_at
from programs import SLOW
from support.joined import DEADLINE
from support.ports import releasing_ports

NAMES = os.environ.get("PIKO_GUARDS", "").split()


def make_visits(row, is_friend, deadline):
    """Repeats a visit that may have come before a setting or an agent had reached every worker."""
    for visit in row.visits:
        if visit.should_get_in == is_friend:
            visit.make()
            while (judge.is_outage(visit) or is_friend and not visit.got_in) and time.monotonic() < deadline:
                time.sleep(0.2)
                visit.make()


def complaints_about(row):
    """Yields each with the visit that shows it."""
    site = row.site
    for node in site.nodes:
        by_name = {protocol: site.explain(node, row.qualified(row.endpoint(protocol)))["ways"] for protocol in row.protocols}
        for way in row.ways:
            visits = [visit for visit in row.visits if visit.way is way and visit.node is node]
            yield from ((f"a visitor {text}", visit) for visit in visits for text in judge.check_visit(visit))
            found = list(judge.check_explanation(visits, by_name[way.listener], "NAME"))
            if node is site.far and (url := judge.url_of(visits[0])):
                found += judge.check_explanation(visits, site.explain(node, url)["ways"], "URL")
            yield from ((text, visits[0]) for text in found)


def listed(names):
    return "; ".join(dict.fromkeys(names))


def report(rows):
    """One paragraph for each complaint. Rows share it if it concerns the same ways."""
    found = collections.defaultdict(list)
    for row in rows:
        own = collections.defaultdict(list)
        for text, visit in complaints_about(row):
            own[text].append(visit)
        for text, visits in own.items():
            found[text, frozenset(visit.way for visit in visits)] += visits
    for (text, _), visits in found.items():
        yield f"{text}:"
        yield f"    rows:     {listed(visit.row.name for visit in visits)}"
        yield f"    ways:     {listed(visit.way.name for visit in visits)}"
        yield f"    nodes:    {listed('home' if visit.node is visit.row.site.home else 'far' for visit in visits)}"
        yield f"    visitors: {listed(describe(visit.visitor) for visit in visits)}"


@pytest.mark.timeout(600 * SLOW)
@pytest.mark.parametrize("server", SERVERS, ids=lambda server: server.name)
def test_every_guard_at_every_way(tmp_path_factory, server):
    guards = [guard for guard in server.guards if not NAMES or guard.name in NAMES]
    if not guards:
        pytest.skip("PIKO_GUARDS names none of its rows")
    with releasing_ports(), contextlib.closing(Site(tmp_path_factory.mktemp("guards"), server, guards)) as site:
        site.start()
        for row in site.rows:
            cells = [(way, node) for way in row.ways for node in site.nodes]
            row.visits = [Visit(row, way, node, visitor) for way, node in cells for visitor in visitors_at(row.guard, way)]
        with ThreadPoolExecutor(4) as threads:
            # Friends come first. Once they are all in, a refusal can't be due to a port or an agent that is not ready yet.
            for is_friend in (True, False):
                deadline = time.monotonic() + DEADLINE
                list(threads.map(lambda row: make_visits(row, is_friend, deadline), site.rows))
        lines = list(report(site.rows))
    if lines:
        pytest.fail("\n".join(lines), pytrace=False)
