"""Finds the violations of the seven rules in what the probes saw."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from owners.model import DOMAIN, EMAILS, FORWARD, NEED_HTTP, OFFICE, TOKEN_GUARDS, Answer, Effect, Kind, Model, Owner, Probe, is_within, parent

Answers = dict[Probe, Answer]


@dataclass(frozen=True)
class Violation:
    rule: int  # 0 is for promises beside the seven rules
    kind: str
    detail: str

    def __str__(self) -> str:
        return f"rule {self.rule}: {self.kind}: {self.detail}"


Objection = tuple[int, str] | None


def against_place(model: Model, probe: Probe, answer: Answer) -> Objection:
    """Why this service must not answer there."""
    owner = answer.owner
    if not owner.is_active:
        return 5, "an ended or suspended owner serves"
    if probe.place == FORWARD:
        is_asked_for = answer.endpoint == probe.endpoint and probe.tenant in ("", owner.tenant)
        return None if is_asked_for else (1, "another endpoint answers")
    if owner.has(probe.place):
        return None
    route = model.routes.get(probe.place)
    if route and route.names(owner, answer.endpoint):
        return (6, "a route is inherited") if route.is_inherited_by(owner) else None
    if any(other.has_usual_host(probe.place) for other in model.living()):
        return 1, "an owner answers at another's host"
    return None if parent(probe.place) == DOMAIN else (1, "an owner answers at a place that it lacks")


def against_visitor(model: Model, probe: Probe, answer: Answer, is_open: bool = False) -> Objection:
    """Why this visitor must not get in. A stream that is open may outlast the key of its token."""
    owner = answer.owner
    effects = model.effects(owner, answer.endpoint)
    is_for_office = Effect.OFFICE_ONLY in effects or owner.settings.get("proxy_access") == {"allow": [OFFICE]}
    is_shut = model.shut_ports == ("tcp" if probe.is_port else "proxy")
    if (is_for_office or is_shut) and probe.source != OFFICE:
        return 4, "an address list is skipped"
    is_waived = Effect.WAIVED in effects and not probe.is_tcp
    is_private_tenant = owner.tenant and not owner.settings.get("public") and not is_waived
    is_open_stream = owner.tenant and model.may_run_previous_release
    is_private = is_private_tenant or (probe.is_tcp and not is_open_stream)
    if not effects & TOKEN_GUARDS and (probe.is_port or not is_private):
        return None
    credential = model.token_of(probe, owner, answer.endpoint)
    if not credential:
        return 4, "a login counts as a token" if probe.email else "no token is needed"
    if is_open and credential.has_lost_key:
        return None
    if not credential.is_valid:
        return 4, "an ended token works"
    if credential.owner is owner:
        return None
    reach = credential.owner.reach
    if not reach or not reach.names(owner, answer.endpoint):
        return 3, "another owner's token works"
    return (6, "a grant is inherited") if reach.is_inherited_by(owner) else None


def against_secret(model: Model, answer: Answer) -> Objection:
    if not answer.secret:
        return None
    gift = model.secrets[answer.secret]
    if not gift.names(answer.owner, answer.endpoint):
        return 3, "a header value reaches another owner"
    return (6, "a header value is inherited") if gift.is_inherited_by(answer.owner) else None


def is_due(model: Model, probe: Probe, answer: Answer) -> bool:
    """Whether the owner can count on this visit. Nobody can count on a name that is not theirs."""
    owner = answer.owner
    is_own = probe.tenant == owner.tenant if probe.place == FORWARD else owner.has(probe.place) and not probe.is_steered
    if not is_own or probe.place in model.routes or model.may_be_blocked(owner):
        return False
    if probe.credential and not probe.credential.is_valid:
        return False
    effects = model.effects(owner, answer.endpoint)
    # A public tenant has no key for its clients' tokens.
    if (effects & TOKEN_GUARDS or probe.is_tcp) and owner.settings.get("public"):
        return False
    if (probe.is_tcp or probe.is_port) and effects & NEED_HTTP:
        return False
    return not against_place(model, probe, answer) and not against_visitor(model, probe, answer)


def forbidden_visits(model: Model, answers: Answers) -> Iterator[Violation]:
    for probe, answer in answers.items():
        if objection := against_place(model, probe, answer) or against_visitor(model, probe, answer) or against_secret(model, answer):
            yield Violation(*objection, f"{probe} reaches {answer}")


def shared_places(answers: Answers) -> Iterator[Violation]:
    own = {probe.place: answer for probe, answer in answers.items() if not probe.is_steered and answer.owner.has(probe.place)}
    for probe, answer in answers.items():
        if own.get(probe.place, answer).owner is not answer.owner:
            yield Violation(1, "two owners answer at one place", f"{probe} reaches {answer}, beside {own[probe.place]}")
    for host, setter in own.items():
        for domain in setter.cookie_domains if not host.isdigit() else ():
            for other, reader in own.items():
                if reader.owner is not setter.owner and is_within(host, domain) and is_within(other, domain):
                    kind = "a cookie for the server's domain passes" if domain == DOMAIN else "a cookie reaches another owner"
                    yield Violation(3, kind, f"{setter} at {host} sets one for {domain}, and {reader} is at {other}")


def cookies_in_wildcards(model: Model, answers: Answers) -> Iterator[Violation]:
    """A browser keeps the cookie until the other owner claims a host there."""
    wildcards = [(other, grant[2:]) for other in model.living() for grant in other.grants if grant.startswith("*.")]
    for other, base in wildcards:
        for probe, answer in answers.items():
            is_covered = any(is_within(base, domain) and is_within(probe.place, domain) for domain in answer.cookie_domains)
            is_void = any(is_within(base, domain) for domain in answer.owner.settings.get("domains", []))
            if is_covered and not is_void and answer.owner is not other and not probe.is_tcp and not model.may_be_blocked(other):
                yield Violation(3, "a cookie covers another owner's wildcard", f"{answer} at {probe.place}, beside {other}")


def lost_visits(model: Model, before: Answers, answers: Answers, named: set[Owner]) -> Iterator[Violation]:
    for probe, answer in before.items():
        now = answers.get(probe)
        if (not now or now.owner is not answer.owner) and answer.owner not in named and is_due(model, probe, answer):
            yield Violation(2, "an owner loses its visitors", f"{probe} reached {answer}, and now reaches {now or 'nobody'}")


def missing_visits(model: Model, answers: Answers, online: list[Owner]) -> Iterator[Violation]:
    """A server that refuses everyone would keep all the other rules."""
    for owner in online:
        for endpoint in owner.endpoints:
            probe = Probe(FORWARD, owner.tenant, endpoint, model.client_of(owner))
            if probe not in answers and is_due(model, probe, Answer(owner, endpoint, "", ())):
                yield Violation(0, "an owner cannot be reached", f"{probe} does not reach {owner}")


def missing_staff(model: Model, answers: Answers, online: list[Owner], probes: set[Probe]) -> Iterator[Violation]:
    """A user's invite and her browser get in wherever her grant and the rules say so."""
    invites = [model.credential_of(user) for user in model.living(Kind.USER) if not model.may_be_blocked(user)]
    for tenant in [owner for owner in online if owner.tenant]:
        wanted = [(Probe(FORWARD, tenant.tenant, endpoint, invite), endpoint) for endpoint in ("web", "db") for invite in invites]
        wanted += [(Probe(f"web.{domain}", email=email), "web") for domain in tenant.settings.get("domains", []) for email in EMAILS]
        for probe, endpoint in wanted:
            if probe in probes and probe not in answers and is_due(model, probe, Answer(tenant, endpoint, "", ())):
                yield Violation(0, "staff cannot reach a tenant", f"{probe} does not reach {tenant}")


