"""The admin port's page in a browser, against a live cluster with traffic: what it shows, how it is reached by keys, that it keeps to
its policy. What a browser is not needed for is in Tests/SystemTests/test_ui_files.py."""

import asyncio
import base64
import contextlib
import io
import json
import re
import signal
import subprocess
import threading
import time
import urllib.parse
from pathlib import Path

import jwt
import pytest
from forms import assert_fits
from PIL import Image
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from conftest import ENDPOINTS, Traffic, page_of
from peer import agent as agents
from peer import http1
from peer.http1 import response
from programs import BIN, Program

HEALTHY = f"{len(ENDPOINTS)} endpoints are up, 3 nodes"
SECRET = "a-secret-of-the-page's-test-that-is-long-enough"


def figure(text):
    """1,234.5 → 1234.5; none where there is none."""
    return float(text.split(" ")[0].replace(",", "")) if text not in ("–", "") else None


@pytest.fixture
def page(browser, cluster):
    """The page of a node of the cluster, with rates."""
    browser.get(page_of(cluster[0]))
    browser.wait(lambda: (figure(browser.text("#tile-requests .figure")) or 0) > 0, "requests a second")
    return browser


def test_cluster_at_a_glance(page, cluster):
    assert page.current_url.endswith("/ui/")
    page.wait(lambda: page.text("#state") == HEALTHY, "three nodes")
    assert page.text("#tile-nodes .figure") == "3 / 3"
    page.wait(lambda: page.text("#tile-endpoints .figure") == str(len(ENDPOINTS)), "all endpoints")
    assert page.text("#tile-tunnels .figure") == str(2 * len(ENDPOINTS))
    nodes = {row["Node"]: row for row in page.rows("nodes")}
    assert nodes.keys() == {"n1", "n2", "n3"}
    page.wait(lambda: all((figure(row["Requests/s"]) or 0) > 0 for row in page.rows("nodes")), "requests at each node")
    for row in nodes.values():
        assert row["Status"] == "serving" and row["Version"] and figure(row["Memory"]) > 0, row
    page.wait(lambda: "ms" in page.text("#tile-latency .figure"), "a latency")
    page.wait(lambda: figure(page.text("#tile-to-clients .figure")) > 0, "bytes")
    assert page.text("#tile-errors .figure") == "0"
    # A chart is a picture with a text that says what it shows.
    labels = page.execute_script("return [...document.querySelectorAll('#charts svg')].map((one) => one.getAttribute('aria-label'))")
    assert len(labels) == 4 and labels[0].startswith("Requests per second: all now ") and "p99 now" in labels[2], labels
    assert all("M" in path for path in page.execute_script("return [...document.querySelectorAll('#charts path')].map((one) => one.getAttribute('d'))"))
    assert page.text("#problems") == ""


def test_endpoints_are_shown_sorted_and_searched(page):
    def row(name):
        return next((one for one in page.rows("traffic") if one["Endpoint"] == name), None)
    page.wait(lambda: all(row(name) and figure(row(name)["Requests/s"]) > 0 for name in ENDPOINTS), "each endpoint's requests")
    one = row("billing")
    assert one["Agents"] == "2" and one["State"] == "serving" and one["Errors, 1 min"] == "0 %" and one["Nodes"] == "n1, n2" and figure(one["Requests"]) > 0
    page.wait(lambda: figure(row("billing")["Mean latency"]), "a mean latency")
    page.show("endpoints")
    search = page.find_element(By.ID, "endpoint-search")
    search.send_keys("  BILL")
    page.wait(lambda: [one["Endpoint"] for one in page.rows("endpoints")] == ["billing"], "only what is called so")
    assert page.text("#endpoints .count") == f"1 of {len(ENDPOINTS)}"
    search.send_keys("nobody")
    page.wait(lambda: page.text("#endpoints tbody") == "No matches.", "nothing")
    search.send_keys(Keys.CONTROL, "a")
    search.send_keys(Keys.BACKSPACE)
    page.wait(lambda: len(page.rows("endpoints")) == len(ENDPOINTS), "all again")
    header = page.find_element(By.CSS_SELECTOR, "#endpoints thead th:first-child button")
    header.click()
    names = [one["Endpoint"] for one in page.rows("endpoints")]
    assert page.execute_script("return arguments[0].parentNode.getAttribute('aria-sort')", header) == "ascending"
    header.click()
    assert [one["Endpoint"] for one in page.rows("endpoints")] == names[::-1] and names != names[::-1]
    page.find_element(By.LINK_TEXT, "billing").click()
    tunnels = page.wait(lambda: page.rows("tunnels"), "its tunnels")
    assert [one["Node"] for one in tunnels] == ["n1", "n2"]
    assert {one["Transport"] for one in tunnels} == {"direct"} and all(one["Agent's address"].startswith("127.0.0.1") for one in tunnels)


