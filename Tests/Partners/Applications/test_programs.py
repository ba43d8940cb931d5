"""The OpenAI client, the MCP SDK and Node's fetch as visitors, with the flags of docs/guides/models.md."""

import asyncio
import contextlib
import ssl
import subprocess
import sys
from pathlib import Path

import httpx2
import openai
import pytest
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

from peer.http1 import wait_until
from peer.secure import connect_flags
from programs import ENVIRONMENT, Program
from support import python_client
from support.ports import free_port
from support.sticky import DEADLINE, BalancedCluster

KEY = "guest:four-plain-words-here"
FLAGS = ["--host-header", "rewrite", "--basic-auth", KEY]
FETCH = """
const [url, key] = process.argv.slice(1);
fetch(url, {method: "POST", headers: {"x-piko-endpoint": "model", Authorization: `Bearer ${key}`}})
  .then(async (answer) => console.log(answer.status, await answer.text()));
"""
laptop = python_client.laptop


@pytest.fixture
def model_server():
    with contextlib.ExitStack() as stack:

        def start(name):
            port = free_port()
            server = Program([sys.executable, Path(__file__).with_name("model_server.py"), name, port], "the model server")
            stack.callback(server.kill)
            server.port = port
            wait_until(lambda: "None" in server.log, DEADLINE, server.tail)
            return server

        yield start


def url_of(address):
    return f"https://{address[0]}:{address[1]}"


@contextlib.asynccontextmanager
async def session_at(address, headers):
    """Each request opens a connection, so a balancer spreads them."""
    context = ssl.create_default_context(cafile=address.authority)
    limits = httpx2.Limits(max_keepalive_connections=0)
    async with (
        httpx2.AsyncClient(verify=context, headers=headers, limits=limits, timeout=DEADLINE, trust_env=False) as http,
        streamable_http_client(f"{url_of(address)}/mcp", http_client=http) as streams,
        ClientSession(*streams, read_timeout_seconds=DEADLINE) as session,
    ):
        await session.initialize()
        yield session


async def name_at(session):
    return (await session.call_tool("name", {})).content[0].text


@pytest.mark.parametrize("kind", ["swift", "python"])
def test_programs_pass_the_password_guard(new_node, program, laptop, model_server, kind):
    node, server = new_node(tls=True), model_server("a")
    words = ["http", "model", server.port, *FLAGS, *connect_flags(node.upstream)]
    agent = laptop.start(*words) if kind == "python" else program("agent", *words)
    if kind == "swift":
        agent.wait_log("^connected$")
    route, url = {"x-piko-endpoint": "model"}, url_of(node.proxy)

    def complete(key):
        http = httpx2.Client(verify=ssl.create_default_context(cafile=node.proxy.authority), trust_env=False)
        with openai.OpenAI(base_url=f"{url}/v1", api_key=key, default_headers=route, http_client=http) as client:
            chunks = client.chat.completions.create(model="small", messages=[{"role": "user", "content": "count"}], stream=True)
            return [chunk.choices[0].delta.content for chunk in chunks]

    assert complete(KEY) == ["one", "two", "three"]
    with pytest.raises(openai.AuthenticationError) as refused:
        complete("guest:wrong")
    assert "API key" in refused.value.response.text

    async def call(headers):
        async with session_at(node.proxy, route | headers) as session:
            return await name_at(session)

    assert asyncio.run(call({"Authorization": f"Bearer {KEY}"})) == "a"
    assert asyncio.run(call({"x-piko-password": KEY, "Authorization": "Bearer own"})) == "a"

    def fetch(key):
        environment = {**ENVIRONMENT, "NODE_EXTRA_CA_CERTS": str(node.proxy.authority)}
        return subprocess.check_output(["node", "-e", FETCH, f"{url}/v1/chat/completions", key], env=environment, text=True, timeout=DEADLINE)

    assert fetch(KEY).startswith("200 data:") and fetch("guest:wrong").startswith("401")
    assert "Bearer own" in server.log
    assert "plain-words" not in server.log + node.log + agent.log + agent.output


@pytest.mark.timeout(900)
@pytest.mark.parametrize("security", ["tls"])
@pytest.mark.parametrize("tenant", [None, "acme"])
@pytest.mark.parametrize("affinity", ["cookie", "address"])
def test_mcp_sessions_outlast_upgrades_drains_and_restarts(clusters, peers, program, model_server, affinity, tenant):
    async def run(site):
        async with contextlib.AsyncExitStack() as stack:
            sessions = {}
            while len(sessions) < 4 or len(set(sessions.values())) < 2:
                headers = {**site.headers, "Authorization": f"Bearer {KEY}", "X-Forwarded-For": f"198.51.100.{len(sessions)}"}
                session = await stack.enter_async_context(session_at(site.front.address, headers))
                sessions[session] = await name_at(session)
                assert len(sessions) < 30
            changes = asyncio.ensure_future(asyncio.to_thread(site.disturb, lambda: None))
            try:
                while not changes.done():
                    assert {session: await name_at(session) for session in sessions} == sessions
                    await asyncio.sleep(0.05)
            finally:
                await changes
            assert {session: await name_at(session) for session in sessions} == sessions

    with BalancedCluster(clusters, peers, program, affinity, tenant) as site:
        for name in "ab":
            site.agent(model_server(name).port, *FLAGS)
        site.wait_listeners(2)
        asyncio.run(run(site))
