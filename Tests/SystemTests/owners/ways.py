"""Adds TLS, UDP and login endpoints and SNI ports to the histories, and holds `piko explain NAME` and each report to what visitors meet."""

import json
import re
from collections import Counter
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

from owners import judge, machine
from owners.agents import Listener
from owners.doors import CONNECT, HEADER, LOGIN, Door, Stranger, TLSListener, UDPListener, name_of
from owners.histories import Report, step
from owners.judge import Violation
from owners.model import DOMAIN, OFFICE, STREET, Kind, Probe, parent
from support.joined import Member
from support.ports import free_port

# They match only the endpoints of this file, so the model need not know their rules.
PATTERNS = ["*-login", "*-login", "*-tls", "*-udp"]
FLAGS = ["--allow-domain=example.com", "--require-token", "--token-or-user", f"--allow-ip={OFFICE}", f"--allow-ip={OFFICE},{STREET}"]
WIDENING = ("Now public", "Now admit more visitors")
REPORTING = re.compile(r"(at \S+ )?(apply \{|piko rules |(PUT|PATCH) tenants/)")


def admits_address(way: Any, source: str) -> bool:
    def passes(guard: Any) -> bool:
        is_allowed = not guard["allow_ip"] or source in guard["allow_ip"] or "0.0.0.0/0" in guard["allow_ip"]
        return is_allowed and source not in guard["deny_ip"]

    return way["state"] != "closed" and all(map(passes, way["guards"]))


def forecast(said: Any, door: Door) -> str | None:
    """What `Stranger.knock` returns if the explanation is right."""
    way = next((way for way in said["ways"] if way["address"] == door.address), None)
    if not way or not admits_address(way, door.source):
        return None
    if way["needs_token"]:
        return LOGIN if way["token_or_user"] and door.address.startswith("https:") else None
    if any(guard["allow_domain"] for guard in way["guards"]):
        return None if door.address == HEADER else LOGIN
    return door.endpoint


def with_wildcard(door: Door) -> Door:
    """A wildcard route may have taken over a host that explain listed before."""
    return Door(door.endpoint, re.sub(r"//[^.]+", "//*", door.address), door.source)


def is_way_of(probe: Probe, way: Any) -> bool:
    url = urlsplit(way["address"])
    if probe.is_port:
        return url.scheme == "tcp" and url.port == int(probe.place)
    if probe.is_steered and way["address"] == (CONNECT if probe.is_tcp else HEADER):
        return True
    return url.scheme == "https" and url.hostname in (probe.place, f"*.{parent(probe.place)}")


def counted(output: str) -> Counter[tuple[bool, str]]:
    """The endpoints in a command's report, by whether they gain visitors and by owner."""
    found: Counter[tuple[bool, str]] = Counter()
    if output.startswith("{"):
        for change in json.JSONDecoder().raw_decode(output)[0].get("report", {}).get("changes", []):
            for row in change["owners"]:
                found[change["heading"] in WIDENING, owner_text(row)] += row["endpoints"]
    for heading, rows in re.findall(r"^(\w[\w ]+):\n((?:  .*\n)+)", output, re.MULTILINE):
        for owner, count in re.findall(r"^  (\S+(?: \S+)?)   +(?:(\d+) endpoints)?", rows, re.MULTILINE):
            found[heading in WIDENING, owner] += int(count or 1)
    return found


def owner_text(said: Any) -> str:
    return f"{said['owner_kind']} {said['owner'] or ''}".strip()


