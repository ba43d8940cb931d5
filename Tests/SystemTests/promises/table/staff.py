"""Users who reach other owners' endpoints with one invite and one login: docs/guides/customers.md and docs/access.md."""

from functools import cached_property

from support.tokens import bearer

from ..owners import User, numbers
from ..promise import Guard, promise
from ..sessions import Person
from ..visits import Fate, Stream
from .revocation import Revocation
from .server_guards import ONLY_TENANTS, TokenRule


@promise
class ReachToTenant(Guard):
    """A user connects to a tenant's TCP endpoint only with a grant that covers tenants."""

    leaves_out = ONLY_TENANTS
    protocol = "tcp"
    refusals = (401,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.colleague = User(self.site, owner.transport)
        self.visit = self.visit.but(*owner.headers, tcp_endpoint=self.endpoint)

    def set_up(self, settings, listener):
        self.owner.make_private(settings, self.endpoint)
        self.colleague.own(settings)["reach"] = ["*"] if self.is_in_force else [self.qualified]

    @cached_property
    def invite(self):
        return self.colleague.new_token("clients")

    def friend(self):
        return self.with_token(self.client_token)

    def stranger(self):
        return self.with_token(self.invite)


@promise
class TokenOrUser(TokenRule):
    """One endpoint admits a token, a user's invite and her browser."""

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.colleague = User(self.site, owner.transport)
        self.person = Person(self.site, self.visit, f"{self.colleague.name}@example.com")

    def set_up(self, settings, listener):
        self.colleague.own(settings).update(reach=[self.qualified], email=self.person.email)

    def enforce(self, settings, listener):
        self.add_rule(settings, token="or_user")

    @cached_property
    def invite(self):
        return self.colleague.new_token("clients")

    def stranger(self):
        return self.visit.but(("X-Piko-Email", self.person.email))

    def check(self, node):
        super().check(node)
        if self.is_in_force:
            assert self.person.logged_in().served(node).all("seen-x-piko-email") == [self.person.email]
            assert not self.visit.but(*bearer(self.invite)).served(node).has("seen-authorization"), "the service got the invite"

    def hold(self, node):
        yield from super().hold(node)
        if self.is_in_force:
            yield Stream(self.person.logged_in(), node)


@promise
class CommandTokenOrUser(TokenOrUser):
    def enforce(self, settings, listener):
        settings.rules[self.qualified] = {"token_or_user": True}


class Colleague(Person):
    def __init__(self, one):
        self.name = f"colleague{next(numbers)}"
        super().__init__(one.site, one.visit, f"{self.name}@example.com")
        self.site.api("PUT", f"users/{self.name}", {"reach": [one.qualified], "email": self.email})
        self.invite = self.site.api("POST", f"users/{self.name}/invites", {})["token"].split("~")[1]


class EndOfStaff(Revocation):
    """One command ends a user's browser session and her invite. The owner's token stays."""

    refusals = (401, 403)
    ends_invite = True

    def set_up(self, settings, listener):
        if self.owner.tenant:
            self.owner.make_private(settings, self.endpoint)
        self.add_rule(settings, token="or_user")

    def new_credential(self):
        colleague = Colleague(self)
        colleague.logged_in()
        return colleague

    def showing(self, credential):
        return credential.logged_in()

    def check(self, node):
        super().check(node)
        is_refused = self.is_in_force and self.ends_invite
        self.with_token(self.credential.invite).expect(node, *(self.refusals if is_refused else [200]))

    def hold(self, node):
        yield from super().hold(node)
        if not self.is_in_force:
            yield Stream(self.with_token(self.credential.invite), node, Fate.CLOSES if self.ends_invite else Fate.STAYS)


@promise
class RevokedStaff(EndOfStaff):
    def revoke(self):
        self.site.api("DELETE", f"users/{self.credential.name}")


@promise
class SuspendedStaff(EndOfStaff):
    def revoke(self):
        self.site.api("PATCH", f"users/{self.credential.name}", {"suspended": True})


@promise
class ResetStaff(EndOfStaff):
    def revoke(self):
        self.site.api("POST", f"users/{self.credential.name}/reset", {})


@promise
class RemovedEmail(EndOfStaff):
    ends_invite = False

    def revoke(self):
        self.site.api("PATCH", f"users/{self.credential.name}", {"email": ""})
