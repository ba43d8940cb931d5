"""The page's views for staff: rules, users' email and reach, devices' aliases and updates, visits and authors."""
# ruff: noqa: F811

import contextlib
import json

import pytest
from conftest import page_of
from forms import assert_fits, expect, fill, press, take_secret
from selenium.webdriver.common.by import By

from clusters import Clusters
from peer.http1 import wait_until
from support.api import admin_of
from support.domain import DEADLINE, succeeds
from support.events import call, gateway  # noqa: F401
from support.fleets import Fleet
from support.ports import free_port
from support.tokens import bearer
from support.updates import ManagedDevice, program_host, script, signer  # noqa: F401

HOLDER = "<img/src=x>"


@pytest.fixture
def node(gateway, browser):
    """A node with a login, a fleet and the private tenant acme. The browser has opened dave's link."""
    for name in ("login", "fleet"):
        (gateway.folder / f"{name}.key").write_text(succeeds("token", "key"))
    provider = {"id": "staff", "issuer": f"https://127.0.0.1:{free_port()}", "client_id": "a", "client_secret": "b"}
    login = {"host": "login.localhost", "key_files": [f"{gateway.folder}/login.key"], "providers": [provider]}
    config = gateway.folder / "server.yaml"
    config.write_text(json.dumps({"login": login, "fleet": {"key_file": [f"{gateway.folder}/fleet.key"]}}))
    one = gateway.add("--config.path", config)
    call(one, "PUT", "tenants/acme", {"domains": ["acme.localhost"]})
    link = succeeds("server", "ui", *one.control, environment={"SUDO_USER": "dave"})
    browser.get(link.strip().replace("localhost", "127.0.0.1"))
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, "body.admin"), "the right to change")
    yield one
    browser.get("about:blank")


def start_device(gateway, node, state="device"):
    """Returns the agent and its name."""
    (gateway.folder / "enrolment").write_text(succeeds("tenants", "token", "acme", "--fleet", "box", *node.control))
    identity = ["--connect.tenant-id", "acme", "--enrol.token-file", gateway.folder / "enrolment", "--state-dir", gateway.folder / state]
    agent = gateway.program("agent", "http", "{device}-web", gateway.service.port, *node.agent_flags(), *identity, "--label", "site=berlin")
    return agent, agent.wait_log("^connected")["endpoint-id"].removesuffix("-web")


def sees(browser, selector, text):
    browser.wait(lambda: text in browser.text(selector), lambda: (text, browser.text(selector)))


def is_refused_at(browser, field):
    browser.wait(lambda: browser.find_elements(By.CSS_SELECTOR, f"[name={field}][aria-invalid]"), lambda: browser.text("dialog"))


def follow(browser, place, text):
    browser.find_element(By.CSS_SELECTOR, place).find_element(By.LINK_TEXT, text).click()


def test_a_rule_takes_every_key_and_keeps_those_that_the_form_lacks(gateway, node, browser):
    def rule():
        return next(one for one in call(node, "GET", "rules")["items"] if one["match"] == "acme/web")

    def save(summary):
        press(browser, "Save")
        browser.wait(lambda: not browser.find_elements(By.CSS_SELECTOR, "dialog form"), lambda: browser.text("dialog"))
        sees(browser, "#endpoint-facts", summary)

    gateway.connect(node)
    browser.expected = ["status of 400"]
    browser.show("endpoint?name=acme/web")
    press(browser, "Add rule")
    fill(browser, timeout="soon", max_body_bytes="1000", max_request_rate="50")
    assert "no guard" in browser.text("dialog")
    browser.find_element(By.NAME, "token").send_keys("a token")
    sees(browser, "dialog", "can log in with a browser")
    press(browser, "Add rule")
    is_refused_at(browser, "timeout")
    assert_fits(browser, "rule")
    fill(browser, timeout="10m")
    press(browser, "Add rule")
    sees(browser, "#endpoint-facts", "a token or a user's login")
    wanted = {"token_or_user": True, "require_token": False, "timeout": "10m0s", "max_body_bytes": 1000, "max_request_rate": 50}
    assert rule().items() >= wanted.items()
    assert_fits(browser, "endpoint-with-rule")

    more = {"affinity": "address", "allow_group": ["Field service"], "public_paths": ["/a,b"], "provider": "staff"}
    call(node, "POST", "rules", {"match": "acme/web", **more})
    sees(browser, "#endpoint-facts", "affinity: address")
    before = rule()
    press(browser, "Change rule")
    fill(browser, max_request_rate="60")
    save("max_request_rate: 60")
    assert rule() == {**before, "max_request_rate": 60, "summary": rule()["summary"]}

    press(browser, "Change rule")
    fill(browser, allow_group="Field service, cn=staff,ou=groups")
    save("cn=staff")
    assert rule()["allow_group"] == ["Field service", "cn=staff,ou=groups"]

    press(browser, "Change rule")
    fill(browser, allow_group="", public_paths="", timeout="", max_body_bytes="", max_request_rate="70")
    browser.find_element(By.NAME, "token").send_keys("required")
    save("max_request_rate: 70")
    assert rule().items() >= {"require_token": True, "token_or_user": False, "affinity": "address", "allow_group": []}.items()
    assert not rule().keys() & {"timeout", "max_body_bytes", "provider"}


