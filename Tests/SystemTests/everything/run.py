"""One run: starts the site, plays rounds of actions and faults, and applies the checks between them."""

import collections
import contextlib
import inspect
import random
import time

from programs import BIN

from .checks import Check, Findings, eventually
from .crashes import Crashes
from .features import FEATURES
from .leaks import Leaks
from .operations import Operations
from .site import Site
from .traffic import Traffic

ACTIONS_PER_ROUND, FAULTS_PER_ROUND = 8, 2


class Stopped(Exception):
    """The run has findings, so it does not go on."""


def shuffled(dice, cards):
    """Deals each card once before it deals any again."""
    while True:
        yield from dice.sample(cards, len(cards))


class Run:
    def __init__(self, folder, seed, build=BIN):
        self.findings, self.counts = Findings(), collections.Counter()
        self.site = Site(folder, self.findings, random.Random(seed), build)
        self.site.features = [feature(self.site) for feature in FEATURES]
        self.crashes, self.leaks = Crashes(self.site), Leaks(self.site)

    def feature(self, kind):
        return next(one for one in self.site.features if isinstance(one, kind))

    def say(self, text):
        print(f"{time.strftime('%T', time.gmtime())}  {text}", flush=True)

    def play(self, scenario):
        """Starts everything, calls `scenario(self)` and stops everything. Returns the findings."""
        with contextlib.closing(self.site):
            with self.findings.noting("the run", Check.LOSS), contextlib.suppress(Stopped):
                self._start()
                scenario(self)
                self.site.stop_all()
            with self.findings.noting("the logs", Check.CRASH):
                self.crashes.check_logs()
        return self.findings

    def rounds(self, minutes):
        dice, operations = self.site.dice, self.operations
        own = [action for feature in self.site.features for action in feature.actions()]
        actions, faults = shuffled(dice, operations.node_actions + operations.agent_actions + own), shuffled(dice, operations.faults)
        deadline = time.monotonic() + minutes * 60
        while time.monotonic() < deadline:
            with self.traffic.running():
                for _ in range(ACTIONS_PER_ROUND):
                    if time.monotonic() < deadline:
                        self.act(next(actions))
            self.inspect()
            with self.traffic.running():
                for _ in range(FAULTS_PER_ROUND):
                    self.suffer(next(faults))
            self.inspect(after_faults=True)
        self.restart_all()

    def interrupt_with(self, actions):
        """Chooses what happens where an action yields."""
        self.interruptions = shuffled(self.site.dice, actions)

    def act(self, action):
        self._announce(action)
        steps = action()
        if inspect.isgenerator(steps):
            for _ in steps:
                self.act(next(self.interruptions))
        self.traffic.progress()
        self._stop_at_findings()

    def suffer(self, fault):
        self._announce(fault)
        with self.traffic.fault():
            fault()
            self.wait_recovered()
        self.traffic.progress()
        self._stop_at_findings()

    def wait_recovered(self):
        eventually(Check.LOSS, lambda: self.site.missing_nodes() or self.site.missing_endpoints())
        self.traffic.wait_all_pass()

    def inspect(self, after_faults=False):
        """All checks that need a site without clients."""
        self.say("inspect")
        self.check_state(after_faults)
        for check, function in [(Check.CRASH, self.crashes.check), *self.leaks.checks()]:
            with self.findings.noting("inspection", check):
                function()
        self._stop_at_findings()

    def check_state(self, after_faults=False):
        for feature, before in self.stored.items():
            with self.findings.noting(type(feature).__name__, Check.STATE):
                eventually(Check.STATE, lambda: (now := feature.stored()) != before and f"{before} became {now}")
                feature.verify(after_faults)

    def restart_all(self, while_stopped=lambda: None):
        """No node can learn from another what it has lost, because all stop before any starts."""
        self.say("restart all nodes")
        site = self.site
        site.stop_all()
        while_stopped()
        with contextlib.ExitStack() as stack:
            for feature in site.features:
                stack.enter_context(feature.across_restart())
            site.start_nodes(*site.nodes)
            for agent in site.agents.values():
                agent.start()
            self.check_state()
            self._stop_at_findings()
            self.wait_recovered()
        self.inspect(after_faults=True)

    def _start(self):
        site = self.site
        self.say(f"start: {site.backends}")
        site.write_tenants()
        site.authority.validates.clear()  # until every node can answer the CA
        site.start_nodes(*site.nodes)
        site.authority.validates.set()
        site.start_agents()
        for feature in site.features:
            feature.start()
        self.traffic = Traffic(site.nodes, [probe for feature in site.features for probe in feature.probes()], self.findings)
        self.operations = Operations(site, self.traffic)
        self.interrupt_with(self.operations.node_actions)
        self.wait_recovered()
        self.stored = {feature: feature.stored() for feature in site.features}
        self.inspect()

    def _announce(self, function):
        name = function.__name__.replace("_", " ")
        self.counts[name] += 1
        self.say(name)

    def _stop_at_findings(self):
        if self.findings:
            raise Stopped