def test_names_are_text(new_node, browser, peers):
    """Endpoints and programs are called as their agents like; on the page that is text. An endpoint's name has no space in it."""
    endpoint, program = "<plaintext><img>&lt;b", "<img src=x onerror=document.title='owned'>"
    node = new_node()
    path = urllib.parse.quote(endpoint, safe="")
    tunnel = peers.call(agents.Agent.connect(node.upstream, path, agents.Recorder(), headers=[("User-Agent", program)]))
    browser.get(page_of(node))
    http1.request(node.proxy, host="x", headers=[("x-piko-endpoint", endpoint)])
    browser.wait(lambda: [(row["Endpoint"], row["Requests"]) for row in browser.rows("traffic")] == [(endpoint, "1")], "the endpoint")
    browser.find_element(By.CSS_SELECTOR, "#traffic tbody a").click()
    browser.wait(lambda: [(browser.text("#endpoint-title"), row["Program"]) for row in browser.rows("tunnels")] == [(endpoint, program)], "its tunnel")
    assert browser.execute_script("return document.querySelectorAll('#content img, plaintext').length") == 0
    assert browser.title.startswith("Piko")
    peers.call(tunnel.close())


def test_nothing_comes_from_elsewhere(page, cluster):
    origin = "http://%s:%d/" % cluster[0].admin
    names = page.execute_script("return performance.getEntriesByType('resource').map((entry) => entry.name)")
    assert len(names) > 10 and all(name.startswith(origin) for name in names)
    # What a hole in the page would need is refused by the policy.
    page.execute_script("const bad = document.createElement('img'); bad.src = 'http://127.0.0.1:1/'; document.body.append(bad);"
                        "const worse = document.createElement('script'); worse.textContent = 'document.title = \"owned\"'; document.body.append(worse);")
    assert page.title.startswith("Piko")
    page.wait(lambda: sum("Content Security Policy" in line for line in page.complaints()) >= 1, "the policy's refusal")
    page.expected = ["Content Security Policy"]


def test_routes_and_claims(browser, new_node, peers, tmp_path):
    node = new_node(config=f"""
server: {{state_dir: {tmp_path}}}
proxy: {{routes: [{{host: fixed.test, path: /api, endpoint_id: api}}]}}
upstream: {{auth: {{hmac_secret_key: "{SECRET}"}}}}
""")
    headers = [("x-piko-offer", "host=shop.test"), ("Authorization", "Bearer " + jwt.encode({"piko": {"hosts": ["*"]}}, SECRET))]
    agent = peers.call(agents.Agent.connect(node.upstream, "shop", headers=headers))
    browser.get(page_of(node))
    browser.wait(lambda: browser.rows("routes"), "the claim")
    assert [(row["Name"], row["Type"], row["Endpoint"], row["State"]) for row in browser.rows("routes")] == [
        ("fixed.test/api", "route", "api", "configured"), ("shop.test", "host", "shop", "active")]
    peers.call(agent.abort())


