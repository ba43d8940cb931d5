"""Agents with default settings stay connected through real proxies, while the operator maintains the cluster."""

import contextlib
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

import pytest
from company_proxies import PROXIES
from customer_site import Site
from peer.http1 import wait_until
from programs import SLOW

# The aims, in seconds.
WRONG_TOKEN = 2
BACK = 5
# A slower visit counts as part of an outage.
SLOWEST = 1
# Longer than a node takes to ask its agents to move.
CALM = 6


@pytest.fixture(scope="module", params=PROXIES)
def running_site(request):
    # Unlike pytest's folders, the proxies' own users can enter this one.
    folder = Path(tempfile.mkdtemp(prefix="piko-proxies-"))
    folder.chmod(0o755)
    with Site(folder) as site:
        site.start_cluster()
        site.prepare_proxy(PROXIES[request.param])
        site.start_agents()
        yield site
    shutil.rmtree(folder)


@pytest.fixture
def site(running_site):
    running_site.wait_for_cluster()
    running_site.wait_until_served()
    return running_site


class Visitors:
    """Steady visits to every endpoint, through the given nodes."""

    def __init__(self, site, nodes):
        self.site = site
        self.visits = 0
        self.failures = []
        self.start = self.last_trouble = time.monotonic()
        self.waiting = {}
        self.is_over = threading.Event()
        self.threads = [threading.Thread(target=self.visit, args=(node, endpoint)) for node in nodes for endpoint in site.endpoints]

    def visit(self, node, endpoint):
        while not self.is_over.wait(0.1):
            self.waiting[node, endpoint.name] = began = time.monotonic()
            failure = self.site.visit(node, endpoint)
            self.visits += 1
            if failure:
                self.failures.append(f"{endpoint.name} after {began - self.start:.1f} s: {failure}")
            if failure or time.monotonic() - began > SLOWEST * SLOW:
                self.last_trouble = time.monotonic()

    def are_calm(self, since):
        oldest_visit = min(self.waiting.values(), default=0)
        return oldest_visit - max(since, self.last_trouble) > CALM

    @property
    def back_after(self):
        return self.last_trouble - self.start


@contextlib.contextmanager
def visited(site, nodes):
    """Visits until there has been no trouble for a while after the block."""
    site.wait_for_stable_tunnels()
    visitors = Visitors(site, nodes)
    for thread in visitors.threads:
        thread.start()
    try:
        yield visitors
        end = time.monotonic()
        wait_until(lambda: visitors.are_calm(end), 60, lambda: (visitors.failures[-4:], site.agents["tenant"].tail(10)))
    finally:
        visitors.is_over.set()
        for thread in visitors.threads:
            thread.join()
    print(f"{len(visitors.failures)} of {visitors.visits} visits failed; back after {visitors.back_after:.1f} s")


def diagnose(site, agent, *flags):
    words = site.on_customer("agent", "diagnose", *site.configuration(agent), *flags)
    return subprocess.run(words, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("agent", ["tenant", "device"])
def test_diagnose_passes_ten_times(site, agent):
    for _ in range(10):
        done = diagnose(site, agent)
        assert done.returncode == 0, done.stdout + done.stderr


def test_wrong_token_is_named(site):
    token = (site.folder / "tenant.token").read_text().strip()
    wrong = site.write("wrong.token", token.rpartition(".")[0] + "." + "A" * 43)
    start = time.monotonic()
    done = diagnose(site, "tenant", "--connect.token-file", wrong)
    seconds = time.monotonic() - start
    print(f"named after {seconds:.1f} s")
    failed = [line for line in done.stdout.splitlines() if line.startswith("fail")]
    assert done.returncode == 1 and "401" in failed[0] and "token" in failed[0], done.stdout
    assert seconds < WRONG_TOKEN * SLOW


def test_live_upgrade_loses_no_request(site):
    with visited(site, site.nodes) as visitors:
        for node in site.nodes:
            node.ask("server", "upgrade")
    assert visitors.failures == []


def test_drain_loses_no_request(site):
    drained, other = site.busiest_first()
    try:
        with visited(site, [other]) as visitors:
            drained.ask("server", "drain")
    finally:
        drained.ask("server", "drain", "--off")
    assert visitors.failures == []
    assert visitors.back_after < BACK * SLOW


def test_agents_restart_during_a_drain(site):
    """The proxy may keep choosing the drained node."""
    drained, other = site.busiest_first()
    try:
        with visited(site, [other]) as visitors:
            drained.ask("server", "drain")
            wait_until(lambda: drained.get("/ready").status == 503, 10, "the drain")
            for name, agent in list(site.agents.items()):
                assert agent.stop() == 0
                site.start_agent(name)
            print(f"the restarts took {time.monotonic() - visitors.start:.1f} s; a stopping agent waits up to 3 s for its idle data connections")
            visitors.start = time.monotonic()
    finally:
        drained.ask("server", "drain", "--off")
    assert visitors.back_after < BACK * SLOW, visitors.failures[-4:]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_endpoints_return_after_their_node_ends(site, end):
    ending, other = site.busiest_first()
    mark = site.agents["tenant"].mark()

    def restart():
        if ending.server.process.poll() is not None:
            ending.start(*site.network.first_words * (ending is site.nodes[0]))

    try:
        with visited(site, [other]) as visitors:
            ending.server.stop(timeout=70) if end == "stop" else ending.server.kill()
            if not site.proxy.tries_every_address:
                print(site.agents["tenant"].wait_log("connect failed", after=mark)["err"])
                restart()
                visitors.start = time.monotonic()
    finally:
        restart()
    assert visitors.back_after < BACK * SLOW, visitors.failures[-4:]


def test_endpoints_return_after_the_proxy_restarts(site):
    with visited(site, site.nodes) as visitors:
        site.end(site.proxy_process)
        site.start_proxy()
        visitors.start = time.monotonic()
    assert visitors.back_after < BACK * SLOW, visitors.failures[-4:]
