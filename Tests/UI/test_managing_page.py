"""Changes through the page, and its speed and length with a large cluster."""

import asyncio
import os
import resource
import time
from collections.abc import Iterator
from typing import Any

import pytest
from forms import assert_fits, expect, fill, press, take_secret
from selenium.webdriver.common.by import By

from peer.agent import Agent, Recorder
from programs import BIN, SLOW, Program, address_of, scaled
from support.api import admin_of
from support.domain import succeeds
from support.fleets import store_devices
from support.ports import free_port
from support.tokens import bearer
from support.udp import udp_port
from support.users import Member, Team

NOTE = "<img src=x onerror=document.title='owned'> & <b>Sales</b>"


@pytest.fixture
def team(tmp_path_factory: pytest.TempPathFactory, browser: Any) -> Iterator[Team]:
    one = Team(tmp_path_factory.mktemp("team"))
    yield one
    browser.get("about:blank")
    one.stop()


@pytest.fixture
def program() -> Iterator[Any]:
    started = []

    def start(*words: object) -> Program:
        started.append(Program([BIN / "piko", *words], name="agent"))
        return started[-1]

    yield start
    for one in started:
        one._finish()


def open_as_admin(browser: Any, node: Member) -> None:
    browser.get(succeeds("server", "ui", *node.control).strip().replace("localhost", "127.0.0.1"))
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "body.admin"), "the right to change")


def test_invite_change_suspend_and_revoke(team: Team, browser: Any, program: Any) -> None:
    port, config = udp_port(), team.folder / "server.yaml"
    config.write_text(f"proxy: {{ports: [{{bind_addr: '127.0.0.1:{port}', protocol: udp, route: agents}}]}}")
    far, near = team.add("--config.path", config), team.add()
    browser.expected = ["status of 4(00|12)"]
    open_as_admin(browser, near)
    assert "piko_admin" not in browser.execute_script("return JSON.stringify([location, localStorage, sessionStorage, document.cookie])")
    browser.find_element(By.LINK_TEXT, "People").click()
    press(browser, "Invite")
    fill(browser, name="ada", note=NOTE, hosts="shop.example.com", ports="many")
    press(browser, "Invite")
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "[name=ports][aria-invalid]"), "the wrong field")
    assert_fits(browser, "invite")
    fill(browser, ports="any")
    press(browser, "Invite")
    invite = take_secret(browser).split()[4]
    expect(browser, "people", "Note", NOTE)

    far.agent(program, invite, "http", "ada", 9, "--basic-auth", "ada:a-long-password")
    far.agent(program, invite, "tcp", "ada-db", 9)
    far.agent(program, invite, "udp", "ada-game", 9, "--port", "any")
    url = f"https://ada.localhost:{far.port}"
    expect(browser, "endpoints", "Address", url, "tcp, no public port", f"udp://ada-game.localhost:{port}")
    expect(browser, "endpoints", "Access", "protected: password", "protected: token", "public")
    expect(browser, "endpoints", "Owner", "ada", "ada", "ada")
    expect(browser, "endpoints", "Certificate", "from a file", "", "")
    assert browser.find_element(By.LINK_TEXT, url).get_attribute("href") == url + "/"
    assert_fits(browser, "addresses")
    browser.find_element(By.LINK_TEXT, "ada").click()
    expect(browser, "tunnels", "Node", f"node0 ({os.uname().nodename})")
    assert_fits(browser, "endpoint")
    browser.back()
    assert browser.current_url.endswith("#/endpoints")
    browser.wait(lambda: f"127.0.0.1:{port}/udp" in [row["Address"] for row in browser.rows("ports")], "the UDP port")
    expect(browser, "routes", "Name", f"{port}/udp")
    # One agent without a password opens the endpoint.
    near.agent(program, invite, "http", "ada", 9)
    expect(browser, "endpoints", "Access", "public", "protected: token", "public")

    expect(browser, "people", "State", "online")
    press(browser, "ada")
    assert NOTE in browser.text("dialog") and not browser.find_elements(By.CSS_SELECTOR, "main img, dialog img")
    assert_fits(browser, "user")
    press(browser, "Change")
    assert near.change("ada", reach=["wiki"]) == 200
    press(browser, "Save")
    browser.wait(lambda: "Someone else has changed" in browser.text("dialog"), "the conflict")
    expect(browser, "people", "Reach", "wiki")
    press(browser, "Cancel", "ada", "Change")
    fill(browser, reach="pump-*")
    assert "closes the user's connections to wiki" in browser.text("dialog")
    press(browser, "Save")
    expect(browser, "people", "Reach", "pump-*")

    press(browser, "ada", "Revoke")
    assert "closes 3 endpoints (ada, ada-db, ada-game)" in browser.text("dialog")
    assert_fits(browser, "revoke")
    press(browser, "Cancel", "ada", "Suspend", "Suspend")
    expect(browser, "people", "State", "suspended")
    browser.wait(lambda: not far.status("upstream/endpoints"), "closed tunnels")
    press(browser, "ada", "Resume", "Resume")
    browser.wait(lambda: far.admits(invite, "ada") and browser.rows("people")[0]["State"] != "suspended", "the user's return")
    press(browser, "ada", "Revoke", "Revoke")
    expect(browser, "people", "Name")
    browser.wait(lambda: not far.admits(invite, "ada") and not far.status("upstream/endpoints"), "the user's end")


