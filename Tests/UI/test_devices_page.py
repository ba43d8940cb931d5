"""The page's list of devices."""

from selenium.webdriver.common.by import By

from conftest import page_of
from programs import BIN, Program

LABEL = "note=<img src=x onerror=document.title='owned'>"


def test_devices_are_listed_searched_and_shown_as_text(new_node, browser):
    node = new_node()
    agents = [Program([BIN / "piko", "agent", "http", name, "9", "--connect.url", node.upstream_url, "--label", label], name="agent")
              for name, label in (("north", LABEL), ("south", "site=oslo"))]
    try:
        browser.get(page_of(node))
        browser.wait(lambda: [row["Labels"] for row in browser.rows("devices")] == [LABEL, "site=oslo"], "both agents")
        assert browser.execute_script("return document.querySelectorAll('#content img').length") == 0
        assert agents[1].stop() == 0
        browser.find_element(By.ID, "device-search").send_keys("oslo")
        browser.wait(lambda: [(row["Name"], row["Status"]) for row in browser.rows("devices")] == [("south@127.0.0.1", "offline")], "one")
    finally:
        for agent in agents:
            agent._finish()
