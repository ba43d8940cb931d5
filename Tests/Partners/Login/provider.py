"""Glewlwyd, a real OpenID Connect provider, and its login page."""

import json
import socket
import sqlite3
import subprocess
import urllib.request
from pathlib import Path

import pytest
from selenium.webdriver.common.by import By

from peer.http1 import wait_until
from programs import SLOW, Program
from support.ports import free_port

# Glewlwyd's own login page needs the internet for its scripts. This page makes the same calls.
LOGIN_PAGE = """<!doctype html><input id="user"><input id="password"><button id="go">Log in</button><script>
const call = (method, path, value) => fetch('/api' + path, {method, headers: {'content-type': 'application/json'}, body: JSON.stringify(value)});
go.onclick = async () => {
  await call('POST', '/auth/', {username: user.value, password: password.value});
  await call('PUT', '/auth/grant/piko', {scope: 'openid'});
  location = new URLSearchParams(location.search).get('callback_url') + '&g_continue';
};</script>"""


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture
def start():
    """A factory of other projects' servers."""
    started = []

    def make(port, *words):
        started.append(Program(words))
        wait_until(lambda: listens(port), 30 * SLOW, started[-1].tail)
        return started[-1]
    yield make
    for one in started:
        one.stop()


class Glewlwyd:
    """Has the client `piko` and the users alice and eve."""

    def __init__(self, start, folder):
        self.start_server, self.folder, self.port = start, folder, free_port()
        self.base = f"http://127.0.0.1:{self.port}"
        self.issuer = f"{self.base}/api/oidc"
        self.admin = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))

    def __call__(self, callback):
        """Sets it up and starts it. Returns the issuer."""
        folder, modules = self.folder, "/usr/lib/glewlwyd"
        sqlite3.connect(folder / "g.db").executescript(Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text())
        for name in ("none", "pages"):
            (folder / name).mkdir()
        (folder / "pages" / "login.html").write_text(LOGIN_PAGE)
        (folder / "g.conf").write_text(f"""
            port={self.port}; bind_address="127.0.0.1"; external_url="{self.base}"; login_url="login.html"; api_prefix="api"
            log_mode="console"; cookie_secure=0; admin_scope="g_admin"; profile_scope="g_profile"; hash_algorithm="SHA512"
            database={{type="sqlite3"; path="{folder}/g.db"}}; static_files_path="{folder}/pages/"
            static_files_mime_types=({{extension=".html"; mime_type="text/html"}})
            user_module_path="{modules}/user"; user_middleware_module_path="{folder}/none"; client_module_path="{modules}/client"
            user_auth_scheme_module_path="{modules}/scheme"; plugin_module_path="{modules}/plugin"
            """)
        self.start()
        self.send("POST", "auth/", username="admin", password="password")  # the documented first login of a new database
        self.send("POST", "mod/plugin/", **self.plugin_with_new_key())
        self.send("POST", "client/", client_id="piko", confidential=True, password="secret", enabled=True, redirect_uri=[callback],
                  scope=[], authorization_type=["code", "refresh_token"], token_endpoint_auth_method=["client_secret_basic"])
        for user, domain in (("alice", "example.org"), ("eve", "other.org")):
            self.send("POST", "user/", username=user, password="pw", email=f"{user}@{domain}", scope=["openid", "g_profile"], enabled=True)
        return self.issuer

    def start(self):
        self.server = self.start_server(self.port, "glewlwyd", "-c", self.folder / "g.conf")

    def send(self, method, path, **value):
        headers = {"Content-Type": "application/json"}
        self.admin.open(urllib.request.Request(f"{self.base}/api/{path}", json.dumps(value).encode(), headers, method=method))

    def plugin_with_new_key(self):
        key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
        return dict(module="oidc", name="oidc", display_name="oidc", enabled=True, parameters={
            "iss": self.issuer, "jwt-type": "rsa", "jwt-key-size": "256", "key": key, "jwks-show": True,
            "cert": subprocess.check_output(["openssl", "pkey", "-pubout"], input=key, text=True),
            "access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 60, "refresh-token-rolling": True,
            "allow-non-oidc": False, "auth-type-code-enabled": True, "auth-type-id-token-enabled": True, "auth-type-refresh-enabled": True,
            "pkce-allowed": True, "email-claim": "mandatory", "subject-type": "public"})

    def replace_key(self):
        """The old key leaves the published set at once."""
        self.send("PUT", "mod/plugin/oidc", **self.plugin_with_new_key())
        self.send("PUT", "mod/plugin/oidc/reset")


@pytest.fixture
def glewlwyd(start, tmp_path):
    return Glewlwyd(start, tmp_path)


def log_in(browser, user, expected):
    browser.find_element(By.ID, "user").send_keys(user)
    browser.find_element(By.ID, "password").send_keys("pw")
    browser.find_element(By.ID, "go").click()
    wait_until(lambda: expected in browser.page_source, 30 * SLOW, lambda: f"{browser.current_url}: {browser.page_source}", every=0.1)
