"""Chromium opens a secret link at one node, while the agent is at another."""
# ruff: noqa: F811

import json
import time
from pathlib import Path

from clusters import endpoints, wait_all_active
from Login.browser import chromium  # noqa: F401
from peer import agent as agents
from peer.http1 import wait_until
from programs import SLOW
from support.domain import DEADLINE, Laptop, certificate
from support.login_site import provider  # noqa: F401
from support.logins import CLUSTER_KEY, settings
from support.ports import free_port

ECHO = """const [url, done] = arguments, socket = new WebSocket(url);
socket.onopen = () => socket.send('hello');
socket.onmessage = (event) => done(event.data);
socket.onclose = () => { window.closedAt = Date.now() / 1000; done('closed'); };"""


def test_a_secret_link_works_until_its_end(chromium, clusters, provider, program, service, tmp_path):
    port = free_port()
    # A server with a login filters cookies.
    config = settings(provider, login={"host": f"login.piko.test:{port}"}, proxy={"public_url": f"https://*.piko.test:{port}"})
    entry = clusters.node(workers=2, tls=True, ports=(port, 0, 0), arguments=CLUSTER_KEY, config=config)
    holder = clusters.node(join=[entry], workers=2, tls=True, arguments=CLUSTER_KEY, config=config)
    wait_all_active([entry, holder])
    laptop, site, socket = Laptop(tmp_path / "home", program), f"https://app.piko.test:{port}/", f"wss://app.piko.test:{port}/ws"
    server = ["--connect.url", f"https://127.0.0.1:{holder.upstream[1]}", "--connect.tls.root-cas", certificate() / "cert"]

    def share(name, *flags):
        agent = laptop.share("http", name, service(agents.demo).port, *server, *flags)
        wait_until(lambda: name in endpoints(entry, holder.id), DEADLINE, "gossip")
        return agent

    def shows(url, text):
        chromium.get(url)
        wait_until(lambda: text in chromium.execute_script("return document.body?.innerText ?? ''"), DEADLINE, text)

    share("neighbour")
    shows(site.replace("app", "neighbour"), "a line")
    flags = ["--secret-link", f"{int(25 * SLOW)}s"]
    agent = share("app", *flags)
    agent.wait_log("public address")
    link = json.loads(Path(agent.wait_log("secret link")["file"]).read_text())
    shows(site, "This site is private")
    shows(link["url"][:-1], "incomplete")
    shows(link["url"], "a line")
    assert chromium.current_url == site and chromium.execute_script("return document.cookie") == ""

    shows(site.replace("app", "neighbour"), "a line")
    assert chromium.execute_async_script(ECHO, socket) == "closed"

    assert agent.stop() == 0
    wait_until(lambda: "app" not in endpoints(entry, holder.id), DEADLINE, "gossip")
    again = share("app", *flags)
    shows(site, "a line")
    assert chromium.execute_async_script(ECHO, socket) == "hello"
    closed = wait_until(
        lambda: chromium.execute_script("return window.closedAt"), link["end"] - time.time() + DEADLINE, "the end", slowest=1
    )
    assert 0 <= closed - link["end"] < 2 * SLOW
    shows(site + "later", "This site is private")
    shows(link["url"], "has expired")
    assert link["key"] not in agent.log + again.log + entry.log + holder.log