def test_a_routes_plan_has_its_shares_its_order_and_who_is_left_out(browser, new_node):
    api = {"host": "api.test", "endpoint_id": "api", "split": {"api-next": 10, "api-staff": 5}, "fallback": ["api-west", "api-east"]}
    api |= {"by_header": {"name": "X-Beta", "values": {"<img/src=x>": "api-next"}}, "unavailable": "<h1>Back soon</h1>"}
    others = [{"path": "/v1", "rewrite": "/legacy"}, {"path": "/old", "redirect": "https://example.test/new"}, {"path": "/plain"}]
    routes = [api, *({"host": "api.test", "endpoint_id": "api", **keys} for keys in others)]
    rules = [{"match": "api-staff", "access": {"allow": ["192.0.2.0/24"]}}]
    browser.get(page_of(new_node(config=json.dumps({"proxy": {"routes": routes}, "rules": rules}))))
    browser.wait(lambda: len(browser.rows("routes")) == 4, "the routes")
    plans = {row["Name"]: row["Plan"] for row in browser.rows("routes")}
    for part in "api 90 %, api-next 10 %", "api, then api-west, then api-east", "api-staff is left out: its rule", "<img/src=x>":
        assert part in plans["api.test"]
    assert "/legacy" in plans["api.test/v1"] and "https://example.test/new" in plans["api.test/old"] and not plans["api.test/plain"]
    assert not browser.find_elements(By.CSS_SELECTOR, "#routes img")
    assert_fits(browser, "routes")
    phone = {"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": False}
    browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", phone)
    edges = browser.execute_script("return [...document.querySelectorAll('#routes td')].map((one) => one.getBoundingClientRect().right)")
    browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    assert max(edges) <= phone["width"]


def test_certificates(browser, new_node, peers, tmp_path):
    node = new_node(config=f"""
server: {{state_dir: {tmp_path}}}
acme: {{accept_terms: true, directory: "http://127.0.0.1:1/directory", names: [shop.test]}}
proxy: {{routes: [shop.test=shop]}}
""")
    node.wait_log("cannot get a certificate")
    browser.get(page_of(node))
    browser.wait(lambda: browser.rows("certificates"), "the certificate")
    [row] = browser.rows("certificates")
    assert row["State"] == "failed" and "cannot reach the CA" in row["Last error"] and re.search(r"\d\d:\d\d:\d\d ", row["Next attempt"])
    agent = peers.call(agents.Agent.connect(node.upstream, "shop"))
    browser.wait(lambda: [(row["Address"], row["Certificate"]) for row in browser.rows("endpoints")] == [("https://shop.test", "missing")],
                 lambda: browser.rows("endpoints"), 10)
    peers.call(agent.abort())


def test_keys_reach_everything(page):
    """Tab goes through the page in its order; what has the focus has a name, and the tables' regions can be scrolled by keys."""
    page.execute_script("""
        window.reached = [];
        document.addEventListener("focusin", ({ target: one }) => {
            const name = one.getAttribute("aria-label") || one.textContent.trim() || document.getElementById(one.getAttribute("aria-labelledby"))?.textContent
                || one.labels?.[0]?.textContent || "";
            window.reached.push([one.id || one.getAttribute("aria-labelledby") || one.className || one.textContent, name.slice(0, 40), one.matches(":focus-visible")]);
        });""")
    for view in ("overview", "endpoints", "failures", "nodes"):
        page.show(view)
        ActionChains(page).send_keys(Keys.TAB * 40).perform()
        page.find_element(By.CLASS_NAME, "skip").send_keys("")
    reached = page.execute_script("return window.reached")
    order = [key for key, _, _ in reached]
    wanted = ["skip", "Overview", "Nodes", "pause", "1 hour", "endpoint-search", "endpoints-title", "failure-search", "failures-title", "members-title", "workers-title"]
    places = [order.index(key) for key in wanted]
    assert places == sorted(places), order
    assert all(name and is_visible for _, name, is_visible in reached), [one for one in reached if not one[1] or not one[2]]
    # By key: sort, and pause.
    button = page.find_element(By.CSS_SELECTOR, "#nodes thead th:nth-child(7) button")
    button.send_keys(Keys.ENTER)
    assert page.execute_script("return arguments[0].parentNode.getAttribute('aria-sort')", button) == "descending"
    pause = page.find_element(By.ID, "pause")
    pause.send_keys(Keys.SPACE)
    assert pause.get_attribute("aria-pressed") == "true" and page.text("#state") == "Paused"
    pause.send_keys(Keys.SPACE)
    page.wait(lambda: page.text("#state") == HEALTHY, "going on")


