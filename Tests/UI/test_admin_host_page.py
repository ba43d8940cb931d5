"""The page at `admin.host`, at each node of a cluster."""

import contextlib

import pytest
from conftest import Browser
from forms import assert_fits, expect, fill, press, take_secret
from selenium.webdriver.common.by import By

from support.domain import succeeds
from support.joined import DOMAIN, JoinedCluster

HOST = f"admin.{DOMAIN}"


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with contextlib.closing(JoinedCluster(tmp_path_factory.mktemp("host"), workers=2)) as cluster:
        assert cluster.nodes[0].apply({"admin": {"host": HOST}}).returncode == 0
        cluster.join()
        yield cluster


def wait_for_rights(browser):
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "body.admin"), "the right to change")


def invite(browser, name):
    browser.show("people")
    press(browser, "Invite")
    fill(browser, name=name)
    press(browser, "Invite")
    assert take_secret(browser).startswith("piko login")
    browser.wait(lambda: name in browser.text("#people table"), name)


@pytest.mark.parametrize("place", [0, 1])
def test_the_link_outlasts_a_reload_and_an_upgrade(pair, place):
    node = pair.nodes[place]
    with Browser(f"--host-resolver-rules=MAP *.{DOMAIN} {node.host}, MAP * ~NOTFOUND", "--ignore-certificate-errors") as browser:
        # The certificate covers both hosts, so the browser may try this connection for the page.
        browser.get(f"https://site.{DOMAIN}:{pair.port}/")
        browser.get(succeeds("server", "ui", *pair.nodes[0].control).strip())
        wait_for_rights(browser)
        browser.complaints()
        browser.refresh()
        wait_for_rights(browser)
        assert "piko_admin" not in browser.execute_script("return JSON.stringify([location, localStorage])")
        assert browser.get_cookies() == []
        browser.execute_script("""
            const real = fetch;
            window.modes = new Set();
            window.fetch = (url, options) => modes.add(options.credentials) && real(url, options);""")
        invite(browser, f"ada{place}")
        assert browser.execute_script("return [...modes]") == ["omit"]
        expect(browser, "nodes", "Status", "serving", "serving")
        assert "421" not in [row["Status"] for row in browser.rows("failures")]

        succeeds("server", "upgrade", *node.control)
        invite(browser, f"bob{place}")
        assert_fits(browser, f"admin-host-{place}")
        for view in ("endpoints", "events", "devices", "certificates", "routes", "ports", "overview"):
            browser.show(view)
        assert browser.complaints() == []

        succeeds("server", "admin-key", "--revoke", "page", *node.control)
        browser.wait(browser.find_element(By.ID, "sign-in").is_displayed, "the form for a key")
        assert browser.execute_script("return sessionStorage.length") == 0