def test_a_rules_subjects_and_origins_stay_text(gateway, node, browser):
    issuer = {"id": "shop", "issuer": "https://id.test/", "jwks": {"endpoint": f"http://127.0.0.1:{free_port()}/keys"}}
    (gateway.folder / "issuers.yaml").write_text(json.dumps({"proxy": {"issuers": [issuer]}}))
    succeeds("server", "apply", gateway.folder / "issuers.yaml", *node.control)
    gateway.connect(node)
    browser.expected = ["status of 400"]
    call(node, "POST", "rules", {"match": "acme/web", "jwt_issuer": "shop", "jwt_audience": "api", "jwt_subjects": [HOLDER]})
    browser.show("endpoint?name=acme/web")
    press(browser, "Change rule")
    fill(browser, cors_origins=f"https://{HOLDER}")
    press(browser, "Save")
    is_refused_at(browser, "cors_origins")
    assert HOLDER in browser.text("dialog") and not browser.find_elements(By.CSS_SELECTOR, "img[src=x]")
    fill(browser, cors_origins="https://*.shop.test")
    press(browser, "Save")
    sees(browser, "#endpoint-facts", "https://*.shop.test")
    sees(browser, "#endpoint-facts", HOLDER)
    assert not browser.find_elements(By.CSS_SELECTOR, "img[src=x]")


def test_a_user_gets_an_email_and_reaches_a_tenant(gateway, node, browser):
    gateway.connect(node)
    browser.expected = ["status of 400"]
    browser.show("people")
    press(browser, "Invite")
    fill(browser, name="ada", email="ada", reach="acme/*")
    press(browser, "Invite")
    is_refused_at(browser, "email")
    fill(browser, email="Ada@example.com", reach="nobody/*")
    press(browser, "Invite")
    is_refused_at(browser, "reach")
    assert_fits(browser, "invite-staff")
    fill(browser, reach="acme/*")
    press(browser, "Invite")
    token = take_secret(browser).split()[4].split("~")[1]
    expect(browser, "people", "Email", "ada@example.com")
    wait_until(lambda: node.get("web.acme", headers=bearer(token)).status == 200, DEADLINE)
    assert_fits(browser, "staff")

    press(browser, "ada")
    assert_fits(browser, "staff-member")
    follow(browser, "dialog", "Connected now")
    browser.wait(lambda: node.get("web.acme", headers=bearer(token)) and "user ada" in browser.text("#connected tbody"), "her visit")
    assert not browser.find_elements(By.CSS_SELECTOR, "dialog[open]")

    browser.show("people")
    press(browser, "ada", "Change")
    fill(browser, note="Support")
    press(browser, "Save")
    expect(browser, "people", "Note", "Support")
    expect(browser, "people", "Email", "ada@example.com")
    press(browser, "ada", "Change")
    fill(browser, email=" ", reach="*/box-*")
    assert "connections to acme/*, connections as ada@example.com" in browser.text("dialog")
    press(browser, "Save")
    expect(browser, "people", "Email", "")
    wait_until(lambda: node.get("web.acme", headers=bearer(token)).status == 401, DEADLINE)

    succeeds("users", "change", "ada", "--note", "Sales", *node.control, environment={"SUDO_USER": "carol"})
    browser.show("events?subject=ada")
    sees(browser, "#events tbody", "user changed by carol, with note Sales")
    assert "dave" in browser.rows("events")[1]["Detail"]
    assert_fits(browser, "authors")


