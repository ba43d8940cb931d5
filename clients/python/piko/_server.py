"""The way to a server: its URL, token, certificates and proxy."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import enum
import os
import re
import ssl
import time
import urllib.request
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote, unquote_to_bytes, urlsplit

from ._base import PROGRAM, PYTHON, VERSION, Draining, Error, Outage, Refused, json_object, printable
from ._channel import TLS, Address, Channel, Socket, dial_any, is_local_name, resolve, within
from ._http import STATUS_LINE, Head, copy_body
from ._profile import Claims, Profile, login_fields
from ._websocket import WebSocket

# A server may hold the first handshake while it orders its certificate.
ANSWER_SECONDS = 20
ANSWER_BYTES_MAX = 1024 * 1024
# A proxy that inspects TLS may never end a refusal's body.
REFUSAL_SECONDS = 2
# A node that was silent gets this long for its answer, and four round trips.
DOUBTED_SECONDS = 2
# Many wrong passwords at a proxy would lock the user's account.
PROXY_PAUSE_SECONDS = 600
# A server asks only programs named "piko/…" to leave. It resets the others.
USER_AGENT = f"piko/{VERSION} python"
DEFAULT_PORTS = {"http": 80, "https": 443}
# OpenSSL's codes for a certificate from an unknown issuer.
UNKNOWN_ISSUER = (2, 18, 19, 20, 21)
ROOTS_ADVICE = (
    "If your network inspects TLS, add its CA to the system's store, or to the file that SSL_CERT_FILE names. "
    "If the server has its own CA, pass that to login with --ca FILE, or use --connect.tls.root-cas FILE. "
    f'Otherwise this Python lacks root certificates; get them with "{PYTHON} -m pip install certifi"'
)
OWN_ROOTS_ADVICE = "Only the CAs that you named are trusted. Name the server's own CA, or leave out --ca and --connect.tls.root-cas"


class Role(enum.Enum):
    AGENT = "agent"
    CLIENT = "client"


@dataclass(frozen=True)
class Server:
    """Where to connect. Without `url`, the login named by `profile` fills in what is missing."""

    url: str | None = None
    token: str | None = dataclasses.field(default=None, repr=False)
    token_file: str | Path | None = None
    tenant_id: str | None = None
    root_cas: str | Path | None = None
    proxy_url: str | None = dataclasses.field(default=None, repr=False)
    profile: str | None = None

    def __post_init__(self) -> None:
        # An empty value is usually an unset variable, and the default would be another server or identity.
        for name, value in vars(self).items():
            if value == "":
                raise ValueError(f"{name} is empty; give it a value, or leave it out")
        if self.url and self.profile:
            raise ValueError("name a profile or a URL, not both, because a stored token goes only to its server")
        if self.tenant_id and not re.fullmatch("[!-~]+", self.tenant_id):
            raise ValueError("the tenant's ID is not valid; copy it from the operator's message")


def split_tenant(name: str, server: Server) -> tuple[str, Server]:
    """TENANT/NAME is short for NAME with that `tenant_id`."""
    tenant, has_tenant, endpoint = name.partition("/")
    if not has_tenant:
        return name, server
    if not re.fullmatch(r"[\w.-]+", tenant, re.ASCII) or not endpoint or "/" in endpoint:
        raise ValueError(f'the endpoint "{name}" is not valid; write NAME or TENANT/NAME')
    if server.tenant_id not in (None, tenant):
        raise ValueError(f"the endpoint has the tenant {tenant}, but the tenant's ID is {server.tenant_id}; remove one of the two")
    return endpoint, dataclasses.replace(server, tenant_id=tenant)


class URL:
    def __init__(self, text: str, what: str, default_scheme: str) -> None:
        try:
            parts = urlsplit(text if "://" in text else f"{default_scheme}://{text}")
            self.host = (parts.hostname or "").encode("idna").decode()
            usual_port = DEFAULT_PORTS[parts.scheme]
            self.port = usual_port if parts.port is None else parts.port
            if not re.fullmatch(r"[\w.:-]+", self.host) or parts.query:
                raise ValueError
        except (ValueError, KeyError):
            # The text may hold a password.
            raise ValueError(f"{what} is not valid; write it as {default_scheme}://HOST:PORT") from None
        self.scheme = parts.scheme
        self.path = quote(parts.path.rstrip("/"), safe="/%")
        self.credentials = unquote_to_bytes(parts.netloc.rpartition("@")[0])
        self.host_and_port = f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
        self.authority = self.host_and_port.removesuffix(f":{usual_port}")

    @property
    def is_loopback(self) -> bool:
        return is_local_name(self.host) or bool(re.fullmatch(r"127\.[0-9.]+|::1", self.host))

    @property
    def usual_forward_url(self) -> str:
        """Empty for an IP address."""
        return "" if re.fullmatch(r"[0-9.]+|.*:.*", self.host) else str(self).replace("://", "://forward.", 1)

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}{self.path}"


class Login:
    """A stored login, or the one in PIKO_LOGIN."""

    def __init__(self, name: str | None) -> None:
        self._profile = Profile(name)
        self._tokens: dict[Role, str] = {}
        self.roots_pem = ""
        if not self._profile.variable:
            self.url = self._profile.load().url
            self.forward_url = self._profile.forward_url
            return
        try:
            fields = login_fields(self._profile.variable)
            url = URL(fields["url"], "url", "https")
            self.forward_url = str(URL(fields["forward_url"], "forward_url", "https")) if "forward_url" in fields else url.usual_forward_url
        except ValueError as error:
            raise Error(f"PIKO_LOGIN: {error}; copy the whole line from piko users invite NAME --output env") from None
        self.url = str(url)
        self._tokens = dict(zip(Role, filter(None, fields["token"].split("~"))))
        self.roots_pem = fields.get("ca", "")

    @property
    def may_connect(self) -> bool:
        return bool(self.forward_url and (Role.CLIENT in self._tokens or self._file("client.token")))

    def _file(self, kind: str) -> Path | None:
        return None if self._profile.variable else self._profile.existing(kind)

    def fill_in(self, server: Server, role: Role) -> Server:
        url = self.url if role is Role.AGENT else self.forward_url
        if not url and self._profile.variable:
            raise Error("PIKO_LOGIN: it has no address for connect; append ,forward_url=URL")
        if not url:
            raise Error(f"the login has no address for connect; run {PROGRAM} login URL{self._profile.flag} --forward-url URL")
        if not (server.token or server.token_file):
            server = dataclasses.replace(server, token=self._tokens.get(role), token_file=self._file(f"{role.value}.token"))
        return dataclasses.replace(server, url=url, profile=None, root_cas=server.root_cas or self._file("ca.pem"))


@dataclass
class Answer:
    head: Head
    document: dict[str, Any]
    # Both are open only after an upgrade.
    connection: Socket
    websocket: WebSocket


class Connector:
    """Sends the requests of one role to one server."""

    def __init__(self, server: Server, role: Role) -> None:
        login = None if server.url else Login(server.profile)
        self._server = login.fill_in(server, role) if login else server
        self._roots_pem = login.roots_pem if login and not server.root_cas else ""
        self._role = role
        self.url = URL(self._server.url or "", "the server's URL", "https")
        self._tls = _tls_context(self._server.root_cas, self._roots_pem) if self.url.scheme == "https" else None
        self._rereads_roots = False
        self._proxy = _proxy(self.url, server.proxy_url)
        self._avoided_at: dict[Address, float] = {}
        self._doubted: Address | None = None
        self._proxy_paused_until = 0.0
        self._is_password_proven = False
        self._is_password_on_trial = False

    def token(self) -> str:
        """Reads the file each time, because its token may have been renewed."""
        text = self._server.token or ""
        if not text and self._server.token_file:
            data = Path(self._server.token_file).read_bytes()
            # Windows PowerShell redirects output as UTF-16.
            text = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8-sig", "replace")
        if not re.fullmatch("[!-~]*", text.strip()):
            raise Error("the token is damaged; copy all of it again, without spaces or line breaks")
        halves = text.strip().split("~")
        return halves[0] if self._role is Role.AGENT else halves[-1]

    def avoid(self, peer: Address) -> None:
        """Tries the name's other addresses first from now on."""
        self._avoided_at[peer] = time.monotonic()

    def doubt(self, peer: Address) -> None:
        """The fault may be our own router's, and the other nodes may be far away. The next attempt shows whether the node hangs."""
        if self._proxy:
            self.avoid(peer)
        else:
            self._doubted = peer

    def path(self, endpoint: str) -> str:
        route = "/piko/v1/upstream/" if self._role is Role.AGENT else "/_piko/v1/tcp/"
        return route + quote(endpoint, safe="")

    async def open(self, endpoint: str, *fields: tuple[str, str]) -> Answer:
        key = base64.b64encode(os.urandom(16)).decode()
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"), ("Sec-WebSocket-Key", key)]
        answer = await self.get(self.path(endpoint), *upgrade, *fields)
        if answer.head.status != 101:
            raise self.failure(answer)
        return answer

    async def ask(self, path: str, user_agent: str = USER_AGENT) -> Answer:
        """Like `get`, for a command that does not retry. If a node fails, it tries the name's other addresses."""
        while True:
            tried = len(self._avoided_at)
            try:
                return await self.get(path, user_agent=user_agent)
            except Outage:
                if self._proxy or len(self._avoided_at) == tried:
                    raise
                addresses = await within(ANSWER_SECONDS, resolve(self.url.host, self.url.port))
                if all(address in self._avoided_at for address in addresses):
                    raise

    async def get(self, path: str, *fields: tuple[str, str], user_agent: str = USER_AGENT) -> Answer:
        own = [("Host", self.url.authority), ("User-Agent", user_agent)]
        request = Head(f"GET {self.url.path}{path} HTTP/1.1", [*own, *fields])
        if token := self.token():
            request.replace("Authorization", f"Bearer {token}")
        if self._server.tenant_id:
            request.replace("x-piko-tenant-id", self._server.tenant_id)
        if self._rereads_roots:
            self._rereads_roots = False
            # A half-written file changes nothing.
            with contextlib.suppress(OSError):
                self._tls = _tls_context(self._server.root_cas, self._roots_pem)
        try:
            return await within(ANSWER_SECONDS, self._exchange(request))
        except Refused:
            raise
        except ssl.SSLCertVerificationError as error:
            self._rereads_roots = True
            roots_advice = OWN_ROOTS_ADVICE if self._server.root_cas or self._roots_pem else ROOTS_ADVICE
            advice = roots_advice if error.verify_code in UNKNOWN_ISSUER else "Check the URL, and this machine's clock"
            raise Error(f"cannot verify {self.url}: {error.verify_message.rstrip('.')}. {advice}") from error
        except OSError as error:
            way = f" through the proxy {self._proxy}" if self._proxy else ""
            raise Outage(f"cannot reach {self.url}{way}: {error}; check the URL and your network") from error

    def failure(self, answer: Answer) -> Error:
        status = answer.head.status
        reason = answer.document.get("error")
        if not reason:
            return Outage(f"{self.url} answered {status}, but not as Piko does; check the URL")
        hint = answer.head.get("x-piko-hint")
        if reason == "endpoint not permitted":
            hint = f"your token covers {', '.join(Claims(self.token()).endpoints[:5])}"
        elif reason == "invalid token" and not hint and self._is_invite_at_tenant():
            # The server does not tell an unknown tenant from a closed one.
            hint = f"you may not reach this endpoint of {self._server.tenant_id}, or there is no such tenant; see {PROGRAM} status"
        elif reason in ("invalid token", "unknown tenant") and not hint and not self._server.tenant_id:
            hint = "a tenant's token needs --connect.tenant-id; otherwise ask its operator for a new token"
        elif reason == "no route or claim for this host":
            hint = f"if the server's domain is no longer {self.url.host}, ask its operator for a new invite"
        elif status == 401:
            hint = f"{hint}; ask its operator for a new token".removeprefix("; ")
        text = printable(f"{self.url} answered {status}: {reason}; {hint}".removesuffix("; "))
        if status == 503 and answer.head.get("x-piko-cause") == "draining":
            return Draining(text)
        return Outage(text) if status in (408, 500, 503) else Refused(text, status)

    def _is_invite_at_tenant(self) -> bool:
        return bool(self._server.tenant_id) and self._role is Role.CLIENT and Claims(self.token()).is_invite

    async def _dial(self) -> tuple[Socket, float]:
        """Also returns how long the node has for TLS and its answer."""
        first_hop = self._proxy or self.url
        addresses = await resolve(first_hop.host, first_hop.port)
        began = time.monotonic()
        connection = await dial_any(addresses, lambda peer: self._avoided_at.get(peer, 0), races=self._doubted is not None)
        is_doubted = connection.peer == self._doubted and len(addresses) > 1
        self._doubted = None
        round_trip = time.monotonic() - began
        return connection, DOUBTED_SECONDS + round(4 * round_trip, 1) if is_doubted else ANSWER_SECONDS

    async def _exchange(self, request: Head) -> Answer:
        connection, answer_seconds = await self._dial()
        is_upgraded = False
        try:
            channel, head = await within(answer_seconds, self._send(connection, request))
            is_upgraded = head.status == 101
            document = {} if is_upgraded else await _document(channel, head)
            return Answer(head, document, connection, WebSocket(channel))
        finally:
            if not is_upgraded:
                self.avoid(connection.peer)
                connection.close(is_clean=True)

    async def _send(self, connection: Socket, request: Head) -> tuple[Channel, Head]:
        channel: Channel = connection
        if self._proxy:
            await self._pass_proxy(channel, self._proxy)
        if self._tls:
            channel = TLS(connection, self._tls, self.url.host)
            await channel.shake_hands()
        await channel.write(bytes(request))
        return channel, await _final_head(channel)

    async def _pass_proxy(self, channel: Channel, proxy: URL) -> None:
        request = Head(f"CONNECT {self.url.host_and_port} HTTP/1.1", [("Host", self.url.host_and_port)])
        if proxy.credentials:
            request.replace("Proxy-Authorization", "Basic " + base64.b64encode(proxy.credentials).decode())
            status = await self._try_password(channel, request)
        else:
            status = await _status_of(channel, request)
        if status == 407:
            raise Refused(f"the proxy {proxy} wants a valid password; set HTTPS_PROXY to http://USER:PASSWORD@{proxy.authority}", status)
        if not 200 <= status < 300:
            raise Error(f"the proxy answered {status}")

    async def _try_password(self, channel: Channel, request: Head) -> int:
        """One connection at a time tries an unproven password. A rejected one is withheld for a while."""
        while self._is_password_on_trial:
            await asyncio.sleep(0.02)
        if time.monotonic() < self._proxy_paused_until:
            return 407
        self._is_password_on_trial = not self._is_password_proven
        try:
            status = await _status_of(channel, request)
        finally:
            self._is_password_on_trial = False
        self._is_password_proven = status != 407
        if status == 407:
            self._proxy_paused_until = time.monotonic() + PROXY_PAUSE_SECONDS
        return status


