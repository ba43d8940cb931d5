"""The inspector's page in Chromium: every action by mouse and by keyboard, streams, hostile text, 10,000 requests, and the manual's pictures."""

import asyncio
import contextlib
import functools
import gzip
import html
import json
import re
import subprocess
import threading
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

import pytest
from selenium.webdriver import ActionChains, Keys
from websockets.sync.client import connect
from websockets.sync.server import serve

from peer.agent import Recorder
from peer.direct import TcpStream
from peer.http1 import Connection, chunk, response, wait_until
from programs import BIN, SLOW, Program
from support.certificates import certificates  # noqa: F401
from support.inspected import INSPECT, Inspector, Window
from support.ports import listening_port

HOST = "shop.piko.example.com"
EVENT = b'{"type":"invoice.paid","id":"evt_1042","data":{"customer":"Ada Lovelace","amount":4200,"currency":"eur"}}'
HEADERS = [("Content-Type", "application/json"), ("Authorization", "Bearer hidden"), ("X-Signature", "sha256=5d41402abc4b2a76")]


def shop(seen):
    if seen.target == "/events":
        return response(headers=[("Content-Type", "text/event-stream")], body=b"data: one\n\ndata: two\n\n", length=False)
    if seen.target == "/grpc":
        fields = [("Content-Type", "application/grpc"), ("Transfer-Encoding", "chunked")]
        return response(headers=fields, body=chunk(b"\0\0\0\0\4pong") + b"0\r\ngrpc-status: 5\r\n\r\n", length=False)
    if seen.target == "/gzip":
        return response(headers=[("Content-Encoding", "gzip")], body=gzip.compress(b'{"big":12345678901234567891}'))
    if seen.target == "/packed":
        if "unknown" in seen.get("accept-encoding"):
            return response(headers=[("Content-Encoding", "unknown")], body=b"\0\1")
        return response(headers=[("Content-Encoding", "gzip")], body=gzip.compress(b"readable now"))
    if seen.target == "/favicon.ico":
        return response(404, "Not Found")
    if b'"eur"' in seen.body:
        return response(500, "Internal Server Error", HEADERS[:1], b'{"received":false,"error":"unknown currency"}')
    return response(headers=HEADERS[:1], body=b'{"received":true}')


@pytest.fixture
def rig(new_node, peers, browser):
    """A server, a service and an agent, with the inspector's page open."""
    node, recorder, agents = new_node(workers=1, arguments=["--proxy.public-url", "https://*.piko.example.com"]), Recorder(shop), []

    async def handle(reader, writer):
        with contextlib.suppress(EOFError, OSError), contextlib.closing(writer):
            await recorder(TcpStream(reader, writer))

    def start(name, port, *flags):
        agents.append(Program([BIN / "piko", "agent", "http", name, str(port), "--connect.url", node.upstream_url, "--access-log.disable", *INSPECT, *flags]))
        agents[-1].wait_log("connected")
        browser.get(Inspector(agents[-1]).url)
        sees(browser, "#state", "online")
    server = peers.call(asyncio.start_server(handle, "127.0.0.1", 0))
    port = server.sockets[0].getsockname()[1]
    start("shop", port)
    with contextlib.ExitStack() as stack:
        client = functools.cache(lambda: stack.enter_context(Connection(node.proxy, timeout=30 * SLOW)))
        yield SimpleNamespace(node=node, port=port, seen=recorder.requests, start=start, client=client, agent=agents[0],
                              send=lambda *words: client().request(*words, host=HOST))
    browser.get("about:blank")
    for agent in agents:
        agent.kill()
    server.get_loop().call_soon_threadsafe(server.close)


def sees(browser, selector, text):
    browser.wait(lambda: text in browser.text(selector), lambda: f"{text!r} in {browser.text(selector)[:2000]!r}")


def press(browser, *keys):
    ActionChains(browser).send_keys(*keys).perform()


def edit_body(browser, text):
    browser.wait(browser.find_element("id", "editor").is_displayed, "the editor")
    ActionChains(browser).send_keys(Keys.TAB, Keys.TAB).key_down(Keys.CONTROL).send_keys("a").key_up(Keys.CONTROL).send_keys(text).perform()