def test_reach_has_an_end_and_a_tenant_lists_it(gateway, node, browser):
    gateway.connect(node)
    token = call(node, "POST", "users/dana/invites", {"expires_in": 0})["token"].split("~")[1]
    call(node, "POST", "users/eve/invites", {"reach": ["*/db"], "expires_in": 0})
    assert node.get("web.acme", headers=bearer(token)).status == 401
    expect(browser, "people", "State", "offline", "offline")
    press(browser, "dana", "Temporary reach")
    fill(browser, reach="acme/web")
    assert_fits(browser, "temporary-reach")
    press(browser, "Grant")
    sees(browser, "#people tbody", "acme/web until")
    press(browser, "dana", "Change")
    fill(browser, note="Contractor")
    press(browser, "Save")
    expect(browser, "people", "Note", "Contractor", "")
    wait_until(lambda: node.get("web.acme", headers=bearer(token)).status == 200, DEADLINE)
    expect(browser, "people", "State", "online", "offline")
    assert_fits(browser, "people-with-reach")

    expect(browser, "tenants", "Name", "acme")
    press(browser, "acme")
    sees(browser, "#reached-by", "eve*/dbno end")
    assert "danaacme/web" in browser.text("#reached-by")
    assert_fits(browser, "tenant-reach")
    follow(browser, "dialog", "Visits")
    expect(browser, "visits", "State", "open", "refused")
    sees(browser, "#visits .searched", "Searched for the tenant acme")
    assert_fits(browser, "visits-of-tenant")
    browser.show("visits?subject=acne")
    sees(browser, "#visits .searched", "No tenant, user or device is called acne")
    browser.expected = ["status of 400"]
    browser.show("visits?since=2027-02-30")
    sees(browser, "#visits tbody", "since: must be a date")


def test_a_device_has_an_alias_links_and_a_history(gateway, node, browser):
    agent, name = start_device(gateway, node)
    start_device(gateway, node, "other")
    token = call(node, "POST", "tenants/acme/tokens", {"role": "client", "sub": HOLDER})["token"]
    wait_until(lambda: node.get(f"{name}-web.acme", headers=bearer(token)).status == 200, DEADLINE)
    browser.expected = ["status of 400"]
    expect(browser, "devices", "Alias", "", "")
    press(browser, f"acme/{name}", "Set alias")
    fill(browser, alias="<b>Berlin</b>")
    press(browser, "Save")
    is_refused_at(browser, "alias")
    assert not browser.find_elements(By.CSS_SELECTOR, "dialog b")
    assert_fits(browser, "alias")
    fill(browser, alias="berlin-1")
    press(browser, "Save")
    sees(browser, "#devices tbody", "berlin-1")
    assert_fits(browser, "devices")
    browser.find_element(By.ID, "device-search").send_keys("berlin-1")
    expect(browser, "devices", "Alias", "berlin-1")

    press(browser, f"acme/{name}")
    assert browser.text("#dialog-title") == f"acme/{name} (berlin-1)"
    sees(browser, "#device-history", "device named by")
    assert "online" in browser.text("#device-history")
    assert_fits(browser, "device")
    press(browser, "Latest visits")
    sees(browser, "#device-history", f"token {HOLDER}")
    assert not browser.find_elements(By.CSS_SELECTOR, "dialog img")
    assert_fits(browser, "device-visits")
    follow(browser, "dialog", f"{name}-web (berlin-1-web)")
    sees(browser, "#endpoint-title", f"acme/{name}-web (acme/berlin-1-web)")
    follow(browser, "#history", "Visits")
    expect(browser, "visits", "Endpoint", f"acme/{name}-web (acme/berlin-1-web)")
    browser.show("events?subject=acme/berlin-1")
    sees(browser, "#events tbody", f"acme/{name}-web (acme/berlin-1-web)")
    assert_fits(browser, "device-events")
    browser.show("endpoints")
    sees(browser, "#endpoints tbody", f"acme/{name}-web (acme/berlin-1-web)")
    assert_fits(browser, "endpoints-with-alias")

    browser.show("devices")
    press(browser, f"acme/{name}", "Set alias")
    fill(browser, alias=" ")
    assert "removes the alias berlin-1" in browser.text("dialog")
    press(browser, "Save")
    expect(browser, "devices", "Alias", "", "")

    agent.stop()
    sees(browser, "#devices tbody", "offline")
    press(browser, f"acme/{name}", "Revoke", "Revoke")
    sees(browser, "#devices tbody", "revoked")
    press(browser, f"acme/{name}", "Forget", "Forget")
    expect(browser, "devices", "Alias", "")
    browser.show(f"events?subject=acme/{name}")
    for change in ("alias removed", "revoked", "forgotten"):
        sees(browser, "#events tbody", f"device {change} by")


