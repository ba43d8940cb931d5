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
    yield make
    for one in started:
        one.stop()


@pytest.fixture
def glewlwyd(start, tmp_path):
    """A factory: Glewlwyd with the client `piko` and the users alice and eve. Returns the issuer."""
    def make(callback):
        port = free_port()
        base, modules = f"http://127.0.0.1:{port}", "/usr/lib/glewlwyd"
        sqlite3.connect(tmp_path / "g.db").executescript(Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text())
        for name in ("none", "pages"):
            (tmp_path / name).mkdir()
        (tmp_path / "pages" / "login.html").write_text(LOGIN_PAGE)
        (tmp_path / "g.conf").write_text(f"""
            port={port}; bind_address="127.0.0.1"; external_url="{base}"; login_url="login.html"; api_prefix="api"; log_mode="console"
            cookie_secure=0; admin_scope="g_admin"; profile_scope="g_profile"; hash_algorithm="SHA512"
            database={{type="sqlite3"; path="{tmp_path}/g.db"}}; static_files_path="{tmp_path}/pages/"
            static_files_mime_types=({{extension=".html"; mime_type="text/html"}})
            user_module_path="{modules}/user"; user_middleware_module_path="{tmp_path}/none"; client_module_path="{modules}/client"
            user_auth_scheme_module_path="{modules}/scheme"; plugin_module_path="{modules}/plugin"
            """)
        start(port, "glewlwyd", "-c", tmp_path / "g.conf")
        key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
        admin = urllib.request.build_opener(urllib.request.HTTPCookieProcessor(), urllib.request.ProxyHandler({}))

        def post(path, **value):
            admin.open(urllib.request.Request(f"{base}/api/{path}/", json.dumps(value).encode(), {"Content-Type": "application/json"}))
        post("auth", username="admin", password="password")  # the documented first login of a new database
        post("mod/plugin", module="oidc", name="oidc", display_name="oidc", parameters={
            "iss": f"{base}/api/oidc", "jwt-type": "rsa", "jwt-key-size": "256", "key": key, "jwks-show": True,
            "cert": subprocess.check_output(["openssl", "pkey", "-pubout"], input=key, text=True),
            "access-token-duration": 3600, "refresh-token-duration": 3600, "code-duration": 60, "refresh-token-rolling": True,
            "allow-non-oidc": False, "auth-type-code-enabled": True, "auth-type-id-token-enabled": True, "auth-type-refresh-enabled": True,
            "pkce-allowed": True, "email-claim": "mandatory", "subject-type": "public"})
        post("client", client_id="piko", confidential=True, password="secret", enabled=True, redirect_uri=[callback], scope=[],
             authorization_type=["code"], token_endpoint_auth_method=["client_secret_basic"])
        for user, domain in (("alice", "example.org"), ("eve", "other.org")):
            post("user", username=user, password="pw", email=f"{user}@{domain}", scope=["openid", "g_profile"], enabled=True)
        return f"{base}/api/oidc"
    return make


def log_in(browser, user, expected):
    browser.find_element(By.ID, "user").send_keys(user)
    browser.find_element(By.ID, "password").send_keys("pw")
    browser.find_element(By.ID, "go").click()
    wait_until(lambda: expected in browser.page_source, 30 * SLOW, lambda: f"{browser.current_url}: {browser.page_source}", every=0.1)