def run_copied_command(browser, folder):
    sees(browser, "#problems", "Copied")
    browser.set_permissions("clipboard-read", "granted")
    subprocess.run(["sh", "-c", browser.execute_script("return navigator.clipboard.readText()")], check=True, capture_output=True, cwd=folder)


@pytest.mark.parametrize("device", ["mouse", "keyboard"])
def test_every_action(rig, browser, device, tmp_path):
    def act(selector, *keys):
        browser.find_element("css selector", selector).click() if device == "mouse" else press(browser, *keys)
    rig.send("GET", "/first")
    sees(browser, "#detail", "/first")
    rig.send("POST", "/hook", HEADERS, EVENT)
    sees(browser, "#row-2", "500")
    act("#row-2", "k")
    sees(browser, "#detail", '"amount": 4200')
    assert "Bearer" not in browser.text("#detail")
    act("#raw", "w")
    sees(browser, "#detail", EVENT.decode())
    act(".masked", "s")
    sees(browser, "#detail", "Bearer hidden")
    act("#curl", "c")
    run_copied_command(browser, tmp_path)
    act("#replay", "r")
    sees(browser, "#detail", "Replay #3")
    act("#diff", "d")
    sees(browser, ".columns", "x-piko-replay: 2")
    act("#diff", "d")
    act("#edit", "e")
    edit_body(browser, "changed")
    act("#send", Keys.TAB, Keys.TAB, Keys.ENTER)
    sees(browser, "ins", "200 OK")
    assert [(seen.body, seen.get("authorization")) for seen in rig.seen[2:]] == [(body, "Bearer hidden") for body in (EVENT, EVENT, b"changed")]
    act("#search", "/")
    press(browser, "lovelace", Keys.ENTER)
    sees(browser, "#count", "2 of 4")
    browser.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    act("#export", "x")
    har = tmp_path / "piko.har"
    text = browser.wait(lambda: har.exists() and har.read_text(), "the download")
    assert "Bearer" not in text and json.loads(text)["log"]["entries"][0]["request"]["postData"]["text"] == EVENT.decode()
    act("#clear", Keys.DELETE)
    act("#delete", Keys.ENTER)
    sees(browser, "#count", "0 of 0")
    browser.execute_script("document.getElementById('file').onclick = () => !(window.asked = true)")
    act("#import", "i")
    assert browser.execute_script("return window.asked")
    browser.find_element("id", "file").send_keys(str(har))
    sees(browser, "#problems", "Imported 2 of 2")
    act("#replay", "r")
    browser.wait(lambda: len(rig.seen) == 6 and rig.seen[5].body == EVENT, "the replay of an imported request")


@pytest.mark.parametrize("body", [b"@file <img src=x>'", b"-" + bytes(range(256)) + b"\n"], ids=["text", "binary"])
def test_visitors_text_stays_text(rig, browser, tmp_path, body):
    value, target = "<img src=x> '$(touch a)' `touch b` \\' %s \xe9", "/../'$(id)'[1-2]"
    rig.send("POST", target, [("X-Text", value)], body)
    sees(browser, "#row-1", "200")
    sees(browser, "#detail", value)
    press(browser, "c")
    run_copied_command(browser, tmp_path)
    assert (rig.seen[1].target, rig.seen[1].get("x-text"), rig.seen[1].body) == (target, value, body)
    assert not browser.find_elements("tag name", "img") and not list(tmp_path.iterdir())


def test_truncated_request_needs_consent(rig, browser):
    browser.expected = ["409"]
    rig.send("POST", "/", [], b"x " * 50000)
    sees(browser, "#detail", "kept 65,536 of 100,000 bytes")
    press(browser, "r")
    sees(browser, "#problems", "only 65536 of 100000")
    press(browser, "e")
    edit_body(browser, "y")
    browser.find_element("id", "send").click()
    sees(browser, "#edit-error", "truncated")
    assert len(rig.seen) == 1


