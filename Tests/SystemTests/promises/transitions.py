"""What happens to nodes and agents. Each is a function of the run, and says what becomes of open streams."""

import enum
import os
import signal
import socket

from peer.http1 import wait_until
from support.joined import DEADLINE

from .owners import numbers
from .promise import Place
from .site import WORKERS, in_parallel

TRANSITIONS = []


class Streams(enum.Enum):
    CONTINUE = enum.auto()
    ARE_CUT = enum.auto()


def transition(streams=Streams.CONTINUE):
    def add(function):
        function.streams = streams
        TRANSITIONS.append(function)
        return function

    return add


def at_every_node(site, *words):
    in_parallel(lambda node: site.command(node, *words), site.nodes)


# ---- Settings ----


def add_related_settings(settings):
    """Other keys in the same entries, and other entries ahead of them. None of them affects a visit."""
    server = settings.server
    for rules in [server["endpoints"], *(tenant.setdefault("endpoints", []) for tenant in settings.tenants.values())]:
        for rule in rules:
            rule["timeout"] = "5m"
        rules.insert(0, {"match": "unused", "access": {"allow": ["192.0.2.1"]}})
    for tenant in settings.tenants.values():
        tenant.setdefault("limits", {})["max_tunnels"] = 100
        tenant["auth"]["extra_hmac_secret_keys"] = [f"the next key after {tenant['auth']['hmac_secret_key']}"]
    for user in settings.users.values():
        user.setdefault("max_streams", 100)
    server["proxy.timeout"] = "5m"
    server["proxy.routes"].insert(0, {"host": "unused.example", "endpoint_id": "unused"})
    server["proxy.access.deny"].insert(0, "192.0.2.2")
    for port in server["proxy.ports"]:
        port.setdefault("limits", {})["max_connection_rate"] = 10_000
    settings.rules["unused"] = {"require_token": True}


def change_listeners(settings):
    """A changed listener gets a new tunnel."""
    for agent in settings.agents.values():
        for listener in agent["listeners"]:
            listener["timeout"] = "5m"


@transition()
def related_settings(run):
    """Adds them the first time, and removes them the second time. Nodes also reload once without a change."""
    run.toggle(add_related_settings)
    at_every_node(run.site, "reload")


@transition()
def moved_revocation_list(run):
    """Each node gets a new file, with only the lines that the operator wrote there."""
    site = run.site
    for node in site.nodes:
        path = node.state / f"revoked-{next(numbers)}.yaml"
        path.write_text("".join(f"- jti: {jti}\n" for jti in site.revoked_ids if node is site.home) or "[]\n")
        site.change_own_settings(node, {"server.revoked_tokens_file": str(path)})
    at_every_node(site, "reload")


@transition()
def first_of_two_changes(run):
    firsts = [one for one in run.promises if one.place is Place.FIRST]
    if firsts:
        run.switch(firsts, not firsts[0].is_in_force)


# ---- Nodes ----


@transition()
def new_workers(run):
    at_every_node(run.site, "reload", "--new-workers")


@transition()
def upgrade(run):
    at_every_node(run.site, "upgrade")


@transition(Streams.ARE_CUT)
def killed_workers(run):
    """One after the other, so that each new worker meets a sibling that has been running."""

    def kill_workers(node):
        def ready():
            return {row["pid"] for row in node.status("workers")["workers"] if row["state"] == "ready"}

        for pid in sorted(ready()):
            os.kill(pid, signal.SIGKILL)
            node.server.wait_log("worker ended", pid=pid)
            wait_until(lambda: pid not in (now := ready()) and len(now) == WORKERS, DEADLINE, "a new worker", 0.1)

    in_parallel(kill_workers, run.site.nodes)


@transition()
def restart(run):
    """All nodes at once, so that only what is stored remains. Visitors finish during the grace period."""

    def has_closed_its_port(node):
        with socket.socket() as probe:
            return probe.connect_ex(node.address) != 0

    site = run.site
    nodes = site.nodes
    for node in nodes:
        node.server.send_signal(signal.SIGTERM)
    wait_until(lambda: all(map(has_closed_its_port, nodes)), DEADLINE, "the nodes to close their ports", 0.1)
    # A stopping worker gives its agents 3 s to leave.
    run.finish_streams(run.promises, pause=4)
    for node in nodes:
        assert node.server.wait(DEADLINE) == 0, node.server.tail()
        site.forget(node)
    site.start_nodes(nodes)


@transition(Streams.ARE_CUT)
def restore(run):
    """The cluster is lost. One machine restores the backup, and the others join it."""
    site = run.site
    home = site.home
    site.command(home, "backup", site.folder / "backup")
    lost = [node.id for node in site.nodes]
    in_parallel(site.forget, site.nodes)
    site.set_up(home, "restore", site.folder / "backup")
    for name in lost:
        site.api("DELETE", f"nodes/{name}", also=[404, 409])
    site.join(site.edge)
    site.far = site.join(site.spare)


@transition()
def late_node(run):
    run.site.far = run.site.join(run.site.cluster.machine())


# ---- Agents ----


@transition()
def agent_reload(run):
    run.toggle(change_listeners)


@transition()
def agent_upgrade(run):
    in_parallel(lambda owner: owner.agent.upgrade(), run.owners_for(agent_upgrade))


@transition()
def agent_restart(run):
    owners = run.owners_for(agent_restart)
    marks = {owner: owner.agent.mark() for owner in owners}
    for owner in owners:
        owner.agent.signal(signal.SIGTERM)
    for owner in owners:
        owner.agent.wait_line("^draining$", after=marks[owner])
    run.finish_streams(run.promises)

    def start_again(owner):
        owner.agent.wait_gone(owner.agent.pid)
        owner.kill_agent()
        owner.start_agent()

    in_parallel(start_again, owners)