def test_is_said_to_screen_readers(page):
    """By the browser's own accessibility tree: landmarks, headings, tables with names, columns that say how they are sorted."""
    page.execute_cdp_cmd("Accessibility.enable", {})
    roles = {}
    for view in ("overview", "endpoints", "people", "nodes"):
        page.show(view)
        for one in page.execute_cdp_cmd("Accessibility.getFullAXTree", {})["nodes"]:
            if not one.get("ignored"):
                roles.setdefault(one["role"]["value"], []).append(one.get("name", {}).get("value", ""))
    page.execute_cdp_cmd("Accessibility.disable", {})
    assert roles["main"] and roles["banner"] and set(roles["navigation"]) == {"Sections", "Endpoints", "People"}
    headings = [text for text in roles["heading"] if not text.startswith("Piko")]
    assert headings == ["The cluster at a glance", "Busiest endpoints", "Endpoints", "Users", "Nodes", "Workers"]
    assert len(roles["table"]) == 5 and all(roles["table"]), roles["table"]
    assert len(roles["image"] if "image" in roles else roles["img"]) >= 4
    assert roles["searchbox"] == ["Search"] * 3 and "rowheader" in roles and "columnheader" in roles
    assert all(roles["button"]), roles["button"]


def luminance(colour):
    parts = [value / 255 for value in colour]
    return sum(weight * (part / 12.92 if part <= 0.03928 else ((part + 0.055) / 1.055) ** 2.4) for weight, part in zip((0.2126, 0.7152, 0.0722), parts))


@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_contrast(page, scheme):
    """Text stands out from its ground as WCAG AA wants it: 4.5 to 1."""
    page.look(scheme)
    colours = page.execute_script("""
        const read = (text) => text.match(/[\\d.]+/g).slice(0, 3).map(Number);
        const ground = (one) => { for (; one; one = one.parentElement) { const c = getComputedStyle(one).backgroundColor; if (!c.endsWith(", 0)")) return c; } };
        return [...document.querySelectorAll("#content *, header *")].filter((one) => one.offsetParent && [...one.childNodes].some((node) => node.nodeType === 3 && node.data.trim()))
            .map((one) => [one.textContent.slice(0, 30), read(getComputedStyle(one).color), read(ground(one))]);""")
    assert len(colours) > 100
    for text, ink, ground in colours:
        lighter, darker = sorted((luminance(ink), luminance(ground)), reverse=True)
        assert (lighter + 0.05) / (darker + 0.05) >= 4.5, (text, ink, ground)
    assert (luminance(colours[0][2]) < 0.1) == (scheme == "dark")


def test_narrow_window(page):
    page.show("traffic")
    with narrow(page):
        page.wait(lambda: page.execute_script("return document.documentElement.scrollWidth <= innerWidth"), "no scrolling to the side")
        # The state of an endpoint and its errors are in sight.
        right = "return document.querySelector('#traffic thead th:nth-child(3)').getBoundingClientRect().right"
        assert page.execute_script(right) <= 400


@contextlib.contextmanager
def narrow(page):
    """A window of 400 pixels, as on a phone."""
    page.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": 400, "height": 860, "deviceScaleFactor": 1, "mobile": False})
    try:
        yield
    finally:
        page.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


@pytest.mark.timeout(400)
def test_screenshots(page, cluster, pytestconfig):
    folder = pytestconfig.getoption("--screenshots")
    if not folder:
        pytest.skip("without --screenshots")
    # Charts that have something to show.
    points = "return (document.querySelector('#charts path').getAttribute('d').match(/L/g) ?? []).length"
    page.wait(lambda: page.execute_script(points) > 30, "a minute of figures", 240)
    for scheme in ("light", "dark"):
        page.look(scheme)
        take(page, Path(folder) / f"ui-{scheme}.png", 1280, page.execute_script("return document.body.offsetHeight - 24"))