def test_an_unreadable_body_says_why(rig, browser):
    rig.send("GET", "/packed", [("Accept-Encoding", "unknown, gzip")])
    sees(browser, "#detail", "compressed with unknown")
    assert browser.text("#row-1 .number") == "1"
    press(browser, "g")
    sees(browser, "#problems", "only gzip")
    press(browser, "r")
    sees(browser, "#detail", "readable now")


def test_forms_and_missing_bodies_in_har_files(rig, browser, tmp_path):
    fields = [{"name": "a b", "value": "x&y=\xe9"}, {"name": "paid"}]
    upload = {"name": "f", "fileName": "f.txt", "contentType": "text/plain"}
    requests = [
        {"postData": {"mimeType": "application/x-www-form-urlencoded", "params": fields, "text": ""}},
        {"postData": {"mimeType": "multipart/form-data; boundary=B", "params": [upload | {"value": "one"}]}},
        {"postData": {"mimeType": "multipart/form-data", "params": [upload]}},
        {"headers": [{"name": "Content-Length", "value": "9"}]},
        {"headers": [{"name": "Transfer-Encoding", "value": "chunked"}]},
    ]
    common = {"method": "POST", "url": f"https://ann:secret@{HOST}/", "headers": [], "bodySize": -1}
    entries = [{"time": 1, "startedDateTime": "2026-01-01T00:00:00Z", "request": common | one} for one in requests]
    (tmp_path / "forms.har").write_text(json.dumps({"log": {"entries": entries}}))
    browser.find_element("id", "file").send_keys(str(tmp_path / "forms.har"))
    sees(browser, "#problems", "Imported 5 of 5")
    inspector = Inspector(rig.agent)
    for number in (1, 2):
        inspector.replay(number)
    assert [(seen.get("host"), seen.get("content-type"), seen.body) for seen in rig.seen] == [
        (HOST, "application/x-www-form-urlencoded", b"a+b=x%26y%3D%C3%A9&paid="),
        (HOST, "multipart/form-data; boundary=B",
         b'--B\r\nContent-Disposition: form-data; name="f"; filename="f.txt"\r\nContent-Type: text/plain\r\n\r\none\r\n--B--\r\n'),
    ]
    assert [inspector.call("POST", "/api/replays", {"id": number}).status for number in (3, 4, 5)] == [409] * 3


@pytest.mark.parametrize("scheme, flags", [("h2c", []), ("http", ["--http-version=2"]), ("https", ["--tls.root-cas=authority.pem"]), ("https", ["--tls.insecure-skip-verify"])])
def test_copied_command_connects_like_the_agent(rig, browser, certificates, tmp_path, monkeypatch, scheme, flags):  # noqa: F811
    monkeypatch.chdir(certificates)
    origin = Program(["/usr/sbin/nghttpd", "--address=127.0.0.1", "-d", tmp_path, 0, *(["server.key", "server.pem"] if scheme == "https" else ["--no-tls"])])
    try:
        rig.start("two", f"{scheme}://127.0.0.1:{wait_until(lambda: listening_port(origin.pid), 10 * SLOW, origin.tail)}", *flags)
        rig.send("GET", "/", [("x-piko-endpoint", "two")])
        sees(browser, "#detail", "404")
        press(browser, "c")
        run_copied_command(browser, certificates)
    finally:
        origin.kill()


def test_compression_grpc_and_events(rig, browser):
    rig.send("GET", "/gzip")
    sees(browser, "#detail", '"big": 12345678901234567891')
    rig.send("POST", "/grpc", [("Content-Type", "application/grpc")], b"\0\0\0\0\4ping")
    rig.client().send(f"GET /events HTTP/1.1\r\nHost: {HOST}\r\n\r\n".encode())
    sees(browser, "#row-3", "running")
    for texts in (("gRPC status 5 NOT_FOUND", "ping", "pong", "newest first (2)"), ("data: two", "newest first (2)")):
        press(browser, "k")
        for text in texts:
            sees(browser, "#detail", text)


