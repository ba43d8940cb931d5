"""Passes a tunnel's streams to the local service."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hmac
import json
import re
import time
from http import HTTPStatus
from typing import Callable

from ._base import Error, log, printable
from ._channel import HEAD_START_SECONDS, Channel, Socket, copy, dial, dial_any, relay, resolve, together, within
from ._host_header import HostAdvice, covers, loop_hint, restore_cookies, restore_redirects, rewrite_origin
from ._http import REQUEST_LINE, STATUS_LINE, Head, copy_body
from ._server import URL
from ._session import Stream

DIAL_SECONDS = 10
CACHE_OVERRIDE = re.compile("x-accel-expires|surrogate-control|edge-control|.*-cache-control", re.IGNORECASE)
KEY_FIELD = "x-piko-password"
CHALLENGE = ("WWW-Authenticate", 'Basic realm="piko", charset="UTF-8"')


def local_address(address: int | str) -> URL:
    text = str(address)
    if re.fullmatch(":?[0-9]+", text):
        text = f"localhost:{text.lstrip(':')}"
    if not re.fullmatch(r"[^/@]+:[0-9]+|http://[^/@]+/?", text):
        raise ValueError(f'"{address}" is neither a port nor HOST:PORT; folders, Unix sockets and HTTPS services need the Linux agent')
    return URL(text, f'the address "{address}"', "http")


class TCPService:
    offer = "kind=tcp"

    def __init__(self, address: int | str) -> None:
        self.address = local_address(address)
        self._first_address_works = False
        if not self.address.port:
            raise ValueError("no service has port 0; name the port that it listens on")

    async def serve(self, stream: Stream) -> None:
        await relay(stream, await self._dial(stream))

    async def _dial(self, stream: Stream) -> Channel:
        try:
            stream.service = await self._connect()
            return stream.service
        except OSError as error:
            log.warning("Cannot reach %s: %s. Start the service, or check its address.", self.address.host_and_port, error)
            raise

    async def _connect(self) -> Socket:
        # A race of addresses costs more than a connection, so it is skipped while the first address works.
        if self._first_address_works:
            try:
                return await self._dial_first()
            except OSError as error:
                # A service that has accepted and reset the connection must not get it twice.
                if isinstance(error, ConnectionError) and not isinstance(error, ConnectionRefusedError):
                    raise
        self._first_address_works = False
        return await within(DIAL_SECONDS, self._race())

    async def _dial_first(self) -> Socket:
        deadline = time.monotonic() + HEAD_START_SECONDS
        addresses = await resolve(self.address.host, self.address.port, HEAD_START_SECONDS)
        return await dial(addresses[0], deadline - time.monotonic())

    async def _race(self) -> Socket:
        addresses = await resolve(self.address.host, self.address.port)
        connection = await dial_any(addresses)
        self._first_address_works = connection.peer == addresses[0]
        return connection


class HTTPService(TCPService):
    """The server reuses a stream for other visitors, so each request is parsed, checked and given its own connection to the service."""

    def __init__(self, address: int | str, basic_auth: str | None, host_header: str | None) -> None:
        super().__init__(address)
        if basic_auth is not None and not re.fullmatch("[^:]+:.+", basic_auth):
            raise ValueError("basic auth needs USER:PASSWORD; leave it out if visitors need no password")
        if host_header is not None and not re.fullmatch(r"[\w.:\[\]-]+", host_header, re.ASCII):
            raise ValueError("the host header must be rewrite, or a host such as localhost:3000")
        self._credentials = basic_auth.encode() if basic_auth else None
        self._rewrites_origin = host_header == "rewrite"
        self._host = self.address.authority if self._rewrites_origin else host_header
        self._advice = HostAdvice()
        # With others=guarded, the server closes any tunnel of this endpoint that asks for no password.
        self.offer = "kind=http,guard=password,others=guarded" if basic_auth else "kind=http"

    async def serve(self, stream: Stream) -> None:
        while await self._answer(stream, await Head.read(stream, REQUEST_LINE)):
            if not await stream.wait_for_request():
                await stream.finish()
                break
        # A reset could overtake the response, so the server closes first.
        while await stream.read():
            pass
        stream.close(is_clean=True)

    async def _answer(self, stream: Stream, request: Head) -> bool:
        """Returns whether the stream can carry another request."""
        exchange = Exchange(self, stream, request)
        if not self._admits(request):
            await exchange.refuse(401, "user name and password, or API key, missing or wrong", CHALLENGE)
            return False
        try:
            connection = await self._dial(stream)
        except OSError:
            await exchange.refuse(502, "upstream unreachable", ("x-piko-cause", "service_unreachable"))
            return False
        await exchange.run(connection)
        return exchange.keeps_stream

    def _admits(self, request: Head) -> bool:
        if self._credentials is None:
            return True
        authorization = request.get("Authorization")
        if self._is_key(request.get(KEY_FIELD)) or self._is_bearer_key(authorization):
            return True
        scheme, _, given = authorization.partition(" ")
        return scheme.lower() == "basic" and hmac.compare_digest(given.strip().encode(), base64.b64encode(self._credentials))

    def _is_key(self, value: str) -> bool:
        return self._credentials is not None and hmac.compare_digest(value.encode("latin-1"), self._credentials)

    def _is_bearer_key(self, authorization: str) -> bool:
        scheme, _, given = authorization.partition(" ")
        return scheme.lower() == "bearer" and self._is_key(given.lstrip(" "))

    def adapt_request(self, request: Head) -> Head:
        head = request.copy()
        if self._credentials:
            # Basic credentials and the application's own tokens pass on.
            head.remove(KEY_FIELD)
            head.set_fields((name, value) for name, value in head.fields if name.lower() != "authorization" or not self._is_bearer_key(value))
        head.replace("Connection", "Upgrade" if request.get("Upgrade") else "close")
        if self._host:
            if self._rewrites_origin:
                rewrite_origin(head, self._host)
            head.replace("Host", self._host)
        return head

    def adapt_response(self, response: Head, request: Head, *, keeps_stream: bool) -> None:
        response.remove("x-piko-node")
        if response.status >= 200:
            if keeps_stream:
                response.remove("Connection")
            else:
                response.add("Connection", "close")
            if self._credentials:
                keep_private(response)
        if not self._host and self._advice.is_due(request, response.status):
            remedy = 'add --host-header rewrite, or host_header="rewrite" in a program'
            log.warning(
                "The service answered %d. If it is a development server that refuses its public name, %s. "
                "The service may then trust every visitor as local, so add a guard such as --basic-auth.", response.status, remedy)

    def restore_host(self, response: Head, request: Head) -> str | None:
        """Puts the public host into redirects and cookies. Returns the remedy if a redirect would then loop."""
        location = response.get("Location")
        if not (location or response.get("Refresh") or response.get("Set-Cookie")):
            return None
        public = request.get("Host")
        # A redirect to loopback can mean the visitor's machine.
        if not self.address.is_loopback:
            restore_redirects(response, self.address.authority, public)
        if not covers(self.address.authority, public):
            restore_cookies(response, self.address.authority)
        if self._host:
            restore_redirects(response, self._host, public)
            restore_cookies(response, self._host)
        return loop_hint(request, response, location, self._host or public)


def keep_private(response: Head) -> None:
    """Keeps a response out of shared caches, also of those that prefer a header of their own to Cache-Control."""
    response.set_fields((name, value) for name, value in response.fields if not CACHE_OVERRIDE.fullmatch(name))
    response.add("Cache-Control", "private")


def is_plain(response: Head) -> bool:
    """Whether the server must find the response's end where we do. Otherwise its rest could reach the stream's next visitor."""
    if not response.line.startswith("HTTP/1.1") or response.get("Connection").lower() not in ("", "close"):
        return False
    if response.has("Transfer-Encoding"):
        return False
    return response.get("Content-Length").isdecimal() if response.has("Content-Length") else response.status in (204, 304)


class Exchange:
    """One request and its response."""

    log_request: Callable[..., None] = log.info

    def __init__(self, service: HTTPService, stream: Stream, request: Head) -> None:
        self.request = request
        self._method, self._target, _ = request.line.split(" ")
        self._service = service
        self._stream = stream
        self.keeps_stream = False
        # Only the head goes to the service.
        self._is_bare = not (request.has("Upgrade") or request.has("Transfer-Encoding") or request.length)
        self._has_status = asyncio.Event()
        self._is_upgraded = False
        self._is_request_whole = False
        self._is_response_whole = False

    async def refuse(self, status: int, message: str, field: tuple[str, str]) -> None:
        text = json.dumps({"error": message}).encode()
        fields = [field, ("Content-Type", "application/json"), ("Content-Length", str(len(text))), ("Connection", "close")]
        await self._begin_response(Head(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", fields))
        if self._method != "HEAD":
            await self._stream.write(text)
        await self._stream.finish()

    async def run(self, connection: Channel) -> None:
        try:
            await connection.write(bytes(self._service.adapt_request(self.request)))
            if self._is_bare:
                self._is_request_whole = True
                await self._download(connection)
            else:
                await together(self._upload(connection), self._download(connection))
        finally:
            connection.close(is_clean=self._is_request_whole and self._is_response_whole)

    async def _upload(self, connection: Channel) -> None:
        async def write(data: bytes) -> None:
            # A service may answer and close without reading the body.
            with contextlib.suppress(OSError):
                await connection.write(data)

        await copy_body(self._stream, self.request, write, is_request=True)
        if self.request.get("Upgrade"):
            await self._has_status.wait()
        if self._is_upgraded:
            await copy(self._stream, connection)
        self._is_request_whole = True

    async def _download(self, connection: Channel) -> None:
        try:
            response = await self._final_response(connection)
        except OSError as error:
            log.warning("%s sent no response: %s", self._service.address.host_and_port, error)
            return await self.refuse(502, "upstream unreachable", ("x-piko-cause", "service_disconnected"))
        if hint := self._service.restore_host(response, self.request):
            log.warning("%s redirects in a loop: %s", self._service.address.host_and_port, hint)
            return await self.refuse(502, "the service redirects in a loop", ("x-piko-hint", hint))
        is_persistent = self.request.line.endswith("1.1") and not self.request.get("Connection")
        self.keeps_stream = self._is_bare and is_persistent and is_plain(response) and self._stream.may_be_kept
        self._service.adapt_response(response, self.request, keeps_stream=self.keeps_stream)
        await self._begin_response(response)
        if self._is_upgraded:
            await copy(connection, self._stream)
        else:
            if self._method != "HEAD" and response.status not in (204, 304):
                await copy_body(connection, response, self._stream.write)
            if not self.keeps_stream:
                await self._stream.finish()
        self._is_response_whole = True

    async def _final_response(self, connection: Channel) -> Head:
        while True:
            response = await Head.read(connection, STATUS_LINE)
            if response.status == 101 and not self.request.get("Upgrade"):
                raise Error("it switched protocols without being asked")
            if response.status >= 200 or response.status == 101:
                return response
            await self._stream.write(bytes(response))

    async def _begin_response(self, response: Head) -> None:
        self._is_upgraded = response.status == 101
        self._has_status.set()
        # Queries often hold secrets.
        self.log_request("%d %s %s", response.status, self._method[:20], printable(self._target[:200].partition("?")[0].partition(";")[0]))
        await self._stream.write(bytes(response))
