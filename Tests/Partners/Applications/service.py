"""A Socket.IO server with a slow answer, a quiet event stream and an upload that it refuses. Prints its port."""

import asyncio
import socket

import socketio
from aiohttp import web

app = web.Application()
chat = socketio.AsyncServer(async_mode="aiohttp")
chat.attach(app)
chat.on("echo", lambda _, text: text)


async def slow(_):
    await asyncio.sleep(45)
    return web.Response(text="late")


async def events(request):
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    await response.prepare(request)
    await response.write(b"data: one\n\n")
    await asyncio.sleep(90)
    await response.write(b"data: two\n\n")
    return response


async def upload(_):
    return web.Response(status=403, text="refused")


app.add_routes([web.get("/slow", slow), web.get("/events", events), web.put("/upload", upload)])
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
web.run_app(app, sock=listener, print=None)
