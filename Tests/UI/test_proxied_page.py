"""The recipe for a proxy in docs/admin-host.md, with nginx and two nodes in a network namespace."""

import base64
import contextlib
import os
import re
import ssl
import subprocess

import pytest
from conftest import Browser
from forms import expect, fill, press, take_secret
from selenium.webdriver.common.by import By

import namespaces
from peer.http1 import Connection, wait_until
from programs import BIN, ENVIRONMENT, ROOT, Program
from support.api import new_key
from support.domain import certificate
from support.joined import DEADLINE, DOMAIN, JoinedCluster

HOST = "piko-admin.example.com"
RECIPE = (ROOT / "docs/admin-host.md").read_text().partition("## Behind a proxy")[2]
GUARD, STATUS, LINK = re.findall(r"```sh\n(.*?)```", RECIPE, re.S)
# What nginx demands, how a program passes it, and where a person logs in.
LOGINS = {
    "none": ("", [], f"https://{HOST}/"),
    "basic": (
        "auth_basic piko; auth_basic_user_file passwords;",
        [("Authorization", "Basic " + base64.b64encode(b"ada:secret").decode())],
        f"https://ada:secret@{HOST}/",
    ),
    "cookie": (
        """if ($cookie_session != yes) { return 302 /login-form; }
        location = /login { add_header Set-Cookie "session=yes; HttpOnly; Secure"; return 302 /ui/; }""",
        [("Cookie", "session=yes")],
        f"https://{HOST}/login",
    ),
}


def on_node(cluster, commands):
    environment = ENVIRONMENT | {"PATH": f"{BIN}:{os.environ['PATH']}", "XDG_RUNTIME_DIR": str(cluster.folder)}
    done = subprocess.run(["bash", "-eo", "pipefail", "-c", commands], env=environment, cwd=cluster.folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    folder = tmp_path_factory.mktemp("proxied")
    with namespaces.hosts() as (host, _), host.inside(), contextlib.closing(JoinedCluster(folder, workers=2)) as cluster:
        cluster.join()
        (folder / "piko").mkdir(mode=0o700)
        (folder / "piko/server.sock").symlink_to(cluster.nodes[0].control[1])
        on_node(cluster, GUARD)
        yield cluster


@contextlib.contextmanager
def nginx(cluster, folder, login):
    site = (ROOT / "docs/examples/admin-nginx.conf").read_text().replace("/etc/ssl/private", str(folder))
    for number, node in enumerate(cluster.nodes, 1):
        site = site.replace(f"10.0.0.{number}:8002", f"{node.host}:{node.admin[1]}")
    site = re.sub("# An optional login.*", login, site)
    (folder / "piko-admin.pem").write_text((certificate() / "cert").read_text() + (certificate() / "key").read_text())
    (folder / "passwords").write_text("ada:{PLAIN}secret\n")
    main = f"daemon off; master_process off; pid {folder}/pid; events {{}} http {{ access_log off;\n{site} }}"
    (folder / "nginx.conf").write_text(main)
    program = Program(["/usr/sbin/nginx", "-e", "stderr", "-c", folder / "nginx.conf"])
    try:
        wait_until((folder / "pid").exists, DEADLINE, program.tail)
        yield
    finally:
        program._finish()


def status_of(target, headers=(), method="GET"):
    with Connection(("127.0.0.1", 443), DEADLINE) as client:
        client.socket = ssl.create_default_context(cafile=certificate() / "cert").wrap_socket(client.socket, server_hostname="localhost")
        return client.request(method, target, headers, host=HOST).status


def new_browser():
    return Browser(f"--host-resolver-rules=MAP {HOST} 127.0.0.1, MAP *.{DOMAIN} 127.0.0.1, MAP * ~NOTFOUND", "--ignore-certificate-errors")


def read_and_invite(browser, name):
    assert browser.title.startswith("Piko"), (browser.current_url, browser.text(".error-code"), browser.complaints())
    expect(browser, "nodes", "Status", "serving", "serving")
    browser.show("people")
    press(browser, "Invite")
    fill(browser, name=name)
    press(browser, "Invite")
    assert take_secret(browser).startswith("piko login")


@pytest.mark.parametrize("login", LOGINS)
def test_the_page_and_the_api_work_and_a_stranger_reads_nothing(pair, tmp_path, login):
    demand, passed, entrance = LOGINS[login]
    key = [("x-piko-authorization", f"Bearer {new_key(pair.nodes[0].control[1])}")]
    with nginx(pair, tmp_path, demand), new_browser() as browser:
        assert status_of("/ready") == 200
        for target in ("/status/node", "/status/endpoints", "/metrics", "/api/v1/users", "/api/v1/devices", "/api/v1/access"):
            for headers, wanted in (([], {302, 401}), (passed, {401}), (passed + key, {200})):
                # nginx asks the nodes in turn.
                assert {status_of(target, headers) for _ in pair.nodes} <= wanted, (target, headers)
        assert status_of(f"/api/v1/users/api{login}", passed + key, "PUT") == 201

        browser.get(entrance)
        browser.wait(browser.find_element(By.ID, "sign-in").is_displayed, "the form for a key")
        browser.complaints()
        link = on_node(pair, LINK).strip()
        if login == "basic":
            # Piko's own 401 can make Chromium forget the password. A person would type it again.
            browser.get("about:blank")
            link = link.replace(f"https://{HOST}/", entrance)
        browser.get(link)
        read_and_invite(browser, login)
        assert browser.execute_script("return sessionStorage.length") == 0
        if login == "cookie":
            browser.delete_all_cookies()
            browser.wait(lambda: "reload the page to log in" in browser.text("#problems"), "the end of the proxy's session")


def test_root_needs_no_token(pair):
    assert "active: 2" in on_node(pair, STATUS)


def test_the_page_works_through_a_tunnel(pair):
    """Piko's proxy port removes x-piko-authorization."""
    node = pair.nodes[0]
    agent = Program([BIN / "piko", "agent", "http", "ops", f"{node.host}:{node.admin[1]}", *node.agent_flags(node.invite("ops"))])
    with contextlib.ExitStack() as stack, new_browser() as browser:
        stack.callback(agent._finish)
        agent.wait_log("^connected")
        browser.get(f"https://ops.{DOMAIN}:{pair.port}/ui/#key={new_key(node.control[1])}")
        read_and_invite(browser, "tunnel")
