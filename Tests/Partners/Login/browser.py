"""Headless Chromium, which resolves only the names of the tests. In a joined cluster, it logs in at the first node and visits the second."""

import pytest
from selenium import webdriver
from selenium.webdriver.chrome.service import Service

from programs import SLOW


@pytest.fixture
def chromium():
    options = webdriver.ChromeOptions()
    for flag in ("headless=new", "no-sandbox", "disable-gpu", "disable-dev-shm-usage", "ignore-certificate-errors", "no-proxy-server",
                 "host-resolver-rules=MAP *.piko.test 127.0.0.1, MAP login.piko.localhost 127.0.0.1, MAP *.piko.localhost 127.0.0.2,"
                 "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"):
        options.add_argument(f"--{flag}")
    browser = webdriver.Chrome(options, Service("/usr/bin/chromedriver"))
    browser.implicitly_wait(30 * SLOW)
    yield browser
    browser.quit()