def take(page, path, width, height):
    page.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", {"width": width, "height": int(height), "deviceScaleFactor": 1, "mobile": False})
    data = page.execute_cdp_cmd("Page.captureScreenshot", {"format": "png"})["data"]
    page.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    path.parent.mkdir(parents=True, exist_ok=True)
    # 256 colours are enough for text and lines, in a third of the bytes.
    Image.open(io.BytesIO(base64.b64decode(data))).convert("RGB").quantize(256, Image.Quantize.MAXCOVERAGE, kmeans=2, dither=Image.Dither.NONE).save(path, optimize=True)


def test_reload(page, cluster, pytestconfig):
    """During a reload both generations are there with their states; then the new one is, and no request was lost on the page's way."""
    node = cluster[1]

    def generations():
        return {(row["Generation"], row["State"]) for row in page.rows("workers") if row["Node"] == "n2"}
    assert generations() == {("1", "ready")}
    node.send_signal(signal.SIGHUP)
    seen = set()

    def is_over():
        seen.add(frozenset(generations()))
        return generations() == {("2", "ready")}
    page.wait(is_over, "generation 2")
    assert all(state in {("1", "ready"), ("1", "retiring"), ("1", "draining"), ("1", "drained"), ("1", "leaving"), ("1", "ended"), ("2", "starting"), ("2", "ready")}
               for one in seen for state in one), seen
    page.wait(lambda: page.text("#reloads") == "", "nothing left of the reload")
    page.wait(lambda: page.text("#state") == HEALTHY and page.text("#problems") == "", "all well")


def test_both_generations(new_node, browser, peers):
    """A request that runs holds the old generation; the page shows both, and says so."""
    release = threading.Event()

    async def respond(_):
        while not release.is_set():
            await asyncio.sleep(0.02)
        return response(body=b"late")
    node = new_node(arguments=["--cluster.node-id", "edge-1"])
    tunnel = peers.call(agents.Agent.connect(node.upstream, "slow", agents.Recorder(respond)))
    client = http1.Connection(node.proxy)
    client.send("GET / HTTP/1.1\r\nHost: slow.example.com\r\n\r\n")
    browser.get(page_of(node))
    browser.wait(lambda: browser.text("#tile-requests small").endswith(" 1 in flight"), "the request")
    reload = [BIN / "piko", "server", "reload", "--new-workers", "--server.control-socket", node.control_socket]
    subprocess.run(reload, check=True, capture_output=True)
    browser.wait(lambda: browser.text("#reloads") == "edge-1: generation 2 takes over from generation 1.", "both generations")
    browser.wait(lambda: any(row["State"] in ("retiring", "draining") for row in browser.rows("workers")), "the old worker's state")
    assert {row["Generation"] for row in browser.rows("workers")} == {"1", "2"}
    release.set()
    assert client.read_response().body == b"late"
    client.close()
    browser.wait(lambda: {row["Generation"] for row in browser.rows("workers")} == {"2"}, "generation 2 alone")
    peers.call(tunnel.close())


def test_many_endpoints(new_node, browser, peers):
    """A table shows 20 rows at a time. A search finds any, and has a URL."""
    node = new_node()
    tunnels = [peers.call(agents.Agent.connect(node.upstream, f"device-{index}", agents.Recorder())) for index in range(230)]
    browser.get(page_of(node))
    browser.wait(lambda: len(browser.rows("endpoints")) == 20, "the first page")
    browser.find_element(By.CSS_SELECTOR, "#endpoints .pager :last-child").click()
    assert browser.text("#endpoints .pager span") == "21–40 of 230" and browser.rows("endpoints")[0]["Endpoint"] == "device-20"
    browser.find_element(By.ID, "endpoint-search").send_keys("device-229")
    browser.refresh()
    browser.wait(lambda: [row["Endpoint"] for row in browser.rows("endpoints")] == ["device-229"], "the last one")
    for tunnel in tunnels:
        peers.call(tunnel.close())


