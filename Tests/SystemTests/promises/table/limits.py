"""Quotas and limits: docs/tenants.md, docs/owners.md and docs/tokens.md. Each applies per node."""

import contextlib
import threading
import time
from collections import defaultdict
from functools import cached_property

from programs import metric
from support.ports import free_port

from ..owners import Operator, User
from ..promise import Promise, promise
from ..visits import CLOSED, Fate, NotYet, Stream, soon

NO_OPERATOR = {Operator: "the operator has no limits of its own"}
LIMIT = 2
RATE = 1
BURST = 6


class Budget(Promise):
    """Exactly LIMIT connections fit. Each check fills the budget again, so it also finds what was never given back."""

    refusal = 429

    def visitor(self):
        return self.visit

    def taker(self, number):
        return self.visitor().upgraded()

    def in_use(self, node):
        return sum(held.node is node for held in self.held)

    def check(self, node):
        self.fill(node, LIMIT - self.in_use(node) if self.is_in_force else LIMIT + 1)

    def fill(self, node, room):
        with contextlib.ExitStack() as stack:
            for number in range(room):
                answer, client = self.taker(number).open(node)
                stack.enter_context(client or contextlib.nullcontext())
                soon(answer.status == 101, f"connection {number + 1} of {room} got {answer.status}")
            if self.is_in_force:
                self.taker(room).expect(node, self.refusal)

    def hold(self, node):
        # A connection from before the limit may not count.
        if self.is_in_force:
            try:
                yield Stream(self.visitor(), node)
            except AssertionError as error:
                raise NotYet(f"the check's connections still count: {error}") from None


@promise
class OwnersStreams(Budget):
    leaves_out = NO_OPERATOR
    concerns_whole_owner = True

    def enforce(self, settings, listener):
        self.owner.limit(settings, max_streams=LIMIT)


@promise
class TokensStreams(Budget):
    leaves_out = {User: "an invite has no limits"}

    def set_up(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)

    @cached_property
    def limited_token(self):
        return self.owner.new_token("clients", sub=self.qualified, piko={"limits": {"max_streams": LIMIT}})

    def visitor(self):
        return self.with_token(self.limited_token if self.is_in_force else self.client_token)


@promise
class PortsConnections(Budget):
    protocol = "tcp"
    refusal = CLOSED

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.visit = self.visit.but(port=free_port(), tls=None)

    def set_up(self, settings, listener):
        settings.add_port(self.visit.port, endpoint_id=self.qualified, limits={"max_connections": LIMIT * self.is_in_force})


@promise
class OwnersEndpoints(Budget):
    leaves_out = NO_OPERATOR
    concerns_whole_owner = True

    def set_up(self, settings, listener):
        # Lifting only raises it, because a tunnel from before any limit does not count.
        self.owner.limit(settings, max_endpoints=LIMIT if self.is_in_force else 100)

    def taker(self, number):
        return self.owner.tunnel(self.owner.endpoint(f"probe{number}"))

    def in_use(self, node):
        return int(node is self.site.home)

    def check(self, node):
        self.visit.served(node)
        try:
            super().check(node)
        except NotYet:
            raise
        except AssertionError as error:
            raise NotYet(f"the agent's own endpoint does not count while it reconnects: {error}") from None

    def hold(self, node):
        return []


class RequestRate(Promise):
    """RATE requests a second pass, and as many at once."""

    def check(self, node):
        began = time.monotonic()
        served = self.served_of_burst(node)
        if self.is_in_force:
            assert served <= RATE * (time.monotonic() - began + 1) + 1, f"{served} requests passed"
            soon(0 < served < BURST, f"{served} requests passed")
        else:
            assert served == BURST, f"only {served} requests passed"

    def served_of_burst(self, node):
        answer, client = self.visit.open(node)
        with client or contextlib.nullcontext():
            for served in range(BURST):
                if self.visit.judge(answer, 200, 429).status == 429:
                    return served
                answer = self.visit.send(client)
        return BURST

    def hold(self, node):
        if not self.is_in_force:
            yield Stream(self.visit, node, Fate.EITHER)


@promise
class RulesRequestRate(RequestRate):
    def enforce(self, settings, listener):
        self.add_rule(settings, max_request_rate=RATE)


@promise
class CommandRequestRate(RequestRate):
    def enforce(self, settings, listener):
        settings.rules[self.qualified] = {"max_request_rate": RATE}


@promise
class OwnersRequestRate(RequestRate):
    leaves_out = NO_OPERATOR
    concerns_whole_owner = True

    def enforce(self, settings, listener):
        self.owner.limit(settings, max_request_rate=RATE)


@promise
class OwnersByteRate(Promise):
    leaves_out = NO_OPERATOR
    concerns_whole_owner = True
    rate = 20_000
    # A node counts the delays of all owners together, so the two of a pair take turns.
    turns = defaultdict(threading.Lock)

    def enforce(self, settings, listener):
        self.owner.limit(settings, max_byte_rate=self.rate)

    def check(self, node):
        """One second's bytes are a burst. The second visit waits for the rest, so the next check finds nothing left over."""
        with self.turns[node.host]:
            before = metric(node, "piko_delayed_total", reason="bytes")
            self.visit.but(target=f"/bytes/{self.rate * 3 // 2}").served(node)
            self.visit.served(node)
            delays = metric(node, "piko_delayed_total", reason="bytes") - before
        assert (delays > 0) == self.is_in_force, f"the node counted {delays:.0f} delays"

    def hold(self, node):
        if not self.is_in_force:
            yield Stream(self.visit, node)


@promise
class BodyLimit(Promise):
    def enforce(self, settings, listener):
        self.add_rule(settings, max_body_bytes=100)

    def check(self, node):
        self.visit.but(body=b"x" * 100).served(node)
        self.visit.but(body=b"x" * 101).expect(node, 413 if self.is_in_force else 200)

    def hold(self, node):
        yield Stream(self.visit, node, Fate.EITHER)


@promise
class CommandBodyLimit(BodyLimit):
    """The lowest limit wins."""

    def set_up(self, settings, listener):
        self.add_rule(settings, max_body_bytes=1_000)

    def enforce(self, settings, listener):
        settings.rules[self.qualified] = {"max_body_bytes": 100}


@promise
class BodyLimitBesideCommand(BodyLimit):
    """The operator's rule does not lift the owner's limit."""

    def set_up(self, settings, listener):
        settings.rules[self.qualified] = {"max_body_bytes": 1_000}
