"""An MCP server with sessions, and a language model that streams in OpenAI's format. Arguments: its name and its port."""

import asyncio
import json
import sys

import uvicorn
from mcp.server.mcpserver import MCPServer
from starlette.responses import StreamingResponse

NAME, PORT = sys.argv[1:]
server = MCPServer(NAME)


@server.tool()
def name() -> str:
    return NAME


@server.custom_route("/v1/chat/completions", methods=["POST"])
async def complete(request):
    async def events():
        for word in "one", "two", "three":
            choice = {"index": 0, "delta": {"content": word}}
            yield f"data: {json.dumps({'id': '1', 'object': 'chat.completion.chunk', 'choices': [choice]})}\n\n"
            await asyncio.sleep(0.1)
        yield "data: [DONE]\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


async def logged(scope, receive, send, application=server.streamable_http_app()):  # noqa: B008
    print(scope.get("headers"), file=sys.stderr, flush=True)
    await application(scope, receive, send)


uvicorn.run(logged, host="127.0.0.1", port=int(PORT), interface="asgi3", log_level="warning", timeout_graceful_shutdown=1)
