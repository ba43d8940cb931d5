"""From an empty server to a served endpoint, with only the commands that the page shows."""

import functools
import http.server
import json
import os
import re
import ssl
import subprocess
import urllib.parse

import pytest
from conftest import page_of
from forms import assert_fits, fill, press, take_secret
from selenium.webdriver.common.by import By

from peer.http1 import Connection, request
from programs import BIN, ENVIRONMENT, Program
from support.domain import DEADLINE
from support.poor_link import Threads
from support.ports import free_port
from support.tokens import SECRET


class Machine:
    """A home folder with a server and a shell."""

    def __init__(self, home, service_port):
        self.home = home
        self.service_port = service_port
        (home / "state").mkdir(mode=0o700)
        self.programs = []
        self.environment = dict.fromkeys(["HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR"], str(home))
        self.environment["PATH"] = f"{BIN}:{os.environ['PATH']}"

    def serve(self, *flags):
        """Returns the page's URL."""
        words = ["--server.state-dir", self.home / "state", "--proxy.bind-addr", f"127.0.0.1:{free_port()}", "--grace-period", "1s"]
        words += ["--admin.bind-addr", "127.0.0.1:0", "--cluster.gossip.bind-addr", "127.0.0.1:0", "--server.workers", 2]
        self.programs.append(Program([BIN / "piko", "server", *words, *flags], name="server", environment=self.environment))
        return f"http://{self.programs[-1].wait_log('server ready')['admin_addr']}/ui/"

    def run(self, commands):
        done = subprocess.run(["bash", "-ec", commands], env=ENVIRONMENT | self.environment, cwd=self.home, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def share(self, *commands):
        """The last line stays running."""
        *lines, last = "\n".join(commands).replace("\\\n", "").splitlines()
        last = last.replace(" 3000", f" {self.service_port}")
        script = "\n".join([f"cd {self.home}", *lines, f"exec {last}"])
        self.programs.append(Program(["bash", "-ec", script], name="agent", environment=self.environment))
        self.programs[-1].wait_log("^connected")

    def visit(self, url):
        parts = urllib.parse.urlsplit(url)
        context = ssl.create_default_context(cafile=self.home / "state/piko.localhost.crt")
        with Connection(("127.0.0.1", parts.port), DEADLINE) as client:
            client.socket = context.wrap_socket(client.socket, server_hostname=parts.hostname)
            return client.request(host=parts.netloc).body


@pytest.fixture
def machine(tmp_path_factory, browser):
    site = tmp_path_factory.mktemp("site")
    (site / "index.html").write_text("Hello\n")
    with Threads("127.0.0.1", functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)) as service:
        one = Machine(tmp_path_factory.mktemp("home"), service.server_address[1])
        yield one
    browser.get("about:blank")
    for program in reversed(one.programs):
        program._finish()


def is_shown(browser, name):
    return browser.find_element(By.ID, name).is_displayed()


def commands(browser, title):
    browser.wait(lambda: is_shown(browser, "start") and title in browser.text("#start-title"), title)
    return [box.text for box in browser.find_elements(By.CSS_SELECTOR, "#steps pre")]


def visit_first_endpoint(browser, machine):
    commands(browser, "is online")
    url = browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "#steps a[href^=https]"), "the URL")[0].text
    assert_fits(browser, "start-online")
    browser.find_element(By.CSS_SELECTOR, "#steps a[href^='#']").click()
    for place in "#endpoint-url", "#ways":
        browser.wait(functools.partial(browser.find_elements, By.CSS_SELECTOR, f"{place} a[href='{url}']"), place)
    assert_fits(browser, "start-endpoint")
    assert machine.visit(url) == b"Hello\n"
    browser.show("overview")
    browser.wait(lambda: is_shown(browser, "charts") and not is_shown(browser, "start"), "the usual overview")


@pytest.mark.parametrize("form, prefix", [("Command", ""), ("PIKO_LOGIN", "export ")])
def test_with_an_admin_key(machine, browser, form, prefix):
    machine.serve("--domain", "piko.localhost")
    browser.get(machine.run("piko server ui").replace("localhost", "127.0.0.1"))
    (share,) = commands(browser, "Serve")
    assert not is_shown(browser, "charts") and not is_shown(browser, "tiles")
    assert_fits(browser, "start")
    press(browser, "Invite a user")
    fill(browser, name="ada")
    press(browser, "Invite", form, "Copy")
    box = browser.find_element(By.CSS_SELECTOR, "dialog pre")
    assert box.get_property("scrollTop") == 0 and browser.execute_script("return String(getSelection())") == box.text
    press(browser, form)
    assert_fits(browser, f"start-invite-{form}")
    machine.share(prefix + take_secret(browser), share)
    visit_first_endpoint(browser, machine)


def test_without_an_admin_key_and_only_once(machine, browser):
    browser.get(machine.serve("--domain", "piko.localhost"))
    invite, share = commands(browser, "Serve")
    assert_fits(browser, "start-reader")
    machine.share(machine.run(invite), share)
    visit_first_endpoint(browser, machine)

    browser.get("about:blank")
    for program in reversed(machine.programs):
        program.stop()
    browser.get(machine.serve("--domain", "piko.localhost"))
    browser.wait(lambda: is_shown(browser, "charts"), "the charts")
    assert not is_shown(browser, "start")


def test_errors_are_not_hidden(new_node, browser):
    node = new_node()
    assert request(node.proxy, host="shop.localhost").status == 502
    browser.get(page_of(node))
    browser.wait(lambda: is_shown(browser, "start") and is_shown(browser, "charts"), "the steps and the charts")


@pytest.mark.parametrize("setup", ["open", "tokens", "tenants", "fleet"])
def test_without_a_domain(machine, browser, setup):
    (machine.home / "KEY_FILE").write_text(SECRET)
    auth = {"hmac_secret_key_file": str(machine.home / "KEY_FILE")}
    settings = {
        "open": {},
        "tokens": {"upstream": {"auth": auth}},
        "tenants": {"upstream": {"tenants": [{"id": "acme", "auth": auth, "public": True}]}},
        "fleet": {"fleet": {"key_file": [auth["hmac_secret_key_file"]]}},
    }
    (machine.home / "server.yaml").write_text(json.dumps(settings[setup]))
    browser.get(machine.serve("--upstream.bind-addr", "127.0.0.1:0", "--config.path", machine.home / "server.yaml"))
    steps = commands(browser, "Serve")
    assert_fits(browser, f"start-{setup}")
    machine.share(*(step.replace("TENANT", "acme") for step in steps))
    visits = commands(browser, "is online")
    assert_fits(browser, f"start-{setup}-online")
    assert re.fullmatch("(demo/|acme/)?web", browser.text("#steps a"))
    assert [machine.run(visit) for visit in visits] == ([] if setup in ("tenants", "fleet") else ["Hello"])
