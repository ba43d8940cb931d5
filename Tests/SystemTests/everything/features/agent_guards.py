"""Guards that the agent enforces: a password, and the signatures of webhooks."""

import base64
import os


from ..checks import Check, require
from ..feature import Feature, Probe
from ..visits import Visit, check_echo, describe
from support.webhooks import SECRET, signed

ACCOUNT = "ada:a long password"


def basic(account):
    return [("Authorization", f"Basic {base64.b64encode(account.encode()).decode()}")]


class AgentGuards(Feature):
    def __init__(self, site):
        super().__init__(site)
        secret = site.folder / "webhook.secret"
        secret.write_text(SECRET)
        self.own = {
            "acme": [{"endpoint_id": "hooks", "addr": site.services.http("acme/hooks"), "verify_webhook": "github",
                      "webhook_secret_file": str(secret)}],
            "beta": [{"endpoint_id": "wiki", "addr": site.services.http("beta/wiki"), "basic_auth": ACCOUNT}],
        }

    def listeners(self):
        return self.own

    def probes(self):
        guess = Visit(self.site, "beta/wiki", headers=basic(ACCOUNT + "?"))
        forged = Visit(self.site, "acme/hooks", headers=signed("github", b"another body"))
        return [
            Probe("password", Visit(self.site, "beta/wiki", headers=basic(ACCOUNT)).served),
            Probe("wrong password", lambda address: guess.refused(address, 401)),
            Probe("signed webhook", self.webhook),
            Probe("forged webhook", lambda address: forged.refused(address, 401)),
        ]

    def webhook(self, address):
        visit, body = Visit(self.site, "acme/hooks"), os.urandom(70_000)
        with visit.connect(address) as connection:
            answer = visit.send(connection, visit.owner, body, signed("github", body))
        require(answer.status == 200, Check.LOSS, describe(answer))
        check_echo(visit.owner, answer.get("owner"), body, answer.body)