def test_protect_an_endpoint(team: Team, browser: Any, program: Any) -> None:
    far, near = team.add(), team.add()
    (team.folder / "wiki").mkdir()
    far.agent(program, far.invite("ada"), "http", "ada-wiki", team.folder / "wiki")
    assert far.get("ada-wiki").status == 200
    browser.expected = ["status of 400"]
    open_as_admin(browser, near)
    browser.show("endpoint?name=ada-wiki")
    browser.wait(lambda: "Who has access" in browser.text("#endpoint-facts"), lambda: browser.text("#endpoint-facts"))
    press(browser, "Protect")
    # This server has no login and no tenants.
    offered = [one.get_attribute("name") for one in browser.find_elements(By.CSS_SELECTOR, "dialog [name]")]
    callers = ["except_paths", "subject_header", "cors_origins"]
    assert offered == ["allow_ip", "token", *callers, "timeout", "max_body_bytes", "max_request_rate", "max_visitor_rate"]
    assert_fits(browser, "protect")
    fill(browser, allow_ip="the office")
    press(browser, "Add rule")
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "[name=allow_ip][aria-invalid]"), "the field at fault")
    fill(browser, allow_ip="203.0.113.0/24")
    press(browser, "Add rule")
    browser.wait(lambda: far.get("ada-wiki").status == near.get("ada-wiki").status == 403, "a stranger's refusal")
    browser.wait(lambda: "needs an address in 203.0.113" in browser.text("#endpoint-facts"), lambda: browser.text("#endpoint-facts"))
    browser.wait(lambda: browser.text("#endpoint-access.good") == "protected: allow list", lambda: browser.text("#endpoint-marks"))
    assert not browser.find_element(By.ID, "protect").is_displayed()
    assert_fits(browser, "protected")
    # The agent's node has another port.
    expect(browser, "ways", "Certificate", "from a file", "", "", "")
    expect(browser, "ways", "State", "", "protected", "protected", "protected")
    assert "fewer visitors: ada-wiki" in browser.text("#notice")
    press(browser, "Change rule")
    fill(browser, allow_ip="198.51.100.7")
    press(browser, "Save")
    browser.wait(lambda: "needs an address in 198.51.100.7." in browser.text("#endpoint-facts"), lambda: browser.text("#endpoint-facts"))
    press(browser, "Remove rule", "Remove")
    browser.wait(lambda: far.get("ada-wiki").status == 200, "the rule's end")
    near.server.wait_log("^audit$", action="rule.remove")
    assert [line["action"] for line in near.server.logged("^audit$", object="ada-wiki")] == ["rule.add", "rule.set", "rule.remove"]


