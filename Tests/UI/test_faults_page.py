"""The page alone names each fault, at 1280 and 400 pixels. PIKO_PICTURES names a folder for screenshots."""

import contextlib
import os
import re
from pathlib import Path

import pytest
from selenium.webdriver.common.by import By

from clusters import Clusters, endpoints
from conftest import page_of
from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import BIN, SLOW, Program, secure
from support.own_faults import DAY, can_mount, crowd, frozen, issue, on_full_disk, proxy_tls

CUT = """return [document.documentElement, ...document.querySelectorAll(arguments[0])]
    .filter((one) => one.scrollWidth > one.clientWidth + 1 && one.clientWidth).map((one) => one.textContent.slice(0, 60))"""


@pytest.fixture
def pair(new_node, browser):
    """A factory: the nodes `edge-1` and `edge-2`. The second has the agent of `shop`, and the browser shows the first."""
    with contextlib.ExitStack() as stack:

        def start(*words):
            program = Program(list(words))
            stack.callback(program._finish)
            return program

        def make(near=None, far=None):
            second = Clusters(new_node).node(id="edge-2", **(far or {}))
            first = Clusters(new_node).node(id="edge-1", join=[second], **(near or {}))
            service = start(BIN / "piko-demo-service", "--listen", "127.0.0.1:0")
            address = wait_until(lambda: re.findall(r"127\.0\.0\.1:\d+", service.output), 10 * SLOW)[0]
            start(BIN / "piko", "agent", "http", "shop", address, "--timeout=120s", "--connect.url", second.upstream_url)
            wait_until(lambda: "shop" in (endpoints(first, "edge-2") or {}), 20 * SLOW)
            browser.expected = ["status of 50[24]", "ERR_"]
            browser.get(page_of(first))
            browser.wait(lambda: browser.rows("endpoints"), "the endpoint")
            return first, second

        yield make
        browser.get("about:blank")


def assert_named(browser, name, *texts):
    """The texts are at the top, and nothing is cut off."""
    for text in texts:
        browser.wait(lambda text=text: text in browser.text("#problems"), text)
    assert ("service" in browser.text("#problems")) == any("service" in text for text in texts)
    for width, selector in ((1280, "header, .problem, .tiles div, .scroll, td span, th span"), (400, "header, .problem, .tiles div")):
        metrics = {"width": width, "height": 1700 if width > 400 else 1500, "deviceScaleFactor": 1, "mobile": False}
        browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        browser.show("overview")
        if folder := os.environ.get("PIKO_PICTURES"):
            browser.save_screenshot(str(Path(folder) / f"{name}-{width}.png"))
        cut = []
        for view in ("endpoints", "traffic", "failures", "nodes", "overview"):
            browser.show(view)
            cut += browser.execute_script(CUT, selector)
        browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
        assert cut == []


def test_frozen_node(pair, browser):
    near, far = pair()
    with frozen(far.processes()):
        assert request(near.proxy, host="shop.localhost", timeout=30 * SLOW).status == 502
        assert_named(browser, "frozen-node", "edge-2this node is unreachable", "its last agent was on node edge-2")


def test_frozen_worker(pair, browser):
    _, far = pair(far={"workers": 2})
    with frozen(far.workers()[:1]):
        assert_named(browser, "frozen-worker", "edge-2worker ")
        assert_named(browser, "replaced-worker", "froze and was replaced")


def test_expired_certificate(pair, browser, tmp_path):
    issue(tmp_path / "cert", -2 * DAY, -DAY)
    near, _ = pair({"arguments": proxy_tls()}, {"arguments": proxy_tls(tmp_path / "cert")})
    assert request(secure(near.proxy), host="shop.localhost").status == 502
    assert_named(browser, "certificate", "(proxy.tls) has expired", "TLS failed", "shopthe node that has the agent is unreachable")


@pytest.mark.skipif(not can_mount(), reason="needs a mount namespace")
def test_full_disk(pair, browser, tmp_path):
    pair(far={"arguments": ["--server.state-dir", tmp_path], "command": on_full_disk(tmp_path)})
    assert_named(browser, "full-disk", "the disk is full")
    assert browser.text("#state") == "Problem with edge-2"


def test_descriptor_limit(pair, browser):
    near, _ = pair({"descriptors_max": 256})
    with crowd(near.proxy, "shop.localhost", 500):
        browser.refresh()
        assert_named(browser, "descriptors", "edge-1out of file descriptors", "shopthe server is out of file descriptors")


def test_hanging_service(pair, browser):
    near, _ = pair()
    with crowd(near.proxy, "shop.localhost", 3):
        assert_named(browser, "hanging-service", "shoprequests have waited", "for the service to answer")


def test_long_names_are_not_cut(new_node, browser, peers):
    name = "payments-backend-staging-eu-central-1-canary"
    node = Clusters(new_node).node(id="piko-production-eu-central-1-0")
    tunnel = peers.call(agents.Agent.connect(node.upstream, name, agents.Recorder(lambda _: response(500))))
    request(node.proxy, target="/api/v2/orders/" + "1234567890" * 5, host=f"{name}.localhost")
    browser.get(page_of(node))
    assert_named(browser, "long-names", "service answered with an error")
    peers.call(tunnel.close())


def test_one_error_is_a_warning_and_stays_in_the_tiles(new_node, browser, peers):
    node = new_node()
    tunnel = peers.call(agents.Agent.connect(node.upstream, "shop", agents.Recorder(lambda _: response(500))))
    assert request(node.proxy, host="shop.localhost").status == 500
    browser.get(page_of(node))
    browser.wait(lambda: browser.text("#state") == "Warning about shop", "the warning")
    browser.wait(lambda: browser.text("#tile-errors .figure") == "1", "the error")
    for _ in range(3):
        request(node.proxy, host="shop.localhost")
    browser.wait(lambda: browser.text("#state") == "Problem with shop", "the outage")
    peers.call(tunnel.close())


def test_one_cause_is_one_row_with_its_start(new_node, browser, tmp_path):
    names = [f"pump{number}.test" for number in range(20)]
    acme = f"{{accept_terms: true, directory: 'http://127.0.0.1:1/directory', names: {names}}}"
    browser.get(page_of(new_node(config=f"server: {{state_dir: {tmp_path}}}\nacme: {acme}\n")))
    browser.wait(lambda: re.search(r"\d+ hostsno certificate", browser.text("#problems")), "the hosts")
    browser.wait(lambda: not re.search(r"\([0-3] s\)", browser.text("#problems")), "problems that grow older")
    assert len(browser.find_elements(By.CSS_SELECTOR, "#problems .problem")) <= 3
    assert_named(browser, "one-cause", "cannot reach the CA")


def test_tiles_follow_the_time_range(pair, browser):
    pair()
    browser.show("overview")
    browser.execute_script("""
        const real = window.fetch;
        window.fetch = async (target, options) => {
            const answer = await real(target, options);
            if (!target.includes("history?forward=edge-1")) return answer;
            const history = await answer.json();
            const before = (minutes, errors) => ({ ...history.current, end: new Date(Date.now() - minutes * 60000), seconds: 60, requests: 100, errors });
            return Response.json({ ...history, samples: [before(30, 40), before(2, 2)] });
        };""")
    browser.wait(lambda: browser.text("#tile-errors .figure") == "42", "the hour's errors")
    browser.find_element(By.CSS_SELECTOR, "#spans button").click()
    assert (browser.text("#tile-requests .figure"), browser.text("#tile-errors .figure")) == ("100", "2")
