"""Trouble stands out, and nothing else looks like trouble."""
# ruff: noqa: F811

import re

from conftest import page_of
from forms import assert_fits, expect
from selenium.webdriver.common.by import By

from peer import agent as agents
from support.api import admin_of
from support.events import call, gateway  # noqa: F401
from support.ports import free_port


def rewrite(browser, path, function):
    """From now on, the JavaScript function changes the answers at that path."""
    browser.execute_script(f"""
        const real = window.fetch;
        window.before = (seconds) => new Date(start - seconds * 1000);
        const start = Date.now();
        window.fetch = async (target, options) => {{
            const answer = await real(target, options);
            return target.includes("{path}") ? Response.json(({function})(await answer.json())) : answer;
        }};""")


def test_a_failing_endpoint_colours_its_name_and_its_tenant(gateway, browser):
    (node,) = gateway.grow(1)
    api = admin_of(node)
    for name, port in (("broken", free_port()), ("fine", gateway.service.port)):
        call(node, "PUT", f"tenants/{name}", {"public": True, "domains": [f"{name}.localhost"]})
        node.agent(gateway.program, api.token(name), "http", "web", port, "--connect.tenant-id", name)
    assert {node.get("web.broken").status for _ in range(5)} == {502}
    browser.get(f"{api.url}/ui/#key={api.credential}")
    expect(browser, "tenants", "State", "offline", "1 endpoint failing", "online")
    assert browser.text("#tenants .badge.bad") == "1 endpoint failing"
    assert_fits(browser, "failing-tenant")
    expect(browser, "endpoints", "Access", "public", "public")
    assert_fits(browser, "failing-list")
    browser.find_element(By.LINK_TEXT, "broken/web").click()
    browser.wait(lambda: browser.text("#endpoint-state.bad").startswith("failing") and len(browser.rows("ways")) > 1, "the state")
    assert "can't connect to its service" in browser.text("#endpoint-cause")
    assert_fits(browser, "failing-endpoint")
    times = [browser.rows("failures")[0]["Last"], browser.wait(lambda: browser.rows("events"), "the events")[0]["Time"]]
    assert all(re.fullmatch(r"\d\d:\d\d:\d\d \S+", time) for time in times), times


def test_the_bars_totals_add_up_to_its_length(new_node, browser):
    browser.get(page_of(new_node()))
    browser.wait(lambda: browser.rows("nodes"), "the node")
    hour = """(page) => ({
        ...page, watched: [{ start: before(3600), end: before(0) }], unwatched: [],
        current: [{ event: "online", time: before(3000) }, { event: "slow", time: before(900) }, { event: "failing", time: before(600) }],
    })"""
    rewrite(browser, "events?", hour)
    browser.show("endpoint?name=web")
    read = "return [...document.querySelectorAll('#uptime-summary .badge')].map((one) => one.textContent).join(', ')"
    totals = browser.wait(lambda: browser.execute_script(read), "the totals")
    # The failure goes on while the page is open.
    assert re.fullmatch(r"online 35 min, slow 5 min, failing 10 min( \d+ s)?, unknown 10 min", totals), totals
    assert_fits(browser, "bar")


def test_a_chart_falls_for_a_quiet_minute_but_not_for_quiet_seconds(new_node, browser, peers):
    node = new_node()
    tunnel = peers.call(agents.Agent.connect(node.upstream, "shop"))
    browser.get(page_of(node))
    for quiet, shown in ((3, "9.5"), (60, "0")):
        history = f"""({{ current }}) => ({{
            samples: [{{ ...current, end: before({quiet}), seconds: 60, requests: 600 }}],
            current: {{ ...current, end: before(0), seconds: {quiet} }},
        }})"""
        rewrite(browser, "status/history", history)
        browser.wait(lambda shown=shown: browser.text(".requests-per-second b") == shown, shown)
    peers.call(tunnel.close())
