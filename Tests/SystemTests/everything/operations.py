"""What happens to nodes and agents, whatever features they have."""

import os
import signal

from programs import is_alive

from .checks import Check, eventually
from .site import ADDRESSES
from support.reload import changed, command


class Operations:
    """The first node keeps its processes for the whole run, so that their leaks add up."""

    def __init__(self, site, traffic):
        self.site, self.traffic = site, traffic
        self.node_actions = [self.reload, self.new_workers, self.upgrade, self.drain, self.restart]
        self.agent_actions = [self.reload_agent, self.upgrade_agent, self.replace_agent]
        self.faults = [self.kill_worker, self.kill_node, self.kill_agent]

    def _address(self, choices=ADDRESSES[1:]):
        address = self.site.dice.choice(choices)
        print(f"{'':10}at {address}", flush=True)
        return address

    def _agent(self):
        name = self.site.dice.choice(sorted(self.site.agents))
        print(f"{'':10}of {name}", flush=True)
        return self.site.agents[name]

    def reload(self):
        self.site.reload()

    def new_workers(self):
        changed(self.site.nodes[self._address()], "new workers")

    def upgrade(self):
        changed(self.site.nodes[self._address()], "upgrade")

    def drain(self):
        address = self._address(ADDRESSES)
        changed(self.site.nodes[address], "drain")
        eventually(Check.LOSS, lambda: (left := self.site.status(address, "upstream/endpoints")) and f"{left} stay at a draining node")
        status, text = command(self.site.nodes[address], "drain", "--off")
        assert status == 0, text
        eventually(Check.LOSS, self.site.missing_nodes)

    def restart(self):
        address = self._address()
        with self.traffic.avoiding(address):
            self.site.stop_node(address)
            self.site.start_nodes(address)

    def reload_agent(self):
        """A changed listener gets a new tunnel."""
        agent = self._agent()
        agent.timeout += 1
        agent.reload()

    def upgrade_agent(self):
        self._agent().upgrade()

    def replace_agent(self):
        self._agent().replace()

    def kill_worker(self):
        node = self.site.nodes[self._address()]
        pid = max(node.workers())
        self.site.expected_errors.append(rf'"pid":{pid}\b')
        mark = node.mark()
        os.kill(pid, signal.SIGKILL)
        node.wait_log(None, after=mark, pid=pid)

    def kill_node(self):
        address = self._address()
        self.site.nodes[address].kill()
        self.traffic.progress(5)
        self.site.start_nodes(address)

    def kill_agent(self):
        agent = self._agent()
        agent.running.signal(signal.SIGKILL)
        eventually(Check.PROCESSES, lambda: is_alive(agent.running.pid) and "a killed agent lives")
        agent.running.program.kill()
        agent.start()
        agent.wait_connected()
