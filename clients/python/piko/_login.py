"""`login`, `logout` and `status`, and the lookup of an alias."""

from __future__ import annotations

import dataclasses
import getpass
import random
import re
import shutil
import sys
import time
from argparse import Namespace
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

from ._base import PROGRAM, Error, printable
from ._loop import run
from ._profile import Claims, Profile
from ._server import URL, Connector, Login, Role, Server
from ._shares import shares_using

# Of HS256, HS384 and HS512, in Base64.
SIGNATURE_LENGTHS = (43, 64, 86)
RATE_LIMIT_SECONDS = 20
NAME_PART = re.compile(r"[\w.~/:@-]{0,128}", re.ASCII)


class Identity(NamedTuple):
    url: str
    user: str

    def is_renewed_by(self, new: Identity) -> bool:
        """A login without a user may get one, as when its server begins to ask for tokens."""
        return self.url.lower() == new.url.lower() and self.user in ("", new.user)

    def __str__(self) -> str:
        return printable(f"{self.url} as {self.user}" if self.user else self.url)


def login(given: Namespace) -> None:
    profile = Profile(given.profile)
    url = URL(given.URL, "the URL", "https")
    forward_url = url.usual_forward_url
    if given.forward_url:
        forward_url = str(URL(given.forward_url, "--forward-url", "https"))
    token = given.token or (getpass.getpass("Token: ") if sys.stdin.isatty() else sys.stdin.readline())
    agent_token, is_invite, client_token = token.strip().partition("~")
    # The server sees only the first half now.
    if is_invite and (client_token.count(".") != 2 or len(client_token.rpartition(".")[2]) not in SIGNATURE_LENGTHS):
        raise Error("the token is cut short or damaged; copy all of it again, without line breaks")
    _check(Connector(Server(str(url), token.strip() or None, root_cas=given.ca), Role.AGENT))
    authorities = Path(given.ca).read_bytes() if given.ca else b""
    claims = Claims(agent_token)
    identity = Identity(str(url), claims.user)
    note = _check_change(profile, identity)
    profile.save(str(url), forward_url, {"agent.token": agent_token.encode(), "client.token": client_token.encode(), "ca.pem": authorities})
    print(f"Logged in to {identity}.")
    if note:
        print(note)
    if url.scheme == "http":
        print("Warning: with http://, anyone on the network path can read your token.")
    if claims.endpoints:
        print("Your endpoints:", printable(", ".join(claims.endpoints[:5])))
    print(f"Share a service: {PROGRAM} http 3000{profile.flag}")
    _warn_of_variable(profile)


def _stored_identity(profile: Profile) -> Identity | None:
    try:
        token = profile.load().existing("agent.token")
        return Identity(profile.url, Claims(token.read_text("latin-1")).user if token else "")
    except OSError:
        return None


def _check_change(profile: Profile, new: Identity) -> str:
    """Returns what to say after the login. Refuses to move shares, because another server has none of the first one's rules."""
    old = _stored_identity(profile)
    shares = printable(", ".join(shares_using(profile)))
    if old is None:
        return f"Warning: these shares use this login from their next start: {shares}" if shares else ""
    if old.is_renewed_by(new):
        return ""
    if not shares:
        return f"This replaces your login to {old}."
    raise Error(
        f"nothing has changed, because these shares use your login to {old}: {shares}. "
        "To keep both logins, repeat this command with --profile NAME. "
        f"To move the shares to {new}, first run {PROGRAM} logout{profile.flag}. The server's rules don't move with them."
    )


def _warn_of_variable(profile: Profile) -> None:
    if profile.variable:
        print("Warning: PIKO_LOGIN is set, and wins over the stored login.", file=sys.stderr)