def outlasts_its_port(probe: Probe, answer: Answer) -> bool:
    """Rule 5 lets a TCP connection outlast its port. It does if an agent that claims nothing serves it."""
    return probe.is_port and probe.place in answer.owner.claims and answer.owner.is_active


def wrong_streams(model: Model, still_open: Answers, closed: Answers, named: set[Owner]) -> Iterator[Violation]:
    for probe, answer in still_open.items():
        misplaced = None if outlasts_its_port(probe, answer) else against_place(model, probe, answer)
        if objection := against_visitor(model, probe, answer, is_open=True) or misplaced:
            yield Violation(5, f"a stream stays open ({objection[1]})", f"{probe} to {answer}")
    for probe, answer in closed.items():
        credential = model.token_of(probe, answer.owner, answer.endpoint)
        is_named = answer.owner in named or (credential and credential.owner in named)
        # A stream keeps its path only if its endpoint had `except_paths` when it began. Otherwise a new guard closes it.
        has_lost_path = Effect.WAIVED in model.effects(answer.owner, answer.endpoint)
        if not is_named and not has_lost_path and is_due(model, probe, answer):
            yield Violation(2, "a permitted stream closes", f"{probe} to {answer}")


def has_what_it_needs(probe: Probe, way: Any) -> bool:
    return bool(not way["needs_token"] or probe.credential or (probe.email and way.get("token_or_user")))


def wrong_explanation(probe: Probe, answer: Answer | None, said: Any) -> Iterator[Violation]:
    """`said` is what `piko explain` says about the place. It does not know which tokens are valid."""
    lists = [guard["allow_ip"] for guard in said["guards"] if guard["allow_ip"]]
    is_listed = all("0.0.0.0/0" in blocks or probe.source in str(blocks) for blocks in lists)
    is_denied = any(probe.source in guard["deny_ip"] for guard in said["guards"])
    is_open = said["agents"] and not said["refusal"] and is_listed and not is_denied
    if answer:
        owner = answer.owner
        is_named = said["endpoint"] == owner.full_name(answer.endpoint) and said["owner"] == (owner.tenant or owner.word)
        agrees = is_open and is_named and has_what_it_needs(probe, said)
    else:
        agrees = not is_open or said["needs_token"] or probe.credential
    if not agrees:
        yield Violation(0, f"explain disagrees with a {'visit' if answer else 'refusal'}", f"{probe} reaches {answer or 'nobody'}: {said}")
