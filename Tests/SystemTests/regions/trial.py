"""Applies one fault in a network of its own, and judges what visitors and the operator saw."""

import threading
import time
import traceback
from dataclasses import dataclass, field

from peer.http1 import wait_until
from programs import Program
from regions.faults import FAULTS
from regions.visitors import TIMEOUT, Visitors
from regions.world import World
from support.joined import DEADLINE

AGENTS = ["user", "tenant", "device"]
# The aims, in seconds.
WITH_TWO_TUNNELS = 15
WITH_ONE_TUNNEL = 60
# An outage of more seconds needs an event and a problem.
LASTING = 15
# Problems stay listed for a minute, and TCP may wait longer than that before it resumes a stream.
CLEARING = 180
ENDS = {"offline": "online", "failing": "recovered", "problem": "solved"}


@dataclass
class Result:
    cells: list = field(default_factory=list)
    misses: list = field(default_factory=list)
    history: list = field(default_factory=list)


def unresolved(events):
    """The events without a later one that ends them."""
    waiting = {}
    for event in events:
        waiting.pop((event["subject"], event["event"]), None)
        if event["event"] in ENDS:
            waiting[event["subject"], ENDS[event["event"]]] = event
    return list(waiting.values())


class Trial:
    def __init__(self, world, fault, result):
        self.world = world
        self.fault = fault
        self.result = result
        # The operator asks the node that no cut affects.
        self.desk = world.cities[3].node
        self.victim = world.victim.node.id
        self.visitors = {agent: Visitors(world, world.hosts[agent]) for agent in AGENTS}
        self.problems = set()
        self.is_repaired = threading.Event()

    def prepare(self):
        for agent, visitors in self.visitors.items():
            wait_until(visitors.are_served, DEADLINE, f"the {agent}'s endpoint", 1, 1)
            assert self.world.victim.node.has_agent(self.world.endpoints[agent]), f"the {agent} did not choose the nearest node"
            visitors.start()
            self.world.callback(visitors.is_over.set)
        wait_until(lambda: all(one.stream_heard for one in self.visitors.values()), DEADLINE, "the streams")
        # A cluster that has just started records no outage yet. This also shows that nothing fails without a fault.
        time.sleep(TIMEOUT)
        wait_until(lambda: not self.failing_agents(), 3 * DEADLINE, "a time without failures before the fault", 1, 1)
        assert not any(one.stream_ended for one in self.visitors.values()), "a stream ended before the fault"

    def failing_agents(self):
        recent = time.monotonic() - TIMEOUT
        return [agent for agent, visitors in self.visitors.items() if visitors.back_after(recent)]

    def watch_problems(self):
        while not self.is_repaired.wait(7):
            self.problems.update(f"{row['subject']}: {row['text']}" for row in self.desk.problems())

    def leftovers(self):
        found = [f"the {agent}'s requests fail" for agent in self.failing_agents()]
        found += [f"the {agent}'s stream hangs" for agent, one in self.visitors.items() if not one.is_stream_settled()]
        return found or self.desk.problems() or unresolved(self.desk.events())

    def run(self):
        self.prepare()
        threading.Thread(target=self.watch_problems, daemon=True).start()
        start = time.monotonic()
        self.fault.run(self.world)
        repair = time.monotonic()
        self.is_repaired.set()
        # The repair itself may fail requests.
        time.sleep(TIMEOUT)
        try:
            wait_until(lambda: not self.leftovers(), CLEARING, self.leftovers, 5, 5)
        except AssertionError as error:
            self.result.misses.append(f"all should clear after the repair, but {error}")
        events = self.desk.events()
        self.result.history += [f"{one['time']} {one['subject']} {one['event']}: {one['detail']}" for one in events]
        self.result.history += sorted(self.problems)
        self.result.cells.append(f"{repair - start:.0f} s")
        for agent in AGENTS:
            self.judge_time(agent, start, repair)
            if self.visitors[agent].failed_seconds(start) > LASTING:
                self.judge_reports(agent, events)
        self.result.cells.append(f"{time.monotonic() - repair:.0f} s")

    def judge_time(self, agent, start, repair):
        visitors = self.visitors[agent]
        back = visitors.back_after(start)
        stream = "kept" if visitors.stream_ended is None else f"cut at {visitors.stream_ended - start:.0f} s"
        self.result.cells.append(f"{visitors.failed_seconds(start)} s, back at {back:.0f} s, stream {stream}")
        if agent == "user":
            aim = WITH_TWO_TUNNELS
        elif self.fault.moves_agents:
            aim = WITH_ONE_TUNNEL
        else:
            aim = repair - start + WITH_ONE_TUNNEL
        if back > aim:
            self.result.misses.append(f"the {agent} was back after {back:.0f} s, and the aim is {aim:.0f} s")

    def judge_reports(self, agent, events):
        own = [one for one in events if one["subject"] == self.world.endpoints[agent] and one["event"] in ENDS]
        if not any(self.victim in one["detail"] for one in own):
            self.result.misses.append(f"no event of the {agent}'s endpoint names the node")
        about_nodes = [text for text in self.problems if text.startswith(f"node {self.victim}")]
        if not any("--connect.redundancy" in text for text in about_nodes):
            self.result.misses.append(f"no problem named the node and the remedy during the {agent}'s outage")


def try_fault(name, folder, wire, recorder):
    """Leaves the programs' logs in the folder."""
    result = Result()
    folder.mkdir()
    with World(folder) as world:
        try:
            world.build(wire)
            world.start_nodes(recorder, FAULTS[name].needs_private_network)
            world.start_agents()
            Trial(world, FAULTS[name], result).run()
        except Exception:
            result.misses.append(traceback.format_exc())
        for program in Program.living:
            (folder / f"{program.name}.log").write_text(program.log)
    return result
