"""A refusal or a warning names the next step, and that step works."""

import contextlib
import json
import re

import pytest

from peer.http1 import wait_until
from support.domain import DEADLINE, piko, succeeds
from support.events import SECRET, Gateway, call, wait_event


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with contextlib.closing(Gateway(tmp_path_factory.mktemp("hints"))) as one:
        one.grow(1)
        yield one


@pytest.fixture
def server(site):
    return site.nodes[0]


def refusal(site, token, *words):
    agent = site.nodes[0].agent(site.program, token, "http", *words, wait="connect failed")
    line = agent.wait_log("connect failed")
    agent.kill()
    return f"{line['err']}; {line.get('hint', '')}"


def test_a_short_host_says_how_to_route_it(site, server):
    server.invite("bob")
    server.agent(site.program, server.invite("ada"), "http", "ada-blog", site.service.port)

    def grant(label):
        done = piko("users", "change", "ada", "--host", f"{label}.localhost", *server.control)
        assert done.returncode == 1
        return done.stderr

    route = re.search(r"add ({.*}) to proxy.routes", grant("blog"))[1].replace("NAME", "blog")
    succeeds("server", "apply", "-", *server.control, stdin=f"proxy.routes: [{route}]")
    wait_until(lambda: server.get("blog").status == 200, DEADLINE)
    assert "include the routes that piko server check prints" in grant("wiki")
    assert "blog.localhost" in succeeds("server", "check", *server.control)
    for taken in "bob-shop", "acme", "web.acme", "forward":
        assert "choose another one" in grant(taken), taken


def test_a_missing_tenant_id_is_named(site, server):
    token = call(server, "POST", "tenants/acme/tokens", {})["token"]
    said = refusal(site, token, "nameless", 1)
    assert "--connect.tenant-id" in said and "wrong key" not in said
    wait_until(lambda: "tenant ID is missing" in json.dumps(server.status("failures")), DEADLINE)


def test_a_host_that_a_tenant_got_later_needs_a_new_token(site, server):
    def make_token():
        return succeeds("tenants", "token", "acme", *server.control).strip()

    words = ["shop", 1, "--host", "shop.test", "--connect.tenant-id", "acme"]
    earlier = make_token()
    call(server, "PATCH", "tenants/acme", {"claims": {"hosts": ["shop.test"]}})
    assert "new token with piko tenants token" in refusal(site, earlier, *words)
    server.agent(site.program, make_token(), "http", *words)
    assert "shop.test" in server.claims()


def test_a_host_that_a_user_got_later_needs_no_new_login(site, server):
    invite = server.invite("eve")
    words = ["eve", 1, "--host", "eve.test"]
    command = re.search(r"run piko (.*) HOST", refusal(site, invite, *words))[1]
    succeeds(*command.split(), "eve.test", *server.control)
    server.agent(site.program, invite, "http", *words)


def test_the_webhook_says_that_users_are_not_watched(site, server):
    for watches_users in False, True:
        applied = site.apply(url=site.receiver.url, secret=SECRET, users=watches_users or None)
        for done in applied, piko("events", "--test", *server.control):
            assert done.returncode == 0, done.stderr
            assert ("events.users" in done.stderr) != watches_users
        assert "events.users" not in site.apply(format="standard").stderr


def test_a_refused_upgrade_is_an_event(server, tmp_path):
    server.server.expected_errors.append("not upgraded")
    assert piko("server", "upgrade", "--binary", tmp_path, *server.control).returncode == 1
    assert "piko-supervisor" in wait_event(server, "", "changed", "node.upgrade-refused")["detail"]


def test_check_refuses_a_mistyped_state_folder_but_not_a_first_start(tmp_path):
    missing = tmp_path / "missing"
    done = piko("server", "check", "--server.state-dir", missing)
    assert done.returncode == 1 and f"{missing} does not exist" in done.stderr
    assert "does not exist" not in succeeds("server", "check", "--server.state-dir", tmp_path)

    file = tmp_path / "server.yaml"
    file.write_text(json.dumps({"server": {"state_dir": str(missing), "control_socket": str(tmp_path / "s")}}))
    assert f"{missing} does not exist" in succeeds("server", "check", "--config.path", file, "--domain", "piko.localhost")
    succeeds("server", "check", "--domain", "piko.localhost", environment={"XDG_STATE_HOME": str(missing)})
    assert not missing.exists()
