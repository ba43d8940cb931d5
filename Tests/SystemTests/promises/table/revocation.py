"""Revocation and suspension: docs/access.md, docs/owners.md and docs/tokens.md. What was revoked stays so for the rest of the run."""

import contextlib
import fcntl
import os

from ..owners import Operator, User, jti_of, numbers
from ..promise import Guard, Promise, promise
from ..sessions import Person
from ..site import replace_file
from ..transitions import agent_upgrade
from ..visits import Fate, IdleStranger, Stream

NO_TUNNEL = {agent_upgrade: "an agent that cannot connect does not upgrade"}


@contextlib.contextmanager
def locked(folder):
    """The server takes this lock while it adds its own lines to the list."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def revoke(owner, **claim):
    owner.site.api("POST", "revocations", {**claim, "tenant": owner.tenant or "*"})


class Revocation(Guard):
    """Lifting it makes a new credential for the stranger."""

    refusals = (401,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.credential = None
        self.revoked = []

    def new_credential(self):
        return self.owner.new_token("clients")

    def revoke(self):
        raise NotImplementedError

    def showing(self, credential):
        return self.with_token(credential)

    def set_up(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)

    def impose(self):
        self.credential = self.credential or self.new_credential()
        self.revoke()

    def lift(self):
        self.revoked.append(self.credential)
        self.credential = self.new_credential()

    def friend(self):
        return self.with_token(self.client_token)

    def stranger(self):
        return self.showing(self.credential)

    def check(self, node):
        super().check(node)
        for credential in self.revoked[:1]:
            self.showing(credential).expect(node, *self.refusals)


@promise
class RevokedToken(Revocation):
    def revoke(self):
        revoke(self.owner, jti=jti_of(self.credential))


@promise
class RevokedHolder(Revocation):
    leaves_out = {User: "all tokens of a user have one holder"}

    def new_credential(self):
        self.holder = f"holder-{next(numbers)}"
        return self.owner.new_token("clients", sub=self.holder)

    def revoke(self):
        revoke(self.owner, sub=self.holder)


@promise
class RevokedInFile(Revocation):
    """The other nodes copy the line."""

    def revoke(self):
        path = self.site.revocation_list(self.site.home)
        with locked(self.site.home.state):
            self.site.revoked_ids.append(jti_of(self.credential))
            replace_file(path, f"{path.read_text().replace('[]', '')}\n- jti: {jti_of(self.credential)}\n")


@promise
class RevokedSession(Revocation):
    refusals = (401, 403)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.person = self.new_person()

    def set_up(self, settings, listener):
        self.add_rule(settings, login={"provider": "work", "email_domains": ["example.com"]})

    def new_person(self):
        return Person(self.site, self.visit, f"person-{next(numbers)}@example.com")

    def new_credential(self):
        person = self.new_person()
        person.logged_in()
        return person

    def revoke(self):
        revoke(self.owner, sub=self.credential.email)

    def showing(self, credential):
        return credential.logged_in()

    def friend(self):
        return self.person.logged_in()


class LockOut(Promise):
    """The owner's agent loses its tunnel, and its visitors lose their streams."""

    leaves_out = NO_TUNNEL
    concerns_whole_owner = True

    def visitor(self):
        return self.visit

    def hold(self, node):
        if not self.is_in_force:
            yield Stream(self.visitor(), node, Fate.CLOSES)
            yield IdleStranger(self.visitor(), node)


@promise
class RevokedAgent(LockOut):
    def impose(self):
        self.revoked = self.owner.agent_token
        self.next_token = self.owner.new_token("agents")
        revoke(self.owner, jti=jti_of(self.revoked))

    def lift(self):
        self.owner.agent_token = self.next_token
        self.owner.kill_agent()

    def check(self, node):
        probe = self.owner.endpoint("probe")
        self.owner.tunnel(probe, credential=self.next_token).served(node)
        self.owner.tunnel(probe, credential=self.revoked).expect(node, 401)
        if self.is_in_force:
            assert self.qualified not in self.site.home.status("upstream/endpoints"), "the agent has a tunnel"
        else:
            self.visit.served(node)


@promise
class Suspension(LockOut):
    leaves_out = NO_TUNNEL | {Operator: "nobody can suspend the operator"}

    def set_up(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)

    def visitor(self):
        return self.with_token(self.client_token)

    def enforce(self, settings, listener):
        self.owner.own(settings)["suspended"] = True

    def lift(self):
        # The agent would come back by itself, but only after its backoff.
        self.owner.kill_agent()

    def check(self, node):
        self.visitor().expect(node, 403 if self.is_in_force else 200)
        self.owner.tunnel(self.owner.endpoint("probe")).expect(node, 503 if self.is_in_force else 101)
