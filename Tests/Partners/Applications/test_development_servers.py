"""Chromium uses Django, JupyterLab and a page with an /api route through `piko http`, each with and without a login.

The servers keep their default checks of hosts and origins. The agents are at another node than the browser."""
# ruff: noqa: F811

import socket
import subprocess
import sys
from urllib.parse import parse_qsl, urlsplit

import pytest
from selenium.webdriver import Keys
from selenium.webdriver.common.by import By

from clusters import endpoints, wait_all_active
from Login.browser import chromium  # noqa: F401
from peer import agent as agents
from peer.http1 import request, response, wait_until
from programs import SLOW, Program
from support.domain import Laptop, certificate
from support.login_site import HOST, provider  # noqa: F401
from support.logins import CLUSTER_KEY, STAFF, settings
from support.ports import free_port
from support.tokens import SECRET, token

pytestmark = pytest.mark.parametrize("login", ["nobody", "operator", "agent"])
DEADLINE = 60 * SLOW
SCRIPT = """Promise.all([fetch('/api/old'), fetch('/api/notes', {method: 'POST', body: 'x'})].map(async (one) => (await one).text()))
  .then((texts) => { document.body.textContent = texts.join(' and '); });"""


class Site:
    """Two nodes with TLS, and a laptop that has logged in. `login` says who asks visitors to log in."""

    def __init__(self, clusters, laptop, provider, login):
        port = free_port()
        self.url, self.laptop = f"https://{HOST}:{port}", laptop
        self.flags = ["--allow-domain", "example.com"] if login == "agent" else []
        rules = [{"match": "app*", "login": STAFF}] if login == "operator" else []
        config = settings(provider, *rules, login={"host": f"login.piko.test:{port}"}, upstream={"auth": {"hmac_secret_key": SECRET}},
                          proxy={"routes": ["shop.piko.test=app", "shop.piko.test/api=app-api/", "shop.piko.test/docs=app-docs/"]},
                          trusted_proxies=["none"])
        self.entry = clusters.node(workers=2, tls=True, ports=(port, 0, 0), arguments=CLUSTER_KEY, config=config)
        self.holder = clusters.node(join=[self.entry], workers=2, tls=True, arguments=CLUSTER_KEY, config=config)
        wait_all_active([self.entry, self.holder])
        done = laptop.run("login", f"https://127.0.0.1:{self.holder.upstream[1]}", "--ca", certificate() / "cert", stdin=token() + "\n")
        assert done.returncode == 0, done.stderr

    def share(self, name, *words):
        agent = self.laptop.share("http", name, *words, *self.flags, "--grace-period", "1s")
        wait_until(lambda: name in endpoints(self.entry, self.holder.id), DEADLINE, "gossip")
        return agent

    def follow_advice(self, browser, port, path):
        """Shares a server as a new user would: without a flag first."""
        agent = self.share("app", port)
        browser.get(self.url + path)
        assert "--host-header rewrite" in agent.wait_log("refusing its public host name")["hint"]
        assert agent.stop() == 0
        wait_until(lambda: not endpoints(self.entry, self.holder.id), DEADLINE, "gossip")
        self.share("app", port, "--host-header", "rewrite")
        browser.get(self.url + path)


@pytest.fixture
def site(clusters, program, provider, login, tmp_path):
    class Consent(provider.RequestHandlerClass):
        def do_GET(self):
            if not self.path.startswith("/authorization_endpoint"):
                return super().do_GET()
            self.send_response(302)
            self.send_header("Location", provider.authorise(dict(parse_qsl(urlsplit(self.path).query))))
            return self.end_headers()
    provider.RequestHandlerClass = Consent
    yield Site(clusters, Laptop(tmp_path / "home", program), provider, login)
    assert bool(provider.tokens) == (login != "nobody")


