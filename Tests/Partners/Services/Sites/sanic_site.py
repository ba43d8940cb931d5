"""The site that cases.py describes, on Sanic. Argument: the port."""

import asyncio
import json
import sys

from sanic import Sanic, redirect, text

app = Sanic("site")


def report(request, result):
    print(json.dumps({"msg": request.args.get("job"), "result": str(result)}), file=sys.stderr, flush=True)


async def accept(request):
    response = await request.respond(status=202)
    await response.send("accepted", end_stream=True)


@app.post("/count", stream=True)
async def count(request):
    if "busy" in request.args:
        await asyncio.sleep(1)
    return text(str(sum([len(piece) async for piece in request.stream])))


@app.post("/export")
async def export(request):
    response = await request.respond()
    for row in range(4):
        if row == 2 and "fail" in request.args:
            # After an exception, Sanic would end the answer as if it were whole.
            request.transport.abort()
            return
        await response.send("row\n")
        await asyncio.sleep(0.05)
    await response.eof()


@app.post("/store", stream=True)
async def store(request):
    stream, stored = request.stream, 0
    try:
        await accept(request)
        async for piece in stream:
            stored += len(piece)
    finally:
        report(request, stored)


@app.post("/work")
async def work(request):
    result = "cancelled"
    try:
        await accept(request)
        await asyncio.sleep(0.5)
        result = "finished"
    finally:
        report(request, result)


@app.get("/app/")
async def start(_):
    return text("start")


@app.route("/app/login", methods=["GET", "POST"])
async def login(request):
    if request.method == "GET":
        return text("form")
    response = redirect("/app/account", status=303)
    response.add_cookie("user", request.form.get("user"), path="/app", secure=False, httponly=True)
    return response


@app.get("/app/account")
async def account(request):
    user = request.cookies.get("user")
    return text(f"account of {user}") if user else redirect("/app/login")


if __name__ == "__main__":
    app.run("0.0.0.0", int(sys.argv[1]), single_process=True, access_log=False, motd=False)
