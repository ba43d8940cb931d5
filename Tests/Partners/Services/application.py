"""One small site, for WSGI and ASGI servers. /refuse and /unread/STATUS leave their request's body to the server."""

import asyncio
import time
from http import HTTPStatus

EVENTS = 20
EVENT_PAUSE = 0.1
EVENT = b"data: tick\n\n"
UNREAD = {f"/unread/{status}": status for status in (200, 204, 303, 403)}
STATUSES = {"/refuse": 429, "/form": 303, **UNREAD}


def reads_body(path):
    return path != "/refuse" and path not in UNREAD


def answer(path):
    """The status and the fields."""
    if path == "/events":
        return 200, [("Content-Type", "text/event-stream")]
    status = STATUSES.get(path, 200)
    return status, [("Content-Length", "0" if status == 204 else "2"), *[("Location", "/")] * (status == 303)]


def events():
    for _ in range(EVENTS):
        yield EVENT
        time.sleep(EVENT_PAUSE)


def wsgi(environment, start_response):
    path = environment["PATH_INFO"]
    if reads_body(path):
        environment["wsgi.input"].read()
    status, fields = answer(path)
    start_response(f"{status} {HTTPStatus(status).phrase}", fields)
    return events() if path == "/events" else [b"ok"] * (status != 204)


async def asgi(scope, receive, send):
    path = scope["path"]
    while reads_body(path) and (await receive()).get("more_body"):
        pass
    status, fields = answer(path)
    await send({"type": "http.response.start", "status": status, "headers": [(name.encode(), value.encode()) for name, value in fields]})
    for _ in range(EVENTS if path == "/events" else 0):
        await send({"type": "http.response.body", "body": EVENT, "more_body": True})
        await asyncio.sleep(EVENT_PAUSE)
    await send({"type": "http.response.body", "body": b"" if path == "/events" or status == 204 else b"ok"})
