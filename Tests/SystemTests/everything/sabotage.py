"""Short scenarios that show that each check can fail. Each breaks one promise in the real programs, and tells the run nothing."""

import os
import re
import signal
from collections.abc import Callable
from typing import NamedTuple

from peer.http1 import wait_until

from .agents import Agent
from .checks import PATIENCE, Check
from .features import Rules, Tenants
from .site import ADDRESSES
from .visits import Visit
from support.reload import command

ADDRESS = ADDRESSES[-1]


def under_load(run, harm):
    with run.traffic.running():
        wait_until(lambda: harm() or run.findings, PATIENCE, "a finding", every=1)
    run.inspect()


def cross_tenants(run):
    """beta's agent leads to acme's service."""
    services = run.feature(Tenants).services
    services["beta"] = services["acme"]
    run.site.agents["beta"].reload()
    under_load(run, lambda: None)


def drop_an_access_list(run):
    del run.feature(Rules).office["access"]
    run.site.reload()
    under_load(run, lambda: None)


def cut_connections(run):
    def disconnect():
        command(run.site.nodes[ADDRESS], "disconnect", "--tenant-id", "acme")

    under_load(run, disconnect)


def kill_a_worker(run):
    node = run.site.nodes[ADDRESS]
    os.kill(node.workers()[0], signal.SIGKILL)
    node.wait_log("worker ended")
    run.inspect()


def leave_a_connection_open(run):
    visit = Visit(run.site, "acme/web")
    with visit.connect(ADDRESS) as connection:
        visit.exchange(connection)
        run.inspect()


def leave_a_process_behind(run):
    """An agent that was told to stop stands still instead. It has no tunnel, because its tenant does not exist."""
    agent = Agent(run.site, "forgotten", "nobody", lambda: [{"endpoint_id": "web", "addr": "127.0.0.1:1"}])
    run.site.expected_errors.append("connect failed")
    agent.running.wait_line("^connect failed$")
    agent.running.signal(signal.SIGSTOP)
    agent.running.signal(signal.SIGTERM)
    run.inspect()


def hoard_bodies(run):
    """The agent's inspector keeps the bodies that pass."""
    agent, visit = run.site.agents["acme"], Visit(run.site, "acme/web")
    agent.settings["inspect"] = {"enabled": True, "bind_addr": "127.0.0.1:0", "max_body_bytes": 1 << 20, "max_bytes": 200 << 20}
    agent.replace()
    with visit.connect(ADDRESS) as connection:
        for _ in range(40):
            assert visit.send(connection, visit.owner, os.urandom(1 << 20)).status == 200
    run.inspect()


def delete_the_totals(run):
    def delete():
        for path in [*run.site.folder.glob("*/usage.json*"), *run.site.folder.glob("*/usage-sheets*")]:
            path.unlink()

    run.restart_all(while_stopped=delete)


class Sabotage(NamedTuple):
    scenario: Callable
    check: Check
    evidence: str  # a pattern, so that a run that fails for another reason proves nothing

    def is_caught(self, findings):
        return findings.checks() == {self.check} and any(re.search(self.evidence, text) for _, text in findings)


SABOTAGES = {
    sabotage.check.name.lower(): sabotage
    for sabotage in [
        Sabotage(cross_tenants, Check.OWNER, "acme/web got a request for 'beta/web'"),
        Sabotage(drop_an_access_list, Check.GUARD, "beta/office got a request with the label 'forbidden"),
        Sabotage(cut_connections, Check.LOSS, "(WebSocket of acme/web|TCP port) at "),
        Sabotage(kill_a_worker, Check.CRASH, "worker ended"),
        Sabotage(leave_a_connection_open, Check.DESCRIPTORS, "piko-worker .* lead to no node or agent"),
        Sabotage(leave_a_process_behind, Check.PROCESSES, "left over from agent-forgotten"),
        Sabotage(hoard_bodies, Check.MEMORY, "agent-acme grew"),
        Sabotage(delete_the_totals, Check.STATE, "Usage: "),
    ]
}
