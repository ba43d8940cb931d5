"""During an outage, the page's counts, durations and rates agree with each other. PIKO_PICTURES names a folder for screenshots."""
# ruff: noqa: F811

import contextlib
import re
import socket
import threading
import time
from datetime import datetime

import pytest
from forms import assert_fits, expect

from support.api import admin_of
from support.domain import DEADLINE
from support.events import call, gateway, wait_event  # noqa: F401
from support.ports import free_port

PAUSE = 5
BANNERS = """return [...document.querySelectorAll("#problems .problem")].map((one) =>
    ({ mark: one.classList[1], subject: one.children[0].textContent, figures: one.children[2].textContent }))"""


def open_page(browser, api):
    browser.get("about:blank")
    browser.get(f"{api.url}/ui/#key={api.credential}")


def seconds(text):
    """The last duration in a text, such as "1 min 5 s"."""
    minutes, rest = re.findall(r"(?=\d+ (?:min|s)\b)(?:(\d+) min ?)?(?:(\d+) s)?", text)[-1]
    return 60 * int(minutes or 0) + int(rest or 0)


def by_endpoint(browser, view):
    return {row["Endpoint"]: row for row in browser.rows(view)}


@contextlib.contextmanager
def light_traffic(node, *endpoints):
    """Most of the page's readings see no new request."""
    is_over = threading.Event()

    def visit():
        while not is_over.wait(PAUSE):
            for endpoint in endpoints:
                node.get(endpoint)

    thread = threading.Thread(target=visit)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


def assert_header_counts_banners(browser):
    header, banners = browser.execute_script(f"return [document.getElementById('state').textContent, (() => {{ {BANNERS} }})()]")
    marks = [one["mark"] for one in banners]
    assert marks.count("bad") >= 2 and marks.count("warning") >= 1, banners
    assert re.fullmatch(rf"{marks.count('bad')} problems, {marks.count('warning')} warnings?", header), banners


def assert_durations_agree(browser, endpoint, state):
    browser.show(f"endpoint?name={endpoint}")
    browser.wait(lambda: browser.text("#endpoint-title") == endpoint and state in browser.text("#uptime-summary"), "the history")
    heading, totals, banners = browser.execute_script(f"""return [
        document.getElementById("endpoint-state").textContent,
        [...document.querySelectorAll("#uptime-summary .badge")].map((one) => one.textContent), (() => {{ {BANNERS} }})()]""")
    (banner,) = [one["figures"] for one in banners if one["subject"] == endpoint]
    (total,) = [text for text in totals if text.startswith(state)]
    (event,) = [row for row in browser.rows("history") if row["Event"] == state]
    assert heading.startswith(state) and seconds(heading) == seconds(banner) > 50
    # The two answers are of different moments, in whole seconds.
    assert abs(seconds(total) - seconds(banner)) <= 4, (total, banner)
    assert f"since {event['Time']}" in banner
    assert_fits(browser, f"outage-{state}")


def assert_rates_agree(browser, endpoints):
    for row in map(by_endpoint(browser, "traffic").get, endpoints):
        assert row["Errors, 1 min"] == "100 %" and 0.1 <= float(row["Requests/s"]) <= 0.3, row
    of_endpoints = sum(float(row["Requests/s"]) for row in browser.rows("traffic"))
    (node,) = [row for row in browser.rows("nodes") if row["Requests/s"] != "–"]
    others = [node["Requests/s"], node["Errors/s"], browser.text(".requests-per-second b"), browser.text(".errors-per-second b")]
    assert [float(text) for text in others] == pytest.approx([of_endpoints] * 4, abs=0.21)


def test_counts_durations_and_rates_agree(gateway, browser):
    near, far = gateway.grow(2)
    gateway.connect(far, "web")
    token = call(near, "POST", "tenants/acme/tokens", {"sub": "berlin"})["token"]
    near.agent(gateway.program, token, "http", "api", free_port(), "--connect.tenant-id", "acme")
    gateway.connect(near, "docs").stop()
    wait_event(near, "acme/web", "online")
    api = admin_of(near)
    gateway.nodes.remove(far)
    browser.expected = ["status of 502"]
    far.server.kill()
    open_page(browser, api)
    with light_traffic(near, "web.acme", "api.acme"):
        # A node that has lost all others may wait half a minute before it judges.
        outage = wait_event(near, "acme/web", "offline", timeout=40 + DEADLINE)
        start = datetime.fromisoformat(outage["time"].replace("Z", "+00:00"))
        # After a minute, gossip forgets the node. The outage must not start again then.
        time.sleep(max(0, start.timestamp() + 70 - time.time()))
        assert_header_counts_banners(browser)
        assert_durations_agree(browser, "acme/web", "offline")
        assert_durations_agree(browser, "acme/api", "failing")
        assert_rates_agree(browser, ["acme/web", "acme/api"])
        browser.show("overview")
        assert_fits(browser, "outage-overview")
        # A page that opens during the outage has the rates at once.
        open_page(browser, api)
        browser.wait(lambda: browser.rows("traffic"), "the endpoints")
        assert_rates_agree(browser, ["acme/web", "acme/api"])

    labels = {node: f"{node} ({socket.gethostname()})" for node in ("node0", "node1")}
    events = browser.wait(lambda: browser.rows("events"), "the events")
    assert labels["node1"] in [row["Subject"] for row in events]
    (outage,) = [row["Detail"] for row in events if (row["Subject"], row["Event"]) == ("acme/web", "offline")]
    assert any(f"node {label}," in outage for label in labels.values()), outage
    assert_fits(browser, "outage-events")


def test_an_offline_endpoint_keeps_its_address_owner_and_access(gateway, browser):
    (node,) = gateway.grow(1)
    invite = call(node, "PUT", "users/ada", {})["invite"]["command"].split()[4]
    call(node, "POST", "rules", {"match": "ada-staff", "allow_ip": ["192.0.2.0/24"]})
    flags = {"ada-open": [], "ada-secret": ["--basic-auth", "ada:a-long-password"], "ada-staff": []}
    agents = [node.agent(gateway.program, invite, "http", name, gateway.service.port, *more) for name, more in flags.items()]

    def expect_offline(*access):
        browser.wait(lambda: [row["State"].split()[0] for row in browser.rows("endpoints")] == ["offline"] * 3, "the outage")
        expect(browser, "endpoints", "Access", *access)
        expect(browser, "endpoints", "Address", *(f"https://{name}.localhost:{node.port}" for name in flags))
        expect(browser, "endpoints", "Owner", "ada", "ada", "ada")

    api = admin_of(node)
    open_page(browser, api)
    online = ["public", "protected: password", "protected: allow list"]
    expect(browser, "endpoints", "Access", *online)
    for agent in agents:
        agent.stop()
    expect_offline(*online)
    assert_fits(browser, "offline-list")
    call(node, "DELETE", "rules/ada-staff")
    call(node, "POST", "rules", {"match": "ada-open", "allow_ip": ["192.0.2.0/24"]})
    expect_offline("protected", "protected: password", "no server guard")
    # Only the agent knew of its password.
    open_page(browser, api)
    expect_offline("protected", "no server guard", "no server guard")