async def _status_of(channel: Channel, request: Head) -> int:
    await channel.write(bytes(request))
    return (await _final_head(channel)).status


async def _final_head(channel: Channel) -> Head:
    while True:
        head = await Head.read(channel, STATUS_LINE)
        if head.status >= 200 or head.status == 101:
            return head


class _TooLong(Exception):
    """Ends the reading of an answer."""


async def _document(channel: Channel, head: Head) -> dict[str, Any]:
    data = bytearray()

    async def collect(piece: bytes) -> None:
        data.extend(piece)
        if len(data) > ANSWER_BYTES_MAX:
            data.clear()
            raise _TooLong

    async def read() -> None:
        with contextlib.suppress(_TooLong):
            await copy_body(channel, head, collect)

    if head.status < 400:
        await read()
    else:
        # A refusal counts even if its body is cut or late.
        with contextlib.suppress(OSError):
            await within(REFUSAL_SECONDS, read())
    if head.is_chunked:
        # Piko's JSON has no CRLF, so every second line is a chunk.
        return json_object(b"".join(data.split(b"\r\n")[1::2]))
    return json_object(bytes(data))


def _tls_context(root_cas: str | Path | None, roots_pem: str) -> ssl.SSLContext:
    # create_default_context would refuse many private CAs from Python 3.13 on. This context verifies chains and names too.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if roots_pem:
        try:
            context.load_verify_locations(cadata=roots_pem.encode("ascii", "ignore").decode())
        except OSError:
            raise Error("PIKO_LOGIN: ca is damaged; copy the whole line again") from None
        return context
    if root_cas:
        try:
            context.load_verify_locations(root_cas)
        except OSError as error:
            raise Error(f"cannot read certificates from {root_cas}: {error}; name a PEM file") from error
        return context
    context.load_default_certs()
    if "SSL_CERT_FILE" not in os.environ:
        with contextlib.suppress(ImportError):
            context.load_verify_locations(__import__("certifi").where())
    return context


def _proxy(url: URL, given: str | None) -> URL | None:
    if given is None and not url.is_loopback and not urllib.request.proxy_bypass(url.authority):
        given = urllib.request.getproxies().get(url.scheme)
    if not given or given == "none":
        return None
    if given.lower().startswith("socks"):
        raise ValueError("a SOCKS proxy needs the Linux agent; set HTTPS_PROXY to an http:// URL")
    proxy = URL(given, "the proxy's URL", "http")
    if proxy.scheme != "http":
        raise ValueError(f"the proxy {proxy} is not supported; set HTTPS_PROXY to an http:// URL")
    return proxy
