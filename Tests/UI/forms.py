"""Fills in the page's dialogs, and checks its tables and its size. PIKO_PICTURES names a folder for screenshots."""

import os
from pathlib import Path
from typing import Any

from selenium.webdriver.common.by import By


def press(browser: Any, *texts: str) -> None:
    """Clicks each button in turn, in the dialog if it is open."""
    find = """return [...(document.querySelector("dialog[open]") ?? document).querySelectorAll("button:enabled")]
        .find((one) => one.textContent === arguments[0] && one.checkVisibility())"""
    for text in texts:
        browser.wait(lambda text=text: browser.execute_script(find, text), lambda text=text: (text, browser.text("dialog"))).click()


def fill(browser: Any, **values: str) -> None:
    for name, value in values.items():
        field = browser.find_element(By.CSS_SELECTOR, f"dialog [name={name}]")
        field.clear()
        field.send_keys(value)


def expect(browser: Any, view: str, column: str, *texts: str) -> None:
    browser.wait(lambda: tuple(row[column] for row in browser.rows(view)) == texts, lambda: (browser.rows(view), browser.text("dialog")))


def take_secret(browser: Any) -> str:
    secret = browser.wait(lambda: browser.execute_script("return document.querySelector('dialog pre')?.textContent"), "the secret")
    press(browser, "Copy", "Close")
    browser.wait(lambda: not browser.find_elements(By.CSS_SELECTOR, "dialog *"), "an empty dialog")
    return str(secret)


def assert_fits(browser: Any, name: str) -> None:
    """At most three screens long, and no wider than the window."""
    for width in (1280, 390):
        metrics = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": False}
        browser.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
        size = browser.execute_script("return [document.documentElement.scrollWidth, document.documentElement.scrollHeight]")
        if folder := os.environ.get("PIKO_PICTURES"):
            for scheme in ("dark", "light"):
                browser.look(scheme)
                browser.save_screenshot(str(Path(folder) / f"{name}-{width}-{scheme}.png"))
        browser.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
        assert size[0] <= width and size[1] <= 3 * 800, (name, width, size)
