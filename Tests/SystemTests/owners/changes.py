"""What operators and owners do. Each change goes to a node, and into the model if the node accepts it."""

import hashlib
import itertools
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import ed25519

from owners.agents import Agents, Listener, enrol
from owners.judge import Violation
from owners.model import GUARDS, OFFICE, STREET, Credential, Effect, Gift, Kind, Model, Owner, Rule
from owners.site import Outcome, Site
from owners.watch import Watch
from peer.http1 import wait_until
from programs import SLOW, metric
from support.claims import ALL
from support.domain import piko
from support.joined import Member
from support.tokens import token

# The manual promises two seconds. The rest is for a busy machine.
PATIENCE = 10 * SLOW
RULE_FLAGS = {
    Effect.OFFICE_ONLY: ["--allow-ip", OFFICE],
    Effect.TOKEN: ["--require-token"],
    Effect.TOKEN_OR_USER: ["--token-or-user"],
    Effect.BODY_LIMIT: ["--timeout", "5m", "--max-body-bytes", "1000"],
}


def path_of(owner: Owner) -> str:
    return f"{'tenants' if owner.tenant else 'users'}/{owner.name}"


def claims_of(text: str) -> dict[str, Any]:
    return jwt.decode(text, options={"verify_signature": False})


class Changes:
    def __init__(self, site: Site, model: Model, agents: Agents, watch: Watch) -> None:
        self.site = site
        self.model = model
        self.agents = agents
        self.watch = watch
        self.numbers = itertools.count(1)
        self.named: set[Owner] = set()  # the owners that the current step may affect
        self.violations: list[Violation] = []

    def expect(self, outcome: Outcome) -> Outcome:
        if not outcome:
            self.violations.append(Violation(0, "a valid change is refused", outcome.text))
        return outcome

    # Owners

    def add(self, node: Member, kind: Kind, name: str, is_public: bool = False) -> Owner | None:
        owner = Owner(kind, name, next(self.numbers))
        if owner.tenant:
            owner.settings["public"] = is_public
        if kind is Kind.FLEET:
            return self.add_fleet(node, owner)
        namesakes = [other for other in self.model.owners if other.name.lower() == name.lower()]
        is_first = all(other.word != owner.word for other in self.model.living())
        if not (owner.tenant and namesakes and is_first):
            return self.create(node, owner)
        # A probe would count towards the new tenant's total.
        with self.watch.paused:
            created = self.create(node, owner)
            if created and (usage := self.site.ask(node, "GET", f"{path_of(owner)}/usage")) and usage["requests"]:
                self.violations.append(Violation(6, "a total is inherited", f"{owner} starts with {usage['requests']} requests"))
        return created

    def create(self, node: Member, owner: Owner) -> Owner | None:
        if not (outcome := self.site.change(node, "PUT", path_of(owner), owner.settings)):
            if self.is_plainly_free(owner):
                self.expect(outcome)
            return None
        self.issue(node, owner)
        return self.welcome(owner)

    def is_plainly_free(self, owner: Owner) -> bool:
        others = self.model.living()
        is_used = any(owner.name in f"{other.name.lower()} {other.hosts} {other.grants}" for other in others)
        is_named = self.model.routes or self.model.guards or any(self.model.lists.values()) or any(other.reach for other in others)
        return owner.name.isalpha() and owner.name.islower() and not is_used and not is_named

    def add_fleet(self, node: Member, fleet: Owner) -> Owner | None:
        made = piko("fleet", "key", "--key-file", self.site.fleet_key, "--prefix", fleet.name, "--jti", f"image-{fleet.number}")
        device_token = enrol(node, made.stdout.strip()) if made.returncode == 0 else None
        outcome = Outcome(False, "no token")
        if device_token:
            fleet.device = claims_of(device_token)["sub"]
            credential = Credential(fleet, next(self.numbers), device_token, "")
            self.model.credentials.append(credential)
            first = Listener(fleet, fleet.device)
            outcome = Outcome(self.agents.connect(first), first.refusal)
            if outcome:
                self.agents.listeners.append(first)
            else:
                self.model.credentials.remove(credential)
        if self.is_plainly_free(fleet):
            self.expect(outcome)
        return self.welcome(fleet) if self.site.record(node, f"enrol a device of {fleet}", outcome) else None

    def welcome(self, owner: Owner) -> Owner:
        self.model.add(owner)
        self.agents.listeners += [Listener(owner, endpoint) for endpoint in owner.endpoints if endpoint != owner.device]
        return owner

    def end(self, node: Member, owner: Owner) -> None:
        if owner.kind is Kind.FLEET:
            self.expect(self.site.change(node, "POST", "revocations", {"jti": f"image-{owner.number}", "tenant": "*"}))
        elif not self.expect(self.site.change(node, "DELETE", path_of(owner))):
            return
        self.model.end(owner)

    def set(self, node: Member, owner: Owner, settings: dict[str, Any], method: str = "PATCH") -> Outcome:
        """Either method changes only these settings, because a PUT repeats the others."""
        repeated = {key: value for key, value in owner.settings.items() if method == "PUT" and key != "suspended"}
        outcome = self.site.change(node, method, path_of(owner), repeated | settings)
        if outcome:
            owner.settings |= settings
            if settings.keys() - {"note"}:
                self.named.add(owner)
            if reach := (repeated | settings).get("reach"):
                owner.reach = self.model.new_reach(reach[0])
            elif "reach" in settings:
                owner.reach = None
        return outcome

    # Credentials

    def new_keys(self) -> dict[str, Any]:
        return {port: {"hmac_secret_key": hashlib.sha1(b"%d" % next(self.numbers)).hexdigest()} for port in ("auth", "proxy_auth")}

    def issue(self, node: Member, owner: Owner, keys: dict[str, Any] | None = None) -> None:
        number = next(self.numbers)
        if keys:
            tokens = [token(keys[port]["hmac_secret_key"], seconds=3_600, jti=f"{port}-{number}", piko=ALL) for port in keys]
        elif owner.tenant:
            answers = [self.site.ask(node, "POST", f"{path_of(owner)}/tokens", {"role": role}) for role in ("agent", "client")]
            # A public tenant has no tokens for clients.
            tokens = [answers[0]["token"], answers[1]["token"] if answers[1] else ""]
        else:
            tokens = self.site.ask(node, "POST", f"{path_of(owner)}/invites", {})["token"].split("~")
        self.model.credentials.append(Credential(owner, number, *tokens))

    def replace_keys(self, node: Member, tenant: Owner) -> dict[str, Any] | None:
        keys = self.new_keys()
        if not self.site.change(node, "PATCH", path_of(tenant), keys | {"public": False}):
            return None
        tenant.settings["public"] = False
        for credential in self.model.credentials:
            credential.has_lost_key |= credential.owner is tenant
        self.issue(node, tenant, keys)
        self.named.add(tenant)
        self.agents.restart(tenant)
        return keys

    def replace_token(self, node: Member, owner: Owner) -> None:
        old = self.model.credential_of(owner)
        self.issue(node, owner)
        for jti in sorted({claims_of(text)["jti"] for text in (old.agent_token, old.client_token) if text}):
            self.expect(self.site.change(node, "POST", "revocations", {"jti": jti, "tenant": owner.tenant or "*"}))
        old.is_revoked = True
        self.named.add(owner)

    def reset(self, node: Member, user: Owner) -> None:
        if invite := self.expect(self.site.change(node, "POST", f"{path_of(user)}/reset", {})):
            for credential in self.model.credentials:
                credential.is_revoked |= credential.owner is user
            self.model.credentials.append(Credential(user, next(self.numbers), *invite["token"].split("~")))
            self.named.add(user)

    def revoke_device(self, node: Member, fleet: Owner) -> None:
        if self.expect(self.site.command(node, "fleet", "revoke", fleet.device)):
            self.model.credential_of(fleet).is_revoked = True
            # The fleet keeps its name, but has no other device.
            fleet.settings["suspended"] = True

    def hand_over_and_revoke_device(self, node: Member, tenant: Owner) -> None:
        """One key enrols for the operator, and then for the tenant."""
        key = ed25519.Ed25519PrivateKey.generate()
        fleet = Owner(Kind.FLEET, f"spare{next(self.numbers)}x", 0)
        enrolments = {
            fleet: piko("fleet", "key", "--key-file", self.site.fleet_key, "--prefix", fleet.name, "--jti", fleet.name),
            tenant: piko("tenants", "token", tenant.name, "--fleet", fleet.name, *node.control),
        }
        for owner, made in enrolments.items():
            device_token = enrol(node, made.stdout.strip(), owner.tenant, key)
            device = Listener(owner, claims_of(device_token)["sub"])
            self.agents.peers.call(device.connect(node, Credential(owner, 0, device_token, "")))
            path = f"devices/{device.endpoint}" + (f"?tenant={owner.tenant}" if owner.tenant else "")
            wait_until(lambda path=path: self.site.ask(node, "GET", path), PATIENCE, every=0.2)
            self.agents.disconnect(device)
        if self.site.command(node, "fleet", "revoke", device.endpoint):
            self.violations.append(Violation(2, "the operator's revocation takes a tenant's device", device.endpoint))
        for flags in ["--tenant-id", tenant.name], []:
            self.expect(self.site.command(node, "fleet", "revoke", device.endpoint, *flags))

    # Hosts and ports

    def grant(self, node: Member, owner: Owner, hosts: list[str], ports: list[str]) -> Outcome:
        grants = {"hosts": hosts, "ports": ports}
        outcome = self.set(node, owner, {"claims": grants} if owner.tenant else grants)
        if outcome and owner.tenant:
            # A tenant's token has the grants of the time when it was made.
            self.issue(node, owner)
        return outcome

    def claim(self, node: Member, owner: Owner, place: str) -> None:
        listener = Listener(owner, owner.endpoints[-1 if place.isdigit() else 0], place)
        if self.site.record(node, f"{owner} claims {place}", Outcome(self.agents.connect(listener), listener.refusal)):
            owner.claims.add(place)
            self.agents.listeners.append(listener)

    def claim_briefly(self, node: Member, owner: Owner, host: str, endpoint: str = "") -> Outcome:
        listener = Listener(owner, endpoint or owner.endpoints[0], host)
        self.agents.peers.call(listener.connect(node, self.model.credential_of(owner)))
        outcome = Outcome(listener.is_connected, listener.refusal)
        self.agents.disconnect(listener)
        return self.site.record(node, f"{owner} claims {host}, and leaves", outcome)

    def route(self, node: Member, routes: dict[str, Gift]) -> None:
        entries = [{"host": host, "endpoint_id": gift.pattern} for host, gift in routes.items()]
        if self.site.apply(node, {"proxy": {"routes": entries}}):
            self.named.update(owner for owner in self.model.living() if any(map(owner.has, self.model.routes)))
            self.model.routes = routes

    # Rules

    def new_rule(self, pattern: str, effect: Effect, tenant: str = "") -> Rule:
        rule = Rule(pattern, effect, f"secret-{next(self.numbers)}")
        self.model.secrets[rule.value] = Gift(f"{tenant}/{pattern}" if tenant else pattern)
        return rule

    def apply_rules(self, node: Member, rules: list[Rule]) -> None:
        outcome = self.site.apply(node, {self.model.list_key: [rule.entry for rule in rules]})
        if not outcome:
            return
        for old in self.model.lists.get("applied", []):
            as_strict = {old.effect, Effect.TOKEN} if old.effect is Effect.TOKEN_OR_USER else {old.effect}
            is_kept = any(rule.effect in as_strict for rule in rules)
            if old.effect in GUARDS and not is_kept and old.pattern not in outcome.text:
                self.violations.append(Violation(4, "apply drops a guard in silence", old.pattern))
        self.model.lists["applied"] = rules
        self.model.lists.pop("concurrent", None)

    def shut_ports(self, node: Member, which: str) -> None:
        def access(kind: str) -> dict[str, Any]:
            return {"access": {"deny": [STREET if which == kind else "192.0.2.1"]}}

        ports = [entry | access("tcp") for entry in self.site.port_entries]
        if outcome := self.expect(self.site.apply(node, {"proxy": {"ports": ports} | access("proxy")})):
            if self.model.shut_ports not in ("", which) and "lose a guard" not in outcome.text:
                self.violations.append(Violation(4, "apply drops a port's guard in silence", self.model.shut_ports))
            self.model.shut_ports = which

    def add_guard(self, node: Member, pattern: str, guard: Effect) -> None:
        outcome = self.site.command(node, "rules", "add", pattern, *RULE_FLAGS[guard])
        named = [tenant for tenant in self.model.living() if tenant.tenant and pattern.lower().startswith(tenant.word.lower())]
        admits_only_tokens = any(old.pattern.lower() == pattern.lower() and old.effect is Effect.TOKEN for old in self.model.guards)
        if guard is Effect.TOKEN_OR_USER and admits_only_tokens:
            if outcome:
                self.violations.append(Violation(4, "rules add widens a rule", pattern))
        elif len({tenant.name for tenant in named}) < 2:
            self.expect(outcome)
        elif outcome and len({listener.owner.name for listener in self.agents.connected(named)}) > 1:
            self.violations.append(Violation(2, "one tenant's rule changes another's", pattern))
        if outcome:
            self.model.guards.append(Rule(pattern, guard))

    def remove_guards(self, node: Member, pattern: str) -> None:
        if self.expect(self.site.command(node, "rules", "remove", pattern)):
            self.model.guards = [guard for guard in self.model.guards if guard.pattern != pattern]

    # Shares

    def share_previews(self, node: Member, user: Owner) -> None:
        """One after another, and more than a user may hold at once."""
        self.site.history.append(f"{user} shares 34 previews")
        self.named.add(user)
        for number in range(34):
            listener = Listener(user, f"{user.name}-preview", f"{number}.user{user.number}.example")
            if not self.agents.connect(listener):
                self.violations.append(Violation(7, "ended claims still count", f"preview {number + 1}: {listener.refusal}"))
                return
            self.agents.disconnect(listener)

    def claim_as_strangers(self, node: Member, tenant: Owner) -> None:
        """Three subjects of the tenant, one after another. Then three agents that share a token without a subject."""
        self.site.history.append(f"six agents of {tenant} each claim a host, and leave")
        requests = [{"role": "agent", "sub": f"runner-{next(self.numbers)}"} for _ in range(3)] + [{"role": "agent"}]
        *own, shared = [self.site.ask(node, "POST", f"{path_of(tenant)}/tokens", request) for request in requests]
        for made in own + [shared] * 3:
            number = next(self.numbers)
            listener = Listener(tenant, f"preview-{number}", f"{number}.tenant{tenant.number}.example")
            self.agents.peers.call(listener.connect(node, Credential(tenant, number, made["token"], "")))
            if not listener.agent:
                self.violations.append(Violation(7, "another subject's ended claims still count", listener.refusal))
            self.agents.disconnect(listener)

    def come_and_go(self, node: Member, collection: str) -> None:
        before = metric(node, "piko_records")
        for _ in range(5):
            self.expect(self.site.ask(node, "PUT", f"{collection}/guest", {"note": "brief"}))
            self.expect(self.site.ask(node, "DELETE", f"{collection}/guest"))
        self.site.history.append(f"five {collection} come and go")
        try:
            wait_until(lambda: metric(node, "piko_records") < before + 5, PATIENCE, every=0.2)
        except AssertionError:
            self.violations.append(Violation(7, "ended owners still count", f"{metric(node, 'piko_records') - before:g} more records"))
