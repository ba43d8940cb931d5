"""What a site without clients may still hold: processes, descriptors and memory. The first inspection sets the baseline."""

from pathlib import Path

import abilities
from programs import HEAVY, Program, command_of, descriptors, is_alive, resident_bytes

from .checks import Check, eventually

ESTABLISHED, LISTENING = "01", "0A"
# For links between workers, and for the programs that a supervisor keeps open after an upgrade.
SPARE_DESCRIPTORS = 4
# A listener has a session and a few idle data connections. A worker keeps connections to other nodes, at most one for each client.
CONNECTIONS_PER_LISTENER, CONNECTIONS_PER_WORKER = 3, 16
SPARE_MEMORY = (16 << 20) * HEAVY


def zombies(parent):
    """How many children of the process ended and were not waited for."""
    count = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = path.read_text().rsplit(")", 1)[1].split()
        except (FileNotFoundError, ProcessLookupError):
            continue
        count += fields[0] == "Z" and int(fields[1]) == parent
    return count


def tcp_sockets():
    """{descriptor's link: (own address, peer's address, state)}"""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {f"socket:[{row[9]}]": tuple(row[1:4]) for row in rows}


def flow_sockets():
    """Connected UDP sockets. An agent keeps those of a restarted node's flows for two minutes."""
    rows = [line.split() for line in Path("/proc/net/udp").read_text().splitlines()[1:]]
    return {f"socket:[{row[9]}]" for row in rows if row[3] == ESTABLISHED}


def kind_of(pid):
    """The program and its first word, such as `piko-worker` or `piko acme-dns`."""
    return " ".join(word for word in command_of(pid).split()[:2] if not word.startswith("-"))


class Leaks:
    def __init__(self, site):
        self.site = site
        self.baselines = {}

    def checks(self):
        complaints = {Check.PROCESSES: self.extra_processes, Check.DESCRIPTORS: self.extra_descriptors, Check.MEMORY: self.extra_memory}
        return [(check, lambda check=check: eventually(check, complaints[check])) for check in complaints]

    def processes(self):
        """{pid: what it is}"""
        found = {pid: f"{kind_of(pid)} of {node.name}" for node in self.site.nodes.values() for pid in [node.pid, *node.children()]}
        return found | {agent.running.pid: agent.running.name for agent in self.site.agents.values()}

    def baseline(self, measure, subject, value):
        return self.baselines.setdefault((measure, subject), value)

    def extra_processes(self):
        for node in self.site.nodes.values():
            kinds = sorted(map(kind_of, node.children()))
            if kinds != sorted(self.site.children):
                return f"{node.name} has the children {kinds}"
            if zombies(node.pid):
                return f"{node.name} does not collect a child that has ended"
        known = self.processes()
        for program in set(self.site.programs) & set(Program.living):
            for pid in filter(is_alive, {program.pid, *program.family, *program.children()} - known.keys()):
                return f"{command_of(pid)} (pid {pid}) is left over from {program.name}"

    def extra_descriptors(self):
        if not abilities.INSPECTION:
            return None
        names = self.processes()
        # On a busy machine, reading the tables takes seconds, and agents replace their idle connections meanwhile.
        # The tables describe only the sockets that were open throughout, which includes every leaked one.
        before = {pid: descriptors(pid).items() for pid in names}
        sockets, flows = tcp_sockets(), flow_sockets()
        held = {pid: [one for _, one in before[pid] & descriptors(pid).items() if one not in flows] for pid in names}
        connections = {pid: [sockets[one] for one in own if one in sockets and sockets[one][2] != LISTENING] for pid, own in held.items()}
        ends = {sockets[one][:2] for own in before.values() for _, one in own if one in sockets and sockets[one][2] != LISTENING}
        for pid, name in names.items():
            others = sorted(one for one in held[pid] if sockets.get(one) not in connections[pid])
            if len(others) > (first := self.baseline("descriptors", name, len(others))) + SPARE_DESCRIPTORS:
                return f"{name} holds {len(others)} descriptors beside its connections, and began with {first}: {others}"
            if stray := [one for one in connections[pid] if one[2] != ESTABLISHED or (one[1], one[0]) not in ends]:
                return f"{name} holds connections that lead to no node or agent: {stray[:5]}"
        listeners = sum(len(agent.listeners()) for agent in self.site.agents.values())
        workers = sum(len(node.workers()) for node in self.site.nodes.values())
        if len(ends) / 2 > listeners * CONNECTIONS_PER_LISTENER + workers * CONNECTIONS_PER_WORKER:
            return f"too many connections: {[(names[pid], len(own)) for pid, own in connections.items()]}"

    def extra_memory(self):
        for pid, name in self.processes().items():
            try:
                resident = resident_bytes(pid)
            except (FileNotFoundError, ProcessLookupError):
                continue
            if resident > (first := self.baseline("memory", name, resident)) + SPARE_MEMORY:
                return f"{name} grew from {first >> 20} to {resident >> 20} MiB"