def test_a_device_shows_its_version_and_update(new_node, signer, program_host, browser, tmp_path):
    fleet = Fleet(tmp_path, Clusters(new_node), None)
    (node,) = fleet.start()
    with contextlib.closing(ManagedDevice(fleet, free_port(), signer.public)) as device:
        browser.get(f"{page_of(node)}/#key={fleet.admin}")
        expect(browser, "devices", "Update", "")
        text = program_host.publish(script(), version="99.0.0")
        assert device.give(signer.order(text))["state"] == "done"
        expect(browser, "devices", "Update", "kept")
        version = browser.rows("devices")[0]["Version"].removeprefix("piko/")
        assert_fits(browser, "updates")
        press(browser, device.name)
        assert f"UpdatekeptInstalled{version}Kept99.0.0, serial {text.split()[1]}" in browser.text("dialog .facts")
        assert_fits(browser, "update")
        browser.get("about:blank")


def test_visits_are_listed_filtered_and_only_for_admins(gateway, node, browser):
    _, name = start_device(gateway, node)
    succeeds("fleet", "name", name, "berlin-1", "--tenant-id", "acme", *node.control)
    expect(browser, "visits", "Visitor")
    tokens = [call(node, "POST", "tenants/acme/tokens", {"role": "client", "sub": sub})["token"] for sub in (HOLDER, "nightshift")]

    def visit(token):
        return node.get(f"{name}-web.acme", headers=bearer(token)).status == 200

    def connected():
        return sorted(row["Visitor"] for row in browser.rows("connected"))

    browser.wait(lambda: all(map(visit, tokens)) and connected() == [f"token {HOLDER}", "token nightshift"], connected)
    assert not browser.find_elements(By.CSS_SELECTOR, "main img")
    assert_fits(browser, "connected")
    follow(browser, "#connected", f"token {HOLDER}")
    expect(browser, "visits", "Visitor", f"token {HOLDER}")

    # The first visit ends after a minute without use, and the second goes on.
    browser.show("visits")
    wait_until(lambda: visit(tokens[1]) and "ended" in browser.text("#visits tbody"), 60 + DEADLINE, "the visit's end", 1, 1)
    (end,) = (row for row in browser.rows("visits") if row["State"] == "ended")
    assert sorted(row["State"] for row in browser.rows("visits")) == ["ended", "open"]
    assert (end["Visitor"], end["From"]) == (f"token {HOLDER}", "127.0.0.1") and end["Duration"].endswith(" s")
    assert_fits(browser, "visits")
    browser.find_element(By.ID, "visits-search").send_keys("nightshift")
    expect(browser, "visits", "Visitor", "token nightshift")
    browser.wait(lambda: visit(tokens[1]) and connected() == ["token nightshift"], connected)

    browser.get("about:blank")
    browser.get(f"{admin_of(node).url}/ui/#/visits")
    sees(browser, "#visits tbody", "needs an admin key")
    assert_fits(browser, "visits-without-key")
    browser.show("devices")
    press(browser, f"acme/{name}")
    sees(browser, "#device-history", "online")
    assert "visits" not in browser.text("dialog").lower() and browser.text("dialog .buttons") == "Close"