def test_protect_offers_a_login_and_tenants_where_they_exist(team: Team, browser: Any) -> None:
    config = team.folder / "server.yaml"
    (team.folder / "login.key").write_text(succeeds("token", "key"))
    provider = f"{{id: staff, issuer: 'https://127.0.0.1:{free_port()}', client_id: a, client_secret: b}}"
    config.write_text(f"login: {{host: login.localhost, key_files: [{team.folder}/login.key], providers: [{provider}]}}")
    node = team.add("--config.path", config)
    admin_of(node)("PUT", "tenants/acme", {})
    open_as_admin(browser, node)
    browser.show("endpoint?name=wiki")
    press(browser, "Protect")
    assert browser.find_elements(By.CSS_SELECTOR, "dialog [name=without_tenant]")
    fill(browser, allow_email="ada@example.com")
    press(browser, "Add rule")
    browser.wait(lambda: browser.text("#endpoint-access.good") == "protected", lambda: browser.text("dialog"))


def test_tenants_devices_and_the_end_of_a_key(team: Team, browser: Any, program: Any) -> None:
    store_devices([team.folder / "node0/state"], 1)
    node = team.add()
    browser.expected = ["status of 401"]
    open_as_admin(browser, node)
    name = browser.wait(lambda: browser.rows("devices"), "the device")[0]["Name"]
    press(browser, name, "Revoke", "Revoke", name, "Forget", "Forget")
    expect(browser, "devices", "Name")
    assert [one["sub"] for one in admin_of(node)("GET", "revocations")["items"]] == [name]

    expect(browser, "tenants", "Name")
    press(browser, "Add")
    fill(browser, name="acme", note=NOTE, domains="acme.example.com")
    press(browser, "Add", "acme", "New token", "Make token")
    node.agent(program, take_secret(browser), "http", "web", 9, "--connect.tenant-id", "acme")
    expect(browser, "endpoints", "Address", f"https://web.acme.example.com:{node.port}")
    expect(browser, "endpoints", "Access", "protected: token")
    expect(browser, "tenants", "Note", NOTE)
    press(browser, "acme", "Suspend", "Suspend")
    expect(browser, "tenants", "State", "suspended")

    succeeds("server", "admin-key", "--revoke", "page", *node.control)
    browser.wait(browser.find_element(By.ID, "sign-in").is_displayed, "the key's end")
    browser.refresh()
    press(browser, "acme")
    assert browser.text("dialog .buttons") == "Close" and not browser.find_element(By.ID, "add-tenant").is_displayed()
    press(browser, "Close")
    open_as_admin(browser, node)
    expect(browser, "tenants", "Name", "acme")
    press(browser, "acme", "Remove", "Remove")
    expect(browser, "tenants", "Name")


@pytest.mark.timeout(600)
def test_large_cluster(team: Team, browser: Any, peers: Any) -> None:
    """Three real nodes. Users come through the API, each endpoint has a tunnel, and the devices are offline ones from stored files."""
    users = scaled(1000, 50)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    store_devices([team.folder / f"node{number}/state" for number in range(3)], 50 * users)
    nodes = [team.add("--upstream.bind-addr", f"127.0.0.1:{free_port()}", "--upstream.tls.cert", "") for _ in range(3)]
    succeeds("server", "records-key", *nodes[0].control)
    api, agents = admin_of(nodes[0]), []

    async def serve(node: Member, name: str, token: str) -> None:
        address = address_of(node.ready["upstream_addr"])
        tunnels = (Agent.connect(address, f"{name}-app{index}", Recorder(), bearer(token), host="localhost") for index in range(10))
        agents.extend(await asyncio.gather(*tunnels))

    async def end(some: list[Agent]) -> None:
        await asyncio.gather(*(agent.abort() for agent in some))

    invites = [api("PUT", f"users/user{number}", {"note": "Sales, second floor. " * (number % 20)})["invite"] for number in range(users)]
    for number, invite in enumerate(invites):
        peers.call(serve(nodes[number % 3], f"user{number}", invite["token"].split("~")[0]))
    peers.call(end(agents[:5]))
    marks = {
        "overview": ("#tile-endpoints .figure", f"{10 * users - 5:,}"),
        "endpoints": ("#endpoints tbody tr:nth-child(20)", "https://"),
        "traffic": ("#traffic .pager", f"of {10 * users:,}"),
        "people": ("#people .pager", f"of {users:,}"),
        "devices": ("#devices tbody tr:nth-child(20)", "pump-"),
        "certificates": ("#certificates tbody", "no automatic"),
        "nodes": ("#workers tbody tr:nth-child(6)", "ready"),
    }
    took = {}
    for view, (selector, text) in marks.items():
        browser.get("about:blank")
        start = time.monotonic()
        browser.get(f"{api.url}/ui/#/{view}")
        browser.wait(lambda selector=selector, text=text: text in browser.text(selector), view)
        took[view] = round(time.monotonic() - start, 2)
        assert_fits(browser, view)
    print(f"seconds to open each view in a fresh page: {took}")
    # A share that its user has closed is a problem only once visitors miss it.
    assert [nodes[0].get(f"user0-app{index}").status for index in range(5)] == [502] * 5
    browser.wait(lambda: browser.text("#state") == "Warning about 5 endpoints", "one row for one cause")

    first = [row["Name"] for row in browser.wait(lambda: browser.rows("people"), "the users")]
    press(browser, "Next")
    expect(browser, "people", "Name", *api.names("users?limit=40")[20:])
    press(browser, "Previous")
    expect(browser, "people", "Name", *first)
    browser.show(f"devices?search=pump{50 * users - 1}")
    expect(browser, "devices", "Host", f"pump{50 * users - 1}")
    peers.call(end(agents[5:]))
    # The everyday run has a debug build.
    assert max(took.values()) < scaled(2, 10) * SLOW, took


