"""The steps of a history, and the check after each one. Names come from tiny pools, so that they collide."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from owners import judge
from owners.agents import Agents
from owners.changes import PATIENCE, RULE_FLAGS, Changes, path_of
from owners.histories import Report, step
from owners.judge import Violation
from owners.model import DOMAIN, EMAILS, GUARDS, OFFICE, STREET, Effect, Gift, Kind, Model, Owner, Probe, Rule, is_within, parent
from owners.site import Site
from owners.visitors import HOSTS, Visitors
from owners.watch import Watch
from peer.http1 import wait_until
from support.joined import Member

PEOPLE = (Kind.USER, Kind.TENANT)
NAMES = ["ada", "acme", "Ada", "ada-x", "Acme", "adam"]
PATTERNS = ["ada-web", "ada*", "acme*", "web", "acme/*", "ada/web", "*db", "*"]
EXCEPTIONS = [(), (), ("*db",), ("acme/web",), ("ada-web", "web")]
METHODS = ["PATCH", "PUT"]
RESTRICTIONS = ["suspend", "keys", "private", "token", "end", "guard", "rule", "email"]
ANYONE = range(12)
EITHER = [False, True]


class Steps:
    """The steps for any number of nodes."""

    node_count = 1
    # Faults show after the second change, so each history starts with owners who have something to lose.
    opening = [
        ("add", {"kind": [Kind.USER], "name": ["ada"]}),
        ("add", {"kind": [Kind.TENANT], "name": ["acme"]}),
        ("add", {"kind": [Kind.TENANT], "name": ["ada", "Acme", "ada-x"]}),
        ("add", {"kind": [Kind.USER, Kind.FLEET], "name": ["acme", "ada"]}),
        ("grant_and_claim", {"host": HOSTS[:3]}),
        ("grant_reach", {"reach": [["acme*"], ["ada*"]]}),
        ("apply_rule", {}),
    ]
    favourites = ["end", "end", "give_hosts", "give_hosts", "grant_and_claim", "hire", "hire", "hire"]

    def __init__(self, report: Report) -> None:
        self.report = report
        self.model = Model()
        self.site = Site(self.node_count)
        self.agents = Agents(self.site, self.model)
        self.visitors = Visitors(self.site, self.model)
        self.watch = Watch(self.site, self.model)
        self.changes = Changes(self.site, self.model, self.agents, self.watch)
        self.answers: judge.Answers = {}
        self.reported: set[str] = set()
        self.checked_steps = 0

    def close(self) -> None:
        self.watch.close()
        self.visitors.hang_up()
        self.agents.close()
        self.site.close()

    @property
    def node(self) -> Member:
        """The nodes take turns."""
        running = self.site.cluster.running
        return running[self.checked_steps % len(running)]

    def pick(self, number: int, *kinds: Kind) -> Owner | None:
        owners = self.model.living(*kinds)
        return owners[number % len(owners)] if owners else None

    # The check

    def violations(self, node: Member, answers: judge.Answers) -> Iterator[Violation]:
        model = self.model
        named = self.changes.named
        probes = set(self.visitors.probes())
        before = {probe: answer for probe, answer in self.answers.items() if probe in probes}
        yield from judge.forbidden_visits(model, answers)
        yield from judge.shared_places(answers)
        yield from judge.cookies_in_wildcards(model, answers)
        yield from judge.lost_visits(model, before, answers, named | self.agents.offline)
        online = [owner for owner in model.living() if owner not in self.agents.offline]
        yield from judge.missing_visits(model, answers, online)
        yield from judge.missing_staff(model, answers, online, probes)
        yield from judge.wrong_streams(model, self.visitors.held(has_closed=False), self.visitors.held(has_closed=True), named)
        # A URL can't express the headers of the other probes.
        plain = [probe for probe in probes if not probe.is_steered]
        explanations = {place: self.site.explain(node, place) for place in {probe.place for probe in plain}}
        for probe in plain:
            yield from judge.wrong_explanation(probe, answers.get(probe), explanations[probe.place])
        for listener in self.agents.listeners:
            if listener.is_connected and (listener.credential.is_revoked or not self.agents.is_permitted(listener)):
                yield Violation(5, "a tunnel stays open", f"{listener.endpoint} of {listener.owner} {listener.claim}")
        for credential in model.credentials:
            has_ended = credential.owner.has_ended or credential.is_revoked or credential.has_lost_key
            if has_ended and self.visitors.admits_agent(node, credential):
                yield Violation(4, "an ended token admits an agent", str(credential))

    def settle(self, node: Member) -> judge.Answers:
        """A change may take a moment, so a violation must last. A visit that the step never permitted counts at once."""
        deadline = time.monotonic() + PATIENCE
        pause = 0.05
        while True:
            is_last = time.monotonic() > deadline
            self.agents.reconnect()
            answers = self.visitors.visit_all(node)
            self.tell(list(self.watch.leaks(answers.items())))
            found = [violation for violation in self.violations(node, answers) if violation.kind not in self.reported]
            if not found or is_last:
                self.tell(found)
                return answers
            time.sleep(pause)
            pause = min(3 * pause, PATIENCE / 3)

    def tell(self, violations: list[Violation]) -> None:
        for violation in violations:
            if violation.kind not in self.reported:
                self.reported.add(violation.kind)
                self.report(violation, self.site.history)

    def check(self) -> None:
        if self.checked_steps == len(self.site.history):
            return
        self.checked_steps = len(self.site.history)
        self.tell(list(self.watch.leaks(self.watch.stop())))
        self.tell(self.changes.violations)
        self.answers = [self.settle(node) for node in self.site.cluster.running][-1]
        self.visitors.hold_streams(self.node, self.answers)
        self.changes.named.clear()
        self.watch.start(self.answers)

    # Owners

    @step(kind=list(Kind), name=NAMES, is_public=EITHER)
    def add(self, kind: Kind, name: str, is_public: bool) -> None:
        if all(owner.word != Owner(kind, name, 0).word for owner in self.model.living(kind)):
            self.changes.add(self.node, kind, name, is_public)

    @step(who=ANYONE, successor=[None, None, None, *Kind])
    def end(self, who: int, successor: Kind | None) -> None:
        if owner := self.pick(who):
            self.changes.end(self.node, owner)
            self.check()
            self.add(successor or owner.kind, owner.name, True)

    @step(who=ANYONE, successor=[None, *Kind])
    def end_exempted(self, who: int, successor: Kind | None) -> None:
        if owner := self.pick(who, *PEOPLE):
            guard = self.changes.new_rule("*", Effect.OFFICE_ONLY)
            guard.exceptions = (f"{owner.word}*" if owner.tenant else f"{owner.word}-*",)
            self.changes.apply_rules(self.node, [guard])
            self.check()
            earlier = self.model.living()
            self.changes.end(self.node, owner)
            self.check()
            self.add(successor or owner.kind, owner.name, True)
            self.check()
            heirs = [answer for probe, answer in self.answers.items() if probe.source == STREET and answer.owner not in earlier]
            self.tell([Violation(6, "an exemption is inherited", str(heir)) for heir in heirs if heir.owner.word == owner.word])

    @step(who=ANYONE, method=METHODS)
    def write_note(self, who: int, method: str) -> None:
        if owner := self.pick(who, *PEOPLE):
            outcome = self.changes.set(self.node, owner, {"note": f"step {self.checked_steps}"}, method)
            if method == "PATCH" and self.agents.connected([owner]):
                self.changes.expect(outcome)

    @step(who=ANYONE, resumes=EITHER)
    def suspend(self, who: int, resumes: bool) -> None:
        if owner := self.pick(who, *PEOPLE):
            self.changes.expect(self.changes.set(self.node, owner, {"suspended": True}))
            if resumes:
                self.check()
                self.changes.set(self.node, owner, {"suspended": False})

    @step(who=ANYONE)
    def go_offline_or_return(self, who: int) -> None:
        if owner := self.pick(who):
            self.agents.offline ^= {owner}
            self.site.history.append(f"{owner} {'goes offline' if owner in self.agents.offline else 'returns'}")
            self.agents.restart(owner)
            self.changes.named.add(owner)

    # Access

    @step(who=ANYONE, method=METHODS)
    def switch_public(self, who: int, method: str) -> None:
        if tenant := self.pick(who, Kind.TENANT):
            self.changes.set(self.node, tenant, {"public": not tenant.settings["public"]}, method)
            if not self.model.client_of(tenant) and not self.model.may_be_blocked(tenant):
                self.changes.issue(self.node, tenant)

    @step(who=ANYONE, is_limited=EITHER)
    def limit_addresses(self, who: int, is_limited: bool) -> None:
        if tenant := self.pick(who, Kind.TENANT):
            self.changes.set(self.node, tenant, {"proxy_access": {"allow": [OFFICE] if is_limited else ["0.0.0.0/0", "::/0"]}})

    @step(who=ANYONE, reach=[["acme*"], ["ada*"], ["ada-db"], ["acme-*"], ["db"], ["ad*"], ["*"], []])
    def grant_reach(self, who: int, reach: list[str]) -> None:
        if user := self.pick(who, Kind.USER):
            self.changes.set(self.node, user, {"reach": reach})

    @step(who=ANYONE, reach=["acme/*", "Acme/*", "ada/web", "ada/d*", "*/*", "*/web", "*/ada-*"], method=METHODS)
    def grant_reach_to_tenants(self, who: int, reach: str, method: str) -> None:
        if user := self.pick(who, Kind.USER):
            self.changes.set(self.node, user, {"reach": [reach]}, method)

    @step(who=ANYONE, email=[*EMAILS, ""], method=METHODS)
    def give_email(self, who: int, email: str, method: str) -> None:
        if user := self.pick(who, Kind.USER):
            self.changes.set(self.node, user, {"email": email}, method)

    @step(who=ANYONE, other=ANYONE, email=EMAILS, host=HOSTS[:1] + HOSTS[5:6], is_wide=EITHER)
    def hire(self, who: int, other: int, email: str, host: str, is_wide: bool) -> None:
        """All that a browser needs to get in. Single steps seldom add up to it."""
        if (user := self.pick(who, Kind.USER)) and (tenant := self.pick(other, Kind.TENANT)):
            pattern = "*/web" if is_wide else tenant.full_name("*")
            self.changes.set(self.node, tenant, {"domains": [parent(host)]})
            self.changes.set(self.node, user, {"reach": [pattern]})
            self.changes.set(self.node, user, {"email": email})
            self.changes.add_guard(self.node, pattern, Effect.TOKEN_OR_USER)

    @step(which=["proxy", "tcp"], reopens=EITHER)
    def shut_ports(self, which: str, reopens: bool) -> None:
        self.changes.shut_ports(self.node, which)
        if reopens:
            self.check()
            self.changes.shut_ports(self.node, "")

    @step(who=ANYONE)
    def replace_keys(self, who: int) -> None:
        if tenant := self.pick(who, Kind.TENANT):
            self.changes.replace_keys(self.node, tenant)

    @step(who=ANYONE)
    def replace_token(self, who: int) -> None:
        if (owner := self.pick(who, *PEOPLE)) and not self.model.may_be_blocked(owner):
            self.changes.replace_token(self.node, owner)

    @step(who=ANYONE)
    def lose_laptop_or_device(self, who: int) -> None:
        if owner := self.pick(who, Kind.USER, Kind.FLEET):
            (self.changes.reset if owner.kind is Kind.USER else self.changes.revoke_device)(self.node, owner)

    # Hosts and ports

    @step(who=ANYONE, host=HOSTS, key=["domain", "route", "wildcard", "url", "none"], method=METHODS)
    def give_hosts(self, who: int, host: str, key: str, method: str) -> None:
        settings = {
            "domain": {"domains": [host if parent(host) in ("test", DOMAIN) else parent(host)]},
            "route": {"routes": [{"host": host, "endpoint_id": "web"}]},
            "wildcard": {"routes": [{"host": f"*.{parent(host)}", "endpoint_id": "web"}]},
            "url": {"public_url": f"https://*.{parent(host)}:{self.site.cluster.port}"},
            "none": {"domains": [], "routes": []},
        }
        if tenant := self.pick(who, Kind.TENANT):
            new_domains = set(settings[key].get("domains", [])) - set(tenant.settings.get("domains", []))
            others = [other for other in self.model.living() if other is not tenant and not self.model.may_be_blocked(other)]
            if self.changes.set(self.node, tenant, settings[key], method) and tenant.kind is Kind.TENANT:
                covered = [grant for other in others for grant in other.grants for domain in new_domains if is_within(grant, domain)]
                self.tell([Violation(2, "a domain covers another owner's grant", grant) for grant in covered])

    @step(who=ANYONE, host=HOSTS, port=[0, 1], is_wide=EITHER)
    def grant_and_claim(self, who: int, host: str, port: int, is_wide: bool) -> None:
        if owner := self.pick(who, *PEOPLE):
            ports = ["any"] if is_wide and not owner.tenant else [self.site.ports[port]]
            self.changes.grant(self.node, owner, [f"*.{parent(host)}" if is_wide else host], ports)
            self.check()
            if owner not in self.agents.offline:
                self.changes.claim(self.node, owner, host)
                self.changes.claim(self.node, owner, self.site.ports[port])

    @step(who=ANYONE, other=ANYONE)
    def share_wildcard(self, who: int, other: int) -> None:
        owner, rival = self.pick(who, *PEOPLE), self.pick(other, *PEOPLE)
        domain = f"shared{self.checked_steps}.example"
        if owner and rival and self.can_claim(owner) and self.changes.grant(self.node, owner, [f"*.{domain}"], []):
            self.changes.grant(self.node, rival, [f"*.{domain}"], [])
            self.check()
            if not self.changes.claim_briefly(self.node, owner, f"web.{domain}"):
                self.tell([Violation(2, "another owner's grant disables a wildcard", domain)])

    @step(who=ANYONE, other=ANYONE)
    def claim_below_granted_host(self, who: int, other: int) -> None:
        owner, rival = self.pick(who, *PEOPLE), self.pick(other, *PEOPLE)
        domain = f"nested{self.checked_steps}.example"
        if owner and rival and rival is not owner and self.can_claim(owner) and self.changes.grant(self.node, owner, [f"own.{domain}"], []):
            self.changes.grant(self.node, rival, [f"*.{domain}"], [])
            self.check()
            if self.changes.claim_briefly(self.node, rival, f"web.own.{domain}"):
                self.tell([Violation(3, "a claim gets another owner's cookies", domain)])

    @step(who=ANYONE, other=ANYONE)
    def claim_above_wildcard(self, who: int, other: int) -> None:
        owner, rival = self.pick(who, *PEOPLE), self.pick(other, *PEOPLE)
        host = f"own.above{self.checked_steps}.example"
        if owner and rival and rival is not owner and self.can_claim(owner) and self.changes.grant(self.node, owner, [f"*.{host}"], []):
            self.changes.grant(self.node, rival, [f"*.{parent(host)}"], [])
            self.check()
            self.changes.claim_briefly(self.node, rival, host)
            if not self.changes.claim_briefly(self.node, owner, f"web.{host}"):
                self.tell([Violation(2, "another owner's claim disables a wildcard", host)])

    @step(who=ANYONE, other=ANYONE)
    def grant_host_twice(self, who: int, other: int) -> None:
        owner, rival = self.pick(who, *PEOPLE), self.pick(other, *PEOPLE)
        host = f"twice{self.checked_steps}.example"
        if owner and rival and rival is not owner and self.can_claim(owner) and self.changes.grant(self.node, owner, [host], []):
            self.changes.grant(self.node, rival, [host], [])
            if self.changes.claim_briefly(self.node, rival, host):
                self.tell([Violation(2, "a later grant takes another owner's host", host)])

    @step(who=ANYONE, other=ANYONE)
    def move_claim_below_another(self, who: int, other: int) -> None:
        user, rival = self.pick(who, Kind.USER), self.pick(other, *PEOPLE)
        domain = f"moved{self.checked_steps}.example"
        if user and rival and self.can_claim(user) and self.changes.grant(self.node, user, [f"*.{domain}"], []):
            self.changes.grant(self.node, rival, [f"*.{domain}"], [])
            self.changes.expect(self.changes.claim_briefly(self.node, user, f"web.eu.{domain}"))
            self.changes.claim_briefly(self.node, rival, f"eu.{domain}")
            self.check()
            if not self.changes.claim_briefly(self.node, user, f"web.eu.{domain}", user.name):
                self.tell([Violation(2, "another owner's claim pins a host to its endpoint", domain)])

    def try_to_take(self, kind: str, settings: dict[str, Any]) -> None:
        if self.site.change(self.node, "PUT", "tenants/taker", settings):
            self.tell([Violation(2, kind, str(settings))])
            self.site.change(self.node, "DELETE", "tenants/taker")

    @step(who=ANYONE)
    def take_from_wildcard_route(self, who: int) -> None:
        domain = f"routed{self.checked_steps}.example"
        routes = self.model.routes
        if (owner := self.pick(who)) and self.can_claim(owner):
            self.changes.route(self.node, routes | {f"*.{domain}": Gift(owner.full_name(owner.endpoints[0]))})
            if routes != self.model.routes:
                self.try_to_take("an exact route takes a wildcard route's host", {"routes": [f"web.{domain}=web"]})
                self.changes.route(self.node, routes)

    @step()
    def take_claimed_ports(self) -> None:
        for listener in self.agents.connected(self.model.living()):
            if listener.claim.isdigit():
                self.try_to_take("a grant covers another owner's claim", {"claims": {"ports": [listener.claim]}})

    @step(who=ANYONE, key=["audience", "issuer"])
    def demand_claim(self, who: int, key: str) -> None:
        tenant = self.pick(who, Kind.TENANT)
        if tenant and self.site.change(self.node, "PATCH", path_of(tenant), {"auth": {key: "another"}}):
            self.changes.named.add(tenant)
            try:
                wait_until(lambda: not self.agents.connected([tenant]), PATIENCE)
            except AssertionError:
                self.tell([Violation(5, "a tunnel outlasts a demand on its token", str(tenant))])
            self.changes.expect(self.site.change(self.node, "PATCH", path_of(tenant), {"auth": {key: None}}))

    @step(who=ANYONE)
    def enrol_at_tenants_domain(self, who: int) -> None:
        word = f"line{self.checked_steps}x"
        host = f"{word}.{DOMAIN}"
        if (tenant := self.pick(who, Kind.TENANT)) and self.can_claim(tenant) and self.changes.set(self.node, tenant, {"domains": [host]}):
            self.check()
            self.changes.add(self.node, Kind.FLEET, word)
            self.check()
            answer = self.visitors.visit(self.node, Probe(f"web.{host}", credential=self.model.client_of(tenant)))
            if answer and host not in answer.cookie_domains and Effect.COOKIE not in self.model.effects(tenant, "web"):
                self.tell([Violation(2, "a fleet takes a tenant's domain", host)])

    @step(who=ANYONE)
    def replace_auth_service(self, who: int) -> None:
        """Every service of this test would admit the visitor."""
        if (tenant := self.pick(who, Kind.TENANT)) and self.can_claim(tenant):
            self.changes.apply_rules(self.node, [])
            rule = {"match": "asker", "forward_auth": {"endpoint_id": tenant.full_name("web"), "path": "/"}}
            self.changes.expect(self.site.apply(self.node, {self.model.list_key: [rule]}))
            self.changes.end(self.node, tenant)
            if self.site.change(self.node, "PUT", f"tenants/{tenant.name}", {"public": True}):
                self.tell([Violation(6, "a later owner gets the name that forward auth asks", str(tenant))])
            statuses = {node.get("asker").status for node in self.site.cluster.running}
            # Other guards refuse the visitor before forward auth is asked.
            is_guarded = self.model.shut_ports == "proxy" or any(guard.pattern == "*" for guard in self.model.guards)
            if not statuses <= ({401, 403, 503} if is_guarded else {503}):
                self.tell([Violation(6, "forward auth asks a later owner", f"{tenant}, with status {statuses}")])
            self.changes.apply_rules(self.node, [])

    @step(who=ANYONE)
    def revoke_device_of_two_owners(self, who: int) -> None:
        if (tenant := self.pick(who, Kind.TENANT)) and self.can_claim(tenant):
            self.changes.hand_over_and_revoke_device(self.node, tenant)

    def can_claim(self, owner: Owner) -> bool:
        return owner.is_active and not self.model.may_be_blocked(owner)

    @step(who=ANYONE, host=[None, None, *HOSTS])
    def route(self, who: int, host: str | None) -> None:
        if owner := self.pick(who):
            self.changes.route(self.node, self.model.routes | {host: Gift(owner.full_name(owner.endpoints[0]))} if host else {})

    @step(infers=EITHER)
    def infer_tenants(self, infers: bool) -> None:
        self.site.apply(self.node, {"proxy": {"infer_tenant": infers}})

    # Rules

    @step(pattern=PATTERNS, effect=[*GUARDS, Effect.HEADER, Effect.TIMEOUT, Effect.WAIVED], exceptions=EXCEPTIONS, keeps_others=EITHER)
    def apply_rule(self, pattern: str, effect: Effect, keeps_others: bool, exceptions: tuple[str, ...] = ()) -> None:
        others = [one for one in self.model.lists.get("applied", []) if keeps_others and one.pattern != pattern]
        rule = self.changes.new_rule(pattern, effect)
        rule.exceptions = exceptions
        self.changes.apply_rules(self.node, [*others, rule])

    @step(who=ANYONE, pattern=["web", "ada-web", "*"], effect=[*GUARDS, Effect.HEADER, Effect.COOKIE, Effect.TIMEOUT, Effect.WAIVED])
    def give_rule(self, who: int, pattern: str, effect: Effect) -> None:
        if tenant := self.pick(who, Kind.TENANT):
            own = self.changes.new_rule(pattern, effect, tenant.name)
            if self.changes.set(self.node, tenant, {self.model.list_key: [own.entry]}):
                tenant.rules = [own]

    @step(pattern=PATTERNS, guard=list(RULE_FLAGS), removes_oldest=EITHER)
    def add_guard(self, pattern: str, guard: Effect, removes_oldest: bool) -> None:
        self.changes.add_guard(self.node, pattern, guard)
        self.check()
        if removes_oldest and self.model.guards:
            self.changes.remove_guards(self.node, self.model.guards[0].pattern)

    @step()
    def rehearse(self) -> None:
        self.changes.expect(self.site.apply(self.node, {self.model.list_key: [], "proxy": {"routes": []}}, "--dry-run"))

    # Shares

    @step(who=ANYONE, what=["users", "tenants", "previews"])
    def use_up(self, who: int, what: str) -> None:
        if what != "previews":
            self.changes.come_and_go(self.node, what)
        elif (user := self.pick(who, Kind.USER)) and user.is_active and not self.model.may_be_blocked(user):
            if self.changes.expect(self.changes.grant(self.node, user, [f"*.user{user.number}.example"], [])):
                self.check()
                self.changes.share_previews(self.node, user)

    @step(who=ANYONE)
    def claim_with_changing_tokens(self, who: int) -> None:
        if (tenant := self.pick(who, Kind.TENANT)) and tenant.is_active and not self.model.may_be_blocked(tenant):
            grants = {"hosts": [f"*.tenant{tenant.number}.example"], "ports": []}
            if self.changes.set(self.node, tenant, {"claims": grants | {"max": 2}}):
                self.check()
                self.changes.claim_as_strangers(self.node, tenant)
                self.changes.set(self.node, tenant, {"claims": grants | {"max": 100}})

    def stop(self, node: Member) -> None:
        self.visitors.hang_up()
        self.agents.leave(node)
        self.site.stop(node)

    @step()
    def restart(self) -> None:
        node = self.node
        self.stop(node)
        self.site.start(node)


class OneNode(Steps):
    @step(who=ANYONE)
    def take_from_paused_fleet(self, who: int) -> None:
        """A line in the list of revoked tokens can be withdrawn."""
        if (fleet := self.pick(who, Kind.FLEET)) and self.can_claim(fleet):
            self.changes.named.add(fleet)
            with self.site.listing_as_revoked(self.node, f"image-{fleet.number}"):
                wait_until(lambda: not self.agents.connected([fleet]), PATIENCE, "the devices to leave")
                if self.site.change(self.node, "PUT", f"users/{fleet.word}", {}):
                    self.tell([Violation(2, "a paused fleet loses its name", str(fleet))])

    @step(pattern=PATTERNS, effect=[Effect.TIMEOUT, *GUARDS], restarts=EITHER)
    def try_rule_in_file(self, pattern: str, effect: Effect, restarts: bool) -> None:
        own = self.changes.new_rule(pattern, effect)
        self.site.history.append(f"write into the node's file: {own.entry}")
        self.site.write_config({self.model.list_key: [own.entry]})
        if restarts:
            self.restart()
        if restarts or self.site.command(self.node, "server", "reload"):
            self.model.lists["file"] = [own]
        self.check()
        self.site.write_config({})
        self.changes.expect(self.site.command(self.node, "server", "reload", shown="empty the node's file, and reload"))
        self.model.lists.pop("file", None)


class ThreeNodes(Steps):
    """A restriction at one node must survive whatever the others do without knowing of it."""

    node_count = 3
    favourites = ["write_at_once", "write_in_partition", "write_while_away"] * 3

    def restrict(self, node: Member, owner: Owner, how: str) -> None:
        if how == "keys" and owner.tenant:
            self.changes.replace_keys(node, owner)
        elif how == "keys":
            self.changes.reset(node, owner)
        elif how == "rule":
            self.changes.add_guard(node, owner.full_name(owner.endpoints[0]), Effect.TOKEN)
        elif how == "email" and not owner.tenant:
            self.changes.set(node, owner, {"email": ""})
        elif how == "private":
            self.changes.set(node, owner, {"public": False} if owner.tenant else {"reach": []})
        elif how == "token" and not self.model.may_be_blocked(owner):
            self.changes.replace_token(node, owner)
        elif how == "end":
            self.changes.end(node, owner)
        elif how == "guard":
            self.changes.apply_rules(node, [self.changes.new_rule(owner.full_name(owner.endpoints[0]), Effect.OFFICE_ONLY)])
        else:
            self.changes.set(node, owner, {"suspended": True})

    def edit_harmlessly(self, node: Member, owner: Owner) -> None:
        self.site.change(node, "PATCH", path_of(owner), {"note": f"step {self.checked_steps}"})
        self.site.apply(node, {"proxy": {"timeout": f"{600 + self.checked_steps}s"}})

    def two_nodes(self) -> tuple[Member, Member]:
        return self.node, self.site.nodes[self.site.nodes.index(self.node) - 1]

    @step(who=ANYONE, how=RESTRICTIONS)
    def write_at_once(self, who: int, how: str) -> None:
        here, there = self.two_nodes()
        if owner := self.pick(who, *PEOPLE):
            self.site.history.append("at the same time:")
            with ThreadPoolExecutor() as pool:
                edit = pool.submit(self.edit_harmlessly, there, owner)
                self.restrict(here, owner, how)
                edit.result()

    @step(who=ANYONE, how=RESTRICTIONS)
    def write_in_partition(self, who: int, how: str) -> None:
        here, there = self.two_nodes()
        if owner := self.pick(who, *PEOPLE):
            self.visitors.hang_up()
            with self.site.partition():
                self.restrict(here, owner, how)
                self.edit_harmlessly(there, owner)

    @step(who=ANYONE)
    def rotate_replaced_secret(self, who: int) -> None:
        """One side replaces a secret, while the other keeps it as an extra one."""
        here, there = self.two_nodes()
        if (tenant := self.pick(who, Kind.TENANT)) and self.can_claim(tenant):
            old = self.changes.replace_keys(here, tenant)
            self.check()
            self.visitors.hang_up()
            with self.site.partition():
                if old and (new := self.changes.replace_keys(here, tenant)):
                    extras = {"extra_hmac_secret_keys": [old["auth"]["hmac_secret_key"]]}
                    self.site.change(there, "PATCH", path_of(tenant), {"auth": new["auth"] | extras})

    def check_heir(self, heir: Owner | None, node: Member) -> None:
        """The node must say that the heir is closed. Meanwhile only what must not happen counts."""
        if heir:
            wait_until(lambda: "gets no visitors" in str(node.status("problems")), 3 * PATIENCE, f"a problem about {heir}")
            self.agents.reconnect()
            self.tell(list(judge.forbidden_visits(self.model, self.visitors.visit_all(node))))

    def replace(self, node: Member, owner: Owner) -> Owner | None:
        self.changes.end(node, owner)
        return self.changes.add(node, owner.kind, owner.name, True)

    @step(who=ANYONE)
    def give_to_replaced_owner(self, who: int) -> None:
        here, there = self.two_nodes()
        if (owner := self.pick(who, *PEOPLE)) and not self.model.may_be_blocked(owner):
            self.changes.apply_rules(here, [])
            self.visitors.hang_up()
            with self.site.partition():
                self.changes.apply_rules(there, [self.changes.new_rule(owner.full_name(owner.endpoints[0]), Effect.HEADER)])
                heir = self.replace(here, owner)
            for node in self.site.nodes:
                self.check_heir(heir, node)
            self.changes.apply_rules(there, [])

    @step(who=ANYONE, host=HOSTS[:3])
    def claim_as_replaced_owner(self, who: int, host: str) -> None:
        here, there = self.two_nodes()
        if (owner := self.pick(who, *PEOPLE)) and self.can_claim(owner) and self.changes.grant(here, owner, [host], []):
            self.check()
            self.visitors.hang_up()
            with self.site.partition():
                if heir := self.replace(here, owner):
                    self.changes.grant(here, heir, [host], [])
                self.changes.claim_briefly(there, owner, host)

    @step(who=ANYONE)
    def grant_reach_to_twin(self, who: int) -> None:
        """Both sides invite one name. The reach is meant for the younger user, who loses it."""
        here, there = self.two_nodes()
        name = f"twin{self.checked_steps}x"
        if user := self.pick(who, Kind.USER):
            self.visitors.hang_up()
            with self.site.partition():
                older = self.changes.add(here, Kind.USER, name)
                invited = time.time()
                wait_until(lambda: time.time() > invited + 1, PATIENCE, "the next second")
                self.changes.expect(self.site.change(there, "PUT", f"users/{name}", {}))
                if self.changes.set(there, user, {"reach": [f"{name}-db"]}):
                    user.reach.latecomers.append(older)

    @step(who=ANYONE, other=ANYONE, email=EMAILS)
    def give_email_on_both_sides(self, who: int, other: int, email: str) -> None:
        """Afterwards the login is neither user's."""
        here, there = self.two_nodes()
        first, second = self.pick(who, Kind.USER), self.pick(other, Kind.USER)
        if first is not second:
            self.visitors.hang_up()
            with self.site.partition():
                before = first.settings.get("email", "")
                self.changes.set(here, first, {"email": email})
                self.watch.allow()
                after = first.settings.get("email", "")
                # The other side has not heard of it.
                first.settings["email"] = before
                self.changes.set(there, second, {"email": email})
                self.watch.allow()
                first.settings["email"] = after

    @step(who=ANYONE, other=ANYONE)
    def grant_reach_to_replaced_tenant(self, who: int, other: int) -> None:
        here, there = self.two_nodes()
        if (user := self.pick(who, Kind.USER)) and (tenant := self.pick(other, Kind.TENANT)):
            self.visitors.hang_up()
            with self.site.partition():
                self.changes.set(there, user, {"reach": [tenant.full_name("*")]})
                self.changes.end(here, tenant)
                self.changes.add(here, Kind.TENANT, tenant.name)

    @step(who=ANYONE)
    def repeat_removed_gift(self, who: int) -> None:
        """The later write wins, and its list still has the earlier owner's value."""
        here, there = self.two_nodes()
        if (owner := self.pick(who, *PEOPLE)) and not self.model.may_be_blocked(owner):
            gift = self.changes.new_rule(owner.full_name(owner.endpoints[0]), Effect.HEADER)
            self.changes.apply_rules(here, [gift])
            self.check()
            self.visitors.hang_up()
            with self.site.partition():
                self.changes.apply_rules(here, [])
                heir = self.replace(here, owner)
                for number in range(4):
                    self.changes.apply_rules(there, [gift, self.changes.new_rule(f"other{number}", Effect.TIMEOUT)])
            if heir:
                self.agents.reconnect()
                self.tell(list(judge.forbidden_visits(self.model, self.visitors.visit_all(here))))
            self.changes.apply_rules(there, [])

    @step()
    def shut_ports_in_partition(self) -> None:
        here, there = self.two_nodes()
        self.visitors.hang_up()
        with self.site.partition():
            self.changes.shut_ports(here, "tcp")
            self.watch.allow(shut_ports="")
            for limit in range(1_000, 1_004):
                ports = [entry | {"limits": {"max_connections": limit}} for entry in self.site.port_entries]
                self.changes.expect(self.site.apply(there, {"proxy": {"ports": ports}}))

    @step(who=ANYONE, is_away=EITHER)
    def give_in_own_file(self, who: int, is_away: bool) -> None:
        first, second, _ = self.site.nodes
        if (owner := self.pick(who, *PEOPLE)) and not self.model.may_be_blocked(owner):
            self.changes.apply_rules(first, [])
            own = self.changes.new_rule(owner.full_name(owner.endpoints[0]), Effect.HEADER)
            self.site.write_config({self.model.list_key: [own.entry]})
            if self.site.command(first, "server", "reload", shown=f"write into the node's file: {own.entry}"):
                if is_away:
                    self.stop(first)
                heir = self.replace(second, owner)
                if is_away:
                    self.site.start(first)
                self.check_heir(heir, first)
            self.site.write_config({})
            self.changes.expect(self.site.command(first, "server", "reload", shown="empty the node's file, and reload"))

    @step(first=PATTERNS, second=PATTERNS, guard=GUARDS)
    def guard_on_both_sides(self, first: str, second: str, guard: Effect) -> None:
        here, there = self.two_nodes()
        self.changes.apply_rules(here, [])
        self.visitors.hang_up()
        with self.site.partition():
            self.changes.apply_rules(here, [self.changes.new_rule(first, guard)])
            other = self.changes.new_rule(second, Effect.OFFICE_ONLY)
            if self.site.apply(there, {self.model.list_key: [other.entry]}):
                self.model.lists["concurrent"] = [other]

    @step(pattern=PATTERNS)
    def add_to_contested_guard(self, pattern: str) -> None:
        here, there = self.two_nodes()
        self.visitors.hang_up()
        with self.site.partition():
            self.changes.add_guard(here, pattern, Effect.OFFICE_ONLY)
            self.watch.allow(guards=[guard for guard in self.model.guards if guard.pattern != pattern])
            self.site.command(there, "rules", "add", pattern, "--allow-ip", OFFICE, "--allow-ip", STREET)
        self.check()
        self.changes.add_guard(here, pattern, Effect.OFFICE_ONLY)

    @step(who=ANYONE)
    def put_back_contested_tenant(self, who: int) -> None:
        here, there = self.two_nodes()
        if (tenant := self.pick(who, Kind.TENANT)) and self.changes.set(here, tenant, {self.model.list_key: []}):
            tenant.rules = []
            self.visitors.hang_up()
            with self.site.partition():
                for node, endpoint in (here, "web"), (there, "db"):
                    own = Rule(endpoint, Effect.OFFICE_ONLY)
                    if self.changes.set(node, tenant, {self.model.list_key: [own.entry]}):
                        tenant.rules.append(own)
            self.check()
            shown = self.site.ask(here, "GET", path_of(tenant))["settings"]
            self.site.change(here, "PUT", path_of(tenant), shown | {"note": "edited"})
            self.check()
            if self.changes.set(here, tenant, {self.model.list_key: []}):
                tenant.rules = []

    @step(who=ANYONE, how=RESTRICTIONS, loses_disk=EITHER)
    def write_while_away(self, who: int, how: str, loses_disk: bool) -> None:
        away = self.site.nodes[-1]
        if owner := self.pick(who, *PEOPLE):
            if loses_disk:
                self.site.back_up(away)
            self.stop(away)
            self.restrict(self.node, owner, how)
            (self.site.restore if loses_disk else self.site.start)(away)
            # A node that is ready has caught up, so it gets no time to settle.
            self.tell(list(judge.forbidden_visits(self.model, self.visitors.visit_all(away))))