def test_node_that_dies(new_node, browser):
    """What does not answer is named; the others are still shown, and a node that is back is shown again."""
    first = new_node(arguments=["--cluster.node-id", "a"])
    second = new_node(arguments=["--cluster.node-id", "b", "--cluster.join", f"{first.gossip[0]}:{first.gossip[1]}"])
    browser.expected = ["status of 502", "status of 504"]
    browser.get(page_of(first))
    browser.wait(lambda: browser.text("#state") == "No agents yet, 2 nodes", "both")
    second.kill()
    browser.wait(lambda: browser.text("#state") == "Problem with b", "one")
    assert browser.text("#problems").startswith("bthis node ")
    row = next(one for one in browser.rows("nodes") if one["Node"] == "b")
    assert row["Status"] in ("no answer", "unreachable") and row["Requests/s"] == "–"


def test_page_whose_node_dies(new_node, browser):
    node = new_node(arguments=["--cluster.node-id", "a"])
    browser.expected = ["ERR_CONNECTION", "ERR_EMPTY", "ERR_SOCKET"]
    browser.get(page_of(node))
    browser.wait(lambda: browser.text("#state") == "No agents yet, 1 node", "the node")
    node.kill()
    browser.wait(lambda: browser.text("#state") == "The admin port does not answer", "the end")
    assert "is unreachable: no connection" in browser.text("#problems")


def test_node_alone(new_node, browser):
    node = new_node()
    browser.get(page_of(node))
    browser.wait(lambda: browser.text("#state") == "No agents yet, 1 node", "the node")
    assert len(browser.rows("nodes")) == 1 and not browser.rows("endpoints") and browser.text("#endpoints tbody") == "No agent has connected."


def test_token(new_node, browser):
    """With tokens on the admin port the page asks for one, says when it is refused, and sends it with every question."""
    node = new_node(arguments=["--admin.auth.hmac-secret-key", SECRET, "--cluster.node-id", "a"])
    new_node(arguments=["--admin.auth.hmac-secret-key", SECRET, "--cluster.node-id", "b", "--cluster.join", f"{node.gossip[0]}:{node.gossip[1]}"])
    browser.expected = ["status of 401"]
    browser.get(page_of(node))
    form = browser.find_element(By.ID, "sign-in")
    browser.wait(form.is_displayed, "the form")
    assert browser.execute_script("return document.activeElement.id") == "token" and browser.text("#state") == "Waiting for a token"
    assert not browser.find_element(By.ID, "content").is_displayed()
    field = browser.find_element(By.ID, "token")
    field.send_keys("not-a-token", Keys.ENTER)
    browser.wait(lambda: "refused the token" in browser.text("#refusal"), "the refusal")
    assert field.get_attribute("value") == ""
    field.send_keys(jwt.encode({"exp": int(time.time()) + 600}, SECRET, algorithm="HS256"), Keys.ENTER)
    browser.wait(lambda: browser.text("#state") == "No agents yet, 2 nodes", "the page")
    assert browser.find_element(By.ID, "content").is_displayed() and not form.is_displayed()
    kept = browser.execute_script("return JSON.stringify([{...localStorage}, {...sessionStorage}, document.cookie])")
    assert json.loads(kept) == [{}, {}, ""]
    # It is kept in memory alone.
    browser.refresh()
    browser.wait(browser.find_element(By.ID, "sign-in").is_displayed, "the form again")


def problems(page):
    """What the page says needs attention: {subject: (mark, text)}."""
    return {subject: (mark, text) for subject, mark, text in page.execute_script(
        "return [...document.querySelectorAll('#problems .problem')].map((one) => [one.children[0].textContent, one.classList[1], one.children[1].textContent])")}