def test_an_open_dialog_makes_no_token_for_an_ended_owner(team: Team, browser: Any) -> None:
    node = team.add()
    api = admin_of(node)
    browser.expected = ["status of 4(04|12)"]
    open_as_admin(browser, node)
    for view, kind, name, action, verb, refusal in (
        ("people", "users", "ada", "New invite", "Invite", "Someone else has changed"),
        ("tenants", "tenants", "acme", "New token", "Make token", "is called"),
    ):
        api("PUT", f"{kind}/{name}", {})
        expect(browser, view, "Name", name)
        press(browser, name, action, verb)
        take_secret(browser)
        press(browser, name, action)
        api("DELETE", f"{kind}/{name}")
        press(browser, verb)
        browser.wait(lambda refusal=refusal: refusal in browser.text("dialog"), "the refusal")
        assert api.names(kind) == []
        api("PUT", f"{kind}/{name}", {})
        press(browser, verb)
        browser.wait(lambda: "Someone else has changed" in browser.text("dialog"), "the conflict")
        press(browser, "Cancel")


def test_protected_needs_every_node_and_tunnel(team: Team, browser: Any, program: Any) -> None:
    near, _ = team.add(), team.add()
    open_as_admin(browser, near)
    invite = admin_of(near)("PUT", "users/ada", {})["invite"]["command"].split()[4]
    near.agent(program, invite, "http", "ada", 9, "--basic-auth", "ada:a-long-password")
    expect(browser, "endpoints", "Access", "protected: password")
    browser.execute_script("""
        window.realFetch = fetch;
        window.fetch = (url, options) => url.endsWith("forward=node1") ? Promise.reject(new Error()) : realFetch(url, options);""")
    expect(browser, "endpoints", "Access", "unconfirmed (protected: password)")
    # The node counts an agent whose tunnel it doesn't describe.
    browser.execute_script("""
        window.fetch = async (url, options) => {
            const answer = await realFetch(url, options);
            if (!url.endsWith("status/endpoints?forward=node0")) return answer;
            return Response.json((await answer.json()).map((one) => ({ ...one, agents: one.agents + 1 })));
        };""")
    expect(browser, "endpoints", "Access", "")


def test_a_tenants_tokens_are_listed_and_revoked(team: Team, browser: Any) -> None:
    node = team.add()
    api = admin_of(node)
    api("PUT", "tenants/acme", {})
    open_as_admin(browser, node)
    expect(browser, "tenants", "Name", "acme")
    press(browser, "acme", "New token")
    fill(browser, sub="<b>berlin</b>")
    press(browser, "Make token")
    take_secret(browser)
    press(browser, "acme")
    browser.wait(lambda: "<b>berlin</b>" in browser.text("dialog"), "the token")
    press(browser, "Revoke", "Revoke", "acme")
    browser.wait(lambda: "revoked" in browser.text("dialog"), "its new state")
    assert [one["state"] for one in api("GET", "tenants/acme/tokens")["items"]] == ["revoked"]
