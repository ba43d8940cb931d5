"""Takes many promises on one cluster through the transitions."""

import time

from support.joined import DEADLINE

from .promise import Place
from .site import Settings, in_parallel
from .transitions import Streams
from .visits import NotYet

TRANSPORTS = ["auto", "direct", "mux"]


class Run:
    def __init__(self, site, dice):
        self.site = site
        self.dice = dice
        self.promises = []
        self.variations = []  # functions that change the settings further
        self.history = []
        self.began = time.monotonic()

    def add(self, kind, owner_kind, is_pair):
        owner = None
        for place in [Place.FIRST, Place.SECOND] if is_pair else [Place.ALONE]:
            if owner is None or kind.concerns_whole_owner:
                owner = owner_kind(self.site, self.dice.choice(TRANSPORTS))
            self.promises.append(kind(owner, place))

    def start(self):
        """The agents start with every promise in force, and so do nodes that read files."""
        self.note("a start")
        for one in self.promises:
            one.is_in_force = True
        self.site.publish(self.settings(), at_start=True)
        self.at_each(self.promises, lambda one: one.impose(), AssertionError)
        self.check(self.promises, AssertionError)

    def cross(self, transition):
        """The transition happens twice: before each promise comes into force, and while it is in force."""
        for is_in_force in False, True:
            self.switch(self.promises, is_in_force)
            promises = self.promises_for(transition)
            self.hold_streams(promises)
            self.note(transition.__name__)
            transition(self)
            if transition.streams is Streams.ARE_CUT:
                self.close_streams(promises)
            self.at_each(self.streams_of(promises), lambda pair: pair[1].check_alive())
            self.check(promises, NotYet)
            if not is_in_force:
                self.hold_streams([one for one in promises if not one.held])
        self.finish_streams(self.promises)

    def promises_for(self, transition):
        return [one for one in self.promises if transition not in one.leaves_out]

    def owners_for(self, transition):
        """Those whose agents take part."""
        spared = {one.owner for one in self.promises if transition in one.leaves_out}
        return [owner for owner in self.site.owners if owner.agent and owner not in spared]

    # ---- Settings ----

    def settings(self):
        settings = Settings(self.site)
        for one in self.promises:
            one.configure(settings)
        for vary in self.variations:
            vary(settings)
        return settings

    def toggle(self, variation):
        if variation in self.variations:
            self.variations.remove(variation)
        else:
            self.variations.append(variation)
        self.site.publish(self.settings())

    def switch(self, promises, is_in_force):
        """A change needs a moment to spread, so only here may a check fail before it passes."""
        self.note("coming into force" if is_in_force else "being lifted")
        promises = [one for one in promises if one.is_in_force != is_in_force]
        if not is_in_force:
            self.finish_streams(promises)
        for one in promises:
            one.is_in_force = is_in_force
        self.at_each(promises, lambda one: one.impose() if is_in_force else one.lift(), NotYet)
        self.site.publish(self.settings())
        self.check(promises, AssertionError)
        self.at_each(self.streams_of(promises), lambda pair: pair[1].check_fate(), NotYet)
        self.close_streams(promises)

    # ---- Visitors ----

    def visits_of(self, promises):
        return [(one, node) for one in promises for node in self.site.entrances]

    def streams_of(self, promises):
        return [(one, held) for one in promises for held in one.held]

    def check(self, promises, passing):
        self.at_each(self.visits_of(promises), lambda pair: pair[0].check(pair[1]), passing)

    def hold_streams(self, promises):
        def hold(pair):
            one, node = pair
            opened = []
            try:
                opened.extend(one.hold(node))
            except NotYet:
                for held in opened:
                    held.close()
                raise
            one.held.extend(opened)

        self.at_each(self.visits_of(promises), hold, NotYet)

    def finish_streams(self, promises, pause=0.3):
        """During the pause, a process that takes the last visitors for finished would end."""

        def finish(pair):
            pair[1].finish()
            pair[1].close()

        streams = self.streams_of(promises)
        self.at_each(streams, lambda pair: pair[1].check_alive())
        self.at_each([pair for pair in streams if not pair[1].is_last_to_leave], finish)
        if last := [pair for pair in streams if pair[1].is_last_to_leave]:
            time.sleep(pause)
            self.at_each(last, finish)
        self.close_streams(promises)

    def close_streams(self, promises):
        for one in promises:
            while one.held:
                one.held.pop().close()

    # ---- Steps ----

    def note(self, step):
        self.history.append(step)
        print(f"{time.monotonic() - self.began:6.1f} s  {step}", flush=True)

    def at_each(self, items, action, passing=()):
        """Repeats the action for an item while it fails with `passing`. Reports the failures of all items together."""

        def attempt(item):
            began = time.monotonic()
            while True:
                try:
                    return action(item)
                except Exception as error:
                    waited = time.monotonic() - began
                    if not isinstance(error, passing) or waited > DEADLINE:
                        return f"{describe(item)}: {error!r}"
                    time.sleep(min(0.1 + waited / 5, 1))

        failures = [failure for failure in in_parallel(attempt, items) if failure]
        assert not failures, "\n".join([f"after {', then '.join(self.history[-3:])}:", *failures])


def describe(item):
    """A promise, or a pair of one and a node or a held stream."""
    if not isinstance(item, tuple):
        return str(item)
    one, where = item
    return f"{one}, at {getattr(where, 'node', where).host}"