def test_each_cause_is_shown(new_node, browser):
    """A wrong token of a client and of an agent, a slow service, a limit, and a service that is down at one of two agents."""
    auth = f"auth: {{hmac_secret_key: \"{SECRET}\"}}"
    node = new_node(config=f"proxy: {{timeout: 2s, {auth}}}\nupstream: {{{auth}}}\n")

    def ask(name, port=node.proxy, target="/", **claims):
        headers = [("Authorization", f"Bearer {jwt.encode(claims, SECRET)}")]
        return http1.request(port, target=target, host=f"{name}.localhost", headers=headers).status
    with contextlib.ExitStack() as stack:
        def start(*words):
            program = Program(list(words), name=Path(words[0]).name)
            stack.callback(program._finish)
            return program
        service = start(BIN / "piko-demo-service", "--listen", "127.0.0.1:0")
        address = browser.wait(lambda: re.findall(r"127\.0\.0\.1:\d+", service.output), "the service's port")[0]
        for name, target in (("slow", address), ("busy", address), ("half", address), ("half", "127.0.0.1:9")):
            agent = start(BIN / "piko", "agent", "http", name, target, "--connect.url", node.upstream_url, "--connect.token", jwt.encode({}, SECRET))
            agent.wait_log("connected")
        browser.wait(lambda: ask("half") and agent.logged("service unreachable"), "a request at the agent without a service")
        assert ask("slow", target="/slow/9000") == 504 and ask("shop", exp=1) == 401
        assert ask("x", node.upstream, "/piko/v1/upstream/till", exp=1) == 401
        browser.wait(lambda: ask("busy", sub="a", piko={"limits": {"max_request_rate": 1}}) == 429, "the limit")
        browser.get(page_of(node))
        for text in ("slowthe service didn't answer in time", "shopthe token has expired",
                     "tillagent rejected: the token has expired", "max_request_rate", "half1 of 2 agents (127.0.0.1:"):
            browser.wait(lambda: text in browser.text("#problems"), text)
        browser.get("about:blank")


def test_drain(page, cluster):
    """What is planned is a warning, and no outage."""
    drain = [BIN / "piko", "server", "drain", "--server.control-socket", cluster[2].control_socket]
    subprocess.run(drain, check=True, capture_output=True)
    page.wait(lambda: problems(page).get("n3", ("", ""))[0] == "warning", "the warning")
    assert page.text("#state") == "Warning about n3" and page.find_element(By.ID, "mark").get_attribute("class") == "mark warning"
    subprocess.run([*drain, "--off"], check=True, capture_output=True)
    page.wait(lambda: page.text("#state") == HEALTHY, "all well")


def test_outage(page, cluster):
    """The page says what is broken, since when and why: a service that is down, an endpoint that lost its agents, a mistyped name, a rejected agent."""
    agent = ["agent", "http"]
    broken = Program([BIN / "piko", *agent, "legacy-crm", "127.0.0.1:9", "--connect.url", cluster[2].upstream_url, "--access-log.disable"], name="agent")
    broken.wait_log("connected")
    lost = Program([BIN / "piko", *agent, "payments", "127.0.0.1:9", "--connect.url", cluster[1].upstream_url, "--access-log.disable"], name="agent")
    lost.wait_log("connected")
    lost.stop()
    traffic = Traffic(cluster, [*ENDPOINTS, "legacy-crm", "payments", "chekout"], 7)
    try:
        expected = {"legacy-crm": ("bad", "the agent can't connect to its service"), "payments": ("bad", "no agent serves this endpoint"),
                    "chekout": ("warning", "no agent serves this endpoint; an agent serves the similar name checkout")}
        page.wait(lambda: problems(page) == expected, lambda: problems(page))
        assert page.text("#state") == "2 problems, 1 warning" and page.find_element(By.ID, "mark").get_attribute("class") == "mark bad"
        # The failing ones come first, with their share of errors.
        rows = page.wait(lambda: (now := page.rows("traffic")) and all(row["Errors, 1 min"] == "100 %" for row in now[:2]) and now, "the shares")
        assert {row["Endpoint"] for row in rows[:2]} == {"legacy-crm", "payments"} and {row["State"] for row in rows[:2]} == {"failing", "offline"}
        assert all(row["Errors, 1 min"] == "100 %" and row["Cause"] for row in rows[:2]) and rows[2]["State"] == "serving"
        failures = {(row["Endpoint"], row["Cause"]): row for row in page.rows("failures")}
        assert failures["payments", "no agent serves this endpoint"]["Status"] == "502"
        page.show("overview")
        # The time range of the charts.
        page.find_element(By.CSS_SELECTOR, "#spans button").click()
        page.wait(lambda: "5 min" in page.text("#spans [aria-pressed=true]"), "five minutes")
    finally:
        traffic.stop()
        broken._finish()