class Ways(machine.Steps):
    opening = [*machine.Steps.opening, ("set_rule", {"pattern": PATTERNS[:1], "flag": FLAGS[:1], "removes": [False]})]

    def __init__(self, report: Report) -> None:
        super().__init__(report)
        site = self.site
        self.sni_port = free_port()
        host = site.port_entries[0]["bind_addr"].split(":")[0]
        self.sni_entry = {"bind_addr": f"{host}:{self.sni_port}", "route": "sni"}
        site.port_entries += [*(entry | {"protocol": "udp"} for entry in site.port_entries), self.sni_entry]
        applied = site.apply(self.node, {"proxy": {"ports": site.port_entries}})
        assert applied, applied.text
        site.history.clear()
        self.said: dict[str, Any] = {}
        self.entered: set[Door] = set()
        self.connected: list[Listener] = []

    def add_listeners(self) -> None:
        known = {(listener.owner, listener.endpoint, listener.claim) for listener in self.agents.listeners}
        for owner in self.model.living():
            stem = "x" if owner.tenant else owner.device or owner.name
            wanted = [TLSListener(owner, f"{stem}-tls"), Listener(owner, f"{stem}-login")]
            wanted += [UDPListener(owner, f"{stem}-udp", claim) for claim in ["", *filter(str.isdigit, sorted(owner.claims))]]
            self.agents.listeners += [one for one in wanted if (owner, one.endpoint, one.claim) not in known]

    def doors(self) -> set[Door]:
        """Those that explain lists, those that were open before, and those that it might forget."""
        found = {(name, way["address"]) for name, said in self.said.items() for way in said["ways"]}
        for listener in self.connected:
            name = name_of(listener)
            hosts = [f"{listener.endpoint}.{domain}".lower() for domain in [DOMAIN, *listener.owner.settings.get("domains", [])]]
            if isinstance(listener, TLSListener):
                found |= {(name, f"tls://{host}:{port}") for host in hosts for port in (self.sni_port, self.site.cluster.port)}
            listed = {urlsplit(way["address"]).port for way in self.said[name]["ways"]}
            if isinstance(listener, UDPListener) and listener.claim and int(listener.claim) not in listed:
                found.add((name, f"udp://:{listener.claim}"))
        former = {door for door in self.entered if door.endpoint in self.said and door.address.startswith(("https:", "tls:"))}
        return former | {Door(name, address, source) for name, address in found for source in (OFFICE, STREET)}

    def violations(self, node: Member, answers: judge.Answers) -> Iterator[Violation]:
        yield from super().violations(node, answers)
        self.connected = self.agents.connected(self.model.living())
        names = set(map(name_of, self.connected))
        self.said = {name: json.loads(self.site.ask(node, "GET", f"explain?url={name}").text) for name in names}
        yield from self.unexplained_visits(answers)
        stranger = Stranger(self.visitors, node)
        entered = set()
        for door in self.doors():
            expected = forecast(self.said[door.endpoint], door)
            met = stranger.knock(door, expected is not None)
            if met == door.endpoint:
                entered.add(door)
                expected = expected or forecast(self.said[door.endpoint], with_wildcard(door))
            # Another endpoint may have an address that is closed for this one.
            if met != expected and (expected or met == door.endpoint):
                yield Violation(0, "explain NAME disagrees with a stranger", f"{door} meets {met}: {self.said[door.endpoint]['ways']}")
        self.entered = entered
        yield from self.exposed_tenants()

    def unexplained_visits(self, answers: judge.Answers) -> Iterator[Violation]:
        for probe, answer in answers.items():
            ways = self.said.get(answer.owner.full_name(answer.endpoint), {}).get("ways", [])
            usable = [way for way in ways if admits_address(way, probe.source) and judge.has_what_it_needs(probe, way)]
            if not any(is_way_of(probe, way) for way in usable):
                yield Violation(0, "explain NAME lacks a way in", f"{probe} reaches {answer}: {ways}")

    def exposed_tenants(self) -> Iterator[Violation]:
        private = {name_of(one) for one in self.connected if one.owner.tenant and not one.owner.settings["public"]}
        for door in self.entered:
            is_chosen = door.address.endswith(f":{self.sni_port}") and self.sni_entry.get("tenants") == "all"
            if door.endpoint in private and door.address.startswith("tls:") and not is_chosen:
                yield Violation(4, "TLS is passed through to a private tenant", str(door))

    def open_doors(self) -> set[tuple[str, str, str]]:
        """A port is the same under any host. Whether a tenant is inferred depends on the other tenants' agents."""
        inferred = {(name, way["address"]) for name, said in self.said.items() for way in said["ways"] if way["way"] == "inference"}
        doors = [door for door in self.entered if (door.endpoint, door.address) not in inferred]
        return {(door.endpoint, re.sub(r"(?<=p://)[^:]*", "", door.address), door.source) for door in doors}

    def check(self) -> None:
        steps = range(self.checked_steps, len(self.site.history))
        before, said, connected = self.open_doors(), self.said, self.connected
        self.add_listeners()
        super().check()
        if not all(REPORTING.match(self.site.history[number]) for number in steps):
            return
        reported = sum((counted(self.site.outputs[number]) for number in steps), Counter())
        # An agent that has just connected may have brought a claim.
        steady = said.keys() - {name_of(listener) for listener in self.connected if listener not in connected}
        after = self.open_doors()
        changed = {(door in after, door[0]) for door in before ^ after if door[0] in steady}
        if missing := Counter((gains, owner_text(said[name])) for gains, name in changed) - reported:
            self.tell([Violation(0, "a report leaves out an endpoint", f"{missing} of {sorted(before ^ after)}; it has {reported}")])

    @step(pattern=PATTERNS, flag=FLAGS, is_without_tenant=machine.EITHER, removes=[False, False, True])
    def set_rule(self, pattern: str, flag: str, is_without_tenant: bool, removes: bool) -> None:
        words = ["rules", "set", pattern, flag, f"--without-tenant={str(is_without_tenant).lower()}"]
        trial = self.changes.expect(self.site.command(self.node, *words, "--dry-run"))
        outcome = self.changes.expect(self.site.command(self.node, *words))
        if counted(trial.text) != counted(outcome.text):
            self.tell([Violation(0, "a dry run differs from its change", trial.text + outcome.text)])
        self.site.outputs[len(self.site.history) - 2] = ""
        if removes:
            self.check()
            self.changes.expect(self.site.command(self.node, "rules", "remove", pattern))

    @step(tenants=["public", "all"])
    def choose_tenants_of_sni_port(self, tenants: str) -> None:
        self.sni_entry["tenants"] = tenants
        self.changes.shut_ports(self.node, self.model.shut_ports)

    @step(who=machine.ANYONE)
    def give_own_domain(self, who: int) -> None:
        if tenant := self.pick(who, Kind.TENANT):
            self.changes.set(self.node, tenant, {"domains": [f"own{tenant.number}.example"]})


FAVOURITES = ["set_rule", "set_rule", "choose_tenants_of_sni_port", "give_own_domain", "switch_public"]


class OneNode(Ways, machine.OneNode):
    favourites = machine.OneNode.favourites + FAVOURITES


class ThreeNodes(Ways, machine.ThreeNodes):
    favourites = machine.ThreeNodes.favourites + FAVOURITES