@pytest.fixture
def start(tmp_path):
    """A factory of servers in Python."""
    started = []

    def listens(port):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    def make(port, *words):
        started.append(Program([sys.executable, *words], environment={"HOME": str(tmp_path)}))
        wait_until(lambda: listens(port), DEADLINE, started[-1].tail, every=0.2)
    yield make
    for one in started:
        one.stop()


def shows(browser, text):
    wait_until(lambda: text in browser.page_source, DEADLINE, lambda: f"{browser.current_url}: {browser.page_source[-2000:]}", every=0.3)


def test_django_takes_a_form(start, site, chromium, tmp_path):
    port, manage = free_port(), tmp_path / "manage.py"
    user = "from django.contrib.auth.models import User; User.objects.create_superuser('ada', password='pw')"
    for words in (["-m", "django", "startproject", "shop", tmp_path], [manage, "migrate"], [manage, "shell", "-c", user]):
        subprocess.run([sys.executable, *words], check=True, timeout=DEADLINE)
    start(port, manage, "runserver", "--noreload", port)
    site.follow_advice(chromium, port, "/admin")
    chromium.find_element(By.NAME, "username").send_keys("ada", Keys.TAB, "pw", Keys.ENTER)
    shows(chromium, "Site administration")
    assert chromium.current_url == f"{site.url}/admin/"
    cookies = "; ".join(f"{one['name']}={one['value']}" for one in chromium.get_cookies())
    for origin, statuses in (("https://other.piko.test", (401, 403)), (site.url, (200,))):
        headers = [("Origin", origin), ("Cookie", cookies), ("X-CSRFToken", chromium.get_cookie("csrftoken")["value"])]
        assert request(site.entry.proxy, "POST", "/admin/logout/", headers, host=urlsplit(site.url).netloc).status in statuses


def test_jupyterlab_runs_a_cell(start, site, chromium, tmp_path):
    port = free_port()
    (tmp_path / "note.txt").write_text("a note")
    # The last three flags keep it off the internet.
    start(port, "-m", "jupyterlab", "--no-browser", "--allow-root", f"--port={port}", f"--ServerApp.root_dir={tmp_path}",
          "--IdentityProvider.token=word", "--LabApp.news_url=None", "--LabApp.extension_manager=readonly",
          "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate")
    chromium.set_window_size(1400, 900)
    site.follow_advice(chromium, port, "/lab?token=word")
    chromium.execute_script("arguments[0].click()", chromium.find_element(By.CSS_SELECTOR, ".jp-LauncherCard[data-category=Notebook]"))
    shows(chromium, "| Idle")
    chromium.find_element(By.CSS_SELECTOR, ".jp-Notebook .cm-content").send_keys("1234 * 4321", Keys.SHIFT, Keys.ENTER)
    assert chromium.find_element(By.CSS_SELECTOR, ".jp-OutputArea-output pre").text == "5332114"
    # Jupyter checks the Referer of a download.
    assert chromium.execute_async_script("fetch('/files/note.txt').then((one) => one.text()).then(arguments[0])") == "a note"


def test_a_page_calls_its_api_route(service, site, chromium, tmp_path):
    def respond(seen):
        return response(302, "Found", [("Location", "/new")]) if seen.target == "/old" else response(body=f"{seen.method} {seen.target}".encode())
    (tmp_path / "dist").mkdir()
    (tmp_path / "dist/index.html").write_text("<!doctype html><body><script src=app.cjs></script>")
    (tmp_path / "dist/app.cjs").write_text(SCRIPT)
    site.share("app", tmp_path / "dist", "--spa")
    site.share("app-docs", tmp_path / "dist")
    site.share("app-api", service(agents.Recorder(respond)).port)
    shop = site.url.replace(HOST, "shop.piko.test")
    for path, final in (("/notes", "/notes"), ("/docs", "/docs/")):
        chromium.get(shop + path)
        shows(chromium, "GET /new and POST /notes")
        assert chromium.current_url == shop + final
