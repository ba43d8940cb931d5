"""What every promise has, and the kind of promise that admits a friend and refuses a stranger."""

import enum
from functools import cached_property

from support.tokens import bearer

from .visits import Fate, IdleStranger, Stream, Visit

TABLE = []


def promise(kind):
    """Adds a class to the table."""
    TABLE.append(kind)
    return kind


class Place(enum.Enum):
    """Two promises of one kind share their owner and agent, unless the promise concerns a whole owner."""

    ALONE = "alone"
    FIRST = "first"
    SECOND = "second"


class Promise:
    """A run puts it into force and lifts it again and again. The lifted state is its control."""

    # Transitions, kinds of owner or Place.SECOND, each with the reason why the promise does not apply.
    leaves_out = {}
    concerns_whole_owner = False
    protocol = "http"

    def __init__(self, owner, place):
        self.owner = owner
        self.site = owner.site
        self.place = place
        self.is_in_force = False
        self.held = []
        self.endpoint = owner.endpoint(place.value)
        self.qualified = owner.qualified(self.endpoint)
        self.service_port = self.site.service(self.qualified)
        self.visit = Visit(self.qualified, owner.host(self.endpoint))

    def __str__(self):
        return f"{type(self).__name__} of {self.qualified}, {'in force' if self.is_in_force else 'lifted'}"

    def set_up(self, settings, listener):
        """Adds the settings of both states."""

    def enforce(self, settings, listener):
        """Adds the settings that put the promise into force."""

    def impose(self):
        """Runs the commands that put it into force."""

    def lift(self):
        """Runs the commands that lift it."""

    def check(self, node):
        """Asserts what a visitor of this node must see in the present state."""
        raise NotImplementedError

    def hold(self, node):
        """Opens the connections that must outlast the next transition."""
        yield Stream(self.visit, node)

    def configure(self, settings):
        listener = {"endpoint_id": self.endpoint, "addr": self.service_port, "protocol": self.protocol}
        settings.agents[self.owner]["listeners"].append(listener)
        self.set_up(settings, listener)
        if self.is_in_force:
            self.enforce(settings, listener)

    def add_rule(self, settings, **keys):
        self.owner.rules(settings).append({"match": self.endpoint, **keys})

    @cached_property
    def client_token(self):
        return self.owner.new_token("clients")

    def with_token(self, text):
        return self.visit.but(*bearer(text, "x-piko-authorization"))


class Guard(Promise):
    """The friend of the first of two is the stranger of the second, so a guard with its neighbour's values fails."""

    refusals = (403,)
    friends_fate = Fate.STAYS

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.friends_address, self.strangers_address = self.ordered("127.0.1.1", "127.0.1.2")

    def ordered(self, one, other):
        return (other, one) if self.place is Place.SECOND else (one, other)

    def friend(self):
        return self.visit.but(source=self.friends_address)

    def stranger(self):
        return self.visit.but(source=self.strangers_address)

    def check(self, node):
        self.friend().served(node)
        if self.is_in_force:
            self.stranger().expect(node, *self.refusals)
        else:
            self.stranger().served(node)

    def hold(self, node):
        yield Stream(self.friend(), node, self.friends_fate)
        if not self.is_in_force:
            yield Stream(self.stranger(), node, Fate.CLOSES)
            yield IdleStranger(self.stranger(), node)