def _check(connector: Connector) -> None:
    """Asks for a tunnel without the WebSocket headers. A server checks the token first and then refuses, so nothing is registered."""
    permitted = Claims(connector.token()).endpoints or ["*"]
    # With this name, the server logs no rejected agent.
    answer = run(connector.ask(connector.path(permitted[0].replace("*", "login")), user_agent="piko-login"))
    if answer.head.status not in (400, 426) or "websocket" not in f"{answer.head.fields} {answer.document}".lower():
        raise connector.failure(answer)


def logout(given: Namespace) -> None:
    profile = Profile(given.profile)
    if profile.folder.exists():
        shutil.rmtree(profile.folder)
        print(f"Removed the login {profile.name}.")
    else:
        print(f"There is no login named {profile.name}.")
    _warn_of_variable(profile)


def status(given: Namespace) -> None:
    search = given.FILTER or ""
    if not NAME_PART.fullmatch(search):
        raise ValueError("FILTER is not a part of an endpoint's name; write a text without *, such as acme/box")
    current = Login(given.profile)
    server = Server(profile=given.profile)
    share = _rights(server, Role.AGENT, search)
    reach = _rights(server, Role.CLIENT, search) if current.may_connect else {}
    facts = [
        ("User", share.get("user")),
        ("Server", current.url),
        ("Until", share.get("expiry") and time.strftime("%Y-%m-%d %H:%M", time.localtime(share["expiry"]))),
        ("May share", ", ".join(share.get("endpoints", []))),
        ("May reach", ", ".join(reach.get("endpoints", []))),
    ]
    online = {row["name"]: row for row in reach.get("online", []) + share.get("online", [])}
    facts += [("Online", _describe(row)) for _, row in sorted(online.items())]
    if not (share.get("complete") and reach.get("complete", True)):
        facts.append(("Note", f"the server did not list everything that is online; narrow the list with {PROGRAM} status FILTER"))
    elif not online:
        facts.append(("Online", "nothing"))
    for label, text in facts:
        if text:
            print(f"{label:11}{printable(text)}")


def _describe(row: dict[str, Any]) -> str:
    alias = f" (alias {row['alias']})" if row.get("alias") else ""
    return f"{row['name']}{alias}  {row.get('url', '')}".strip()


def name_of_alias(alias: str, server: Server) -> str:
    """An alias never routes, so only the endpoint's own name can be dialled."""
    if server.url:
        raise ValueError("--alias asks the server of your login, so it can't be combined with --connect.url")
    if server.tenant_id and "/" not in alias:
        alias = f"{server.tenant_id}/{alias}"
    if not (alias and NAME_PART.fullmatch(alias)):
        raise ValueError("NAME is not an alias; write one such as acme/berlin-1-ssh")
    reach = _rights(dataclasses.replace(server, tenant_id=None), Role.CLIENT, alias)
    for row in reach.get("online", []):
        if row.get("alias") == alias:
            return str(row["name"])
    if not (reach.get("complete") or reach.get("online")):
        raise Error(f"cannot look up {alias}: the server can't list what is online now; try again")
    raise Error(f"no online endpoint that you may reach has the alias {alias}; see {PROGRAM} status")


def _rights(server: Server, role: Role, search: str) -> dict[str, Any]:
    connector = Connector(server, role)
    path = "/_piko/v1/status" + (f"?search={quote(search, safe='')}" if search else "")
    deadline = time.monotonic() + RATE_LIMIT_SECONDS
    # A tool that logs in to many devices looks up more aliases than the server takes in one second.
    while (answer := run(connector.ask(path))).head.status == 429 and time.monotonic() < deadline:
        time.sleep(random.uniform(0.25, 1))
    if answer.head.status == 200 and "endpoints" in answer.document:
        return answer.document
    if answer.head.status not in (400, 404, 421):
        raise connector.failure(answer)
    # Older servers, and those without tokens, lack the route.
    if role is Role.AGENT:
        _check(connector)
    claims = Claims(connector.token())
    return {"user": claims.user, "endpoints": claims.endpoints}
