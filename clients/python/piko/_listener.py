"""Keeps a tunnel open for one endpoint. A new session opens before the old one retires."""

from __future__ import annotations

import asyncio
import contextlib
import random
import secrets
import time
from typing import Any

from ._base import Draining, Error, Outage, Refused, log, printable
from ._channel import cancel, spawn, within
from ._http import Head
from ._inbox import Budget
from ._server import ANSWER_SECONDS, PROXY_PAUSE_SECONDS, Answer, Connector
from ._service import TCPService
from ._session import Session

# In seconds.
FIRST_WAIT = 0.1
WAIT_MAX = 5
# By the refusal's status.
LONG_WAITS = {401: 30, 403: 30, 407: PROXY_PAUSE_SECONDS}
STABLE_AFTER = 1
TOKEN_CHECK_EVERY = 5
NODE_CHECK_EVERY = 3
CERTIFICATE_WAIT_MAX = 300

# Enough for what a service has left in the kernel. An endless download must end too.
DRAIN_BYTES_MAX = 16 * 1024 * 1024


class Listener:
    def __init__(self, connector: Connector, endpoint: str, service: TCPService) -> None:
        self.endpoint = endpoint
        self._connector = connector
        self._service = service
        self._fields = [("x-piko-offer", service.offer), ("x-piko-listener", secrets.token_hex(8)), ("x-piko-calls", "1")]
        self._sessions: list[Session] = []
        self._budget = Budget()
        self._tasks: list[asyncio.Task[None]] = []
        self._wait = FIRST_WAIT
        self._is_returning = False
        self._problem = ""
        # The server's reason for each host without a certificate. It is empty during an order.
        self._uncertified: dict[str, str] = {}

    async def start(self, timeout: float | None) -> Head:
        """Returns the server's acceptance. Until then, only outages are retried."""
        began = time.monotonic()
        while True:
            try:
                answer = await self._connect()
            except Outage as error:
                if timeout is not None and time.monotonic() - began >= timeout:
                    raise
                await self._back_off(error)
            else:
                self._tasks.append(spawn(self._stay_connected(answer)))
                return answer.head

    async def stop(self, grace: float, *, extends: bool) -> bool:
        """Returns whether all of the service's bytes were sent. With `extends`, the grace period starts again while they make progress."""
        await cancel(self._tasks)
        for session in self._sessions:
            session.announce_stop()
            session.retire()
        return all(await asyncio.gather(*(self._drain(session, grace, extends) for session in self._sessions if not session.task.done())))

    async def _drain(self, session: Session, grace: float, extends: bool) -> bool:
        start = session.sent_bytes
        while True:
            before = session.sent_bytes
            await asyncio.wait([session.task], timeout=grace)
            if not (extends and session.is_sending and before < session.sent_bytes < start + DRAIN_BYTES_MAX):
                break
        is_unfinished = not session.task.done() and session.is_sending and session.sent_bytes > start
        await cancel([session.task])
        if is_unfinished or session.has_lost_bytes:
            log.error("Cut connections of %s, so the service's last bytes may not have arrived.", self.endpoint)
            return False
        return True

    async def _connect(self) -> Answer:
        token = self._connector.token()
        answer = await self._connector.open(self.endpoint, *self._fields)
        self._sessions = [session for session in self._sessions if not session.task.done()]
        for old in self._sessions:
            old.retire()
        session = Session(answer.websocket, answer.connection, self._service.serve, self._budget)
        session.takes_calls = bool(answer.head.get("x-piko-calls"))
        self._sessions.append(session)
        if answer.head.get("x-piko-calls") not in ("", "0"):
            renewal = spawn(self._renew(session, token))
            session.task.add_done_callback(lambda _: renewal.cancel())
        if delay := answer.head.get("x-piko-certificates"):
            watch = spawn(self._watch_certificates(session, delay))
            session.task.add_done_callback(lambda _: watch.cancel())
        if number := answer.head.get("x-piko-session-number"):
            self._tasks = [task for task in self._tasks if not task.done()]
            self._tasks.append(spawn(self._follow(session, number, answer.head.get("x-piko-node-mark"))))
        self._is_returning = False
        self._problem = ""
        log.info("Connected %s to %s", self.endpoint, self._connector.url)
        return answer

    async def _stay_connected(self, answer: Answer) -> None:
        while True:
            began = time.monotonic()
            session = self._sessions[-1]
            await session.needs_successor.wait()
            if session.is_silent:
                self._connector.doubt(answer.connection.peer)
            else:
                self._connector.avoid(answer.connection.peer)
            if time.monotonic() - began >= STABLE_AFTER:
                self._wait = FIRST_WAIT
            else:
                await self._back_off()
            answer = await self._replace(session)

    async def _replace(self, old: Session) -> Answer:
        while True:
            working = None if old.task.done() else old
            try:
                return await self._connect()
            except Exception as error:
                await self._back_off(error, working)

    async def _back_off(self, error: Exception | None = None, working: Session | None = None) -> None:
        """The loss of the `working` session starts the waits afresh."""
        if error and str(error) != self._problem:
            self._problem = str(error)
            log.warning("Retrying: %s", error)
        # A drained node admits a listener that returns, so each wait is followed by two attempts.
        self._is_returning = isinstance(error, Draining) and working is None and not self._is_returning
        if self._is_returning:
            return await asyncio.sleep(FIRST_WAIT)
        status = error.status if isinstance(error, Refused) else 0
        seconds = LONG_WAITS.get(status, self._wait) * random.uniform(1, 1.2)
        self._wait = min(2 * self._wait, WAIT_MAX)
        # The pause after a rejected proxy password protects the user's account, so nothing shortens it.
        if working is None or status == 407:
            return await asyncio.sleep(seconds)
        await asyncio.wait([working.task], timeout=seconds)
        if working.task.done():
            self._wait = FIRST_WAIT
            await self._back_off()

    async def _follow(self, session: Session, number: str, node: str) -> None:
        """Makes sure that both ends learn of a cut, even if no packet passes (docs/dev/protocol-notices.md)."""
        while not session.task.done():
            if session.is_silent:
                with contextlib.suppress(OSError):
                    answer = await self._call({"call": "nodes", "nodes": [node]})
                    if answer.get("gone") and session.is_silent:
                        log.warning("The cluster has given up a node, so its connections are cut.")
                        session.task.cancel()
            await asyncio.wait([session.task], timeout=NODE_CHECK_EVERY)
        while session.has_cut_streams:
            await asyncio.sleep(NODE_CHECK_EVERY)
            with contextlib.suppress(OSError):
                await self._call({"call": "lost", "session": number, "nodes": [node]})
                return

    async def _call(self, request: dict[str, object]) -> dict[str, Any]:
        current = self._sessions[-1]
        if current.needs_successor.is_set():
            raise Error("no session works")
        return await within(ANSWER_SECONDS, current.call(request))

    async def _watch_certificates(self, session: Session, delay: str) -> None:
        """The user cannot read the server's log."""
        await asyncio.sleep(int(delay))
        pause = 1.0
        while not session.needs_successor.is_set():
            answer = {}
            with contextlib.suppress(OSError):
                answer = await within(ANSWER_SECONDS, session.call({"call": "certificates"}))
                if "error" in answer:
                    return
                self._report_certificates(answer.get("missing", {}))
            # A certificate may be missing for weeks.
            pause = min(1.1 * pause, CERTIFICATE_WAIT_MAX)
            await asyncio.sleep(max(pause, answer.get("next_call", 0)))

    def _report_certificates(self, missing: dict[str, str]) -> None:
        for host, reason in missing.items() - self._uncertified.items():
            if reason:
                log.warning("%s has no certificate, so browsers cannot open it: %s", printable(host), printable(reason))
            else:
                log.info("Waiting for a certificate for %s", printable(host))
        for host in self._uncertified.keys() - missing.keys():
            log.info("%s now has a certificate.", printable(host))
        self._uncertified = missing

    async def _renew(self, session: Session, token: str) -> None:
        """Shows the server each new token, so that the session outlasts its first one."""
        while True:
            await asyncio.sleep(TOKEN_CHECK_EVERY)
            with contextlib.suppress(OSError):
                latest = self._connector.token()
                if latest not in ("", token):
                    answer = await within(ANSWER_SECONDS, session.call({"call": "renew", "token": latest}))
                    token = latest
                    if "error" in answer:
                        log.info("Reconnecting with the new token: %s", printable(answer["error"]))
                        session.needs_successor.set()
