"""One small site, for WSGI and ASGI servers. /refuse leaves its request's body to the server."""

import asyncio
import time
from http import HTTPStatus

EVENTS = 20
EVENT_PAUSE = 0.1
EVENT = b"data: tick\n\n"
STATUSES = {"/refuse": 429, "/form": 303}


def answer(path):
    """The status and the fields."""
    if path == "/events":
        return 200, [("Content-Type", "text/event-stream")]
    return STATUSES.get(path, 200), [("Content-Length", "2"), *[("Location", "/")] * (path == "/form")]


def events():
    for _ in range(EVENTS):
        yield EVENT
        time.sleep(EVENT_PAUSE)


def wsgi(environment, start_response):
    path = environment["PATH_INFO"]
    if path != "/refuse":
        environment["wsgi.input"].read()
    status, fields = answer(path)
    start_response(f"{status} {HTTPStatus(status).phrase}", fields)
    return events() if path == "/events" else [b"ok"]


async def asgi(scope, receive, send):
    path = scope["path"]
    while path != "/refuse" and (await receive()).get("more_body"):
        pass
    status, fields = answer(path)
    await send({"type": "http.response.start", "status": status, "headers": [(name.encode(), value.encode()) for name, value in fields]})
    for _ in range(EVENTS if path == "/events" else 0):
        await send({"type": "http.response.body", "body": EVENT, "more_body": True})
        await asyncio.sleep(EVENT_PAUSE)
    await send({"type": "http.response.body", "body": b"" if path == "/events" else b"ok"})
