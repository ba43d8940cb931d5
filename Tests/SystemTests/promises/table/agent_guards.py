"""The guards that agents enforce: docs/visitors.md."""

import base64
import json
from pathlib import Path

from support import webhooks

from ..promise import Guard, promise
from ..sessions import Person
from ..visits import Fate, IdleStranger, Stream, soon


class ForbiddenStream(Stream):
    """A reload reaches only the running agent. One that an upgrade has replaced lets its streams finish."""

    def __init__(self, visit, node, owner):
        super().__init__(visit, node, Fate.CLOSES)
        self.owner = owner
        self.pid = owner.agent.pid

    def check_fate(self):
        if self.owner.agent.pid == self.pid:
            super().check_fate()


class AgentGuard(Guard):
    def hold(self, node):
        """A stricter guard closes all connections of its listener, also the friend's."""
        if self.is_in_force:
            yield Stream(self.friend(), node)
        else:
            yield ForbiddenStream(self.visit, node, self.owner)
            yield IdleStranger(self.visit, node)


@promise
class AgentsAllowList(AgentGuard):
    def enforce(self, settings, listener):
        listener["allow_ip"] = [self.friends_address]

    def stranger(self):
        return super().stranger().but(("X-Forwarded-For", self.friends_address))


@promise
class Password(AgentGuard):
    refusals = (401,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.friends_account, self.strangers_account = self.ordered("ada:one long password", "ada:another long password")

    def enforce(self, settings, listener):
        listener["basic_auth"] = self.friends_account

    def with_account(self, account):
        return self.visit.but(("Authorization", f"Basic {base64.b64encode(account.encode()).decode()}"))

    def friend(self):
        return self.with_account(self.friends_account)

    def stranger(self):
        return self.with_account(self.strangers_account)


@promise
class SecretLink(AgentGuard):
    """The link stays the same while the guard is in force."""

    key = None

    def enforce(self, settings, listener):
        listener["secret_link"] = "1d"

    def lift(self):
        self.key = None

    def friend(self):
        if not self.is_in_force:
            return self.visit
        if not self.key:
            lines = self.owner.agent.logged("^secret link", **{"endpoint-id": self.endpoint})
            soon(lines, "the agent has made no link")
            self.key = json.loads(Path(lines[-1]["file"]).read_text())["key"]
        return self.visit.but(("Cookie", f"__Host-secret-link-new={self.key}"))


@promise
class WebhookSignature(AgentGuard):
    refusals = (401,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.scheme, self.other_scheme = self.ordered("github", "stripe")
        self.secret = self.site.folder / "webhook.secret"
        self.secret.write_text(webhooks.SECRET)

    def enforce(self, settings, listener):
        listener.update(verify_webhook=self.scheme, webhook_secret_file=str(self.secret))

    def friend(self):
        return self.visit.but(*webhooks.signed(self.scheme, webhooks.BODY), body=webhooks.BODY)

    def stranger(self):
        return self.visit.but(*webhooks.signed(self.other_scheme, webhooks.BODY), body=webhooks.BODY)

    def hold(self, node):
        """A webhook has a body, so the friend opens no WebSocket."""
        return [] if self.is_in_force else super().hold(node)


@promise
class AgentsLogin(AgentGuard):
    refusals = (401,)

    def __init__(self, owner, place):
        super().__init__(owner, place)
        self.person = Person(self.site, self.visit, f"{place.value}@example.com")

    def enforce(self, settings, listener):
        listener["allow_email"] = [self.person.email]

    def friend(self):
        return self.person.logged_in() if self.is_in_force else self.visit

    def stranger(self):
        return self.visit.but(("X-Piko-Email", self.person.email))
