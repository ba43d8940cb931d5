"""Compares a visit with the table, and `piko explain` with the visits. Each function yields its complaints."""

import json
from urllib.parse import urlsplit

from peer.http1 import Message
from promises.visits import CLOSED

from .needs import BANNED, PREFLIGHT, PUBLIC_PATH, STRANGER
from .services import OVERRIDES
from .visits import FORGED
from .ways import Column

CHOOSING_HEADERS = {"x-piko-endpoint", "x-piko-tenant-id"}


def words(message, name):
    return [word.strip().lower() for value in message.all(name) for word in value.split(",")]


def check_visit(visit):
    answer = visit.answer
    if visit.got_in and not visit.should_get_in:
        yield "gets in"
    elif visit.should_get_in and not visit.got_in:
        yield f"is refused with {answer.status} {answer.get('x-piko-cause', '')}"
    elif not visit.got_in:
        if is_outage(visit):
            yield f"meets an outage in place of a refusal: {answer.status} {answer.get('x-piko-cause', '')}"
    elif answer.get("service") != visit.row.name:
        yield f"reaches the service of {answer.get('service')}"
    elif answer.has("seen"):
        seen = Message(headers=json.loads(answer.get("seen")))
        yield from check_secrets(visit, seen)
        if visit.way.is_request:
            yield from check_identity(visit, seen)
            yield from check_address(visit, seen)
            yield from check_edits(visit, seen)
            yield from check_caching(visit)


def is_outage(visit):
    """A refusal is 502 only if the user is suspended, or if an agent refuses a stream."""
    guard = visit.row.guard
    is_offline = guard.is_suspended and not visit.row.owner.tenant
    is_agents_choice = guard.listener and visit.way.kind == "connect"
    # Only the proxy port's own list closes a connection without an answer.
    if visit.answer.status == CLOSED:
        return visit.way.is_request and BANNED not in visit.visitor
    return visit.answer.status >= 500 and not is_offline and not is_agents_choice


def check_secrets(visit, seen):
    """docs/tokens.md, "What services get"."""
    if visit.token:
        places = [name.lower() for name, value in seen.headers if visit.token_text in value]
        is_passed_on = visit.way.is_request and visit.token_header == "Authorization" and visit.token not in visit.row.owner.withheld
        if places != ["authorization"] * is_passed_on:
            yield f"has a token that reaches the service in {places}" if places else "has a token that does not reach the service"
    # The server does not read a stream, so cookies that the visitor puts into one stay there.
    if visit.way.is_request and seen.has("cookie"):
        yield "has a cookie for Piko that reaches the service"


def check_identity(visit, seen):
    """Only a session that admits its visitor names that visitor."""
    needs = visit.row.guard.needs(visit.way.column)
    others = visit.visitor - {visit.session}
    found = seen.all("x-piko-email") + seen.all("x-piko-user")
    named = [visit.session.email, f"id-{visit.session.email}"] if visit.session else []
    # Beside another trait that is enough, the session may or may not count.
    if found != named and (found or not needs.admits(others)):
        yield f"is named {found} to the service"


def check_address(visit, seen):
    if words(seen, "x-forwarded-for")[-1:] != [visit.source] or seen.all("x-real-ip") != [visit.source]:
        yield "has an address that is not the last of X-Forwarded-For, or not in X-Real-IP"
    for name, value in FORGED:
        is_forwarded = "forwarded" in name.lower()
        is_true = visit.source in value
        if is_forwarded and not is_true and any(value == word or value in word.split(";") for word in words(seen, name)):
            yield f"forges {name}"


def check_edits(visit, seen):
    guard = visit.row.guard
    for message, expected, verb in ((seen, guard.service_gets, "sends the service"), (visit.answer, guard.visitor_gets, "gets")):
        for name, values in expected.items():
            if message.all(name) != values:
                yield f"{verb} {name}: {message.all(name)}"


def check_caching(visit):
    """A cache may store only what a stranger would get too: docs/visitors.md, "Caches in front"."""
    answer = visit.answer
    if answer.status == 101 or PREFLIGHT in visit.visitor:
        return
    guard = visit.row.guard
    is_public = guard.needs(visit.way.column).admits(STRANGER) or PUBLIC_PATH in visit.visitor or guard.stays_cacheable
    is_private = "private" in words(answer, "cache-control")
    overrides = [name for name in OVERRIDES if answer.has(name)]
    if is_public and (is_private or len(overrides) < len(OVERRIDES)):
        yield "gets a public page that a cache may not store"
    if not is_public and (not is_private or overrides):
        yield "gets a protected page that a cache may store"
    varies = set(words(answer, "vary"))
    expected = {"accept-language", *guard.also_varies_by} | (CHOOSING_HEADERS if visit.way.kind == "header" else set())
    if is_public and varies != expected:
        yield f"gets a page that varies by {sorted(varies)}"


# ---- piko explain ----


def is_listed_as(visit, listed):
    way = visit.way
    if way.kind in ("header", "connect"):
        return listed["way"] == way.kind
    url = urlsplit(listed["address"])
    has_host = way.scheme in ("tcp", "udp") or url.hostname == visit.host
    return (url.scheme, url.port) == (way.scheme, visit.port) and has_host


def url_of(visit):
    """None for the ways that have no URL."""
    return None if visit.way.kind in ("header", "connect") else f"{visit.way.scheme}://{visit.host}:{visit.port}"


def check_explanation(visits, ways, question):
    """`visits` are all those at one way and node. `ways` is the list in the answer to `piko explain QUESTION`."""
    first = visits[0]
    listed = next((one for one in ways if is_listed_as(first, one)), {"state": "closed"})
    admitted = [visit for visit in visits if visit.got_in]
    # The manual says that the agent may refuse streams which the command lists.
    if first.row.guard.listener and not first.way.is_request and not admitted:
        return
    # A route's URL is explained for its own endpoint, which lacks the guard of a stand-in's agent.
    if first.row.guard.listener and first.way.column is Column.STAND_IN and question == "URL":
        return
    # The command lists the header once for all hosts, and at the endpoint's own host logins and forward auth work with it.
    is_open_at_own_host = any(first.row.guard.host.admits(visit.visitor) for visit in visits)
    if first.way.kind == "header" and listed["state"] == "guarded" and not admitted and is_open_at_own_host:
        return
    state = "closed" if not admitted else "open" if any(visit.visitor == STRANGER for visit in admitted) else "guarded"
    rules = first.row.guard.rule | first.row.guard.command
    is_partly_open = "except_paths" in rules and any(visit.visitor == {PUBLIC_PATH} for visit in admitted)
    if is_partly_open:
        state = "partly_open"
        admitted = [visit for visit in admitted if PUBLIC_PATH not in visit.visitor]
    if listed["state"] != state:
        yield f"piko explain {question} says {listed['state']}, but the way is {state}"
    elif admitted:
        needs_token = all(visit.token or listed["token_or_user"] and visit.session for visit in admitted)
        if listed["needs_token"] != needs_token:
            yield f"piko explain {question} has needs_token: {listed['needs_token']}"
        if listed["token_or_user"] and all(visit.token for visit in admitted):
            yield f"piko explain {question} says that a login counts as a token"
