"""The page's list of events, and an endpoint's history."""
# ruff: noqa: F811

import re
import time
from pathlib import Path

import jwt
import pytest

from programs import SOAK
from support.api import admin_of
from support.events import SECRET, call, gateway, have_a_bad_day, wait_event  # noqa: F401


def open_page(browser, node, view):
    api = admin_of(node)
    browser.get(f"{api.url}/ui/#key={api.credential}")
    browser.show(view)


def bar(browser):
    return set(browser.execute_script("return [...document.querySelectorAll('#uptime i')].map((part) => part.title.split(' ')[0])"))


def test_events_are_listed_as_text_and_the_bar_starts_at_the_first_event(gateway, browser):
    (node,) = gateway.grow(1)
    call(node, "PUT", "users/ada", {"note": "<img src=x>"})
    gateway.connect(node).stop()
    wait_event(node, "acme/web", "offline")
    open_page(browser, node, "events")
    browser.wait(lambda: "<img src=x>" in browser.text("#events tbody"), "the change")
    assert browser.rows("events")[1]["Event"] == "offline"
    assert "user saved by control socket, with note <img src=x>" in browser.text("#events tbody")
    assert re.search(r":\d\d [A-Z]+", browser.rows("events")[1]["Time"])
    browser.show("endpoint?name=acme/web")
    browser.wait(lambda: "offline" in bar(browser), "the outage")
    assert browser.execute_script("return [...document.querySelectorAll('#uptime i')].some((part) => part.offsetWidth > 100)")


def test_the_overview_warns_of_an_expiring_token(gateway, browser):
    (node,) = gateway.grow(1)
    call(node, "PUT", "tenants/own", {"auth": {"hmac_secret_key": SECRET}})
    now = int(time.time())
    token = jwt.encode({"sub": "berlin", "iat": now - 100_000, "exp": now + 1_000}, SECRET)
    node.agent(gateway.program, token, "http", "web", gateway.service.port, "--connect.tenant-id", "own")
    open_page(browser, node, "overview")
    browser.wait(lambda: "the token of berlin expires" in browser.text("#problems"), "the warning")
    assert browser.text("#state") == "Warning about own/web"


@pytest.mark.skipif(not SOAK, reason="takes minutes; set PIKO_SOAK=1")
@pytest.mark.timeout(900)
def test_an_endpoints_view_tells_four_troubles_apart(gateway, browser, request):
    have_a_bad_day(gateway)
    open_page(browser, gateway.nodes[1], "endpoint?name=acme/web")
    browser.wait(lambda: bar(browser) >= {"online", "slow", "failing", "offline"}, lambda: bar(browser))
    for words in "to the first byte", "went silent", "7 requests failed", "can't connect to its service", "token has expired":
        assert words in browser.text("#history tbody")
    if folder := request.config.getoption("--screenshots"):
        browser.save_screenshot(str(Path(folder, "events.png")))