@pytest.mark.parametrize("compression", [None, "deflate"])
def test_websocket_messages_appear_live(rig, browser, compression):
    with serve(lambda peer: [peer.send(text.upper()) for text in peer], "127.0.0.1", 0) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        rig.start("chat", server.socket.getsockname()[1])
        with connect(f"ws://127.0.0.1:{rig.node.proxy[1]}/", additional_headers={"x-piko-endpoint": "chat"}, compression=compression, proxy=None) as client:
            for parts in (["hello there"], ["hello there", " again" * 40]):
                client.send(parts)
                sees(browser, ".message", client.recv())
                sees(browser, "#detail", "".join(parts))
        sees(browser, "#detail", "close 1000")


# Milliseconds from an action to the frame after the one that shows its result.
TIMED = """
    const [action, selector, text, done] = arguments, start = performance.now(), search = document.getElementById('search');
    if (action.startsWith('/')) Object.assign(search, { value: action.slice(1) }).dispatchEvent(new Event('input'));
    else document.body.dispatchEvent(new KeyboardEvent('keydown', { key: action, bubbles: true }));
    const look = () => (document.querySelector(selector).textContent.match(text) ? setTimeout(() => done(performance.now() - start)) : requestAnimationFrame(look));
    requestAnimationFrame(look);"""


@pytest.mark.timeout(600)
def test_ten_thousand_requests(rig, browser):
    """Times are judged for a release build only; -s prints them."""
    for number in range(10000):
        rig.send("POST", f"/order/{number}/", HEADERS, EVENT)
    sees(browser, "#row-10000", "500")
    assert browser.text("#count") == "10000 entries" and len(browser.find_elements("class name", "row")) < 60
    steps = [("/order/77/", "#count", "^1 of"), ("/lovelace", "#count", "^10000 of"), ("/", "#count", "^10000 e"), ("Home", "#detail", r"#10\d\d\d "),
             ("End", "#detail", r"#\d "), ("PageUp", "#detail", r"#2\d "), ("s", "#detail", "Bearer"), ("r", "#detail", "Replay #")]
    rounds = [[round(browser.execute_async_script(TIMED, *step)) for step in steps] for _ in range(5)]
    times = {step[0]: sorted(values) for step, values in zip(steps, zip(*rounds))}
    print(times)
    assert "release" not in BIN.name or max(values[2] for values in times.values()) < 100 * SLOW


def test_pictures(rig, browser, request, tmp_path):
    if not (folder := request.config.getoption("--screenshots")):
        pytest.skip("needs --screenshots")

    def traffic():
        for target in ("/", "/app.js", "/favicon.ico", "/api/products", "/api/cart", "/checkout"):
            rig.send("GET", target)
        rig.send("POST", "/webhooks/payment", HEADERS, EVENT)

    def save(name, selector="body"):
        browser.find_element("css selector", selector).screenshot(str(Path(folder) / f"{name}.png"))
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": 1280, "height": 720, "deviceScaleFactor": 1, "mobile": False})
    traffic()
    sees(browser, "#row-7", "500")
    press(browser, Keys.HOME)
    sees(browser, "#detail", "unknown currency")
    save("inspector-light")
    press(browser, "e")
    edit_body(browser, EVENT.decode().replace("eur", "EUR"))
    browser.find_element("id", "send").click()
    sees(browser, "ins", "200 OK")
    browser.look("dark")
    save("inspector-dark")
    browser.get("about:blank")
    rig.agent.stop()
    with Window(tmp_path, "http", "shop", rig.port, "--connect.url", rig.node.upstream_url, "--qr", *INSPECT, size=(100, 24)) as window:
        window.wait("online")
        traffic()
        window.wait("7 done")
        text = html.escape(window.text("-e"))
    colours = {"2": "#9ba5af", "31": "#ff8d83", "32": "#6ccf8b", "33": "#f0b45c"}
    text = re.sub(r"\x1b\[([\d;]*)m", lambda code: f"</span><span style='color:{colours.get(code[1], 'inherit')}'>", text)
    style = "width:100ch;padding:16px;background:#101316;color:#e4e7ea;font:15px/17px DejaVu Sans Mono"
    browser.get("data:text/html;charset=utf-8," + quote(f"<pre style='{style}'>{text}</pre>"))
    save("agent-screen", "pre")
    browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
